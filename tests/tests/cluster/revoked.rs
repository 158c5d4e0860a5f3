//! Tests that no revoked login returns, whatever files a node starts with, and that no change of the password splits a cluster.

use crate::passwords::{PRESETS, call, edit, login, restart, wait_logins, wait_well};
use eagledb_tests::clock::Clock;
use eagledb_tests::preset::Preset;
use eagledb_tests::released::Recording;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Client, Launch, Seeds, Server, wait_until};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::fs;

pub const TEMPLATE: &str = "requirepass old\nuser leaver on >word ~* +@read +get\n";

pub fn settle(launch: Launch, text: &str) -> Server {
    let launch = launch.option("repl-diskless-sync-delay", "0");
    launch.config_file(text).cluster_node(60_000).settle()
}

/// A primary and two replicas. `password` is any word if `text` sets none.
pub fn shard(launch: Launch, text: &str, password: &str) -> Vec<Server> {
    let mut nodes = Vec::from_iter((0..3).map(|_| settle(launch.clone(), text)));
    nodes.iter_mut().for_each(Server::start);
    call(&nodes[0], password, "CLUSTER ADDSLOTSRANGE 0 16383").assert_ok();
    for node in &nodes[1..] {
        join(node, &nodes[0], password);
    }
    wait_well(&nodes, password);
    nodes
}

pub fn join(node: &Server, primary: &Server, password: &str) {
    let id = call(primary, password, "CLUSTER MYID").text();
    let meet = format!("CLUSTER MEET 127.0.0.1 {}", primary.port());
    call(node, password, &meet).assert_ok();
    wait_until("the node to join", LONG, || {
        let reply = call(node, password, &format!("CLUSTER REPLICATE {id}"));
        reply.error().is_none()
    });
}

pub fn write(node: &Server, text: &str) {
    fs::write(node.config_path(), text).unwrap();
}

pub fn wait_health(node: &Server, password: &str, text: &str) {
    wait_until(text, LONG, || {
        call(node, password, "INFO health").text().contains(text)
    });
}

/// Waits until each node hears from both others.
fn wait_connected(nodes: &[Server], passwords: &[&str]) {
    for (node, password) in nodes.iter().zip(passwords) {
        let mut client = login(node, "default", password).expect("the password works");
        client.call(&["SUBSCRIBE", "bus"]).items();
        for (other, password) in nodes.iter().zip(passwords) {
            wait_until("the links", LONG, || {
                let list = call(other, password, "CLUSTER NODES").text();
                list.lines().all(|line| line.contains(" connected"))
            });
            let received = |client: &mut Client| {
                client.send(&["PING"]).unwrap();
                let replies = std::iter::repeat_with(|| client.receive().unwrap());
                let messages = replies.take_while(|reply| reply.items()[0].text() != "pong");
                let port = other.port().to_string();
                messages.filter(|it| it.items()[2].text() == port).count() > 0
            };
            wait_until("a message over the bus", LONG, || {
                call(other, password, &format!("PUBLISH bus {}", other.port())).int();
                received(&mut client)
            });
        }
    }
}

/// Waits until the bus of `node` refuses a node that has `password`, or none.
fn wait_bus_refuses(node: &Server, preset: Preset, password: &str, own: &str) {
    wait_until("the end of the change", LONG, || {
        let stored = fs::read(node.dir().join("nodes.conf.secret")).unwrap();
        stored.len() == 64
    });
    let mut stranger = settle(preset.launch(), &format!("requirepass \"{password}\"\n"));
    stranger.start();
    let refusals = || {
        let info = call(node, own, "CLUSTER INFO").text();
        let line = info.lines().find(|line| line.contains("links_refused"));
        line.unwrap().to_owned()
    };
    let before = refusals();
    let meet = format!("CLUSTER MEET 127.0.0.1 {}", node.port());
    call(&stranger, password, &meet).assert_ok();
    wait_until("the bus to refuse", LONG, || refusals() != before);
}

#[test]
fn a_preset_is_no_edit_of_a_user() {
    let launch = Launch::eagledb().option("cluster-sharing", "yes");
    let launch = launch.option("cluster-bus-secret", "the-secret-of-the-bus");
    let text = format!("{TEMPLATE}masterauth old\ncluster-replicas-vote yes\n");
    let mut nodes = shard(launch, &text, "old");
    call(&nodes[0], "old", "ACL DELUSER leaver").int();
    wait_logins(&nodes, "leaver", "word", false);
    for (node, preset) in nodes[1..].iter_mut().zip(["durable", "cache"]) {
        write(node, &format!("{text}preset {preset}\n"));
        restart(node);
        assert!(login(node, "leaver", "word").is_none());
    }
}

#[test]
fn users_of_an_included_file_are_neither_written_twice_nor_brought_back() {
    for preset in PRESETS {
        let mut node = settle(preset.launch(), "");
        let included = node.dir().join("users.conf");
        fs::write(&included, format!("{TEMPLATE}user stayer on >word\n")).unwrap();
        write(&node, &format!("include {}\n", included.display()));
        node.start();
        call(&node, "old", "CLUSTER ADDSLOTS 0").assert_ok();
        assert_eq!(call(&node, "old", "ACL DELUSER leaver").int(), 1);
        call(&node, "old", "CONFIG REWRITE").assert_ok();
        restart(&mut node);
        assert!(login(&node, "leaver", "word").is_none());
        assert!(login(&node, "stayer", "word").is_some());
        fs::write(&included, "requirepass new\n").unwrap();
        restart(&mut node);
        assert!(login(&node, "stayer", "word").is_none());
        assert!(
            login(&node, "default", "old").is_none() && login(&node, "default", "new").is_some()
        );
    }
}

#[test]
fn config_rewrite_says_when_it_cannot_save_an_included_user() {
    let mut server = Launch::eagledb().config_file("").settle();
    let included = server.dir().join("users.conf");
    fs::write(&included, "user shop on >word\n").unwrap();
    write(&server, &format!("include {}\n", included.display()));
    server.start();
    call(&server, "any", "CONFIG REWRITE").assert_ok();
    call(&server, "any", "ACL SETUSER shop off").assert_ok();
    call(&server, "any", "CONFIG SET hz 20").assert_ok();
    let error = call(&server, "any", "CONFIG REWRITE").expect_error();
    assert!(
        error.contains("'shop'") && error.contains("users.conf"),
        "{error}"
    );
    restart(&mut server);
    assert_eq!(
        call(&server, "any", "CONFIG GET hz").items()[1].text(),
        "20"
    );
}

#[test]
fn a_template_that_is_put_back_changes_nothing() {
    for preset in PRESETS {
        let mut nodes = shard(preset.launch(), TEMPLATE, "old");
        call(&nodes[1], "old", "ACL SETUSER shop on >word").assert_ok();
        call(&nodes[1], "old", "ACL DELUSER leaver").int();
        for node in &nodes {
            call(node, "old", "CONFIG SET requirepass new").assert_ok();
        }
        for text in [TEMPLATE, &format!("{TEMPLATE}timeout 1000\n")] {
            call(&nodes[1], "new", "CONFIG REWRITE").assert_ok();
            write(&nodes[1], text);
            restart(&mut nodes[1]);
            wait_well(&nodes, "new");
            for node in &nodes {
                assert!(login(node, "shop", "word").is_some());
                assert!(login(node, "leaver", "word").is_none());
                assert!(login(node, "default", "old").is_none());
            }
        }
    }
}

#[test]
fn lines_that_nobody_has_edited_bring_back_no_login_in_whatever_file() {
    let mut nodes = shard(Preset::Durable.launch(), TEMPLATE, "old");
    call(&nodes[0], "old", "ACL SETUSER shop on >first").assert_ok();
    call(&nodes[0], "old", "CONFIG REWRITE").assert_ok();
    wait_logins(&nodes, "shop", "first", true);
    let rewritten = fs::read_to_string(nodes[0].config_path()).unwrap();
    let users = rewritten.lines().filter(|line| line.starts_with("user "));
    let users = String::from_iter(users.map(|line| format!("{line}\n")));
    // This lets the third node note the rules before they are revoked.
    restart(&mut nodes[2]);
    assert_eq!(call(&nodes[0], "old", "ACL DELUSER leaver shop").int(), 2);
    wait_logins(&nodes, "leaver", "word", false);
    let included = nodes[2].dir().join("users.conf");
    fs::write(&included, TEMPLATE).unwrap();
    for text in [
        format!("include {}\n", included.display()),
        "requirepass old\n".to_owned(),
        format!("{TEMPLATE}# rendered on Tuesday\n"),
        format!("requirepass old\n{users}"),
    ] {
        write(&nodes[2], &text);
        restart(&mut nodes[2]);
        for (user, password) in [("leaver", "word"), ("shop", "first")] {
            assert!(login(&nodes[2], user, password).is_none(), "{user}: {text}");
        }
    }
    wait_health(&nodes[2], "old", "shop (");
    write(&nodes[2], "requirepass old\nuser leaver on >another\n");
    restart(&mut nodes[2]);
    wait_health(&nodes[2], "old", "redis.conf:2)");
    assert!(
        nodes
            .iter()
            .all(|it| login(it, "leaver", "another").is_none())
    );
    call(&nodes[0], "old", "ACL SETUSER leaver on >word").assert_ok();
    wait_logins(&nodes, "leaver", "word", true);
    wait_well(&nodes, "old");
}

/// The SHA-256 of `word`.
const HASH: &str = "98c1eb4ee93476743763878fcb96a25fbc9a175074d64004779ecb5242f645e6";

#[test]
fn a_node_that_has_missed_a_revocation_does_not_undo_it_with_any_file() {
    let mut nodes = shard(Preset::Cache.launch(), TEMPLATE, "old");
    let cases = [
        ("ACL DELUSER leaver", format!("#{HASH} ~* +@read"), &[][..]),
        (
            "ACL SETUSER leaver resetpass >new",
            ">word allkeys +@read".to_owned(),
            &[],
        ),
        ("ACL DELUSER leaver", ">word +@all".to_owned(), &["shared"]),
        (
            "ACL SETUSER leaver off",
            ">word +get".to_owned(),
            &["shared", "edits"],
        ),
    ];
    for (revocation, rules, lost) in cases {
        nodes[2].kill9();
        call(&nodes[0], "old", revocation).assert_no_error();
        write(
            &nodes[2],
            &format!("requirepass old\nuser leaver on {rules}\n"),
        );
        for name in lost {
            fs::remove_file(nodes[2].dir().join(format!("nodes.conf.{name}"))).unwrap();
        }
        nodes[2].start();
        wait_health(&nodes[2], "old", "than the line of leaver");
        assert!(nodes.iter().all(|it| login(it, "leaver", "word").is_none()));
        assert!(login(&nodes[2], "leaver", "new").is_some() == revocation.ends_with(">new"));
        call(&nodes[1], "old", "ACL SETUSER leaver reset on >word").assert_ok();
        wait_logins(&nodes, "leaver", "word", true);
    }
}

#[test]
fn a_line_that_is_removed_or_disabled_revokes_whatever_the_clocks_say() {
    let clock = Clock::ahead(0);
    let mut nodes = shard(clock.give_to(Preset::Durable.launch()), TEMPLATE, "old");
    for line in ["user leaver off >word\n", ""] {
        clock.set_ahead(3600);
        call(&nodes[0], "old", "ACL SETUSER leaver on >word").assert_ok();
        wait_logins(&nodes, "leaver", "word", true);
        clock.set_ahead(0);
        write(&nodes[1], &format!("requirepass old\n{line}"));
        restart(&mut nodes[1]);
        wait_logins(&nodes, "leaver", "word", false);
    }
}

#[test]
fn a_later_change_that_does_not_know_of_a_revocation_does_not_undo_it() {
    let mut nodes = shard(Preset::Cache.launch(), TEMPLATE, "old");
    call(&nodes[0], "old", "ACL SETUSER leaver").assert_ok();
    wait_until("the shared user", LONG, || {
        !call(&nodes[2], "old", "CLUSTER SHARED LIST")
            .items()
            .is_empty()
    });
    nodes[1..].iter_mut().for_each(Server::kill9);
    call(&nodes[0], "old", "ACL SETUSER leaver resetpass >new").assert_ok();
    nodes[0].kill9();
    nodes[1..].iter_mut().for_each(Server::start);
    wait_until("the outdated nodes to hear each other", LONG, || {
        let reply = call(&nodes[2], "old", "ACL SETUSER leaver +set");
        reply.error().is_none()
    });
    nodes[0].start();
    wait_logins(&nodes, "leaver", "new", true);
    wait_logins(&nodes, "leaver", "word", false);
}

#[test]
fn a_node_that_has_not_heard_from_the_cluster_publishes_no_line() {
    let mut nodes = shard(Preset::Cache.launch(), TEMPLATE, "old");
    nodes.iter_mut().for_each(Server::kill9);
    nodes[2].start();
    let refusal = call(&nodes[2], "old", "ACL SETUSER leaver off").expect_error();
    assert!(refusal.starts_with("TRYAGAIN"), "{refusal}");
    call(&nodes[2], "old", "ACL SETUSER leaver reset").assert_ok();
    nodes[..2].iter_mut().for_each(Server::start);
    wait_logins(&nodes, "leaver", "word", false);
}

#[test]
fn a_removed_line_waits_for_the_cluster_when_the_shared_values_are_lost() {
    let mut nodes = shard(Preset::Durable.launch(), TEMPLATE, "old");
    call(&nodes[0], "old", "ACL SETUSER leaver >shared").assert_ok();
    wait_logins(&nodes, "leaver", "shared", true);
    nodes.iter_mut().for_each(Server::kill9);
    fs::remove_file(nodes[2].dir().join("nodes.conf.shared")).unwrap();
    write(&nodes[2], "requirepass old\n");
    nodes[2].start();
    // The node has run alone for as long as it makes its first clients wait.
    call(&nodes[2], "old", "ACL WHOAMI").assert_no_error();
    nodes[..2].iter_mut().for_each(Server::start);
    wait_well(&nodes, "old");
    wait_logins(&nodes, "leaver", "shared", false);
}

#[test]
fn a_lone_node_without_a_password_is_reported_and_its_deletions_last() {
    let mut nodes = shard(Preset::Durable.launch(), "requirepass old\n", "old");
    call(&nodes[0], "old", "ACL SETUSER shop on >word").assert_ok();
    wait_logins(&nodes, "shop", "word", true);
    write(&nodes[2], "");
    restart(&mut nodes[2]);
    wait_health(&nodes[2], "any", "no password any more");
    call(&nodes[2], "any", "ACL DELUSER shop").int();
    call(&nodes[2], "any", "CONFIG SET requirepass old").assert_ok();
    wait_logins(&nodes, "shop", "word", false);
    restart(&mut nodes[2]);
    assert!(login(&nodes[2], "shop", "word").is_none());
}

#[test]
fn a_password_that_cannot_be_stored_is_reported_and_stored_later() {
    let mut nodes = shard(Preset::Durable.launch(), "requirepass old\n", "old");
    let names = ["nodes.conf.edits", "nodes.conf.secret"];
    // No file can replace a folder.
    let paths = names.map(|name| nodes[2].dir().join(name));
    for path in &paths {
        fs::remove_file(path).unwrap();
        fs::create_dir(path).unwrap();
    }
    for node in &nodes {
        call(node, "old", "CONFIG SET requirepass new").assert_ok();
    }
    for (name, path) in names.iter().zip(&paths) {
        wait_health(&nodes[2], "new", name);
        fs::remove_dir(path).unwrap();
    }
    wait_well(&nodes, "new");
    restart(&mut nodes[2]);
    assert!(login(&nodes[2], "default", "old").is_none());
    wait_connected(&nodes, &["new"; 3]);
}

#[test]
fn a_user_that_only_files_had_stays_revoked_and_health_says_where_nodes_differ() {
    let mut nodes = shard(Preset::Cache.launch(), TEMPLATE, "old");
    for text in ["requirepass old\n", TEMPLATE] {
        write(&nodes[1], text);
        restart(&mut nodes[1]);
        assert!(login(&nodes[1], "leaver", "word").is_none());
        wait_health(&nodes[0], "old", "Other users or passwords can log in");
    }
    wait_health(&nodes[1], "old", "revoked login of leaver");
    call(&nodes[0], "old", "ACL SETUSER leaver").assert_ok();
    wait_logins(&nodes, "leaver", "word", true);
    wait_well(&nodes, "old");
}

#[test]
fn a_new_node_loses_the_revoked_logins_of_its_file() {
    for preset in PRESETS {
        let mut nodes = shard(preset.launch(), TEMPLATE, "old");
        call(&nodes[0], "old", "ACL DELUSER leaver").int();
        let mut node = settle(preset.launch(), "requirepass old\n");
        node.start();
        write(&node, TEMPLATE);
        restart(&mut node);
        join(&node, &nodes[0], "old");
        nodes.push(node);
        wait_logins(&nodes, "leaver", "word", false);
    }
}

#[test]
fn a_password_is_set_and_removed_without_a_split() {
    for preset in PRESETS {
        let mut nodes = shard(preset.launch(), "", "any");
        for node in &nodes {
            call(node, "any", "CONFIG SET requirepass first").assert_ok();
        }
        for (text, password) in [("requirepass first\n", "first"), ("", "any")] {
            for at in 0..nodes.len() {
                write(&nodes[at], text);
                restart(&mut nodes[at]);
                wait_connected(&nodes, &["first"; 3]);
            }
            wait_well(&nodes, password);
            if !text.is_empty() {
                wait_bus_refuses(&nodes[0], preset, "", password);
            }
        }
    }
}

#[test]
fn without_sharing_a_password_is_changed_in_the_files_and_replicas_stay_in_step() {
    let launch = Preset::Durable.launch().option("cluster-sharing", "no");
    let mut nodes = shard(launch, "requirepass old\n", "old");
    for at in [1, 2, 0] {
        write(&nodes[at], "requirepass new\n");
        restart(&mut nodes[at]);
        wait_until("the replica's link", LONG, || {
            let info = call(&nodes[at], "new", "INFO replication").text();
            info.contains("master_link_status:up") || info.contains("role:master")
        });
    }
    wait_well(&nodes, "new");
    wait_bus_refuses(&nodes[1], Preset::Durable, "old", "new");
}

#[test]
fn a_password_that_was_set_by_command_outlasts_unedited_files() {
    let mut nodes = shard(Preset::Cache.launch(), "requirepass old\n", "old");
    for node in &nodes {
        call(node, "old", "CONFIG SET requirepass new").assert_ok();
    }
    for node in &mut nodes {
        restart(node);
        assert!(login(node, "default", "old").is_none());
    }
    wait_well(&nodes, "new");
    wait_bus_refuses(&nodes[1], Preset::Cache, "old", "new");
}

#[test]
fn an_earlier_password_returns_only_with_the_files_of_all_nodes() {
    let mut nodes = shard(Preset::Durable.launch(), "requirepass old\n", "old");
    for node in &mut nodes {
        write(node, "requirepass new\n");
        restart(node);
    }
    wait_well(&nodes, "new");
    for at in 0..nodes.len() {
        assert!(nodes.iter().all(|it| login(it, "default", "old").is_none()));
        write(&nodes[at], "requirepass old\n");
        restart(&mut nodes[at]);
        if at == 0 {
            wait_health(&nodes[0], "new", "a former `requirepass`");
        }
    }
    wait_logins(&nodes, "default", "old", true);
    wait_well(&nodes, "old");
}

#[test]
fn requirepass_can_be_edited_after_config_rewrite() {
    for preset in PRESETS {
        let mut server = preset.launch().config_file("requirepass old\n").start();
        call(&server, "old", "ACL SETUSER default -lolwut").assert_ok();
        call(&server, "old", "CONFIG REWRITE").assert_ok();
        edit(&server, |line| Some(line.replace("\"old\"", "new")));
        for _ in 0..2 {
            restart(&mut server);
            assert!(login(&server, "default", "old").is_none());
            assert!(call(&server, "new", "LOLWUT").error().is_some());
        }
    }
}

#[test]
fn the_steps_after_a_leak_end_subscribers_too() {
    let server = Preset::Cache.launch().option("requirepass", "old").start();
    let mut spy = login(&server, "default", "old").unwrap();
    spy.call(&["SUBSCRIBE", "news"]).items();
    let mut admin = login(&server, "default", "old").unwrap();
    for line in [
        "MULTI",
        "CONFIG SET requirepass new",
        "CLIENT KILL USER default",
    ] {
        admin.call(&Vec::from_iter(line.split(' '))).text();
    }
    assert_eq!(admin.call(&["EXEC"]).items()[1].int(), 1);
    assert!(spy.rest().is_empty());
}

#[test]
fn a_subscription_ends_when_its_client_becomes_a_user_that_may_not_hear_it() {
    let server = Launch::eagledb().start();
    for line in ["first on nopass &* +@all", "second on nopass &open +@all"] {
        call(&server, "any", &format!("ACL SETUSER {line}")).assert_ok();
    }
    for (channel, hearers) in [("closed", 0), ("open", 1)] {
        let mut client = login(&server, "first", "any").unwrap();
        let _ = client.call(&["HELLO", "3"]);
        client.send(&["SUBSCRIBE", channel]).unwrap();
        let _ = client.receive().unwrap();
        client.call(&["AUTH", "second", "any"]).assert_ok();
        let published = call(&server, "any", &format!("PUBLISH {channel} text"));
        assert_eq!(published.int(), hearers);
    }
}

/// A generated history with real processes. The same laws run on thousands of histories in the unit tests of the cluster crate.
#[test]
fn generated_histories_keep_the_laws() {
    for seed in Seeds::new("EAGLEDB_LAWS_SECONDS", "EAGLEDB_LAWS_SEED", 1, 2) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut nodes = shard(PRESETS[seed as usize % 2].launch(), TEMPLATE, "old");
        call(&nodes[0], "old", "ACL SETUSER leaver").assert_ok();
        wait_well(&nodes, "old");
        let mut versions = vec![vec![TEMPLATE.to_owned()]; nodes.len()];
        let mut passwords = vec!["old".to_owned(); nodes.len()];
        let mut revoked_passwords = vec![Vec::new(); nodes.len()];
        let (mut granted, mut revoked) = (Some("word".to_owned()), Vec::new());
        // An earlier file may have lacked the user's line, which revokes the user.
        let mut may_be_gone = false;
        for step in 0..14 {
            let (at, choice) = (random.random_range(0..3), random.random_range(0..7));
            eprintln!("seed {seed}: step {choice} at {at}");
            let (node, word) = (&mut nodes[at], format!("word{step}"));
            let own = passwords[at].clone();
            let replace = |node: &Server, head: &str, new: &str| {
                let text = fs::read_to_string(node.config_path()).unwrap();
                let kept = text.lines().filter(|line| !line.starts_with(head));
                write(
                    node,
                    &format!("{}\n{new}\n", Vec::from_iter(kept).join("\n")),
                );
            };
            match choice {
                0 => drop(call(node, &own, "ACL DELUSER leaver").int()),
                1 => call(node, &own, &format!("ACL SETUSER leaver reset on >{word}")).assert_ok(),
                2 => replace(node, "user leaver", &format!("user leaver on >{word}")),
                3 => call(node, &own, &format!("CONFIG SET requirepass {word}")).assert_ok(),
                4 => replace(node, "requirepass", &format!("requirepass {word}")),
                5 => call(node, &own, "CONFIG REWRITE").assert_ok(),
                _ => write(
                    node,
                    &versions[at][random.random_range(0..versions[at].len())],
                ),
            }
            versions[at].push(fs::read_to_string(node.config_path()).unwrap());
            if choice % 2 == 0 {
                node.kill9();
                node.start();
            }
            match choice {
                0 | 1 => {
                    revoked.extend(std::mem::replace(
                        &mut granted,
                        (choice > 0).then_some(word),
                    ));
                    may_be_gone = false;
                }
                2 => revoked.push(word),
                3 | 4 => revoked_passwords[at].push(std::mem::replace(&mut passwords[at], word)),
                _ => may_be_gone |= choice == 6,
            }
            wait_connected(
                &nodes,
                &Vec::from_iter(passwords.iter().map(String::as_str)),
            );
            for (at, node) in nodes.iter().enumerate() {
                let node = std::slice::from_ref(node);
                for word in granted.iter().filter(|_| !may_be_gone) {
                    wait_logins(node, "leaver", word, true);
                }
                (revoked.iter()).for_each(|word| wait_logins(node, "leaver", word, false));
                let mut former = revoked_passwords[at].iter();
                assert!(former.all(|word| login(&node[0], "default", word).is_none()));
                if passwords.iter().any(|word| *word != passwords[at]) {
                    wait_health(&node[0], &passwords[at], "nodes_differ");
                }
            }
        }
    }
}

#[test]
fn the_steps_of_the_manual_end_a_lockout() {
    let mut nodes = shard(Preset::Durable.launch(), TEMPLATE, "old");
    call(&nodes[0], "old", "ACL SETUSER default off").assert_ok();
    wait_logins(&nodes, "default", "old", false);
    write(
        &nodes[1],
        &format!("{TEMPLATE}user rescue on >word ~* &* +@all\n"),
    );
    restart(&mut nodes[1]);
    let mut client = login(&nodes[1], "rescue", "word").unwrap();
    for line in [
        "ACL SETUSER default reset on >new ~* &* +@all",
        "ACL DELUSER rescue",
    ] {
        (client.call(&Vec::from_iter(line.split(' ')))).assert_no_error();
    }
    wait_logins(&nodes, "default", "new", true);
    for node in &nodes {
        call(node, "new", "CONFIG SET requirepass new").assert_ok();
    }
    wait_well(&nodes, "new");
}

/// The facts of the recording tell what the node went through.
#[test]
fn the_memory_of_an_earlier_release_keeps_its_revocations() {
    const KEPT: &str = "requirepass first\nuser stayer on >word\n";
    for recording in Recording::all("users-") {
        let mut node = settle(Preset::Durable.launch(), "");
        node.start();
        call(&node, "any", "CLUSTER ADDSLOTSRANGE 0 16383").assert_ok();
        assert!(node.stop().success());
        recording.unpack(node.dir(), &[]);
        for (lines, has_shop) in [
            ("user shop on >word\n", true),
            ("user leaver on >word\n", false),
        ] {
            write(&node, &format!("{KEPT}{lines}"));
            node.start();
            assert!(login(&node, "default", "first").is_none());
            assert!(call(&node, "second", "LOLWUT").error().is_some());
            assert!(login(&node, "stayer", "word").is_some());
            assert!(login(&node, "leaver", "word").is_none());
            assert_eq!(login(&node, "shop", "word").is_some(), has_shop);
            node.kill9();
        }
    }
}

#[test]
fn a_line_with_a_revoked_password_applies_without_it() {
    let mut nodes = shard(Preset::Cache.launch(), TEMPLATE, "old");
    for rules in [">typo ~* +@all", ">word >fresh +ping"] {
        write(
            &nodes[1],
            &format!("requirepass old\nuser leaver on {rules}\n"),
        );
        restart(&mut nodes[1]);
    }
    assert!(
        ["word", "typo"]
            .iter()
            .all(|it| login(&nodes[1], "leaver", it).is_none())
    );
    let mut client = login(&nodes[1], "leaver", "fresh").unwrap();
    assert!(
        client
            .call(&["DBSIZE"])
            .expect_error()
            .starts_with("NOPERM")
    );
    call(&nodes[1], "old", "ACL SETUSER leaver >word").assert_ok();
    let mut client = login(&nodes[1], "leaver", "word").unwrap();
    assert_eq!(client.call(&["PING"]).text(), "PONG");
}

#[test]
fn a_password_that_returns_to_a_line_ends_the_access_without_one() {
    let launch = Preset::Cache
        .launch()
        .option("cluster-bus-secret", "the-secret-of-the-bus");
    let text = |rule| format!("user default on {rule} ~* &* +@all\nuser leaver on {rule}\n");
    let mut node = settle(launch, &text(">old"));
    node.start();
    call(&node, "old", "CLUSTER ADDSLOTS 0").assert_ok();
    for rule in ["nopass", ">old"] {
        write(&node, &text(rule));
        restart(&mut node);
    }
    assert!(
        ["default", "leaver"]
            .iter()
            .all(|it| login(&node, it, "junk").is_none())
    );
    wait_health(&node, "old", "revoked login of leaver");
}
