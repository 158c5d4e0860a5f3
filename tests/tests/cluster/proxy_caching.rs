//! `cluster-routing proxy` for clients that keep copies of keys (CLIENT TRACKING): they are told of every change, whichever node has
//! the key.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use eagledb_tests::{Client, Cluster, KEYS_OF_ALL, Launch, Reply, wait_until};

const WAIT: Duration = Duration::from_secs(15);

/// A client that keeps a copy of one key.
struct Caching {
    client: Client,
    key: String,
    copy: Option<String>,
}

impl Caching {
    fn new(mut client: Client, options: &[&str], key: &str) -> Caching {
        client.call(&["HELLO", "3"]).assert_no_error();
        let words = [&["CLIENT", "TRACKING", "ON"], options].concat();
        client.call(&words).assert_ok();
        Caching {
            client,
            key: key.to_owned(),
            copy: None,
        }
    }

    /// Takes a message into account; returns it if it is a reply instead.
    fn take(&mut self, reply: Reply) -> Option<Reply> {
        let Reply::Push(message) = reply else {
            return Some(reply);
        };
        assert_eq!(message[0].text(), "invalidate");
        let is_gone =
            message[1].is_nil() || message[1].items().iter().any(|key| key.text() == self.key);
        if is_gone {
            self.copy = None;
        }
        None
    }

    fn call(&mut self, words: &[&str]) -> Reply {
        self.client.send(words).unwrap();
        loop {
            let reply = self.client.receive().unwrap();
            if let Some(reply) = self.take(reply) {
                return reply;
            }
        }
    }

    /// Reads the key, and keeps what it reads.
    fn read(&mut self) {
        let key = self.key.clone();
        let reply = self.call(&["GET", &key]);
        self.copy = Some(if reply.is_nil() {
            String::new()
        } else {
            reply.text()
        });
    }

    /// Repeats a read until no invalidation follows it. On a busy machine, the node's feeds may begin late.
    fn wait_until_fed(&mut self, read: &[&str]) {
        wait_until("the feeds", WAIT, || {
            assert_eq!(self.call(read).error(), None);
            let mut next = self.client.call(&["PING"]);
            let is_fed = !matches!(next, Reply::Push(_));
            while matches!(next, Reply::Push(_)) {
                next = self.client.receive().unwrap();
            }
            is_fed
        });
    }

    fn wait_until_told(&mut self) {
        while self.copy.is_some() {
            let message = self.client.receive_within(WAIT).expect("it is told");
            assert!(self.take(message).is_none());
        }
    }
}

#[test]
fn copies_of_keys_of_any_node_are_invalidated() {
    let cluster = Cluster::forwarding();
    let mut others: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    for options in [
        &[][..],
        &["OPTOUT"],
        &["BCAST"],
        &["BCAST", "PREFIX", "f", "PREFIX", "b", "PREFIX", "w"],
        &["OPTIN"],
    ] {
        for key in KEYS_OF_ALL {
            let mut caching = Caching::new(cluster.nodes[0].client(), options, key);
            for other in &mut others {
                if options == ["OPTIN"] {
                    caching.call(&["CLIENT", "CACHING", "YES"]).assert_ok();
                }
                caching.read();
                other.call(&["SET", key, "new"]).assert_ok();
                caching.wait_until_told();
            }
            // A transaction, a script, and a command over several nodes.
            if options.is_empty() {
                caching.call(&["MULTI"]).assert_ok();
                caching.call(&["GET", key]).assert_no_error();
                caching.copy = Some(caching.call(&["EXEC"]).items()[0].text());
                others[0].call(&["SET", key, "newer"]).assert_ok();
                caching.wait_until_told();
                let script = "return redis.call('get', KEYS[1])";
                caching.copy = Some(caching.call(&["EVAL", script, "1", key]).text());
                others[0].call(&["SET", key, "newer"]).assert_ok();
                caching.wait_until_told();
                let all = [&["MGET"], &KEYS_OF_ALL[..]].concat();
                assert_eq!(caching.call(&all).items().len(), 3);
                caching.copy = Some("newer".to_owned());
                others[0].call(&["DEL", key]).assert_no_error();
                caching.wait_until_told();
            }
        }
    }
}

#[test]
fn a_copy_of_a_key_that_a_script_has_not_declared_is_invalidated() {
    for dialect in ["redis-7.0", "redis-8.8"] {
        let launch = Launch::eagledb().option("cluster-routing", "proxy");
        let cluster = Cluster::create(vec![launch.option("dialect", dialect); 3]);
        let mut writer = cluster.nodes[2].client();
        for node in [0, 2] {
            let mut caching = Caching::new(cluster.nodes[node].client(), &[], "{foo}hidden");
            caching.wait_until_fed(&["GET", "foo"]);
            writer.call(&["SET", "{foo}hidden", "old"]).assert_ok();
            let script = [
                "EVAL",
                "return redis.call('get', '{foo}hidden')",
                "1",
                "foo",
            ];
            caching.copy = Some(caching.call(&script).text());
            writer.call(&["SET", "{foo}hidden", "new"]).assert_ok();
            caching.wait_until_told();
        }
    }
}

/// Each node listens to the others, and must not pass their invalidations back to them.
#[test]
fn clients_at_all_nodes_are_told_once_of_each_change() {
    const ALL_ON: &str =
        "cluster-lossless yes\nappendonly yes\nmaxmemory 100mb\nnotify-keyspace-events KEA\n";
    for settings in ["", ALL_ON] {
        let launch = Launch::eagledb().config_file(settings);
        let cluster = Cluster::create(vec![launch.option("cluster-routing", "proxy"); 3]);
        let mut writer = cluster.nodes[0].client();
        let read_all = [&["MGET"], &KEYS_OF_ALL[..]].concat();
        wait_until("all shards to serve", WAIT, || {
            writer.call(&read_all).error().is_none()
        });
        let mut clients = Vec::from_iter(cluster.nodes.iter().map(|node| {
            let mut caching = Caching::new(node.client(), &["BCAST"], "");
            caching.wait_until_fed(&read_all);
            caching.client
        }));
        let mut assert_told = |key: Option<&str>| {
            for client in &mut clients {
                let message = client.receive_within(WAIT).expect("it is told");
                let keys = &message.items()[1];
                let told =
                    (!keys.is_nil()).then(|| Vec::from_iter(keys.items().iter().map(Reply::text)));
                assert_eq!(told, key.map(|key| vec![key.to_owned()]));
            }
        };
        for number in 0..60 {
            if number == 30 {
                writer.call(&["FLUSHALL"]).assert_ok();
                cluster.nodes.iter().for_each(|_| assert_told(None));
            }
            let key = number.to_string();
            writer.call(&["SET", &key, "new"]).assert_ok();
            assert_told(Some(&key));
        }
    }
}

/// A reply that is older than a change must not leave a copy behind that nobody ever invalidates.
#[test]
fn no_copy_outlives_a_change() {
    const ROUNDS: usize = 300;
    let cluster = Cluster::forwarding();
    let mut caching = Caching::new(cluster.nodes[0].client(), &[], "foo");
    caching.read();
    for round in 0..ROUNDS {
        let is_over = AtomicBool::new(false);
        let last = std::thread::scope(|scope| {
            let writing = scope.spawn(|| {
                let mut writer = cluster.nodes[2].client();
                let mut number = 0;
                loop {
                    number += 1;
                    let value = format!("{round}:{number}");
                    writer.call(&["SET", "foo", &value]).assert_ok();
                    if is_over.load(Ordering::Relaxed) {
                        return value;
                    }
                }
            });
            for _ in 0..5 {
                caching.read();
            }
            is_over.store(true, Ordering::Relaxed);
            writing.join().unwrap()
        });
        while caching.copy.as_ref().is_some_and(|copy| *copy != last) {
            let message = caching.client.receive_within(WAIT);
            let message = message.expect("it is told that its copy is out of date");
            assert!(caching.take(message).is_none());
        }
    }
}

/// In a namespace, keys have the names that the client knows, and those of others are not told.
#[test]
fn an_application_keeps_copies_in_its_namespace() {
    let launch = || Launch::eagledb().option("user-namespaces", "web=shop");
    let cluster = Cluster::create(vec![launch(), launch(), launch()]);
    for node in &cluster.nodes {
        let rule = ["ACL", "SETUSER", "web", "on", ">pw", "~*", "&*", "+@all"];
        node.client().call(&rule).assert_ok();
    }
    let login = |number: usize| {
        let mut client = cluster.nodes[number].client();
        client.call(&["AUTH", "web", "pw"]).assert_ok();
        client
    };
    let mut writer = login(1);
    let mut outside = cluster.client();
    for number in 0..3 {
        for options in [&[][..], &["BCAST"], &["BCAST", "PREFIX", "ca"]] {
            let mut caching = Caching::new(login(number), options, "cart");
            caching.wait_until_fed(&["GET", "cart"]);
            outside
                .call(&["SET", "cart", "not theirs"])
                .unwrap()
                .assert_no_error();
            writer.call(&["SET", "cart", "1"]).assert_ok();
            let message = caching.client.receive_within(WAIT).expect("it is told");
            assert_eq!(message.items()[1].items()[0].text(), "cart");
            assert_eq!(message.items()[1].items().len(), 1);
            let more = caching.client.has_reply_within(Duration::from_millis(100));
            assert!(!more.unwrap(), "{number} {options:?}");
        }
    }
}
