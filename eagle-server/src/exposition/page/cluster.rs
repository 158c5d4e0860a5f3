//! The figures of the other nodes of the cluster, for the status page.
//!
//! Only a request of the page starts a round of questions, so no node asks another while nobody looks. The request does not wait for
//! its round: it gets the result of an earlier one.

use super::status::printable;
use crate::node::Node;
use eagle_admin::{Observer, Overview};
use eagle_cluster::{Cluster, Entrance};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The shortest time between the starts of two rounds, however many visitors there are. A page asks every two seconds.
const PERIOD: Duration = Duration::from_millis(1500);
/// An older result is not shown, and its connections are closed.
const AGE_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Rounds {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    is_running: bool,
    started_at: Option<Instant>,
    /// The connections of the last round.
    observer: Observer,
    /// The last result, and when it was complete.
    latest: Option<(Instant, Arc<Overview>)>,
}

impl Rounds {
    /// Returns the last result, and starts another round if that is due.
    pub(super) fn look(&self, node: &Node, cluster: &Cluster, shows_keys: bool) -> Option<Value> {
        if cluster.topology().nodes().count() < 2 {
            return None;
        }
        let mut state = self.state.lock();
        let latest = state.latest.clone();
        if !state.is_running && state.started_at.is_none_or(|at| at.elapsed() >= PERIOD) {
            (state.is_running, state.started_at) = (true, Some(Instant::now()));
            let observer = std::mem::take(&mut state.observer);
            drop(state);
            self.start(node, cluster, observer);
        }
        latest.map(|(at, overview)| describe(&overview, at.elapsed(), shows_keys))
    }

    /// The thread has no reference to the node, so the shutdown need not wait for it.
    fn start(&self, node: &Node, cluster: &Cluster, mut observer: Observer) {
        let (login, shared) = (node.login(), self.state.clone());
        let entrance = Entrance {
            has_tls: login.connector.is_some(),
            local: None,
        };
        let nodes = cluster.try_look(|state| state.nodes_text(entrance));
        let thread = std::thread::Builder::new().name("overview".into());
        let started = thread.spawn(move || {
            let overview = nodes.and_then(|nodes| observer.ask_as_node(&nodes, &login));
            let mut state = shared.lock();
            state.latest = overview.map(|overview| (Instant::now(), Arc::new(overview)));
            (state.is_running, state.observer) = (false, observer);
        });
        if started.is_err() {
            self.state.lock().is_running = false;
        }
    }

    /// Forgets a result that is old, and closes the connections. Called once a second.
    pub(super) fn forget_if_old(&self) {
        let mut state = self.state.lock();
        let is_old = |(at, _): &mut (Instant, _)| at.elapsed() > AGE_MAX;
        if state.latest.take_if(is_old).is_some() {
            let observer = std::mem::take(&mut state.observer);
            drop(state);
            drop(observer);
        }
    }
}

/// The page is public, so this has no error text of another node, and no name of a key that either node withholds.
fn describe(overview: &Overview, age: Duration, shows_keys: bool) -> Value {
    let nodes = overview.nodes.iter().map(|node| {
        let figures = match &node.answer {
            Ok(answer) => json!({
                "level": answer.own_level(),
                "keys": answer.keys,
                "memory": answer.memory,
                "maxmemory": answer.maxmemory,
                "per_s": answer.requests_per_s,
                "witness": overview.is_witness(node),
            }),
            Err(silence) => {
                json!({"denied": silence.is_denial, "witness": overview.is_witness(node)})
            }
        };
        (node.line.id.to_string(), figures)
    });
    let findings = overview.findings().into_iter().map(|(found, nodes)| {
        json!({
            "reason": found.reason,
            "level": found.level,
            "summary": found.summary,
            "detail": found.detail,
            "advice": found.advice(),
            "nodes": nodes,
        })
    });
    let hot = overview.hot_keys().into_iter().map(|(key, node)| {
        let name = || printable(&key.name) + if key.is_cut { "…" } else { "" };
        json!({
            "key": {"name": (shows_keys && key.is_public).then(name), "db": key.db, "slot": key.slot},
            "node": node,
            "per_s": key.requests_per_s,
        })
    });
    let totals = overview.totals();
    json!({
        "age_s": age.as_secs(),
        "nodes": nodes.collect::<serde_json::Map<_, _>>(),
        "totals": {
            "keys": totals.keys,
            "memory": totals.memory,
            "per_s": totals.requests_per_s,
            "missing": totals.shards_missing,
        },
        "findings": findings.collect::<Value>(),
        "losses": overview.losses(),
        "hot": hot.collect::<Value>(),
        "moves": overview.moves(),
        "leased": overview.lease_holder().is_some(),
        "reserved": overview.reserved(),
    })
}
