//! The commands about keys know each type, and the commands of a type follow its entry.

use super::bench::{Sample, Server, bytes_of, is_error, items_of, texts_of};
use crate::command::request::table::{TYPES, table};
use crate::command::request::types::DataType;
use crate::command::request::types::modules::is_for_nodes;
use eagle_base::config::kind::ValueSyntax;
use eagle_base::config::special::EventLetters;
use eagle_core::resp::Reply;
use eagle_core::store::ValueType;
use std::sync::atomic::Ordering::Relaxed;

/// The first request of the first sample: a write that fails on a key of another type.
fn first_write(of: &DataType) -> &'static str {
    of.samples.small[0][0]
}

#[test]
fn each_type_of_the_core_has_one_entry() {
    for id in ValueType::all() {
        assert_eq!(TYPES.iter().filter(|of| of.id == id).count(), 1, "{id:?}");
    }
}

#[test]
fn type_and_scan_know_each_type() {
    let mut server = Server::start();
    for of in TYPES {
        server.run(first_write(of));
        assert_eq!(bytes_of(&server.run("TYPE k")), of.id.name().as_bytes());
        server.run(&format!("RENAME k {}", of.id.name()));
    }
    for name in TYPES.iter().map(|of| of.id.name()) {
        let found = server.run(&format!("SCAN 0 COUNT 1000000 TYPE {name}"));
        assert_eq!(texts_of(&items_of(&found)[1]), [name]);
    }
}

#[test]
fn a_command_refuses_a_key_of_another_type() {
    let mut server = Server::start();
    for held in TYPES {
        for sample in [Sample::small(held).next().unwrap(), Sample::large(held)] {
            server.build(&sample);
            let before = server.state(held);
            for other in TYPES
                .iter()
                .filter(|other| other.family.name != held.family.name)
            {
                assert!(
                    !other.samples.reads.is_empty(),
                    "{:?} has no reads",
                    other.id
                );
                for line in other.samples.reads.iter().chain([&first_write(other)]) {
                    let reply = server.ask(line);
                    assert!(
                        is_error(&reply, "WRONGTYPE")
                            || is_error(&reply, "Existing key has wrong Redis type")
                            || is_error(&reply, "ERR WRONGTYPE")
                            || is_error(&reply, "ERR TSDB: the key is not a TSDB key")
                            || is_error(&reply, "CMS: key already exists")
                            || is_error(&reply, "TopK: key already exists"),
                        "{line} on {}: {reply:?}",
                        sample.name
                    );
                }
            }
            assert_eq!(server.state(held), before, "{}", sample.name);
        }
    }
}

/// These commands look at the type of a key themselves.
#[test]
fn no_command_about_keys_fails_on_a_type() {
    let mut server = Server::start();
    for of in TYPES {
        for sample in [Sample::small(of).next().unwrap(), Sample::large(of)] {
            server.build(&sample);
            assert!(!bytes_of(&server.run("OBJECT ENCODING k")).is_empty());
            server.run("DEBUG OBJECT k");
            for line in [
                "SORT_RO k BY nosort LIMIT 0 1",
                "ZINTERCARD 1 k",
                "MGET k",
                "PFCOUNT k",
            ] {
                let reply = server.ask(line);
                assert!(
                    !is_error(&reply, "") || is_error(&reply, "WRONGTYPE"),
                    "{line}: {reply:?}"
                );
            }
            server.run("SET k plain");
        }
    }
}

#[test]
fn sizes_grow_with_the_value() {
    let mut server = Server::start();
    for of in TYPES {
        let usage = [Sample::small(of).next().unwrap(), Sample::large(of)].map(|sample| {
            server.build(&sample);
            match server.run("MEMORY USAGE k SAMPLES 0") {
                Reply::Integer(bytes) => bytes,
                other => panic!("{other:?}"),
            }
        });
        assert!(
            usage[0] > 0 && usage[1] > 100 * usage[0],
            "{:?}: {usage:?}",
            of.id
        );
        let info = String::from_utf8_lossy(bytes_of(&server.run("INFO keysizes"))).into_owned();
        let histograms = info
            .lines()
            .filter_map(|line| line.strip_prefix("db0_distrib_")?.split(':').next());
        assert_eq!(
            histograms.collect::<Vec<_>>(),
            Vec::from_iter(of.histogram),
            "{:?}",
            of.id
        );
    }
}

#[test]
fn the_category_of_a_type_covers_its_commands() {
    let mut server = Server::start();
    for of in TYPES {
        let category = of.category;
        assert!(
            texts_of(&server.run("ACL CAT"))
                .iter()
                .any(|name| name == category)
        );
        let listed = texts_of(&server.run(&format!("ACL CAT {category}")));
        let filtered = texts_of(&server.run(&format!("COMMAND LIST FILTERBY ACLCAT {category}")));
        assert_eq!(listed, filtered, "{category}");
        // As in Redis, a container need not be in the category of its subcommands.
        for entry in table()
            .entries()
            .iter()
            .filter(|entry| entry.subcommands.is_empty())
        {
            let name = &entry.full_name;
            if of.has_command(name.split('|').next().unwrap()) {
                assert_eq!(
                    listed.contains(name),
                    !is_for_nodes(entry.command),
                    "{name} and @{category}"
                );
            }
        }
        for (rules, is_allowed) in [("-@all +@", true), ("+@all -@", false)] {
            server.run(&format!(
                "ACL SETUSER user reset on nopass ~* {rules}{category}"
            ));
            let mut user = Server::client_of(server.node.clone());
            user.run("AUTH user any");
            server.run("DEL k");
            assert_eq!(
                !is_error(&user.ask(first_write(of)), "NOPERM"),
                is_allowed,
                "{rules}{category}"
            );
        }
    }
}

/// A server, and a client that listens to all its key events.
fn listened_server() -> (Server, Server) {
    let server = Server::start();
    let mut listener = Server::client_of(server.node.clone());
    listener.run("PSUBSCRIBE __keyevent@0__:*");
    (server, listener)
}

#[test]
fn writes_notify_in_the_class_of_their_type() {
    let letter = |of: &&DataType| String::from_utf8(EventLetters.show(&of.events)).unwrap();
    let (mut server, mut listener) = listened_server();
    for of in TYPES {
        let others: String = TYPES
            .iter()
            .filter(|other| other.events != of.events)
            .map(letter)
            .collect();
        for (letters, is_heard) in [(letter(of), true), ("A".to_owned(), true), (others, false)] {
            server.run(&format!("CONFIG SET notify-keyspace-events E{letters}"));
            for sample in Sample::small(of) {
                server.run("DEL k");
                listener.messages();
                server.build(&sample);
                assert_eq!(
                    !listener.messages().is_empty(),
                    is_heard,
                    "{letters}: {}",
                    sample.name
                );
            }
        }
    }
}

#[test]
fn a_key_is_announced_as_new_once() {
    let (mut server, mut listener) = listened_server();
    server.run("CONFIG SET notify-keyspace-events En");
    // A whole server does this when the directive changes.
    let settings = server.node.keyspace.settings();
    settings.note_created.store(true, Relaxed);
    for of in TYPES {
        server.build(&Sample::small(of).next().unwrap());
        assert_eq!(listener.messages().len(), 1, "{:?}", of.id);
        let payload = server.dump();
        server.must(&[b"RESTORE", b"k", b"0", &payload, b"REPLACE"]);
        assert_eq!(listener.messages().len(), 1, "RESTORE of {:?}", of.id);
    }
}
