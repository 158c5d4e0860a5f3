//! A Redis or Valkey replica gets only data that it can read, and the primary records all that the replica does not get.

use super::bench::{Sample, Server, requests};
use crate::command::request::table::{Lookup, TYPES, table};
use crate::command::request::types::DataType;
use crate::repl::Recoder;
use eagle_core::store::Access;
use eagle_persist::encoder::Spelling;
use eagle_rdb::module_type::Recipient;
use eagle_rdb::reader::{Reader, Record};
use eagle_rdb::{
    Format, Lack, VERSION, VERSION_ACTIVE, VERSION_MAX, VERSION_TIMED, VERSION_VALKEY, convert,
    dump,
};

/// All formats that a replica may be taken to read.
fn formats() -> [Format; 5] {
    [
        VERSION,
        VERSION_ACTIVE,
        VERSION_TIMED,
        VERSION_MAX,
        VERSION_VALKEY,
    ]
    .map(Format::limited)
}

/// The feature that the entry says a reader of `format` lacks for the value at `k`.
fn declared_lack(server: &Server, of: &DataType, format: Format) -> Option<Lack> {
    let keyspace = &server.node.keyspace;
    let (mut worker, guard) = (keyspace.worker(), keyspace.pin());
    let view = keyspace.view(&mut worker, &guard, Access::All, 0);
    (of.followers.lack)(Recipient::of(format))
        .filter(|_| (of.followers.is_affected)(&view, 0, b"k"))
}

/// Asserts that the replica has the primary's value, unless something is recorded as left out; and that a replica
/// without the type has no key.
fn assert_accounted(
    servers: [&mut Server; 2],
    of: &DataType,
    format: Format,
    lacks: &[Lack],
    name: &str,
) {
    let [primary, replica] = servers;
    if let Some(lack) = of.missing_in(Recipient::of(format)) {
        assert_eq!(lacks, [lack], "{name}");
        assert!(!replica.has_key(), "{name}");
    } else if lacks.is_empty() {
        assert_eq!(replica.state(of), primary.state(of), "{name}");
    } else {
        assert!(replica.has_key(), "{name}");
    }
}

/// The stream as a replica gets it, and the features that were left out of it.
fn recoded(stream: &[u8], format: Format, name: &str) -> (Vec<u8>, Vec<Lack>) {
    let (mut recoder, mut out) = (Recoder::new(Recipient::of(format)), Vec::new());
    assert_eq!(recoder.recode(stream, &mut out), Ok(()), "{name}");
    assert_eq!(out.len(), stream.len(), "{name}: the offsets differ");
    (out, recoder.left_out().lacks().to_vec())
}

/// Whether the release that writes `format` has a command, by the version in the command's documentation.
fn is_known(argv: &[&[u8]], format: Format) -> bool {
    let numbers = |version: &str| -> Vec<u32> {
        version
            .split('.')
            .map(|part| part.parse().unwrap())
            .collect()
    };
    let Lookup::Found(entry) = table().lookup(argv) else {
        return false;
    };
    let name = entry.full_name.split('|').next().unwrap();
    match TYPES.iter().find(|of| of.has_command(name)) {
        Some(of) if of.missing_in(Recipient::of(format)).is_some() => false,
        // Modules and Valkey number their versions in their own way.
        Some(of) if of.id.kind().is_none() => true,
        _ if format.version == VERSION_VALKEY => true,
        _ => numbers(entry.command.docs.since) <= numbers(format.author().1),
    }
}

#[test]
fn the_stream_has_only_commands_that_the_replica_knows() {
    let (mut primary, mut replica) = (Server::start(), Server::start());
    for of in TYPES {
        for sample in Sample::small(of) {
            let stream = primary.stream_of(|primary| primary.build(&sample));
            for format in formats() {
                let name = format!("{} in version {}", sample.name, format.version);
                let (stream, lacks) = recoded(&stream, format, &name);
                for argv in requests(&stream) {
                    assert!(
                        is_known(&argv, format),
                        "{name}: {}",
                        argv[0].escape_ascii()
                    );
                }
                replica.run("DEL k");
                replica.replay(&stream);
                assert_accounted([&mut primary, &mut replica], of, format, &lacks, &name);
            }
        }
    }
}

#[test]
fn restore_in_the_stream_has_a_payload_that_the_replica_reads() {
    let (mut primary, mut replica) = (Server::start(), Server::start());
    for of in TYPES {
        for sample in Sample::small(of) {
            primary.build(&sample);
            let payload = primary.dump();
            // A primary with replicas leaves room for the longer forms of older versions.
            let value = dump::read(&payload);
            let roomy = value
                .ok()
                .and_then(|value| convert::with_room(&payload, &value));
            let payload = roomy.unwrap_or(payload);
            let restore: [&[u8]; 5] = [b"RESTORE", b"k", b"0", &payload, b"REPLACE"];
            let stream = primary.stream_of(|primary| drop(primary.must(&restore)));
            for format in formats() {
                let name = format!("{} in version {}", sample.name, format.version);
                let (stream, lacks) = recoded(&stream, format, &name);
                for argv in requests(&stream)
                    .iter()
                    .filter(|argv| argv[0] == b"RESTORE")
                {
                    let version = dump::version(argv[3]).unwrap();
                    assert!(format.reads(version) && format.knows(argv[3][0]), "{name}");
                }
                assert_eq!(
                    lacks,
                    Vec::from_iter(declared_lack(&primary, of, format)),
                    "{name}"
                );
                replica.run("SET k older");
                replica.replay(&stream);
                assert_accounted([&mut primary, &mut replica], of, format, &lacks, &name);
            }
        }
    }
}

#[test]
fn a_snapshot_lacks_what_the_entry_says() {
    let (mut primary, mut replica) = (Server::start(), Server::start());
    for of in TYPES {
        let small = Sample::small(of).map(|sample| (sample, formats().to_vec()));
        // A large value is written by other code. It is tried with the oldest format only, to save time.
        for (sample, formats) in small.chain([(Sample::large(of), formats()[..1].to_vec())]) {
            primary.build(&sample);
            for format in formats {
                let name = format!("{} in version {}", sample.name, format.version);
                let (file, left_out) = primary.save(Spelling::Snapshot, format);
                let mut reader = Reader::begin(&file[..], file.len() as u64, true).unwrap();
                let is_readable = |record: Record<'_>| !matches!(record, Record::Key(key) if !format.knows(key.kind));
                while let Some(is_readable) = reader.next(is_readable).unwrap() {
                    assert!(is_readable, "{name}");
                }
                let lacks = left_out.lacks();
                assert_eq!(
                    lacks,
                    Vec::from_iter(declared_lack(&primary, of, format)),
                    "{name}"
                );
                replica.run("DEL k");
                replica.load(&file).unwrap();
                assert_accounted([&mut primary, &mut replica], of, format, lacks, &name);
            }
        }
    }
}
