//! Atomic slot migrations, as tests begin and watch them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{Client, Reply, Server, wait_until};

const PATIENCE: Duration = Duration::from_secs(60);

/// Asks a source to move the slots from `first` to `last` to the node with the ID `target`.
pub fn begin(source: &mut Client, (first, last): (u16, u16), target: &str) -> Reply {
    let (first, last) = (first.to_string(), last.to_string());
    source.call(&[
        "CLUSTER",
        "MIGRATESLOTS",
        "SLOTSRANGE",
        &first,
        &last,
        "NODE",
        target,
    ])
}

/// The migrations of a node, newest first, each with its fields that are texts or numbers.
pub fn all(client: &mut Client) -> Vec<BTreeMap<String, String>> {
    let jobs = client.call(&["CLUSTER", "GETSLOTMIGRATIONS"]);
    let fields = |job: &Reply| {
        let field = |pair: &[Reply]| match &pair[1] {
            Reply::Int(number) => Some((pair[0].text(), number.to_string())),
            value => value.bytes().map(|_| (pair[0].text(), value.text())),
        };
        job.items().chunks(2).filter_map(field).collect()
    };
    jobs.items().iter().map(fields).collect()
}

/// A field of a node's newest migration; empty if there is none.
pub fn field(server: &Server, name: &str) -> String {
    let jobs = all(&mut server.client());
    jobs.first()
        .map(|job| job[name].clone())
        .unwrap_or_default()
}

/// The state of a node's newest migration.
pub fn state(server: &Server) -> String {
    field(server, "state")
}

/// Waits until a node's newest migration is in this state.
#[track_caller]
pub fn wait_state(server: &Server, wanted: &str) {
    wait_until(wanted, PATIENCE, || state(server) == wanted);
}

/// Whether all migrations of a node have ended.
pub fn are_over(server: &Server) -> bool {
    have_ended(&mut server.client())
}

pub(crate) fn have_ended(client: &mut Client) -> bool {
    let jobs = all(client);
    (jobs.iter()).all(|job| ["success", "failed", "cancelled"].contains(&job["state"].as_str()))
}
