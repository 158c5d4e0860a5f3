//! Tests of the registry of clients.

use super::*;

/// A killed client stays connected until its thread notices. A second CLIENT KILL must not count it again.
#[test]
fn a_client_that_is_ended_twice_counts_once() {
    let registry = Registry::default();
    let client = ClientInfo::new(1, String::new(), String::new(), None, -1, 0);
    let client = Arc::new(client);
    assert!(registry.insert(client.clone(), 1));
    assert!(registry.end(&client) && client.is_killed());
    assert!(registry.is_empty() && !registry.end(&client));
}

/// Two threads that close the same client must count it exactly once.
#[test]
fn a_client_that_two_threads_end_counts_for_one() {
    let registry = Registry::default();
    for id in 0..1000 {
        let client = ClientInfo::new(id, String::new(), String::new(), None, -1, 0);
        let client = Arc::new(client);
        assert!(registry.insert(client.clone(), 1));
        let start = std::sync::Barrier::new(2);
        let end = || {
            start.wait();
            registry.end(&client)
        };
        let counted = std::thread::scope(|scope| {
            let other = scope.spawn(end);
            [end(), other.join().unwrap()]
        });
        assert!(counted[0] != counted[1], "client {id}: {counted:?}");
    }
}

/// CLIENT KILL must count a client even if the client's own thread is quicker to remove it.
#[test]
fn a_client_that_leaves_because_it_is_ended_counts() {
    let registry = Registry::default();
    for id in 0..1000 {
        let client = ClientInfo::new(id, String::new(), String::new(), None, -1, 0);
        let client = Arc::new(client);
        assert!(registry.insert(client.clone(), 1));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !client.is_killed() {
                    std::hint::spin_loop();
                }
                registry.remove(id);
            });
            assert!(registry.end(&client), "client {id}");
        });
    }
}
