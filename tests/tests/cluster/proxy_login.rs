//! `cluster-routing proxy`: how a node logs in at other nodes, and which clients may use that.

use eagledb_tests::{Client, Cluster, Launch};

/// A key of the second of three nodes.
const KEY: &str = "world";

fn set(client: &mut Client, directive: &str, value: &str) {
    client
        .call(&["CONFIG", "SET", directive, value])
        .assert_ok();
}

/// The names of the users that are logged in on a node.
fn users(client: &mut Client) -> Vec<String> {
    let list = client.call(&["CLIENT", "LIST"]).text();
    let users = list
        .split_whitespace()
        .filter_map(|word| word.strip_prefix("user="));
    users.map(str::to_owned).collect()
}

/// When the login for forwarding changes, the node must open its connections to other nodes again. That includes the connections for
/// clients that watch keys.
#[test]
fn a_corrected_login_is_used_at_once() {
    let cluster = Cluster::forwarding();
    let [mut client, mut other] = [0, 1].map(|node| cluster.nodes[node].client());
    client.call(&["SET", KEY, "1"]).assert_ok();
    for line in [
        "ACL SETUSER first on >one ~* &* +@all",
        "ACL SETUSER second on >two ~* &* +@all",
        "CONFIG SET requirepass secret",
        "CLIENT KILL TYPE normal SKIPME yes",
    ] {
        let reply = other.call(&line.split(' ').collect::<Vec<_>>());
        assert!(reply.error().is_none(), "{line}");
    }
    for _ in 0..3 {
        let refused = client.call(&["GET", KEY]).error().expect("no login");
        assert!(refused.contains("NOAUTH"), "{refused}");
    }
    for (user, password) in [("first", "one"), ("second", "two")] {
        set(&mut client, "masteruser", user);
        set(&mut client, "masterauth", password);
        assert_eq!(client.call(&["GET", KEY]).text(), "1");
        client.call(&["WATCH", KEY]).assert_ok();
        assert!(users(&mut other).iter().any(|name| name == user));
        client.call(&["UNWATCH"]).assert_ok();
    }
    client.call(&["WATCH", KEY]).assert_ok();
    let patience = std::time::Duration::from_secs(60);
    eagledb_tests::wait_until("the old connections to close", patience, || {
        !users(&mut other).iter().any(|name| name == "first")
    });
}

/// A user's permissions apply to one node. Without the configuration's consent, the user must not get access to other
/// nodes through this node's login.
#[test]
fn users_choose_forwarding_only_where_they_may() {
    let cluster = Cluster::create(vec![Launch::eagledb(); 3]);
    let [mut admin, mut client] = [0, 0].map(|node| cluster.nodes[node].client());
    admin
        .call(&[
            "ACL", "SETUSER", "reader", "on", ">its-own", "~*", "+@read", "+client",
        ])
        .assert_ok();
    let proxy = ["CLIENT", "ROUTING", "PROXY"];
    let is_forwarded = |client: &mut Client| {
        let reply = client.call(&["GET", KEY]);
        assert!(
            reply.is_nil()
                || reply
                    .error()
                    .is_some_and(|error| error.starts_with("MOVED"))
        );
        reply.is_nil()
    };
    assert!(!is_forwarded(&mut client));
    client.call(&proxy).assert_ok();
    assert!(is_forwarded(&mut client), "who may do everything");

    // A client's choice must end when the client loses the permission for it.
    client.call(&["AUTH", "reader", "its-own"]).assert_ok();
    assert!(!is_forwarded(&mut client));
    let refused = client.call(&proxy).error().expect("no right");
    assert!(refused.starts_with("NOPERM"), "{refused}");
    client.call(&["CLIENT", "ROUTING", "REDIRECT"]).assert_ok();
    client.call(&["CLIENT", "ROUTING", "DEFAULT"]).assert_ok();

    set(&mut admin, "cluster-routing-client", "all");
    client.call(&proxy).assert_ok();
    assert!(is_forwarded(&mut client));
    set(&mut admin, "cluster-routing-client", "none");
    assert!(!is_forwarded(&mut client));
    assert!(admin.call(&proxy).error().is_some());
    // If the node forwards for all clients, no permission is needed.
    set(&mut admin, "cluster-routing", "proxy");
    assert!(is_forwarded(&mut client));
}
