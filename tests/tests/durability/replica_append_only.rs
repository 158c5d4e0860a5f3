//! The append-only file of a replica: it has what the replica has applied, and can be loaded, whatever
//! `rename-command` says.

use std::fs;
use std::path::Path;

use eagledb_tests::replicas::{LONG, digest, follow, number};
use eagledb_tests::{Client, Kind, Launch, Server, wait_until};

const FOLDER: &str = "appendonlydir";

fn copy_files(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to.join(FOLDER));
    fs::create_dir(to.join(FOLDER)).unwrap();
    for entry in fs::read_dir(from.join(FOLDER)).unwrap() {
        let path = entry.unwrap().path();
        fs::copy(&path, to.join(FOLDER).join(path.file_name().unwrap())).unwrap();
    }
}

/// A replica with an append-only file and these settings, which has the primary's data, and will write all that follows
/// to an incremental file. It leaves out commands that it does not know.
fn replica(kind: Kind, settings: &str, primary: &Server) -> Server {
    let launch = Launch::of(kind)
        .config_file(settings)
        .option("appendonly", "yes");
    let replica = match kind {
        // Its files alone will outlive it.
        Kind::EagleDb => launch
            .option("pool-path", "")
            .option("replica-skip-unknown-commands", "yes")
            .start(),
        Kind::Redis => launch.start(),
    };
    follow(&replica, primary);
    // The first base was written at the start, before there was a primary.
    let base = replica.dir().join(FOLDER).join("appendonly.aof.2.base.rdb");
    let mut client = replica.client();
    wait_until("the base to be written", LONG, || {
        base.exists() && client.info("aof_rewrite_in_progress") == "0"
    });
    replica
}

fn wait_same_offset(primary: &Server, replica: &Server) {
    let written = number(&mut primary.client(), "master_repl_offset");
    let mut client = replica.client();
    wait_until("the replica to have everything", LONG, || {
        number(&mut client, "slave_repl_offset") >= written
    });
}

fn transaction(client: &mut Client, commands: &[&[&str]]) {
    client.call(&["MULTI"]).assert_ok();
    for command in commands {
        client.call(command).assert_no_error();
    }
    assert_eq!(client.call(&["EXEC"]).items().len(), commands.len());
}

#[test]
fn what_a_replica_refuses_is_not_in_its_file() {
    // The replicas do not know what the primary calls XSET, nor APPEND.
    let primary = Launch::redis()
        .config_file("rename-command SET XSET\n")
        .option("repl-diskless-sync-delay", "0")
        .start();
    let settings = "rename-command MULTI \"\"\nrename-command APPEND \"\"\nrename-command FLUSHALL \"\"\n\
                    rename-command PING \"\"\n";
    let theirs = replica(Kind::Redis, settings, &primary);
    let mut ours = replica(Kind::EagleDb, settings, &primary);
    let mut client = primary.client();
    let long = "x".repeat(5000);
    transaction(&mut client, &[&["INCR", "a"], &["INCR", "b"]]);
    client.call(&["XSET", "unknown", &long]).assert_ok();
    client.call(&["SELECT", "3"]).assert_ok();
    client.call(&["APPEND", "text", "1"]).assert_no_error();
    client
        .call(&["HSET", "hash", "field", "value"])
        .assert_no_error();
    client.call(&["FLUSHALL"]).assert_ok();
    client
        .call(&["RPUSH", "list", "1", "2", "3"])
        .assert_no_error();
    for server in [&theirs, &ours] {
        wait_same_offset(&primary, server);
    }
    let expected = digest(&theirs);
    assert_eq!(digest(&ours), expected);
    ours.stop();
    // Another server reads the files, and so does this one, with other names as well.
    let mut redis = Launch::redis().option("appendonly", "yes").start();
    redis.stop();
    copy_files(ours.dir(), redis.dir());
    redis.start();
    assert_eq!(digest(&redis), expected);
    for settings in [
        settings,
        "",
        "rename-command RPUSH \"\"\nrename-command SELECT other\n",
    ] {
        fs::write(ours.config_path(), settings).unwrap();
        ours.start();
        assert_eq!(digest(&ours), expected, "{settings}");
        ours.stop();
    }
}

/// Both replicas drop the whole transaction.
#[test]
fn a_transaction_with_an_unknown_command_is_not_in_the_file() {
    let primary = Launch::redis()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let settings = "rename-command APPEND \"\"\n";
    let theirs = replica(Kind::Redis, settings, &primary);
    let mut ours = replica(Kind::EagleDb, settings, &primary);
    let mut client = primary.client();
    client.call(&["INCR", "before"]).assert_no_error();
    transaction(&mut client, &[&["INCR", "a"], &["APPEND", "b", "1"]]);
    client.call(&["INCR", "after"]).assert_no_error();
    for server in [&theirs, &ours] {
        wait_same_offset(&primary, server);
    }
    let expected = digest(&theirs);
    assert_eq!(digest(&ours), expected);
    ours.stop();
    ours.start();
    assert_eq!(digest(&ours), expected);
    assert_eq!(ours.client().call(&["DBSIZE"]).int(), 2);
}

/// MULTI and SELECT are written by the server itself, under their own names.
#[test]
fn a_server_reads_its_own_file_whatever_is_renamed() {
    let names =
        "rename-command MULTI \"\"\nrename-command SELECT \"\"\nrename-command DEL remove\n";
    let mut server = Launch::eagledb()
        .config_file(names)
        .option("appendonly", "yes")
        .option("pool-path", "")
        .start();
    let mut client = server.client();
    let script = "redis.call('SET', KEYS[1], 1) redis.call('INCR', KEYS[1])";
    client
        .call(&["EVAL", script, "1", "counter"])
        .assert_no_error();
    client.call(&["SET", "gone", "1"]).assert_ok();
    client.call(&["GETDEL", "gone"]).assert_no_error();
    client.call(&["SET", "short", "1", "PX", "1"]).assert_ok();
    wait_until("the key to expire", LONG, || {
        client.call(&["DBSIZE"]).int() == 1
    });
    for settings in [
        names,
        "rename-command SET \"\"\nrename-command INCR increase\n",
        "",
    ] {
        server.stop();
        fs::write(server.config_path(), settings).unwrap();
        server.start();
        let mut client = server.client();
        assert_eq!(client.call(&["GET", "counter"]).text(), "2", "{settings}");
        assert_eq!(client.call(&["DBSIZE"]).int(), 1, "{settings}");
    }
}
