//! Items that only earlier releases use still do their work. `eagle-server/api` checks their signatures.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use eagle_server::pubsub::{Broker, Topic};
use eagle_server::session::ClientInfo;
use eagle_server::shutdown::Shutdown;

#[test]
fn a_broker_publishes_without_a_guard() {
    let broker = Broker::default();
    for (id, topic) in [(1, Topic::Channel), (2, Topic::ShardChannel)] {
        let client = ClientInfo::new(id, String::new(), String::new(), None, -1, 0);
        broker.subscribe(&Arc::new(client), topic, b"news");
    }
    let mut receivers = Vec::new();
    let counts = [
        broker.publish(b"news", b"a", &mut |client, _| receivers.push(client.id)),
        broker.publish_sharded(b"news", b"b", &mut |client, _| receivers.push(client.id)),
    ];
    assert_eq!((counts, receivers), ([1, 1], vec![1, 2]));
}

#[tokio::test]
async fn a_shutdown_waits_for_the_task_that_reads_signals() {
    let shutdown = Shutdown::default();
    shutdown.watch_signals_here();
    let has_run = Arc::new(AtomicBool::new(false));
    let of_task = has_run.clone();
    tokio::spawn(async move { of_task.store(true, Ordering::Relaxed) });
    shutdown.signals_noticed().await;
    assert!(has_run.load(Ordering::Relaxed));
}
