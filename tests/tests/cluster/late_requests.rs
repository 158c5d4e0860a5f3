//! `cluster-routing proxy`: what a broken connection to another node has left under way runs there before later
//! requests, or never. Otherwise an older write would replace a newer one.

use std::time::Duration;

use eagledb_tests::{Client, Cluster, Kind, Launch, Line, Reply, wait_for, wait_until};

/// A key of the second of three nodes, to which the line leads, and one of the first.
const FAR: &str = "{world}";
const NEAR: &str = "{bar}";
/// `cluster-proxy-timeout`.
const TIME_MAX_MS: &str = "1000";
const HEAL_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster whose first node forwards commands to the second over a line that can break.
struct Broken {
    cluster: Cluster,
    line: Line,
}

impl Broken {
    fn with_owner(kind: Kind) -> Broken {
        let proxy = || {
            Launch::eagledb()
                .option("cluster-routing", "proxy")
                .option("cluster-proxy-timeout", TIME_MAX_MS)
                // A client that changed its thread would take a connection that the line does not hold.
                .on_all_threads()
        };
        let owner = match kind {
            Kind::EagleDb => proxy(),
            Kind::Redis => Launch::redis(),
        };
        let cluster = Cluster::create(vec![proxy(), owner, proxy()]);
        let line = Line::to(cluster.nodes[1].port());
        let port = line.port().to_string();
        let mut owner = cluster.nodes[1].client();
        owner
            .call(&["CONFIG", "SET", "cluster-announce-port", &port])
            .assert_ok();
        wait_until("the line to be known", HEAL_TIMEOUT, || {
            let nodes = cluster.nodes[0].client().call(&["CLUSTER", "NODES"]);
            nodes.text().contains(&format!(":{port}@"))
        });
        Broken { cluster, line }
    }

    fn client(&self) -> Client {
        self.cluster.nodes[0].client()
    }

    fn owner(&self) -> Client {
        self.cluster.nodes[1].client()
    }
}

fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

/// Sends a command until it is done. The client's connection to the owner may be one that is held, too.
fn until_acknowledged(client: &mut Client, line: &str) -> Reply {
    wait_for("an acknowledgement", HEAL_TIMEOUT, || {
        let reply = call(client, line);
        reply.error().is_none().then_some(reply)
    })
}

fn expect_unknown(reply: &Reply, what: &str) {
    let told = reply.error().unwrap_or_default();
    assert!(
        told.contains("whether the command was executed is unknown"),
        "{what}: {reply:?}"
    );
}

/// Commands that write the key, each on another path. The last one of each gets the reply.
const WRITES: [&[&str]; 6] = [
    &["SET {world} first"],
    &["MSET {bar} first {world} first"],
    &["MULTI", "SET {world} first", "EXEC"],
    &["WATCH {world}", "MULTI", "SET {world} first", "EXEC"],
    &["EVAL return(redis.call('set',KEYS[1],'first')) 1 {world}"],
    &["FLUSHALL"],
];

fn nothing_old_overtakes(kind: Kind) {
    let broken = Broken::with_owner(kind);
    let (mut client, mut other, mut owner) = (broken.client(), broken.client(), broken.owner());
    for commands in WRITES {
        let what = format!("{commands:?}");
        let (last, before) = commands.split_last().expect("a command");
        call(&mut client, &format!("SET {FAR} old")).assert_ok();
        for command in before {
            assert!(call(&mut client, command).error().is_none(), "{what}");
        }
        broken.line.hold();
        expect_unknown(&call(&mut client, last), &what);
        // Whoever has heard of the error writes behind it as well.
        until_acknowledged(&mut other, &format!("SET {FAR} second")).assert_ok();
        until_acknowledged(&mut client, &format!("APPEND {FAR} +")).int();
        broken.line.deliver();
        assert_eq!(
            call(&mut owner, &format!("GET {FAR}")).text(),
            "second+",
            "{what}"
        );
        assert_eq!(
            call(&mut client, &format!("GET {FAR}")).text(),
            "second+",
            "{what}"
        );
    }
}

#[test]
fn an_older_write_does_not_overtake_a_newer_one() {
    nothing_old_overtakes(Kind::EagleDb);
}

#[test]
fn an_older_write_does_not_overtake_a_newer_one_at_redis() {
    nothing_old_overtakes(Kind::Redis);
}

/// Whoever waits for an element and was given up must not get one that is pushed later.
#[test]
fn who_was_given_up_takes_nothing_off_a_list() {
    for kind in [Kind::EagleDb, Kind::Redis] {
        let broken = Broken::with_owner(kind);
        let mut client = broken.client();
        // This opens the connection that the next one uses as well.
        assert!(call(&mut client, &format!("BLPOP {FAR} 0.01")).is_nil());
        broken.line.hold();
        expect_unknown(&call(&mut client, &format!("BLPOP {FAR} 0.01")), "BLPOP");
        until_acknowledged(&mut client, &format!("RPUSH {FAR} element")).assert_no_error();
        let pushed = call(&mut client, &format!("LLEN {FAR}")).int();
        assert!(pushed > 0);
        broken.line.deliver();
        let left = call(&mut client, &format!("LLEN {FAR}")).int();
        assert_eq!(left, pushed, "{kind:?}");
    }
}

/// As long as nothing is known of the first write, a second one must not be acknowledged.
#[test]
fn nothing_is_acknowledged_while_the_owner_cannot_be_reached() {
    let broken = Broken::with_owner(Kind::EagleDb);
    let (mut client, mut other) = (broken.client(), broken.client());
    for client in [&mut client, &mut other] {
        call(client, &format!("SET {FAR} old")).assert_ok();
    }
    broken.line.cut(true);
    broken.line.hold();
    expect_unknown(&call(&mut client, &format!("SET {FAR} first")), "SET");
    for client in [&mut client, &mut other] {
        let told = call(client, &format!("SET {FAR} second")).expect_error();
        assert!(told.starts_with("CLUSTERDOWN forwarding to"), "{told}");
    }
    // Other nodes are not concerned.
    call(&mut client, &format!("SET {NEAR} value")).assert_ok();
    call(&mut client, "SET foo value").assert_ok();
    broken.line.cut(false);
    wait_until("the owner to be reached again", HEAL_TIMEOUT, || {
        call(&mut other, &format!("SET {FAR} third")) == Reply::Simple(b"OK".to_vec())
    });
    broken.line.deliver();
    assert_eq!(call(&mut client, &format!("GET {FAR}")).text(), "third");
}
