//! The nodes that belong to the archived cluster or server. They are learnt from the nodes' own views.
//!
//! An address may come to belong to a node of another cluster, and a node that was reset may join one. Neither may lead the archiver there.

use crate::address::Address;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A cluster node's view counts for so long after it was last seen.
const VIEW_LIFE: Duration = Duration::from_secs(60);
/// Outside a cluster, a promoted replica is followed when its former primary has been silent for so long.
const SILENCE: Duration = Duration::from_secs(3);

/// Nodes by their names: IDs in a cluster, and else addresses.
pub type View = BTreeMap<String, Address>;

pub struct Members {
    views: BTreeMap<String, (View, Instant)>,
    /// Outside a cluster: the server that is followed, and when it was last seen as a primary.
    leader: Option<(String, Option<Instant>)>,
}

impl Members {
    pub fn of(seed: &str, view: View, is_cluster: bool) -> Members {
        let now = Instant::now();
        Members {
            views: BTreeMap::from([(seed.to_owned(), (view, now))]),
            leader: (!is_cluster).then(|| (seed.to_owned(), Some(now))),
        }
    }

    /// All members, each with the address from the latest view that has it.
    pub fn all(&self) -> View {
        let mut views: Vec<&(View, Instant)> = self.views.values().collect();
        views.sort_by_key(|(_, seen_at)| *seen_at);
        let nodes = views.into_iter().flat_map(|(view, _)| view.clone());
        nodes.collect()
    }

    /// Takes a cluster node's view, and returns whether the node still belongs here. `is_archived`: it owns slots, and has not
    /// ceased to be archived since it last belonged here.
    pub fn hear_node(&mut self, name: &str, view: View, is_archived: bool) -> bool {
        let is_known = |other: &String| self.views.values().any(|(it, _)| it.contains_key(other));
        let knows_member = view.keys().any(|other| other != name && is_known(other));
        let is_alone = || self.all().keys().all(|other| other == name);
        if !(knows_member || is_archived || is_alone()) {
            self.views.remove(name);
            return false;
        }
        self.views.insert(name.to_owned(), (view, Instant::now()));
        self.views
            .retain(|_, (_, seen_at)| seen_at.elapsed() < VIEW_LIFE);
        true
    }

    /// Takes a single server's view: itself, and its replicas or its primary. Returns whether it is the primary to follow.
    pub fn hear_server(&mut self, name: &str, view: View, is_primary: bool) -> bool {
        let Some((leader, seen_at)) = &self.leader else {
            return false;
        };
        let is_vacant = seen_at.is_none_or(|seen_at| seen_at.elapsed() > SILENCE);
        if leader != name && !(is_primary && is_vacant && self.all().contains_key(name)) {
            return false;
        }
        let now = Instant::now();
        self.leader = Some((name.to_owned(), is_primary.then_some(now)));
        self.views = BTreeMap::from([(name.to_owned(), (view, now))]);
        is_primary
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(names: &str) -> View {
        let node = |name: &str| (name.to_owned(), Address::local(1));
        names.split(' ').map(node).collect()
    }

    #[test]
    fn a_node_that_was_reset_does_not_lead_to_another_cluster() {
        let mut members = Members::of("a", view("a b"), true);
        assert!(members.hear_node("b", view("a b c"), false));
        assert!(!members.hear_node("b", view("b"), false));
        assert!(!members.hear_node("b", view("b x y"), false));
        assert_eq!(members.all(), view("a b"));
        assert!(members.hear_node("a", view("a"), true));
        assert!(members.hear_node("a", view("a z"), false), "it was alone");
    }

    #[test]
    fn a_detached_replica_is_not_followed_while_its_primary_lives() {
        let mut members = Members::of("a", view("a b"), false);
        assert!(!members.hear_server("b", view("b"), true));
        assert!(!members.hear_server("a", view("a b"), false));
        assert!(!members.hear_server("stranger", view("stranger"), true));
        assert!(members.hear_server("b", view("b a"), true));
        assert!(!members.hear_server("a", view("a"), true));
    }
}
