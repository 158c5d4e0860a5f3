//! Every way of copying a value gives an equal value, and a large value is copied in bounded pieces.

use super::bench::{Sample, Server, bytes_of, error_of, is_error, items_of};
use crate::command::request::table::TYPES;
use crate::command::request::types::DataType;
use crate::command::service::moves::{Copier, Outgoing};
use eagle_cluster::SlotSet;
use eagle_core::resp::Reply;
use eagle_core::store::{Access, key_slot};
use eagle_persist::encoder::Spelling;
use eagle_rdb::Value;
use eagle_rdb::module_fields::FieldWriter;
use eagle_rdb::module_type::{Budget, Coding};
use eagle_rdb::reader::{Reader, Record};
use eagle_rdb::{Compression, Format, VERSION, VERSION_MAX, VERSION_VALKEY, dump};
use std::collections::HashMap;

/// Builds each sample value on one server, and has `copy` bring it to another one, which begins without the key.
fn assert_copies_are_equal(copy: impl Fn(&mut Server, &mut Server)) {
    let (mut source, mut target) = (Server::start(), Server::start());
    for of in TYPES {
        for sample in Sample::all(of) {
            source.build(&sample);
            target.run("DEL k");
            copy(&mut source, &mut target);
            assert!(target.has_key(), "{}", sample.name);
            assert_eq!(target.state(of), source.state(of), "{}", sample.name);
        }
    }
}

#[test]
fn different_values_have_different_digests() {
    let (mut server, mut seen) = (Server::start(), HashMap::new());
    for of in TYPES {
        assert!(
            of.samples.small.len() >= 2,
            "{:?} has too few samples",
            of.id
        );
        for sample in Sample::all(of) {
            server.build(&sample);
            let digest = bytes_of(&items_of(&server.run("DEBUG DIGEST-VALUE k"))[0]).to_vec();
            assert_eq!(
                seen.insert(digest, sample.name.clone()),
                None,
                "{}",
                sample.name
            );
        }
    }
}

#[test]
fn restore_gives_the_value_of_dump() {
    assert_copies_are_equal(|source, target| {
        let at_ms = match source.run("PEXPIRETIME k") {
            Reply::Integer(at_ms) => at_ms.max(0).to_string(),
            other => panic!("{other:?}"),
        };
        let payload = source.dump();
        // The second RESTORE must replace the value, and not add to it.
        for _ in 0..2 {
            target.must(&[
                b"RESTORE",
                b"k",
                at_ms.as_bytes(),
                &payload,
                b"ABSTTL",
                b"REPLACE",
            ]);
        }
    });
}

#[test]
fn a_snapshot_loads_with_the_value_that_was_saved() {
    assert_copies_are_equal(|source, target| {
        let (file, _) = source.save(Spelling::Snapshot, Format::whole(VERSION_MAX));
        // The second load must replace the value, and not add to it.
        target.load(&file).unwrap();
        target.load(&file).unwrap();
    });
}

/// This is how `eagledb restore` works.
#[test]
fn a_value_in_a_snapshot_is_a_payload_for_restore() {
    assert_copies_are_equal(|source, target| {
        let (file, _) = source.save(Spelling::Snapshot, Format::whole(VERSION_VALKEY));
        let mut reader = Reader::begin(&file[..], file.len() as u64, true).unwrap();
        let mut restore = |record: Record<'_>| {
            if let Record::Key(key) = record {
                let payload = dump::seal([&[key.kind], key.encoded].concat());
                let at_ms = key.expires_at_ms.unwrap_or(0).to_string();
                target.must(&[b"RESTORE", &key.key, at_ms.as_bytes(), &payload, b"ABSTTL"]);
            }
        };
        while reader.next(&mut restore).unwrap().is_some() {}
    });
}

#[test]
fn rewritten_requests_build_the_value_again() {
    assert_copies_are_equal(|source, target| {
        let (file, _) = source.save(Spelling::Requests { stamp_s: None }, Format::whole(VERSION));
        target.replay(&file);
    });
}

#[test]
fn copy_gives_an_equal_value_that_outlives_its_source() {
    let mut server = Server::start();
    for of in TYPES {
        for sample in Sample::all(of) {
            server.build(&sample);
            let before = server.state(of);
            for line in ["COPY k copy", "DEL k", "RENAME copy k"] {
                server.run(line);
            }
            assert_eq!(server.state(of), before, "{}", sample.name);
        }
    }
}

/// Moves the slot of `k` to `target`. Runs `change` on the source after the first piece of a large value. Returns the
/// size of each step.
fn move_key(source: &mut Server, target: &mut Server, mut change: Option<&str>) -> Vec<usize> {
    let (node, mut slots) = (source.node.clone(), SlotSet::new());
    slots.insert(key_slot(b"k"));
    let (mut copier, mut out) = (Copier::new(&node, &slots), Outgoing::default());
    assert!(copier.sees_changes());
    copier.note_eagledb();
    let mut steps = Vec::new();
    while !copier.is_idle() {
        copier.step(&mut out).unwrap();
        steps.push(out.unsent().len());
        target.replay(out.unsent());
        out.advance(out.unsent().len());
        if let Some(line) = change.take_if(|_| copier.is_in_value()) {
            source.run(line);
        }
    }
    assert_eq!(change, None, "the value went in one piece");
    steps
}

/// Asserts that a large value was divided into several pieces of a bounded size.
fn assert_bounded(of: &DataType, pieces: &[usize]) {
    /// A piece of a string is the largest: 1 MiB, and the rest of its request.
    const PIECE_BYTES_MAX: usize = (1 << 20) + 1024;
    let bytes_max = PIECE_BYTES_MAX.min(pieces.iter().sum::<usize>() / 2);
    assert!(
        pieces.iter().all(|bytes| *bytes <= bytes_max),
        "{:?}: {pieces:?}",
        of.id
    );
}

#[test]
fn a_moved_value_arrives_whole() {
    assert_copies_are_equal(|source, target| drop(move_key(source, target, None)));
}

#[test]
fn a_large_value_moves_in_bounded_pieces_while_it_changes() {
    let (mut source, mut target) = (Server::start(), Server::start());
    for of in TYPES {
        assert!(!of.samples.changes.is_empty(), "{:?} has no changes", of.id);
        source.build(&Sample::large(of));
        source.run("RENAME k original");
        let common = ["PERSIST k", "DEL k", "COPY original k REPLACE"];
        for change in of.samples.changes.iter().chain(&common) {
            source.run("COPY original k REPLACE");
            target.run("DEL k");
            let steps = move_key(&mut source, &mut target, Some(change));
            assert_eq!(target.state(of), source.state(of), "{:?}: {change}", of.id);
            if *change == "PERSIST k" {
                assert_bounded(of, &steps);
            }
        }
    }
}

/// Redis's own types have this in `persist`, with tests of their own.
#[test]
fn a_large_module_value_is_written_in_bounded_pieces() {
    let mut server = Server::start();
    for of in TYPES {
        let Coding::Module(codec) = of.coding else {
            continue;
        };
        server.build(&Sample::large(of));
        let keyspace = &server.node.keyspace;
        let (mut worker, guard) = (keyspace.worker(), keyspace.pin());
        let view = keyspace.view(&mut worker, &guard, Access::All, 0);
        let check = |write: &mut dyn FnMut(&mut Vec<u8>, &mut Budget) -> bool| {
            let (mut pieces, mut is_last) = (Vec::new(), false);
            while !is_last {
                let mut out = Vec::new();
                is_last = write(&mut out, &mut Budget::piece(false));
                pieces.push(out.len());
            }
            assert_bounded(of, &pieces);
        };
        let (mut save, mut rewrite) = ((codec.save)(), (codec.rewrite)());
        check(&mut |out, budget| {
            let fields = &mut FieldWriter::new(out, Compression::Off);
            save(fields, &view, 0, b"k", budget).unwrap()
        });
        check(&mut |out, budget| rewrite(out, &view, 0, b"k", budget).unwrap());
    }
}

#[test]
fn a_damaged_value_is_refused_or_stored_whole() {
    let (mut source, mut target) = (Server::start(), Server::start());
    for of in TYPES {
        for sample in Sample::small(of) {
            source.build(&sample);
            let payload = source.dump();
            let body = dump::open(&payload).unwrap();
            for at in 1..body.len() {
                let mut damaged = body.to_vec();
                damaged[at] ^= 0x41;
                target.run("DEL k");
                let reply = target.call(&[b"RESTORE", b"k", b"0", &dump::seal(damaged)]);
                assert_eq!(
                    target.has_key(),
                    error_of(&reply).is_none(),
                    "{}: {at}",
                    sample.name
                );
                target.state(of);
            }
        }
        // A file that ends in the middle of a value leaves no part of the value.
        source.build(&Sample::large(of));
        let (file, _) = source.save(Spelling::Snapshot, Format::whole(VERSION_MAX));
        target.run("DEL k");
        assert!(
            target.load(&file[..file.len() * 9 / 10]).is_err(),
            "{:?}",
            of.id
        );
        assert!(!target.has_key(), "{:?}", of.id);
    }
}

#[test]
fn a_module_value_has_its_id_and_another_version_is_refused() {
    let mut server = Server::start();
    for of in TYPES {
        let Coding::Module(codec) = of.coding else {
            assert!(
                of.id.kind().is_some(),
                "Redis has no format for {:?}",
                of.id
            );
            continue;
        };
        assert!(
            of.id.kind().is_none() && codec.name.len() == 9,
            "{:?}",
            of.id
        );
        assert!(codec.reads.contains(&codec.version) && *codec.reads.end() < 1023);
        server.build(&Sample::small(of).next().unwrap());
        let payload = server.dump();
        let read = dump::read_unchecked(&payload);
        assert!(matches!(read, Ok(Value::Module(value)) if value.of.id == of.id));
        // After the type byte and the form of the length, the ID has eight bytes. Its lowest ten bits are the version.
        let mut later = dump::open(&payload).unwrap().to_vec();
        later[8] |= 3;
        later[9] = 0xff;
        let reply = server.call(&[b"RESTORE", b"k", b"0", &dump::seal(later), b"REPLACE"]);
        assert!(
            is_error(&reply, "ERR Bad data format"),
            "{:?}: {reply:?}",
            of.id
        );
    }
}
