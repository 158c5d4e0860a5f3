//! One order of all commands for clients of a cluster that forwards: three nodes, each key on one of them, clients
//! connected to all.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use eagledb_tests::one_order::{self, Site, tries};
use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, Reply};

#[test]
fn waiting_clients_of_other_nodes_are_given_what_is_theirs() {
    let site = Site::forwarding();
    let mut found = one_order::closed_waiters(&site, tries() / 2);
    found.add(one_order::pushes_seen(&site, tries() / 2));
    found.add(one_order::pushes_taken(&site, tries() / 2));
    found.check(&site);
}

#[test]
fn pipelines_and_reads_by_way_of_other_nodes_see_one_instant() {
    let site = Site::forwarding();
    let mut found = one_order::mixed_pipelines(&site, tries());
    found.add(one_order::halves_in_one_slot(&site, tries()));
    found.add(one_order::keys_back_from_expiry(&site, tries() / 50));
    found.check(&site);
}

/// News of the cluster that leave each slot where it is must not part a packet.
#[test]
fn pipelines_stay_whole_while_nodes_change_their_names() {
    let site = Site::forwarding();
    let is_over = AtomicBool::new(false);
    let found = thread::scope(|scope| {
        let (mut nodes, is_over) = ([(); 3].map(|()| site.client()), &is_over);
        scope.spawn(move || {
            let names = ["one", "other"].into_iter().cycle();
            for name in names.take_while(|_| !is_over.load(Ordering::Relaxed)) {
                for node in &mut nodes {
                    node.call(&["CONFIG", "SET", "cluster-announce-hostname", name])
                        .assert_ok();
                }
            }
        });
        let found = scope.spawn(|| one_order::mixed_pipelines(&site, tries() / 2));
        let found = found.join();
        is_over.store(true, Ordering::Relaxed);
        found.expect("it got replies")
    });
    found.check(&site);
}

/// Each of these is sent in one packet. Its replies must not be errors, and all values in one reply must be equal.
const PACKETS: [&[&str]; 6] = [
    &["MSET {foo}0 VALUE {foo}9 VALUE", "GET {foo}5"],
    &["MGET {foo}0 {foo}9"],
    &["MGET {foo}0 {foo}9", "GET {foo}5"],
    &[
        "MGET {foo}0 {foo}9",
        "MGET {foo}0 {foo}9",
        "EXISTS {foo}0 {foo}9",
    ],
    &["MULTI", "GET {foo}0", "GET {foo}9", "EXEC"],
    &["WATCH {foo}0 {foo}9", "MULTI", "MGET {foo}0 {foo}9", "EXEC"],
];

/// The keys of a slot move to another node and back while clients of all nodes use them. Commands must wait for the
/// missing keys, and never fail because of the move.
#[test]
fn a_slot_on_its_way_is_waited_for() {
    let cluster = Cluster::forwarding();
    let slot = key_slot(b"foo");
    let mut client = cluster.nodes[2].client();
    for number in 0..10 {
        client
            .call(&["SET", &format!("{{foo}}{number}"), "0"])
            .assert_ok();
    }
    let is_over = AtomicBool::new(false);
    let moves = (tries() / 250).max(1);
    let errors: Vec<String> = thread::scope(|scope| {
        let jobs = PACKETS
            .iter()
            .flat_map(|&lines| cluster.nodes.iter().map(move |node| (lines, node)));
        let running: Vec<_> = jobs
            .map(|(lines, node)| {
                let (mut client, is_over) = (node.client(), &is_over);
                scope.spawn(move || errors_of(&mut client, lines, is_over))
            })
            .collect();
        // Even if a move fails, the clients must be stopped before the test ends.
        let moved = thread::scope(|scope| {
            let moving = scope.spawn(|| {
                for _ in 0..moves {
                    cluster.move_slot(slot, 2, 0);
                    cluster.move_slot(slot, 0, 2);
                }
            });
            moving.join()
        });
        is_over.store(true, Ordering::Relaxed);
        let errors = running
            .into_iter()
            .filter_map(|client| client.join().expect("it got replies"));
        let errors = errors.collect();
        moved.expect("the slot was moved");
        errors
    });
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
}

/// Sends the lines again and again. If any reply was wrong, returns how many were, with an example.
fn errors_of(client: &mut Client, lines: &[&str], is_over: &AtomicBool) -> Option<String> {
    let (mut count, mut bad, mut example) = (0, 0, String::new());
    while !is_over.load(Ordering::Relaxed) {
        count += 1;
        let commands: Vec<Vec<String>> = lines
            .iter()
            .map(|line| line.replace("VALUE", &count.to_string()))
            .map(|line| line.split(' ').map(str::to_owned).collect())
            .collect();
        let replies = client.pipeline(&commands);
        if !replies.iter().all(is_whole) {
            bad += 1;
            example = format!("{replies:?}");
        }
    }
    (bad > 0).then(|| format!("{lines:?}: {bad} of {count}, such as {example}"))
}

/// Whether a reply has no error, and all values in it are equal.
fn is_whole(reply: &Reply) -> bool {
    match reply {
        Reply::Error(_) => false,
        Reply::Array(items) => {
            items.iter().all(is_whole) && items.windows(2).all(|pair| pair[0] == pair[1])
        }
        _ => true,
    }
}
