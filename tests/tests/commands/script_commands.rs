//! Every command allowed in scripts can be called from one, whatever keys exist. Compared with redis-server 7.0.15
//! where it has the same command.

use eagledb_tests::growing::cases;
use eagledb_tests::{Client, Kind, Launch, Reply, Server};

/// The size of the work for commands that can have more of it.
const SIZE: usize = 3;

/// Before calling the command, the script changes a key and so has its slot locked.
const SCRIPT: &str = "redis.call('SET', KEYS[1], 'v') return redis.call(unpack(ARGV))";

/// Keys of every type in many slots, with and without an expiry.
fn fill(client: &mut Client) {
    let lines = (0..20).flat_map(|number| {
        [
            format!("SET string:{number} v EX 1000"),
            format!("HSET hash:{number} f v"),
            format!("PEXPIRE hash:{number} 1000000"),
            format!("RPUSH list:{number} v"),
            format!("SADD set:{number} v"),
            format!("ZADD zset:{number} 1 v"),
            format!("XADD stream:{number} * f v"),
        ]
    });
    let lines = Vec::from_iter(lines);
    let requests = Vec::from_iter(lines.iter().map(|line| Vec::from_iter(line.split(' '))));
    for (line, reply) in lines.iter().zip(client.pipeline(&requests)) {
        assert!(reply.error().is_none(), "{line}");
    }
}

/// Arguments that later versions have added. They are a syntax error on 7.0.15.
const LATER_WORDS: [&str; 3] = [" IFEQ", " CLAIM", " DELREF"];

/// Calls a command from a script. Returns the first word of the error, if there is one.
fn call(client: &mut Client, command: &[Vec<u8>]) -> Option<String> {
    let head = ["EVAL", SCRIPT, "1", "foo"].map(|word| word.as_bytes().to_vec());
    let reply = client.call(&[&head[..], command].concat());
    let error = reply.error()?;
    error.split(' ').next().map(str::to_owned)
}

#[track_caller]
fn assert_no_panic(server: &Server) {
    assert!(!server.log().contains("panicked"), "see the log");
}

#[test]
fn scripts_may_call_commands_on_data_of_every_kind() {
    let servers = [Kind::EagleDb, Kind::Redis].map(|kind| Launch::of(kind).start());
    let theirs = servers[1].client().call(&["COMMAND", "LIST"]);
    let theirs: Vec<String> = theirs.items().iter().map(Reply::text).collect();
    for case in cases().0 {
        let errors = servers.each_ref().map(|server| {
            let mut client = server.client();
            client.call(&["FLUSHALL"]).assert_ok();
            fill(&mut client);
            // Arrays and roles are later, also where they only prepare a command that Redis 7.0 has.
            let is_known = case.names().iter().any(|name| theirs.contains(name))
                && !case.text.starts_with("AR")
                && !case.text.contains("SETROLE");
            if server.kind() == Kind::Redis && !is_known {
                return None;
            }
            case.prepare(&mut client, SIZE);
            let command = case.command(&mut client, SIZE);
            Some(call(&mut client, &command))
        });
        assert_no_panic(&servers[0]);
        if let [Some(ours), Some(theirs)] = errors
            && !LATER_WORDS.iter().any(|word| case.text.contains(word))
        {
            assert_eq!(ours, theirs, "{}", case.text);
        }
    }
}

/// Also about slots that the script has not locked.
#[test]
fn scripts_may_ask_a_cluster_node_about_any_slot() {
    let server = Launch::eagledb().start_alone();
    let mut client = server.client();
    fill(&mut client);
    client.call(&["SET", "bar", "v", "EX", "1000"]).assert_ok();
    for line in [
        "CLUSTER COUNTKEYSINSLOT 5061",
        "CLUSTER GETKEYSINSLOT 5061 10",
        "CLUSTER SLOT-STATS ORDERBY KEY-COUNT",
        "CLUSTER INFO",
        "CLUSTER NODES",
        "CLUSTER SLOTS",
        "CLUSTER SHARDS",
        "CLUSTER KEYSLOT bar",
        "CLUSTER SETSLOT 5061 STABLE",
        "INFO everything",
        "MEMORY STATS",
        "DBSIZE",
        "RANDOMKEY",
        "SCAN 0 COUNT 1000",
        "KEYS *",
    ] {
        let words: Vec<Vec<u8>> = line
            .split(' ')
            .map(|word| word.as_bytes().to_vec())
            .collect();
        assert_eq!(call(&mut client, &words), None, "{line}");
    }
    let keys = client.call(&[
        "EVAL",
        "redis.call('SET', KEYS[1], 1) return redis.call('CLUSTER', 'GETKEYSINSLOT', 5061, 10)",
        "1",
        "foo",
    ]);
    assert_eq!(keys.items()[0].text(), "bar");
    assert_no_panic(&server);
}

#[test]
fn the_time_that_a_script_computes_is_not_charged_to_its_next_call() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let script = "for _ = 1, 5e7 do end return redis.call('GET', KEYS[1])";
    assert!(client.call(&["EVAL", script, "1", "key"]).is_nil());
    let [get, eval] = ["cmdstat_get", "cmdstat_eval"].map(|field| {
        let counts = client.info(field);
        let micros = counts.split(',').find_map(|it| it.strip_prefix("usec="));
        micros.unwrap().parse::<u64>().unwrap()
    });
    assert!(2 * get < eval, "GET has {get} of {eval} microseconds");
}
