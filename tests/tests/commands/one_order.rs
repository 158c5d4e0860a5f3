//! One order of all commands, as on a single-threaded server: EagleDB with 2, 4 and 8 worker threads, and
//! redis-server 7.0.15. `EAGLEDB_ORDER_TRIES` sets how often each race is repeated (1000).

use eagledb_tests::one_order::{self, everywhere, tries};
use eagledb_tests::{Cluster, Kind, Reply, wait_until};
use std::time::Duration;

#[test]
fn a_client_that_has_closed_is_given_nothing() {
    everywhere(|site| one_order::closed_waiters(site, tries()));
}

#[test]
fn a_subscriber_that_has_closed_is_not_counted() {
    everywhere(|site| one_order::closed_subscribers(site, tries()));
}

#[test]
fn a_client_that_has_closed_is_listed_until_its_requests_have_run() {
    everywhere(|site| one_order::requests_of_closed_clients(site, tries() / 100));
}

#[test]
fn a_packet_of_requests_for_one_slot_runs_in_one_go() {
    everywhere(|site| one_order::mixed_pipelines(site, 4 * tries()));
}

/// CLUSTER LINKS must list for each other node, in the order of CLUSTER NODES, the link to it and then the link from
/// it.
#[test]
fn both_links_of_a_node_follow_each_other() {
    for kind in [Kind::Redis, Kind::EagleDb] {
        let cluster = Cluster::of(&[kind; 4]);
        for node in &cluster.nodes {
            let mut client = node.client();
            let mut links = Vec::new();
            wait_until("all links", Duration::from_secs(60), || {
                links = links_of(&client.call(&["CLUSTER", "LINKS"]));
                links.len() == 6
            });
            let nodes = client.call(&["CLUSTER", "NODES"]).text();
            let others = nodes.lines().filter(|line| !line.contains("myself"));
            let expected: Vec<[String; 2]> = others
                .filter_map(|line| line.split(' ').next())
                .flat_map(|id| {
                    ["to", "from"].map(|direction| [direction.to_owned(), id.to_owned()])
                })
                .collect();
            assert_eq!(links, expected, "{kind:?}\n{nodes}");
        }
    }
}

/// The direction and the node of each link.
fn links_of(reply: &Reply) -> Vec<[String; 2]> {
    let field = |link: &Reply, name: &str| {
        let items = link.items();
        let at = items
            .iter()
            .position(|item| item.bytes() == Some(name.as_bytes()));
        items[at.expect("a field") + 1].text()
    };
    let links = reply.items().iter();
    links
        .map(|link| [field(link, "direction"), field(link, "node")])
        .collect()
}

#[test]
fn a_read_of_several_keys_of_one_slot_sees_one_instant() {
    everywhere(|site| one_order::halves_in_one_slot(site, 10 * tries()));
}

#[test]
fn a_read_of_several_slots_sees_one_instant() {
    everywhere(|site| one_order::halves_in_several_slots(site, 10 * tries()));
}

#[test]
fn what_a_script_does_is_seen_when_it_has_ended() {
    everywhere(|site| one_order::uncommitted_keys(site, tries() / 5));
}

#[test]
fn a_key_that_was_seen_to_have_expired_does_not_come_back() {
    everywhere(|site| one_order::keys_back_from_expiry(site, tries() / 10));
}

#[test]
fn an_element_is_never_seen_while_a_client_waits_for_it() {
    everywhere(|site| one_order::pushes_seen(site, tries()));
}

#[test]
fn an_element_is_given_to_who_waits_for_it_and_to_nobody_else() {
    everywhere(|site| one_order::pushes_taken(site, tries()));
}

#[test]
fn all_subscribers_hear_one_order() {
    everywhere(|site| one_order::orders_heard(site, 10 * tries()));
}
