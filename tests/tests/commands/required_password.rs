//! `requirepass` applies, whatever else the files say of the default user, or the server does not start.

use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::must_run;
use eagledb_tests::{Client, Launch, Server, wait_until};
use std::fs;

const PRESETS: [Preset; 3] = [Preset::None, Preset::Durable, Preset::Cache];

fn login(server: &Server, password: &str) -> Option<Client> {
    let mut client = server.client();
    client
        .call(&["AUTH", "default", password])
        .error()
        .is_none()
        .then_some(client)
}

#[track_caller]
fn assert_only(server: &Server, password: &str) {
    let refusal = server.client().call(&["SET", "key", "1"]).expect_error();
    assert!(refusal.starts_with("NOAUTH"), "{refusal}");
    for word in ["first", "second", "third"] {
        assert_eq!(login(server, word).is_some(), word == password, "{word}");
    }
}

fn restart_with(server: &mut Server, edit: impl Fn(String) -> String) {
    server.kill9();
    let text = fs::read_to_string(server.config_path()).unwrap();
    fs::write(server.config_path(), edit(text)).unwrap();
    server.start();
}

fn refusal(server: &mut Server) -> String {
    server.spawn();
    assert!(server.wait_ready_or_end().is_err());
    server.log_since_start()
}

#[test]
fn it_applies_in_a_file_that_config_rewrite_wrote() {
    for preset in PRESETS {
        let mut server = preset.launch().config_file("").start();
        must_run(&mut server.client(), "ACL SETUSER default -lolwut");
        must_run(&mut server.client(), "CONFIG REWRITE");
        restart_with(&mut server, |text| text + "requirepass first\n");
        assert_only(&server, "first");
        must_run(&mut login(&server, "first").unwrap(), "CONFIG REWRITE");
        restart_with(&mut server, |text| text.replace("\"first\"", "second"));
        assert_only(&server, "second");

        must_run(
            &mut login(&server, "second").unwrap(),
            "ACL SETUSER default nopass +@all",
        );
        must_run(&mut server.client(), "CONFIG REWRITE");
        restart_with(&mut server, |text| text);
        assert_only(&server, "second");

        // The server starts with its own file, in which a later command has replaced that password.
        let mut client = login(&server, "second").unwrap();
        must_run(&mut client, "ACL SETUSER default resetpass >third");
        must_run(&mut client, "CONFIG REWRITE");
        restart_with(&mut server, |text| text);
        assert_only(&server, "third");
        restart_with(&mut server, |text| {
            text.replace("requirepass", "# requirepass")
        });
        assert_only(&server, "third");
    }
}

fn with_acl_file(launch: Launch, users: &str) -> Server {
    let server = launch
        .config_file("aclfile users.acl\nrequirepass first\n")
        .settle();
    fs::write(server.dir().join("users.acl"), users).unwrap();
    server
}

#[test]
fn it_applies_beside_an_acl_file_and_after_acl_load() {
    for preset in PRESETS {
        for users in [
            "user shop on >word\n",
            "user default on nopass ~* &* +@all\n",
        ] {
            let mut server = with_acl_file(preset.launch(), users);
            server.start();
            assert_only(&server, "first");
            let mut client = login(&server, "first").unwrap();
            must_run(&mut client, "ACL LOAD");
            assert_only(&server, "first");
            fs::write(
                server.dir().join("users.acl"),
                "user default on nopass +get\n",
            )
            .unwrap();
            assert!(
                client
                    .call(&["ACL", "LOAD"])
                    .expect_error()
                    .contains("users.acl:1")
            );
            assert_only(&server, "first");
        }
    }
}

#[test]
fn a_conflict_refuses_the_start_and_names_both_lines_but_no_password() {
    for launch in [
        Launch::eagledb(),
        Preset::Durable.launch().cluster_node(2000),
    ] {
        for rules in [">second ~* +@all", "nopass +get"] {
            let mut server = with_acl_file(launch.clone(), &format!("\nuser default on {rules}\n"));
            let log = refusal(&mut server);
            assert!(
                log.contains("redis.conf:2") && log.contains("users.acl:2"),
                "{log}"
            );
            assert!(!log.contains("first") && !log.contains("second"), "{log}");
        }
    }
}

#[test]
fn health_tells_of_saved_files_that_conflict() {
    let mut server = with_acl_file(Launch::eagledb(), "");
    server.start();
    let mut client = login(&server, "first").unwrap();
    let mut is_reported_after = |line: &str| {
        must_run(&mut client, line);
        client
            .call(&["INFO", "health"])
            .text()
            .contains("password_conflict")
    };
    assert!(!is_reported_after("CONFIG SET requirepass second"));
    assert!(is_reported_after("ACL SAVE"));
    assert!(!is_reported_after("CONFIG REWRITE"));
    restart_with(&mut server, |text| text);
    assert_only(&server, "second");
}

#[test]
fn acl_load_refuses_a_file_with_a_former_password() {
    for preset in PRESETS {
        let mut server = with_acl_file(preset.launch(), "");
        server.start();
        let mut client = login(&server, "first").unwrap();
        must_run(&mut client, "ACL SAVE");
        must_run(&mut client, "CONFIG SET requirepass second");
        let refusal = client.call(&["ACL", "LOAD"]).expect_error();
        assert!(
            refusal.contains("users.acl:1") && refusal.contains("requirepass"),
            "{refusal}"
        );
        assert_only(&server, "second");
        must_run(&mut client, "ACL SAVE");
        must_run(&mut client, "ACL LOAD");
        assert_only(&server, "second");
    }
}

#[test]
fn config_rewrite_copies_no_password_from_the_environment() {
    let folder = tempfile::tempdir().unwrap();
    let defaults = folder.path().join("defaults");
    fs::write(&defaults, "requirepass first").unwrap();
    let script = format!(
        "EAGLEDB_DEFAULTS=$(cat {}) exec \"$0\" \"$@\"",
        defaults.display()
    );
    let launch = Launch::eagledb().under(&["sh", "-c", &script]);
    let mut server = launch.config_file("").start();
    must_run(&mut login(&server, "first").unwrap(), "CONFIG REWRITE");
    let text = fs::read_to_string(server.config_path()).unwrap();
    assert!(!text.contains("first"), "{text}");
    fs::write(&defaults, "requirepass second").unwrap();
    restart_with(&mut server, |text| text);
    assert_only(&server, "second");

    let mut client = login(&server, "second").unwrap();
    must_run(&mut client, "CONFIG SET requirepass third");
    must_run(&mut client, "CONFIG REWRITE");
    restart_with(&mut server, |text| text);
    assert_only(&server, "third");
}

#[test]
fn health_follows_edits_of_the_files() {
    let mut server = with_acl_file(Launch::eagledb(), "user default on >first ~* &* +@all\n");
    server.start();
    let mut client = login(&server, "first").unwrap();
    let mut wait_conflict = |is_expected: bool| {
        let mut health = String::new();
        wait_until("health to follow the files", LONG, || {
            health = client.call(&["INFO", "health"]).text();
            health.contains("password_conflict") == is_expected
        });
        health
    };
    let configure = |text: &str| fs::write(server.config_path(), text).unwrap();
    configure("aclfile users.acl\n\nrequirepass second\n");
    let health = wait_conflict(true);
    assert!(
        health.contains("redis.conf:3") && health.contains("users.acl:1"),
        "{health}"
    );
    fs::write(server.dir().join("users.acl"), "user default on >second\n").unwrap();
    wait_conflict(false);

    configure("requirepass second\nuser default on >third\n");
    wait_conflict(true);
    configure("aclfile users.acl\nrequirepass second\n");
    wait_conflict(false);
}

#[test]
fn health_is_silent_after_a_change_by_command_and_in_the_file() {
    let mut server = with_acl_file(Launch::eagledb(), "");
    server.start();
    let mut client = login(&server, "first").unwrap();
    must_run(&mut client, "CONFIG SET requirepass second");
    fs::write(
        server.config_path(),
        "aclfile users.acl\nrequirepass second\n",
    )
    .unwrap();
    must_run(&mut client, "ACL SAVE");
    let health = client.call(&["INFO", "health"]).text();
    assert!(!health.contains("password_conflict"), "{health}");
}
