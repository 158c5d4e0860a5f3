//! Failing writes and syncs of the append-only file while the server keeps running.

use super::bench::{Client, set, start, wait};
use crate::node::Node;
use eagle_base::config::topic::Fsync;
use eagle_base::whole_file::record::{Fault, Record};
use eagle_base::whole_file::testing::folder;
use eagle_core::resp::Reply;
use rustix::io::Errno;
use std::sync::Arc;

fn set_key(client: &mut Client, value: &[u8]) -> Result<(), String> {
    match client.call(&[b"SET", b"key", value]) {
        Reply::Error(error) => Err(String::from_utf8_lossy(&error).into_owned()),
        reply => {
            assert!(matches!(reply, Reply::Simple(_)), "{reply:?}");
            Ok(())
        }
    }
}

fn wait_for(node: &Arc<Node>, is_failing: bool) {
    wait(node, "the next try", || {
        node.files.append_log.is_failing() == is_failing
    });
    // Clients are refused only once the server checks for failures.
    crate::command::append_log::follow(node);
}

/// After any failure, writes are refused until the disk works again. Then the files have every write that was
/// accepted.
#[test]
fn writes_are_refused_while_the_disk_fails() {
    for (fault, text) in [
        (Fault::Writes(Errno::NOSPC), "No space left on device"),
        (Fault::Syncs(Errno::IO), "Input/output error"),
    ] {
        let dir = folder();
        let record = Record::begin(dir.path());
        let node = start(dir.path(), None, Fsync::EverySecond).unwrap();
        let mut client = Client::new(&node);
        set_key(&mut client, b"1").unwrap();
        // Otherwise the fault could hit the first write, and the second would be refused.
        assert!(node.files.append_log.flush());
        record.fail(Some(fault));
        set_key(&mut client, b"2").unwrap();
        wait_for(&node, true);
        let refused = set_key(&mut client, b"3").unwrap_err();
        let expected = format!("MISCONF Errors writing to the AOF file: {text}");
        assert_eq!(refused, expected);
        assert_eq!(client.call(&[b"GET", b"key"]), Reply::Bulk(b"2".to_vec()));
        record.fail(None);
        wait_for(&node, false);
        set_key(&mut client, b"4").unwrap();
        node.files.append_log.stop();
        let again = start(dir.path(), None, Fsync::EverySecond).unwrap();
        let found = Client::new(&again).call(&[b"GET", b"key"]);
        assert_eq!(found, Reply::Bulk(b"4".to_vec()), "after {fault:?}");
        again.files.append_log.stop();
    }
}

/// A failed rewrite leaves the files unchanged, and no others beside them.
#[test]
fn a_rewrite_that_fails_leaves_the_files() {
    let dir = folder();
    let record = Record::begin(dir.path());
    let node = start(dir.path(), None, Fsync::EverySecond).unwrap();
    let mut client = Client::new(&node);
    set_key(&mut client, b"1").unwrap();
    assert!(node.files.append_log.flush());
    record.fail(Some(Fault::Syncs(Errno::IO)));
    crate::command::append_log::in_background(&node, &node.config.snapshot()).unwrap();
    wait(&node, "the rewrite", || {
        !node.files.append_log.is_rewriting() && node.files.append_log.figures().past.has_failed
    });
    record.fail(None);
    wait_for(&node, false);
    set(&node, "appendonly", "no");
    let names = std::fs::read_dir(dir.path().join("appendonlydir")).unwrap();
    let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let left: Vec<String> = names.filter(|name| name.starts_with("temp-")).collect();
    assert!(left.is_empty(), "{left:?}");
    let again = start(dir.path(), None, Fsync::EverySecond).unwrap();
    let found = Client::new(&again).call(&[b"GET", b"key"]);
    assert_eq!(found, Reply::Bulk(b"1".to_vec()));
    again.files.append_log.stop();
}

/// The rewrite that repairs a failed sync may fail too. The server retries it without being asked.
#[test]
fn bases_are_tried_until_the_disk_works_again() {
    let dir = folder();
    let record = Record::begin(dir.path());
    let node = start(dir.path(), None, Fsync::EverySecond).unwrap();
    let mut client = Client::new(&node);
    record.fail(Some(Fault::Syncs(Errno::IO)));
    set_key(&mut client, b"1").unwrap();
    wait(&node, "several tries", || {
        node.files.append_log.figures().past.failures >= 4
    });
    record.fail(None);
    wait_for(&node, false);
    set_key(&mut client, b"2").unwrap();
    node.files.append_log.stop();
}

/// A sync that fails while a base is written may have lost changes that are not in that base. Only the next base
/// repairs that.
#[test]
fn a_rewrite_mends_only_what_failed_before_it() {
    let dir = folder();
    let record = Record::begin(dir.path());
    let node = start(dir.path(), None, Fsync::EverySecond).unwrap();
    let mut client = Client::new(&node);
    for number in 0..300_u32 {
        client.call(&[b"SET", &number.to_be_bytes(), b"value"]);
    }
    node.config
        .update(|config| config.debug.rdb_key_save_delay = 15_000);
    let log = &node.files.append_log;
    let config = node.config.snapshot();
    assert!(crate::command::append_log::in_background(&node, &config).unwrap());
    wait(&node, "the next increment", || {
        let manifest = std::fs::read(dir.path().join("appendonlydir/appendonly.aof.manifest"));
        manifest.is_ok_and(|text| text.iter().filter(|byte| **byte == b'\n').count() == 3)
    });
    record.fail(Some(Fault::Syncs(Errno::IO)));
    set_key(&mut client, b"1").unwrap();
    // The sync of each second might come only after the rewrite.
    log.sync_soon();
    wait(&node, "the sync", || log.is_failing());
    record.fail(None);
    assert!(log.is_rewriting());
    wait(&node, "the next rewrite", || {
        log.figures().past.rewrites == 3
    });
    assert!(log.is_failing());
    node.config
        .update(|config| config.debug.rdb_key_save_delay = 0);
    wait(&node, "its end", || !log.is_failing());
    log.stop();
}

/// With `appendfsync always`, a failed sync confirms nothing. Only a new base does.
#[test]
fn a_write_whose_sync_has_failed_counts_only_with_the_next_base() {
    let dir = folder();
    let record = Record::begin(dir.path());
    let node = start(dir.path(), None, Fsync::Always).unwrap();
    let durable = &node.files.append_log.durable;
    let mut client = Client::new(&node);
    record.fail(Some(Fault::Syncs(Errno::IO)));
    set_key(&mut client, b"1").unwrap();
    let position = node.keyspace.ring_head();
    wait(&node, "a failed rewrite", || {
        node.files.append_log.figures().past.has_failed
    });
    assert!(durable.is_stuck() && durable.holds(position));
    assert!(set_key(&mut client, b"2").is_err());
    assert!(matches!(client.call(&[b"GET", b"key"]), Reply::Error(_)));
    record.fail(None);
    wait(&node, "the base", || durable.has(position));
    assert!(!durable.is_stuck());
    assert_eq!(client.call(&[b"GET", b"key"]), Reply::Bulk(b"1".to_vec()));
    node.files.append_log.stop();
}
