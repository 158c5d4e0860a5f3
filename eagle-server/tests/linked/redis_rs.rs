//! redis-rs as a client of a cluster.

use std::time::Duration;

use eagledb_tests::{Cluster, Kind};
use redis::AsyncCommands;
use redis::cluster::ClusterClient;

/// How long connecting and a reply may take on a busy machine.
const PATIENCE: Duration = Duration::from_secs(300);

#[test]
fn redis_rs_cluster() {
    let cluster = Cluster::of(&[Kind::EagleDb; 3]);
    let nodes: Vec<String> = cluster
        .nodes
        .iter()
        .map(|node| format!("redis://{}", node.address()))
        .collect();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        // By default, it gives up if connecting takes longer than a second.
        let client = ClusterClient::builder(nodes)
            .connection_timeout(PATIENCE)
            .response_timeout(PATIENCE)
            .build()
            .unwrap();
        let connection = client.get_async_connection().await.unwrap();
        let tasks: Vec<_> = (0..20)
            .map(|task| {
                let mut connection = connection.clone();
                tokio::spawn(async move {
                    for index in 0..200 {
                        let key = format!("key:{task}:{index}");
                        let () = connection.set(&key, index).await.unwrap();
                        let read: i64 = connection.get(&key).await.unwrap();
                        assert_eq!(read, index);
                    }
                    let total: i64 = connection.incr("total", 200).await.unwrap();
                    assert_eq!(total % 200, 0);
                })
            })
            .collect();
        for task in tasks {
            task.await.unwrap();
        }
        let total: i64 = connection.clone().get("total").await.unwrap();
        assert_eq!(total, 4000);
        let keys: Vec<String> = (0..200).map(|index| format!("key:7:{index}")).collect();
        let values: Vec<i64> = connection.clone().mget(keys).await.unwrap();
        assert_eq!(values, (0..200).collect::<Vec<_>>());
    });
}
