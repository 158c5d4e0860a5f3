//! Fences in front of fake nodes that do not answer a write.

use super::lane_tests::{Answer, Client, FakeNode, LONG, SHORT, reply, run, text};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use tokio::time::{Duration, sleep};

/// The reply to CLIENT INFO, and the request that ends such a connection.
const INFO: &str = "$25\r\nid=7 addr=1.2.3.4:5 fd=8\n\r\n";
const KILL: &str = "CLIENT KILL ID 7 ADDR 1.2.3.4:5";

/// A node that never answers `SET k lost`. It answers CLIENT KILL with the current value of `told`, if that is set.
async fn node(told: Rc<Cell<Option<&'static str>>>) -> FakeNode {
    let answer = move |line: &str, _| match (line, told.get()) {
        ("SET k lost", _) | (KILL, None) => Answer::Silence,
        (KILL, Some(text)) => reply(text),
        _ => reply("+OK\r\n"),
    };
    FakeNode::naming(INFO, answer).await
}

#[test]
fn all_threads_wait_until_a_broken_connection_has_ended() {
    run(async {
        let told = Rc::new(Cell::new(None));
        let (node, shared) = (node(told.clone()).await, Arc::default());
        let [client, other] = [0, 1].map(|_| Client::of(Arc::clone(&shared)));
        assert_eq!(other.call(node.peer(), "SET k old", LONG).await, "+OK\r\n");
        let lost = client.call(node.peer(), "SET k lost", SHORT).await;
        assert!(lost.contains("is unknown"), "{lost}");
        for client in [&client, &other] {
            let refused = client.call(node.peer(), "SET k early", SHORT / 4).await;
            assert!(refused.starts_with("-CLUSTERDOWN forwarding"), "{refused}");
        }
        let waiting = [&client, &other].map(|client| client.send(node.peer(), "SET k new", LONG));
        while !node.asked().iter().any(|line| line == KILL) {
            sleep(Duration::from_millis(1)).await;
        }
        assert!(!node.asked().iter().any(|line| line == "SET k new"));
        told.set(Some(":1\r\n"));
        for reply in waiting {
            assert_eq!(text(reply).await, "+OK\r\n");
        }
        assert!(!node.asked().iter().any(|line| line == "SET k early"));
    });
}

#[test]
fn a_slow_script_is_told_of_and_a_missing_permission_is_not_the_clients_concern() {
    run(async {
        let told = Rc::new(Cell::new(Some("-BUSY Redis is busy\r\n")));
        let (node, client) = (node(told.clone()).await, Client::of(Arc::default()));
        let lost = client.call(node.peer(), "SET k lost", SHORT).await;
        assert!(lost.contains("is unknown"), "{lost}");
        let busy = client.call(node.peer(), "SET k new", LONG).await;
        assert_eq!(busy, "-BUSY Redis is busy\r\n");
        told.set(Some("-NOPERM this user has no permissions\r\n"));
        assert_eq!(client.call(node.peer(), "SET k new", LONG).await, "+OK\r\n");
    });
}

#[test]
fn a_request_behind_one_that_has_timed_out_is_not_forgotten() {
    run(async {
        let told = Rc::new(Cell::new(None));
        let (node, client) = (node(told.clone()).await, Client::of(Arc::default()));
        client.call(node.peer(), "SET k lost", SHORT).await;
        let [early, late] = [SHORT, LONG].map(|time| client.send(node.peer(), "SET k new", time));
        assert!(text(early).await.starts_with("-CLUSTERDOWN forwarding"));
        told.set(Some(":1\r\n"));
        assert_eq!(text(late).await, "+OK\r\n");
    });
}
