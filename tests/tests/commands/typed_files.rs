//! Files that people write or paste: a character that cannot be seen, or looks like another, is named with its place.

use std::fs;

use eagledb_tests::Launch;
use eagledb_tests::port::Port;
use eagledb_tests::server::run_to_exit;

/// What a server says that refuses to start with this file and these arguments.
fn refusal(name: &str, content: &str, arguments: &[&str]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
    let port = Port::claim();
    let number = port.number().to_string();
    let own = ["--bind", "127.0.0.1", "--port", &number];
    run_to_exit(dir.path(), &[arguments, &own].concat()).failure()
}

#[track_caller]
fn assert_says(said: &str, parts: &[&str]) {
    for part in parts {
        assert!(said.contains(part), "no {part:?} in:\n{said}");
    }
}

#[test]
fn a_line_of_the_configuration_is_refused_with_the_character() {
    for (line, named) in [
        ("hz\u{a0}10", "character 3 is U+00A0, a no-break space"),
        ("  hz 10\u{200b}", "character 8 is U+200B"),
        ("save “”", "character 6 is U+201C, a typographic quote"),
    ] {
        let said = refusal("a.conf", &format!("# “a”\n{line}\n"), &["a.conf"]);
        assert_says(&said, &["at line 2", named]);
    }
}

#[test]
fn an_option_behind_a_typographic_dash_is_refused_with_it() {
    let said = refusal("a.conf", "", &["–hz", "10"]);
    assert_says(&said, &["in '–hz', character 1 is U+2013"]);
    let said = refusal("a.conf", "", &["--hz", "10", "—save", ""]);
    assert_says(&said, &["in '—save', character 1 is U+2014"]);
}

#[test]
fn a_wrong_user_is_refused_with_the_cause() {
    let said = refusal("a.conf", "user a on @read\n", &["a.conf"]);
    assert_says(&said, &["Syntax error (rule 2: a category needs '+'"]);
    let users = "# The shop\nuser a on @read\n";
    let said = refusal("users.acl", users, &["--aclfile", "users.acl"]);
    assert_says(
        &said,
        &["errors: users.acl:2: Syntax error. Rule 2: a category needs '+'"],
    );
}

#[test]
fn a_damaged_snapshot_is_refused_with_the_cause() {
    let said = refusal("dump.rdb", "REDIS0010\0\x09key", &[]);
    assert_says(&said, &["Internal error in RDB", "The snapshot is damaged"]);
}

#[test]
fn other_files_are_refused_with_the_character() {
    let users = "user a on\nuser\u{a0}b on\n";
    let said = refusal("users.acl", users, &["--aclfile", "users.acl"]);
    assert_says(&said, &["users.acl:2: character 5 is U+00A0"]);

    let id = "a".repeat(40);
    let nodes = format!("{id} :0@0 myself,master – 0 0 0 connected\n");
    let said = refusal("nodes.conf", &nodes, &["--cluster-enabled", "yes"]);
    assert_says(&said, &["line 1", "character 61 is U+2013"]);

    let name = "appendonlydir/appendonly.aof.manifest";
    let said = refusal(name, "file a seq\u{a0}1 type i\n", &["--appendonly", "yes"]);
    assert_says(&said, &["at line 1", "character 11 is U+00A0"]);
}

#[test]
fn a_value_with_such_a_character_is_taken_with_a_warning() {
    let launch = Launch::eagledb().config_file("requirepass “secret”\n");
    let server = launch.start();
    server.client().call(&["AUTH", "“secret”"]).assert_ok();
    let log = server.log();
    assert_says(&log, &["'requirepass' at line 1", "character 13 is U+201C"]);
    assert!(!log.contains("secret"), "{log}");
}

#[test]
fn files_of_the_server_are_read_behind_a_byte_order_mark() {
    let mut server = Launch::eagledb().option("appendonly", "yes").start_alone();
    let id = server.client().call(&["CLUSTER", "MYID"]);
    server.client().call(&["SET", "key", "value"]).assert_ok();
    assert!(server.stop().success());
    fs::remove_file(server.dir().join("eagle.pool")).unwrap();
    for name in ["nodes.conf", "appendonlydir/appendonly.aof.manifest"] {
        let path = server.dir().join(name);
        let text = fs::read_to_string(&path).unwrap().replace('\n', "\r\n");
        fs::write(path, format!("\u{feff}{text}")).unwrap();
    }
    server.start();
    assert_eq!(server.client().call(&["CLUSTER", "MYID"]), id);
    assert_eq!(server.client().call(&["DBSIZE"]).int(), 1);
}

#[test]
fn whoever_wants_a_sentinel_is_told_which_program_is_one() {
    for content in ["", "sentinel monitor main 127.0.0.1 6379 2\n"] {
        let said = refusal("a.conf", content, &["a.conf", "--sentinel"]);
        assert_says(&said, &["EagleDB is no sentinel", "redis-sentinel"]);
    }
}

#[test]
fn a_wrong_option_is_blamed_on_the_command_line_and_a_wrong_line_on_its_file() {
    for arguments in [&["--hz", "x"][..], &["--hz=x"], &["my.conf", "--hz", "x"]] {
        let said = refusal("my.conf", "hz 10\n", arguments);
        assert_says(&said, &["on the command line", "'hz \"x\"'"]);
        assert!(!said.contains("at line"), "{said}");
    }
    let said = refusal("my.conf", "hz 10\nhz x\n", &["--include=my.conf"]);
    assert_says(&said, &["configuration file, at line 2"]);
}
