//! The audit log says who did what, has no secret, and neither fills a disk nor waits for one.

use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Server, tool, wait_until};
use serde_json::Value;
use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;

fn audited() -> Launch {
    Launch::eagledb().option("audit-logfile", "audit.log")
}

fn path(server: &Server) -> PathBuf {
    server.dir().join("audit.log")
}

fn entries(server: &Server) -> Vec<Value> {
    let text = fs::read_to_string(path(server)).unwrap_or_default();
    let whole = text
        .split_inclusive('\n')
        .filter(|line| line.ends_with('\n'));
    whole
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// The event, user, action, outcome and target, with commas between them.
fn summary(entry: &Value) -> String {
    ["event", "user", "action", "outcome", "target"]
        .map(|name| entry[name].as_str().unwrap())
        .join(",")
}

#[track_caller]
fn wait_entry(server: &Server, start: &str) -> Value {
    let find = || {
        entries(server)
            .into_iter()
            .find(|entry| summary(entry).starts_with(start))
    };
    wait_until(start, LONG, || find().is_some());
    find().unwrap()
}

fn send(client: &mut Client, lines: &str) {
    for line in lines.split("; ") {
        let _ = client.call(&Vec::from_iter(line.split(' ')));
    }
}

fn health(server: &Server) -> String {
    must(&mut server.client(), "INFO health").text()
}

#[test]
fn it_has_logins_refusals_and_changes_but_no_secret() {
    let mut server = audited().option("requirepass", "sesame").start();
    let mut client = server.client();
    send(
        &mut client,
        "GET a; AUTH sesame2; AUTH sesame default; AUTH sesame; SET sesame sesame",
    );
    must_run(&mut client, "CONFIG SET loglevel nothing");
    send(
        &mut client,
        "ACL SETUSER shop on >sesame +get; ACL SETUSER shop sesame; CONFIG SET masterauth sesame hz 20",
    );
    send(
        &mut client,
        "CONFIG SET sesame sesame; MULTI; FLUSHDB; EXEC; REPLICAOF NO ONE",
    );
    client
        .call(&["EVAL", "redis.call('flushall', 'sync')", "0"])
        .assert_no_error();
    send(
        &mut client,
        "HELLO 2 AUTH shop sesame; GET sesame; FLUSHALL",
    );
    assert!(server.stop().success());
    let entries = entries(&server);
    let expected = [
        "refused,,get,no_login,",
        "refused,default,auth,wrong_password,",
        "refused,,auth,unknown_user,",
        "login,default,auth,ok,",
        "settings,default,config|set,ok,loglevel",
        "users,default,acl|setuser,ok,shop on >(redacted) +get",
        "users,default,acl|setuser,failed,",
        "settings,default,config|set,ok,masterauth hz",
        "settings,default,config|set,failed,",
        "flush,default,flushdb,ok,",
        "topology,default,replicaof,ok,NO ONE",
        "flush,default,flushall,ok,sync",
        "login,shop,auth,ok,",
        "denied,shop,get,key,",
        "denied,shop,flushall,command,",
    ];
    let own = entries.iter().filter(|it| {
        it["address"] == entries.iter().find(|it| it["event"] == "users").unwrap()["address"]
    });
    assert_eq!(Vec::from_iter(own.map(summary)), expected);
    for entry in &entries {
        assert!(entry["time"].as_str().unwrap().ends_with('Z'));
        assert!(entry["address"].as_str().unwrap().starts_with("127.0.0.1"));
        assert!(!entry.to_string().contains("sesame"), "{entry}");
    }
}

#[test]
fn a_password_in_the_place_of_a_name_is_left_out() {
    let mut server = audited().option("dialect", "valkey-9.1").start();
    let mut client = server.client();
    must_run(&mut client, "ACL SETUSER shop");
    must_run(&mut client, "ACL SETROLE reader");
    send(
        &mut client,
        "ACL DELUSER shop sesame; ACL DELUSER sesame; ACL DELUSER default sesame; ACL DELROLE sesame reader",
    );
    send(
        &mut client,
        "REPLICAOF :sesame@localhost 0; REPLICAOF 127.0.0.1 0; REPLICAOF no one",
    );
    // With replies off, an error of this size is not even built.
    client.send(&["CLIENT", "REPLY", "SKIP"]).unwrap();
    client
        .send(&["ACL", "SETUSER", "shop", &"sesame".repeat(20_000)])
        .unwrap();
    must_run(&mut client, "PING");
    assert!(server.stop().success());
    let found = Vec::from_iter(entries(&server).iter().map(summary));
    assert!(!found.concat().contains("sesame"), "{found:#?}");
    let expected = [
        "users,default,acl|deluser,ok,shop",
        "users,default,acl|deluser,ok,",
        "users,default,acl|deluser,failed,",
        "users,default,acl|delrole,ok,reader",
        "topology,default,replicaof,ok,(redacted) 0",
        "topology,default,replicaof,ok,127.0.0.1 0",
        "topology,default,replicaof,ok,no one",
    ];
    assert_eq!(found[2..9], expected);
}

#[test]
fn a_name_stays_text_and_a_rotated_file_is_private() {
    let server = audited().start();
    let mut client = server.client();
    client
        .call(&["CONFIG", "SET", "audit-logfile", "other"])
        .expect_error();
    wait_entry(&server, "settings,default,config|set,failed,audit-logfile");
    fs::rename(path(&server), server.dir().join("audit.log.1")).unwrap();
    let name = "a\",\"user\":\"b\\\u{1b}[2J\u{7f}\u{85}\u{2028}😀";
    let long = "n".repeat(1024);
    for (given, shown) in [
        (name.as_bytes().to_vec(), name.to_owned()),
        (b"b\xff".to_vec(), "b\\xff".to_owned()),
        (format!("{long}n").into_bytes(), format!("{long}...")),
    ] {
        client.call(&[&b"ACL"[..], b"SETUSER", &given]).assert_ok();
        let entry = wait_entry(&server, &format!("users,default,acl|setuser,ok,{shown}"));
        assert_eq!(entry["target"], shown);
    }
    let text = fs::read_to_string(path(&server)).unwrap();
    assert!(text.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\n')));
    let form = r#"^\{"time":"[-\d]{10}T[:\d]{8}\.\d{3}Z","event":"users","user":"default","address":.*,"target":".*","count":1\}$"#;
    let form = regex::Regex::new(form).unwrap();
    assert_eq!(text.lines().filter(|line| form.is_match(line)).count(), 3);
    assert_eq!(
        fs::metadata(path(&server)).unwrap().permissions().mode() & 0o777,
        0o600
    );
}

#[test]
fn a_flood_of_failed_logins_is_summed_up() {
    const USERS: usize = 500;
    let mut server = audited().start();
    let mut client = server.client();
    for number in 0..USERS {
        must_run(&mut client, &format!("ACL SETUSER u{number} on >word"));
    }
    for round in 0..5 * USERS {
        send(
            &mut client,
            &format!("AUTH u{} wrong; AUTH stranger{round} wrong", round % USERS),
        );
    }
    must_run(&mut client, "AUTH u7 word");
    assert!(server.stop().success());
    let mut refusals = entries(&server);
    refusals.retain(|entry| entry["event"] == "refused");
    let count: u64 = refusals
        .iter()
        .map(|entry| entry["count"].as_u64().unwrap())
        .sum();
    assert_eq!(count, 10 * USERS as u64);
    assert!(refusals.len() < 130, "{}", refusals.len());
    wait_entry(&server, "login,u7");
}

#[test]
fn a_full_or_hung_disk_blocks_no_client_and_is_reported() {
    let server = audited().start();
    let mut client = server.client();
    fs::remove_file(path(&server)).unwrap();
    symlink("/dev/full", path(&server)).unwrap();
    must_run(&mut client, "FLUSHALL");
    wait_until("the finding", LONG, || {
        health(&server).contains("audit_lost")
    });
    fs::remove_file(path(&server)).unwrap();
    must_run(&mut client, "FLUSHDB");
    assert_eq!(wait_entry(&server, "lost")["count"], 1);

    // Opening a pipe without a reader hangs.
    let mut server = audited().start();
    fs::remove_file(path(&server)).unwrap();
    tool::run("mkfifo", &[path(&server)], "", LONG).success();
    wait_until("the finding", LONG, || {
        must_run(&mut server.client(), "FLUSHALL");
        health(&server).contains("audit_lost")
    });
    assert!(server.stop().success());
}

#[test]
fn it_has_the_refusals_of_protected_mode() {
    let addresses = tool::run("hostname", &["-I"], "", LONG).in_time().text;
    let mut own = addresses
        .split_whitespace()
        .flat_map(str::parse::<Ipv4Addr>);
    let Some(own) = own.find(|address| !address.is_loopback()) else {
        return eagledb_tests::skip("the machine has no address but loopback");
    };
    let server = audited()
        .option("bind", &format!("127.0.0.1 {own}"))
        .option("protected-mode", "yes")
        .start();
    let _link = TcpStream::connect((own, server.port())).unwrap();
    wait_entry(&server, "refused,,connect,protected_mode");
}

#[test]
fn it_has_changes_that_come_from_another_node() {
    let start = || {
        let launch = audited().option("cluster-bus-secret", "sesame-of-sixteen-bytes");
        launch
            .option("cluster-sharing", "yes")
            .cluster_node(60_000)
            .start()
    };
    let (one, other) = (start(), start());
    let mut client = one.client();
    must_run(&mut client, "CLUSTER ADDSLOTSRANGE 0 16383");
    must_run(
        &mut client,
        &format!("CLUSTER MEET 127.0.0.1 {}", other.port()),
    );
    wait_entry(&one, "topology,default,cluster|meet,ok,127.0.0.1");
    assert_eq!(
        wait_entry(&other, "topology,,node_joined")["address"],
        one.address()
    );
    must_run(&mut client, "ACL SETUSER shop reset on >sesame");
    must_run(&mut client, "CLUSTER SHARED SET maxclients 777");
    wait_entry(&one, "settings,default,cluster|shared,ok,set maxclients");
    assert_eq!(
        wait_entry(&other, "users,,shared,created,shop")["address"],
        one.address()
    );
    wait_entry(&other, "settings,,shared,changed,maxclients");
    must_run(&mut client, "ACL SETUSER shop +get");
    wait_entry(&other, "users,,shared,changed,shop");
    must_run(&mut client, "ACL DELUSER shop");
    wait_entry(&other, "users,,shared,deleted,shop");
    let stranger = Launch::eagledb().cluster_node(60_000).start();
    must_run(
        &mut stranger.client(),
        &format!("CLUSTER MEET 127.0.0.1 {}", one.port()),
    );
    wait_entry(&one, "refused,,connect_bus,not_admitted");
    let id = must(&mut client, "CLUSTER MYID").text();
    must_run(&mut other.client(), &format!("CLUSTER REPLICATE {id}"));
    wait_entry(&one, "topology,,node_follows");
    wait_until("the replica", LONG, || {
        other.client().info("master_link_status") == "up"
    });
    must_run(&mut client, "FLUSHALL");
    wait_entry(&other, "flush,,flushall,replicated");
}

#[test]
fn it_has_each_shutdown_command() {
    let mut server = audited().start();
    let mut client = server.client();
    // No snapshot can replace a folder.
    fs::create_dir(server.dir().join("dump.rdb")).unwrap();
    send(
        &mut client,
        "SHUTDOWN sesame; SHUTDOWN SAVE; SHUTDOWN ABORT",
    );
    client.send(&["SHUTDOWN", "NOSAVE", "now"]).unwrap();
    client.flush().unwrap();
    assert!(server.wait_exit().success());
    let expected = [
        "shutdown,default,shutdown,failed,",
        "shutdown,default,shutdown,requested,SAVE",
        "shutdown,default,shutdown,failed,SAVE",
        "shutdown,default,shutdown,failed,",
        "shutdown,default,shutdown,requested,NOSAVE now",
    ];
    let mut found = entries(&server);
    found.retain(|entry| entry["event"] == "shutdown");
    assert_eq!(Vec::from_iter(found.iter().map(summary)), expected);
}
