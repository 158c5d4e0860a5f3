//! Why a Valkey has ended an import. It only closes the connection, and names the command that it has refused in its own log
//! alone. So the source asks on a new connection, and compares the answer with the requests that it has sent.

use super::Failure;
use super::export::field;
use super::link::Link;
use super::outgoing::Outgoing;
use crate::node::Node;
use eagle_cluster::moves::Job;
use eagle_core::resp::Reply;

/// The ACL rules that the source's user needs at a Valkey, which checks each command of an import.
const RIGHTS: &str = "+cluster|syncslots +cluster|getslotmigrations +select +@write ~* alldbs";

/// How Valkey's message begins if it has refused a command.
const REFUSED: &str = "Failed to process command";

/// How messages begin that name no reason of the target's own.
const BROKEN: [&str; 2] = ["Connection lost", "Timed out"];

/// The reason for which the target has closed the connection by which `out` was sent. `None` if it tells none.
pub(super) fn explain(node: &Node, job: &Job, out: &Outgoing) -> Option<String> {
    let mut link = Link::open_in_haste(node, job).ok()?;
    let message = match link.call(&[b"CLUSTER", b"GETSLOTMIGRATIONS"]) {
        Ok(jobs) => message_of(&jobs, job)?,
        Err(Failure::Lasting(error)) if error.starts_with("NOPERM") => {
            return Some(lacks_rights(node, "The target has closed the connection"));
        }
        Err(_) => return None,
    };
    if message.is_empty() || BROKEN.iter().any(|start| message.starts_with(start)) {
        return None;
    }
    if !message.starts_with(REFUSED) {
        return Some(format!("The target has ended the import: {message}"));
    }
    if let Some(lack) = out.valkey_lacks {
        return Some(format!(
            "The slots have {}, which Valkey cannot hold",
            lack.name()
        ));
    }
    let db = out.db_max.to_string();
    Some(match link.call(&[b"SELECT", db.as_bytes()]) {
        Err(Failure::Lasting(error)) if !error.starts_with("NOPERM") => format!(
            "The slots have keys in database {db}, which the target lacks (see cluster-databases): {error}"
        ),
        _ => lacks_rights(
            node,
            "The target has refused a command, which its log names",
        ),
    })
}

/// The message of the newest migration in the target's list that has the job's name.
fn message_of(jobs: &Reply, job: &Job) -> Option<String> {
    let Reply::Array(jobs) = jobs else {
        return None;
    };
    let is_named = |one: &&Reply| field(one, "name") == Some(&job.name.as_bytes()[..]);
    let message = field(jobs.iter().find(is_named)?, "message")?;
    Some(String::from_utf8_lossy(message).into_owned())
}

fn lacks_rights(node: &Node, event: &str) -> String {
    let login = node.login();
    let user = match login.username.is_empty() {
        true => "default".into(),
        false => String::from_utf8_lossy(&login.username),
    };
    format!("{event}. At a Valkey target, user '{user}' needs these rights: {RIGHTS}")
}
