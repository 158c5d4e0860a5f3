//! An application sees one Redis at any node, even at a replica: by forwarding, and in a namespace.

use std::collections::BTreeSet;
use std::time::Duration;

use eagledb_tests::cache::Cache;
use eagledb_tests::examples::rows;
use eagledb_tests::filling::for_each;
use eagledb_tests::replicas::digest;
use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, KEYS_OF_ALL, Launch, Reply, wait_until};

const WAIT: Duration = Duration::from_secs(30);
const REPLICA: usize = 3;
/// The second lives in a namespace at the third node.
const USERS: [&str; 2] = ["plain", "foo"];

/// Three primaries, and a replica of the first.
fn cluster() -> Cluster {
    let users = USERS.map(|user| format!("user {user} on >pw ~* &* +@all\n"));
    let launch = Launch::eagledb()
        .config_file(&users.concat())
        .option("cluster-routing", "proxy")
        .option("user-namespaces", "foo")
        .option("repl-diskless-sync-delay", "0");
    let mut cluster = Cluster::create(vec![launch.clone(); 3]);
    cluster.add_replica(launch, 0);
    cluster
}

fn login(cluster: &Cluster, node: usize, user: &str) -> Client {
    let mut client = cluster.nodes[node].client();
    client.call(&["AUTH", user, "pw"]).assert_ok();
    client
}

/// The distinct words of a whole scan. Each step goes to another node, and `between` gets the number of steps so far.
fn scan(clients: &mut [Client], command: &[&str], mut between: impl FnMut(usize)) -> usize {
    let (mut cursor, mut found) = ("0".to_owned(), BTreeSet::new());
    for step in 1..10_000 {
        let reply =
            clients[step % clients.len()].call(&[command, &[&cursor, "COUNT", "50"]].concat());
        found.extend(reply.items()[1].items().iter().map(Reply::text));
        cursor = reply.items()[0].text();
        assert!(
            cursor.len() <= 14,
            "Lua would round the cursor {cursor} of {command:?}"
        );
        if cursor == "0" {
            assert!(step > 5, "{command:?} has tested few cursors");
            return found.len();
        }
        between(step);
    }
    panic!("{command:?} does not end");
}

#[test]
fn cursors_have_14_digits_and_outlast_a_migration() {
    const COUNT: usize = 1000;
    let cluster = cluster();
    let mut owner = 2;
    for user in USERS {
        let mut clients = [0, 1, 2, REPLICA].map(|node| login(&cluster, node, user));
        let fill = |client: &mut Client, line: &str| {
            let words = |number| {
                line.replace('#', &format!("{number}.5"))
                    .split(' ')
                    .map(str::to_owned)
                    .collect()
            };
            client.run_all(&(0..COUNT).map(words).collect::<Vec<Vec<String>>>());
        };
        for (command, line) in [
            ("HSCAN", "HSET foo # #"),
            ("SSCAN", "SADD foo #"),
            ("ZSCAN", "ZADD foo # #"),
        ] {
            fill(&mut clients[0], line);
            let migrate = |step| {
                if step == 4 {
                    cluster.move_slot(key_slot(b"foo"), owner, 3 - owner);
                    cluster.wait_agreed();
                    owner = 3 - owner;
                }
            };
            assert_eq!(scan(&mut clients, &[command, "foo"], migrate), COUNT);
            clients[0].call(&["DEL", "foo"]).assert_no_error();
        }
        fill(&mut clients[0], "SET # #");
        assert_eq!(scan(&mut clients, &["SCAN"], drop), COUNT);
    }
}

#[test]
fn a_readonly_scan_outlasts_a_migration_to_its_replica() {
    let cluster = cluster();
    let mut clients = [0, REPLICA].map(|node| login(&cluster, node, "plain"));
    for_each(&mut clients[0], 0..1000, "HSET foo # #");
    clients[1].call(&["READONLY"]).assert_ok();
    let migrate = |step| {
        if step == 4 {
            cluster.move_slot(key_slot(b"foo"), 2, 0);
            cluster.wait_agreed();
            wait_until("the replica to have the key", WAIT, || {
                digest(&cluster.nodes[0]) == digest(&cluster.nodes[REPLICA])
            });
        }
    };
    assert_eq!(scan(&mut clients[1..], &["HSCAN", "foo"], migrate), 1000);
    // A scan that alternates between a primary and its replica must end, and cannot return all fields.
    let mut cursor = "0".to_owned();
    let refusal = (0..100).find_map(|step| {
        let reply = clients[step % 2].call(&["HSCAN", "foo", &cursor]);
        if reply.error().is_none() {
            cursor = reply.items()[0].text();
        }
        reply.error()
    });
    assert!(
        refusal
            .expect("an error")
            .contains("changed its node too often")
    );
}

#[test]
fn subscribers_at_all_nodes_hear_their_own_names_and_are_counted_once() {
    let cluster = cluster();
    for user in USERS {
        for (subscribe, publish, count) in [
            ("SUBSCRIBE", "PUBLISH", Some("NUMSUB")),
            ("PSUBSCRIBE", "PUBLISH", None),
            ("SSUBSCRIBE", "SPUBLISH", Some("SHARDNUMSUB")),
        ] {
            let mut subscribers = [0, 1, 1, 2, REPLICA].map(|node| login(&cluster, node, user));
            for subscriber in &mut subscribers {
                assert_eq!(
                    subscriber.call(&[subscribe, "foo"]).items()[1].text(),
                    "foo"
                );
            }
            for node in 0..=REPLICA {
                let mut client = login(&cluster, node, user);
                client.call(&[publish, "foo", "hello"]).int();
                for subscriber in &mut subscribers {
                    let message = subscriber.message();
                    assert_eq!(message[message.len() - 2..], ["foo", "hello"]);
                }
                if let Some(count) = count {
                    let counted = client.call(&["PUBSUB", count, "foo"]).items()[1].int();
                    assert_eq!(
                        counted,
                        subscribers.len() as i64,
                        "{count} of {user} at {node}"
                    );
                }
            }
        }
    }
}

#[test]
fn a_replica_refuses_no_write() {
    // MIGRATE needs a target, a cluster has no SWAPDB, and the others are about one node.
    const LEFT_OUT: [&str; 4] = ["migrate", "swapdb", "cluster flushslot", "trimslots"];
    let cluster = cluster();
    for user in USERS {
        let mut client = login(&cluster, REPLICA, user);
        let writes = client.call(&["COMMAND", "LIST", "FILTERBY", "ACLCAT", "write"]);
        let writes: Vec<String> = writes
            .items()
            .iter()
            .map(|name| name.text().replace('|', " "))
            .collect();
        let mut refused = Vec::new();
        let mut rows = rows(&mut client);
        rows.retain(|row| writes.contains(&row.name) && !LEFT_OUT.contains(&&*row.name));
        assert!(rows.len() > 100);
        for row in rows {
            // With a string in the key, nothing blocks.
            client.call(&["SET", "1", "1"]).assert_ok();
            let mut line = row.words.clone();
            line.resize(row.arity.unsigned_abs() as usize, "1".to_owned());
            if client
                .call(&line)
                .error()
                .is_some_and(|error| error.contains("READONLY"))
            {
                refused.push(row.name);
            }
        }
        assert_eq!(refused, [""; 0], "{user}");

        client
            .call(&["FT.CREATE", "words", "SCHEMA", "text", "TEXT"])
            .assert_ok();
        assert_eq!(
            client.call(&["FT.SEARCH", "words", "*"]).items()[0].int(),
            0
        );

        let library = "#!lua name=own\nredis.register_function('up', function(_, args) return redis.call('incr', args[1]) end)";
        assert_eq!(client.call(&["FUNCTION", "LOAD", library]).text(), "own");
        for key in KEYS_OF_ALL {
            assert_eq!(client.call(&["FCALL", "up", "0", key]).int(), 1);
            for (head, due) in [("", 2), ("#!lua\n", 3)] {
                let script = format!("{head}return redis.call('incr', ARGV[1])");
                assert_eq!(client.call(&["EVAL", &script, "0", key]).int(), due);
            }
        }
        client.call(&["FLUSHALL"]).assert_ok();
        assert_eq!(client.call(&["DBSIZE"]).int(), 0);
    }
}

/// Libraries such as ioredis send the text of a script only once on each connection.
#[test]
fn a_script_that_has_run_is_known_for_all_keys() {
    let cluster = Cluster::forwarding();
    let mut client = cluster.nodes[0].client();
    let script = "return redis.sha1hex(ARGV[1])";
    let sha = client.call(&["EVAL", script, "1", "foo", script]).text();
    assert_eq!(client.call(&["SCRIPT", "EXISTS", &sha]).items()[0].int(), 1);
    for key in KEYS_OF_ALL {
        assert_eq!(
            client.call(&["EVALSHA", &sha, "1", key, script]).text(),
            sha
        );
    }
}

#[test]
fn connections_of_other_nodes_leave_maxclients_to_clients() {
    const CLIENTS_MAX: usize = 4;
    let cluster = Cluster::forwarding();
    let mut owner = cluster.nodes[2].client();
    owner
        .call(&["CONFIG", "SET", "maxclients", &CLIENTS_MAX.to_string()])
        .assert_ok();
    let mut cache = Cache::new(cluster.nodes[1].client(), &[]).unwrap();
    assert_eq!(cache.fetch("foo").unwrap(), None);
    let _watching = [(); 2 * CLIENTS_MAX].map(|()| {
        let mut client = cluster.nodes[0].client();
        client.call(&["WATCH", "foo"]).assert_ok();
        client
    });
    // A user without CLIENT KILL counts, whatever it says.
    owner
        .call(&["ACL", "SETUSER", "app", "on", ">pw", "+@all", "-@admin"])
        .assert_ok();
    let _own = [(); CLIENTS_MAX - 1].map(|()| {
        let mut client = login(&cluster, 2, "app");
        client.call(&["CLIENT", "ROUTING", "NODE"]).assert_ok();
        client
    });
    let _refused = Client::connect(cluster.nodes[2].port());
    wait_until("a refusal", WAIT, || {
        owner.info("rejected_connections") == "1"
    });
}

#[test]
fn connections_to_other_nodes_may_exceed_the_soft_limit_of_open_files() {
    let launch = Launch::eagledb()
        .under(&["prlimit", "--nofile=64:1000"])
        .option("maxclients", "20")
        .option("worker-threads", "1")
        .option("cluster-routing", "proxy");
    let cluster = Cluster::create(vec![launch; 3]);
    let mut client = cluster.nodes[0].client();
    // Each namespace has connections of its own.
    for number in 0..200 {
        client
            .call(&["CLIENT", "NAMESPACE", &format!("app{number}")])
            .assert_ok();
        client.call(&["SET", "key", "v"]).assert_ok();
    }
    let open = std::fs::read_dir(format!("/proc/{}/fd", cluster.nodes[0].pid().as_raw_pid()));
    assert!(open.unwrap().count() > 100);
    assert_eq!(cluster.nodes[0].client().call(&["PING"]).text(), "PONG");
}
