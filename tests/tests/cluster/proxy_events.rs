//! With forwarding, a client hears the same keyspace events, each once, whichever node it is connected to.

use std::time::Duration;

use eagledb_tests::routed::key_slot;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Cluster, Launch, Server, moves, preset, wait_until};

const WAIT: Duration = Duration::from_secs(30);

/// The node that first owns the keys of the namespace `shop`, and its replica.
const OWNER: usize = 0;
const REPLICA: usize = 3;

/// The replication stream has another command for each of these changes, or for its consequence.
const REWRITTEN: [&str; 11] = [
    "INCRBYFLOAT number 1.5",
    "GETDEL number",
    "HINCRBYFLOAT hash a 1.5",
    "HSET hash b 1",
    "HPEXPIRE hash 1 FIELDS 1 b",
    "SADD set a b",
    "SPOP set",
    "RPUSH list a",
    "BLMOVE list other LEFT LEFT 0",
    "GET missing",
    "PSETEX session 1 v",
];

fn launch() -> Launch {
    preset::eagledb()
        .option("cluster-routing", "proxy")
        .option("dialect", "redis-8.8")
        .option("notify-keyspace-events", "KEAmSTIV")
        .option("user-namespaces", "web=shop")
        .option("maxmemory-policy", "allkeys-random")
        .option("repl-diskless-sync-delay", "0")
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::create(vec![launch(); 3]);
    cluster.add_replica(launch(), OWNER);
    for node in &cluster.nodes {
        must(&mut node.client(), "ACL SETUSER web on >pw ~* &* +@all").assert_ok();
    }
    cluster
}

fn in_namespace(node: &Server) -> Client {
    let mut client = node.client();
    must(&mut client, "AUTH web pw").assert_ok();
    client
}

fn subscribed(mut client: Client) -> Client {
    must_run(&mut client, "PSUBSCRIBE __*");
    client
}

/// The channel and the text of each message, up to the one on the channel `__keyevent@0__:{event}` about a key that ends in `end`.
fn heard_until(listener: &mut Client, event: &str) -> Vec<String> {
    let (mut heard, channel) = (Vec::new(), format!("__keyevent@0__:{event}"));
    loop {
        let message = listener.message();
        heard.push(message[2..].join(" "));
        if message[2] == channel && message[3].ends_with("end") {
            return heard;
        }
    }
}

/// Raises events at `primary` that its replica does not raise when it replays the changes. The last one is `set` of the key `end`.
fn change_keys(primary: &Server) {
    let (writer, admin) = (&mut in_namespace(primary), &mut primary.client());
    let expired = |admin: &mut Client| {
        ["expired_keys", "expired_subkeys_active"].map(|name| admin.info(name))
    };
    let before = expired(admin);
    for line in REWRITTEN {
        must_run(writer, line);
    }
    wait_until("the key and the field to expire", WAIT, || {
        expired(admin)
            .iter()
            .zip(&before)
            .all(|(now, before)| now != before)
    });
    must(admin, "CONFIG SET maxmemory 1").assert_ok();
    wait_until("all keys to be evicted", WAIT, || {
        must(writer, "DBSIZE").int() == 0
    });
    must(admin, "CONFIG SET maxmemory 0").assert_ok();
    must(writer, "SET end v").assert_ok();
    assert_eq!(must(writer, "WAIT 1 0").int(), 1);
}

/// Checks that each node's listeners, one outside the namespace and one in it, hear what the clients of the primary hear.
fn assert_all_hear_the_primary(listeners: &mut [[Client; 2]], primary: &Server, replica: &Server) {
    let mut alone = primary.client();
    must(&mut alone, "CLIENT ROUTING REDIRECT").assert_ok();
    let mut references = [alone, in_namespace(primary)].map(subscribed);
    change_keys(primary);
    let due = references
        .each_mut()
        .map(|client| heard_until(client, "set"));
    for message in [
        "__keyevent@0__:expired session",
        "__keyevent@0__:evicted hash",
        "__keyevent@0__:incrbyfloat number",
        "__keyevent@0__:keymiss missing",
        "__subkeyspace@0__:hash hexpired|1:b",
        "__subkeyevent@0__:hexpired 4:hash|1:b",
        "__subkeyspaceitem@0__:hash\nb hexpired",
        "__subkeyspaceevent@0__:hexpired|hash 1:b",
    ] {
        assert!(
            due[1].iter().any(|heard| heard == message),
            "{message}: {due:?}"
        );
    }
    for (node, pair) in listeners.iter_mut().enumerate().rev() {
        let heard = pair.each_mut().map(|client| heard_until(client, "set"));
        assert_eq!(heard, due, "at node {node}");
    }
    // The replica has replayed all changes. So a repetition would come before this event of its own.
    let reader = &mut replica.client();
    must(reader, "READONLY").assert_ok();
    must_run(reader, "GET {shop}:other-end");
    for listener in listeners.as_flattened_mut() {
        let heard = heard_until(listener, "keymiss");
        assert_eq!(heard.len(), 2, "{heard:?}");
    }
}

fn listeners(cluster: &Cluster) -> Vec<[Client; 2]> {
    let pair = |node: &Server| [node.client(), in_namespace(node)].map(subscribed);
    cluster.nodes.iter().map(pair).collect()
}

#[test]
fn all_nodes_tell_the_same_events() {
    let cluster = cluster();
    let (primary, replica) = (&cluster.nodes[OWNER], &cluster.nodes[REPLICA]);
    let mut aware = replica.client();
    must(&mut aware, "READONLY").assert_ok();
    let mut aware = subscribed(aware);
    assert_all_hear_the_primary(&mut listeners(&cluster), primary, replica);
    // A cluster-aware client hears what the replica does, as in Redis.
    let heard = heard_until(&mut aware, "set");
    assert!(
        heard.contains(&"__keyevent@0__:del {shop}:session".to_owned()),
        "{heard:?}"
    );
}

#[test]
fn a_failover_loses_and_repeats_no_event() {
    let cluster = cluster();
    let (old, new) = (&cluster.nodes[OWNER], &cluster.nodes[REPLICA]);
    let mut listeners = listeners(&cluster);
    // A node that subscribed only after the failover could come too late. Here it is refused.
    let admin = &mut new.client();
    must(admin, "ACL SETUSER default -psubscribe").assert_ok();
    must(admin, "CLUSTER FAILOVER").assert_ok();
    wait_until("the roles to change", WAIT, || {
        old.client().info("role") == "slave" && old.client().info("master_link_status") == "up"
    });
    cluster.wait_agreed();
    must(&mut in_namespace(new), "SET end v").assert_ok();
    for listener in listeners.as_flattened_mut() {
        assert_eq!(heard_until(listener, "set").len(), 2);
    }
    must(admin, "ACL SETUSER default +psubscribe").assert_ok();
    assert_all_hear_the_primary(&mut listeners, new, old);
}

#[test]
fn a_slot_that_moves_as_a_whole_raises_no_event() {
    let cluster = cluster();
    let (source, target) = (&cluster.nodes[OWNER], &cluster.nodes[1]);
    must(&mut in_namespace(source), "SET moved v").assert_ok();
    let (mut listeners, slot) = (listeners(&cluster), key_slot(b"shop"));
    moves::begin(&mut source.client(), (slot, slot), &cluster.id(1)).assert_ok();
    moves::wait_state(target, "success");
    must(&mut in_namespace(target), "SET end v").assert_ok();
    for listener in listeners.as_flattened_mut() {
        let heard = heard_until(listener, "set");
        assert_eq!(heard.len(), 2, "{heard:?}");
    }
}

#[test]
fn a_message_that_looks_like_an_event_comes_once() {
    let cluster = cluster();
    let mut listener = subscribed(cluster.nodes[1].client());
    let writer = &mut cluster.nodes[OWNER].client();
    assert_eq!(must(writer, "PUBLISH __keyevent@0__:expired end").int(), 0);
    assert_eq!(heard_until(&mut listener, "expired").len(), 1);
    must(writer, "SET {shop}:end v").assert_ok();
    assert_eq!(heard_until(&mut listener, "set").len(), 2);
}

/// A replica of Redis cannot hold back the events of its primary's changes, so no node may subscribe there.
#[test]
fn shards_with_redis_tell_each_expiry_once() {
    let [redis, eagledb] = [
        Launch::redis(),
        Launch::eagledb().option("cluster-routing", "proxy"),
    ]
    .map(|launch| {
        launch
            .option("notify-keyspace-events", "Egx")
            .option("repl-diskless-sync-delay", "0")
    });
    let mut cluster = Cluster::create(vec![redis.clone(), eagledb.clone(), eagledb.clone()]);
    let (near, theirs) = (
        cluster.add_replica(eagledb, 0),
        cluster.add_replica(redis, 2),
    );
    let mut listeners = [near, 1, 2].map(|node| subscribed(cluster.nodes[node].client()));
    for (owner, key) in [(0, "{bar}end"), (2, "{foo}end")] {
        must(
            &mut cluster.nodes[owner].client(),
            &format!("PSETEX {key} 1 v"),
        )
        .assert_ok();
        for listener in &mut listeners {
            for event in ["expire", "expired"] {
                assert_eq!(
                    listener.message()[2..],
                    [&format!("__keyevent@0__:{event}"), key]
                );
            }
        }
    }
    assert_eq!(
        must(&mut cluster.nodes[theirs].client(), "PUBSUB NUMPAT").int(),
        0
    );
}

#[test]
fn a_key_that_expires_while_its_slot_is_handed_over_expires_once() {
    let cluster = Cluster::create(vec![
        launch().option("notify-keyspace-events", "Ex").option(
            "cluster-slot-migration-write-pause-timeout",
            "60000"
        );
        3
    ]);
    let [mut source, mut target] = [0, 1].map(|node| cluster.nodes[node].client());
    let mut listener = subscribed(cluster.nodes[2].client());
    let slot = key_slot(b"{shop}");
    for line in ["DEBUG SET-ACTIVE-EXPIRE 0", "PSETEX {shop}end 1 v"] {
        must(&mut source, line).assert_ok();
    }
    must(&mut target, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1").assert_ok();
    moves::begin(&mut source, (slot, slot), &cluster.id(1)).assert_ok();
    moves::wait_state(&cluster.nodes[1], "failover-granted");
    must(&mut source, "DEBUG SET-ACTIVE-EXPIRE 1").assert_ok();
    // With lossless failover, this read would wait until the slot's owner is decided.
    must(&mut source, "CLIENT LOSSLESS OFF").assert_ok();
    assert!(must(&mut source, "GET {shop}end").is_nil());
    must(&mut source, "PSETEX {bar}end 1 v").assert_ok();
    assert_eq!(
        heard_until(&mut listener, "expired"),
        ["__keyevent@0__:expired {bar}end"]
    );
    must(&mut target, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0").assert_ok();
    assert_eq!(
        heard_until(&mut listener, "expired"),
        ["__keyevent@0__:expired {shop}end"]
    );
}
