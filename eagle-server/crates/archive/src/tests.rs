//! The recorder, the timeline and the cursor together, on made-up streams in a directory.

use crate::catalogue::{Place, Snapshot};
use crate::cursor::{Cursor, Until, read_together, skip_until};
use crate::log::{Archive, Log};
use crate::recorder::{Attachment, Primary, Recorder, Scanned};
use crate::retention::Retention;
use crate::store::Store;
use crate::store::memory::Memory;
use eagle_base::propagation::request;
use eagle_cluster::SlotSet;
use eagle_cluster::marks::{Claim, Mark};
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use tempfile::TempDir;

const OPEN: u64 = u64::MAX;

struct Bench {
    recorder: Recorder,
    archive: Archive,
    now_ms: u64,
    _folder: TempDir,
}

/// Words such as `@200` (an instant), `7:0-99` (a claim of epoch 7), `?` (no time), and commands with `_` for blanks.
fn stream(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for word in text.split_whitespace() {
        if let Some(ms) = word.strip_prefix('@') {
            Mark::Time(ms.parse().unwrap()).write(&mut bytes);
        } else if let Some((epoch, slots)) = word.split_once(':') {
            let text = format!("{epoch} owned={slots} arriving= migrating= importing=");
            Mark::Claim(Box::new(Claim::parse(&text).unwrap())).write(&mut bytes);
        } else if word == "?" {
            Mark::Untimed.write(&mut bytes);
        } else {
            request(
                &mut bytes,
                &word.split('_').map(str::as_bytes).collect::<Vec<_>>(),
            );
        }
    }
    bytes
}

fn histories(pairs: &[(&str, u64)]) -> Vec<(String, u64)> {
    pairs
        .iter()
        .map(|(id, end)| ((*id).to_owned(), *end))
        .collect()
}

impl Bench {
    fn new() -> Bench {
        let folder = TempDir::new().unwrap();
        let store = Store::open(folder.path().to_str().unwrap(), || false).unwrap();
        Bench {
            recorder: Recorder::new(None),
            archive: Archive { store, key: None },
            now_ms: 0,
            _folder: folder,
        }
    }

    /// Begins a track at offset 0, with a snapshot there.
    fn begin(&mut self, node: &str, history: &str, from_ms: u64) -> u32 {
        let Attachment::Begins { track } = self.attach(node, 1, &[(history, OPEN)]) else {
            panic!("{node} has a track")
        };
        assert!(self.snapshot(track, history, from_ms));
        track
    }

    fn end(&self, track: u32) -> u64 {
        self.recorder.catalogue().track(track).unwrap().end.offset
    }

    fn snapshot(&mut self, track: u32, history: &str, from_ms: u64) -> bool {
        self.snapshot_asked_in(self.recorder.next_segment(), track, history, from_ms)
    }

    fn snapshot_asked_in(&mut self, segment: u64, track: u32, history: &str, from_ms: u64) -> bool {
        let snapshot = Snapshot {
            name: String::new(),
            place: Place {
                segment,
                offset: self.end(track),
                db: 0,
            },
            from_ms,
            bytes: 0,
            sha256: String::new(),
            is_lost: false,
        };
        self.recorder.add_snapshot(track, history, snapshot)
    }

    /// Returns the track's end afterwards.
    fn append(&mut self, track: u32, text: &str) -> u64 {
        let bytes = stream(text);
        self.recorder
            .append(track, &bytes, Scanned::of(&bytes, 0).unwrap(), 0);
        self.end(track)
    }

    /// The first letter of a node's name is its shard. Nothing was written under its present ID.
    fn attach(&mut self, node: &str, epoch: u64, pairs: &[(&str, u64)]) -> Attachment {
        let primary = Primary {
            node,
            shard: &node[..1],
            epoch: Some(epoch),
            slots: &SlotSet::full(),
            histories: &histories(pairs),
            repaired: &[],
            head: pairs.get(1).map_or(0, |(_, end)| *end),
            has_outlasted_successor: false,
        };
        self.recorder.attach(&primary, self.now_ms)
    }

    /// Returns the number of deleted objects.
    fn retain(&mut self, keep_ms: u64) -> usize {
        self.recorder.trim(&Retention {
            now_ms: self.now_ms,
            keep_ms,
            lost_snapshots: &BTreeSet::new(),
        });
        self.store();
        self.archive
            .sweep(self.recorder.catalogue(), u64::MAX)
            .unwrap()
    }

    fn store(&mut self) {
        if let Some(segment) = self.recorder.take_segment() {
            let sealed = self.archive.seal(&segment).unwrap();
            assert!(self.archive.append(segment.header.number, &sealed).unwrap());
        }
    }

    /// The commands that a restore of an instant runs, by track; `None` if the instant is not whole.
    fn at(&mut self, instant_ms: u64) -> Option<String> {
        self.store();
        let mut log = Log::open(self.archive.clone()).unwrap();
        let state = log.state.clone();
        assert_eq!(&state.catalogue, self.recorder.catalogue());
        let mut plan = state
            .catalogue
            .timelines()
            .find_map(|it| it.plan(instant_ms))?;
        plan.shares.sort_by_key(|share| share.track.id);
        let until = Until::instant(instant_ms);
        let shares = plan.shares.iter();
        let mut readers: Vec<_> = shares
            .map(|share| (share.track, Cursor::at(share.snapshot.place), until))
            .collect();
        let mut names = vec![String::new(); readers.len()];
        let visit = |index: usize, command: &crate::cursor::Command<'_>| {
            names[index] += str::from_utf8(command.words.arg(0).unwrap()).unwrap();
            Ok::<(), io::Error>(())
        };
        read_together(&mut log, &mut readers, visit, |_| Ok(())).unwrap();
        Some(names.join("|"))
    }
}

#[test]
fn an_instant_has_the_writes_before_its_marks_and_needs_all_slots() {
    let mut bench = Bench::new();
    let (one, other) = (bench.begin("a1", "A", 200), bench.begin("b1", "B", 300));
    bench.append(one, "@100 1:0-99 a @200 MULTI b c EXEC @500 d");
    bench.store();
    bench.append(other, "@100 2:100-16383 x @400 y @700");
    assert_eq!(bench.at(200), None, "before the second snapshot");
    assert_eq!(bench.at(300).unwrap(), "abc|x");
    assert_eq!(bench.at(500).unwrap(), "abc|xy");
    assert_eq!(bench.at(600), None, "the first track may have more");
    bench.append(one, "? e @3000 @3100");
    bench.append(other, "@3100");
    assert_eq!(bench.at(3000), None);
    assert_eq!(
        bench.recorder.catalogue().current.periods(0),
        [300..=500, 3100..=3100]
    );
}

#[test]
fn only_whole_transactions_are_taken() {
    let bytes = stream("@100 SELECT_3 a MULTI SELECT_4 b EXEC");
    let before = stream("@100 SELECT_3 a").len();
    for len in before..bytes.len() {
        let scanned = Scanned::of(&bytes[..len], 0).unwrap();
        assert_eq!((scanned.len, scanned.db), (before, 3));
    }
    assert_eq!(Scanned::of(&bytes, 0).unwrap().db, 4);
    assert!(Scanned::of(b"PING\r\n", 0).is_err());
}

#[test]
fn a_failover_discards_writes_but_not_from_the_instants_that_were_stored() {
    for is_stored in [false, true] {
        let mut bench = Bench::new();
        let track = bench.begin("a1", "A", 100);
        let fork = bench.append(track, "@0 1:0-16383 a @100 b");
        bench.append(track, "c @200 lost 2:0-16383");
        bench.snapshot(track, "A", 300);
        if is_stored {
            bench.store();
        }
        let end = bench.append(track, "@300 lost @400");
        let successor = [("B", OPEN), ("A", fork)];
        assert_eq!(
            bench.attach("a2", 2, &successor),
            Attachment::IsReplaced { end }
        );
        assert_eq!(
            bench.attach("b1", 9, &successor),
            Attachment::Begins { track: 2 }
        );
        let discarded = end - fork;
        assert_eq!(
            bench.attach("a2", 3, &successor),
            Attachment::Continues { track, discarded }
        );
        assert_eq!(bench.at(200).as_deref(), is_stored.then_some("abc"));
        let later = bench.append(track, "@900 3:0-16383 d @1000");
        assert_eq!(bench.at(200).unwrap(), if is_stored { "abc" } else { "ab" });
        assert_eq!(bench.at(400).unwrap(), "ab");
        assert_eq!(bench.at(1000).unwrap(), "abd");
        let former = [("C", OPEN), ("A", end)];
        assert_eq!(
            bench.attach("a1", 2, &former),
            Attachment::IsReplaced { end: later }
        );
        assert!(!bench.snapshot(track, "A", 1100), "A ended at the fork");
    }
}

#[test]
fn a_request_for_a_snapshot_may_wait_through_a_failover() {
    let mut bench = Bench::new();
    let track = bench.begin("a1", "A", 100);
    let fork = bench.append(track, "@0 1:0-16383 a @100 b");
    bench.append(track, "lost @200");
    let asked_in = bench.recorder.next_segment();
    bench.store();
    bench.attach("a2", 2, &[("B", OPEN), ("A", fork)]);
    bench.append(track, "@900 2:0-16383 d @1000");
    assert!(bench.snapshot_asked_in(asked_in, track, "B", 1100));
    bench.append(track, "e @1200");
    // The result has only the appended command, because the snapshots of this test model contain no keys.
    assert_eq!(bench.at(1200).unwrap(), "e");
}

#[test]
fn a_node_that_has_lost_data_does_not_take_them_from_the_archive() {
    let mut bench = Bench::new();
    let track = bench.begin("a1", "A", 100);
    let saved = bench.append(track, "@0 1:0-16383 a");
    bench.append(track, "@100 b @200");
    // It comes back after more than the time that is kept.
    bench.now_ms = 50_000;
    assert_eq!(
        bench.attach("a1", 1, &[("B", OPEN), ("A", saved)]),
        Attachment::Begins { track: 2 }
    );
    assert!(bench.snapshot(2, "B", 50_100));
    bench.append(2, "@50000 1:0-16383 @50100");
    assert_eq!(bench.recorder.catalogue().current.continues, 2);
    for (now_ms, data) in [(51_000, Some("ab")), (51_001, None)] {
        bench.now_ms = now_ms;
        bench.retain(1000);
        assert_eq!(bench.at(200).as_deref(), data);
    }
}

#[test]
fn retention_deletes_only_names_that_an_archiver_makes() {
    let mut bench = Bench::new();
    let foreign = [
        "000000000001",
        "000000000001-1-0123abcd.rdb",
        "01-january.rdb",
        "2026-01-20260101",
    ];
    let own = [
        "000000000001-1-0123abcd",
        "000000000001-1-0123abcd.89abcdef.partial",
    ];
    for name in foreign.iter().chain(&own) {
        bench
            .archive
            .store
            .create(&format!("snapshots/{name}"), b"")
            .unwrap();
    }
    assert_eq!(bench.retain(0), own.len());
    assert_eq!(bench.archive.store.list("snapshots").unwrap(), foreign);
}

#[test]
fn a_search_begins_at_the_segment_that_has_its_time() {
    let mut bench = Bench::new();
    let track = bench.begin("a1", "A", 100);
    bench.append(track, "@0 1:0-16383");
    let mut ends = Vec::new();
    for step in 1..=20 {
        ends.push(bench.append(track, &format!("@{step}00 write")));
        bench.store();
    }
    let log = Log::open(bench.archive.clone()).unwrap();
    let track = log.state.catalogue.track(track).unwrap();
    for (segment, offset) in (1..).zip(ends) {
        let mut readers = [(
            track,
            Cursor::at(track.snapshots[0].place),
            Until::instant(OPEN),
        )];
        skip_until(&log, &mut readers, segment * 100 + 100);
        assert_eq!(
            readers[0].1.place,
            Place {
                segment,
                offset,
                db: 0
            }
        );
    }
}

#[test]
fn a_search_of_the_last_minutes_of_an_idle_day_reads_few_objects() {
    const DAY_MS: u64 = 86_400_000;
    let (mut bench, memory) = (Bench::new(), Memory::default());
    bench.archive.store = memory.store();
    let track = bench.begin("a1", "A", 100);
    bench.append(track, "@0 1:0-16383");
    for time_ms in (120_000..DAY_MS).step_by(120_000) {
        bench.append(track, &format!("@{time_ms}"));
        bench.store();
    }
    bench.append(track, &format!("FLUSHALL @{DAY_MS}"));
    bench.store();

    let mut log = Log::open(bench.archive.clone()).unwrap();
    let state = log.state.clone();
    let track = state.catalogue.track(track).unwrap();
    let start = Cursor::at(track.snapshots[0].place);
    let (mut readers, mut commands) = ([(track, start, Until::instant(DAY_MS))], 0);
    skip_until(&log, &mut readers, DAY_MS - 300_000);
    let visit = |_, _: &crate::cursor::Command<'_>| {
        commands += 1;
        Ok::<(), io::Error>(())
    };
    read_together(&mut log, &mut readers, visit, |_| Ok(())).unwrap();
    let reads = memory.reads.load(Relaxed);
    assert!(commands == 1 && reads <= 30, "{commands}, {reads}");
}

#[test]
fn a_recorder_is_idle_only_when_a_stored_instant_has_all_writes() {
    let mut bench = Bench::new();
    let track = bench.begin("a1", "A", 100);
    bench.append(track, "@0 1:0-16383 @100 a");
    bench.store();
    bench.append(track, "@200");
    assert_eq!(bench.recorder.idle_until_ms(), None);
    bench.store();
    bench.append(track, "@700");
    assert_eq!(bench.recorder.idle_until_ms(), Some(700));
    bench.append(track, "b @800");
    assert_eq!(bench.recorder.idle_until_ms(), None);
}

#[test]
fn writes_under_an_unseen_replication_id_have_no_time() {
    let mut bench = Bench::new();
    let track = bench.begin("a1", "A", 100);
    let end = bench.append(track, "@0 1:0-16383 a @100 b @200");
    // Two restarts, of which the archiver has missed the first.
    let unseen = end + stream("c").len() as u64;
    let attached = bench.attach("a1", 1, &[("D", OPEN), ("C", unseen), ("A", end)]);
    assert_eq!(
        attached,
        Attachment::Continues {
            track,
            discarded: 0
        }
    );
    bench.append(track, "c @900 @1000");
    assert_eq!(bench.at(300), None);
    assert_eq!(bench.at(1000).unwrap(), "abc");
}

#[test]
fn a_moved_slot_belongs_to_the_higher_epoch_and_to_nobody_in_between() {
    let mut bench = Bench::new();
    let (source, target) = (bench.begin("a1", "A", 100), bench.begin("b1", "B", 100));
    bench.append(source, "@0 1:0-16383 @200 1:1-16383 @400 1:2-16383 @900");
    bench.append(target, "@0 0: @100 2:0-0 @500 3:0-1 @900");
    let catalogue = &bench.recorder.catalogue().current;
    let owners = |instant_ms| {
        let plan = catalogue.plan(instant_ms)?;
        let taken = plan.shares.iter().find(|share| share.track.id == target);
        Some((taken.map_or(0, |share| share.slots.len()), plan.is_settled))
    };
    let expected = [(0, true), (1, false), (1, true), (1, true)].map(Some);
    assert_eq!([100, 200, 300, 400].map(owners), expected);
    assert_eq!([500, 600].map(owners), [None, Some((2, true))]);
    assert_eq!(catalogue.periods(0), [100..=900]);
    let last = catalogue.last_plan(0..=599, |_| true);
    assert_eq!(last.unwrap().instant_ms, 400);
}

#[test]
fn a_late_release_does_not_hide_a_new_owner_that_has_no_snapshot_yet() {
    let mut bench = Bench::new();
    let (source, target) = (bench.begin("a1", "A", 100), bench.begin("b1", "B", 900));
    bench.append(source, "@0 1:0-16383 @300 1:1-16383 @900");
    bench.append(target, "@0 0: @200 2:0-0 written @900");
    assert_eq!(bench.recorder.catalogue().current.periods(0), [100..=900]);
    assert_eq!(bench.at(200).unwrap(), "");
    assert_eq!(bench.at(300), None);
}

#[test]
fn every_instant_from_the_horizon_on_survives_a_sweep() {
    for horizon_ms in (100..=1000).step_by(100) {
        let mut bench = Bench::new();
        let tracks = [bench.begin("a1", "A", 100), bench.begin("b1", "B", 100)];
        bench.append(tracks[0], "@0 1:0-99");
        bench.append(tracks[1], "@0 2:100-16383");
        for step in 1..=10 {
            for (track, history, period) in [(tracks[0], "A", 3), (tracks[1], "B", 4)] {
                bench.append(track, &format!("{step} @{step}00"));
                if step % period == 0 {
                    bench.snapshot(track, history, step * 100 + 100);
                }
            }
            bench.store();
        }
        let kept = || (horizon_ms..=1000).step_by(100);
        let before: Vec<_> = kept().map(|ms| bench.at(ms).unwrap()).collect();
        bench.now_ms = 1000;
        let deleted = bench.retain(1000 - horizon_ms);
        assert_eq!(deleted > 0, horizon_ms >= 500);
        let after: Vec<_> = kept().map(|ms| bench.at(ms).unwrap()).collect();
        assert_eq!(before, after);
    }
}

#[test]
fn headers_parts_and_requests_may_span_frames() {
    let mut bench = Bench::new();
    let (one, other) = (bench.begin("a1", "A", 100), bench.begin("b1", "B", 100));
    bench.recorder.edit().members.insert("m".repeat(3 << 19));
    let (long, short) = ("v".repeat(5 << 19), "c_value ".repeat(60_000));
    bench.append(
        one,
        &format!("@0 1:0-99 MULTI a_{long} b EXEC @100 {short} @200"),
    );
    bench.append(other, &format!("@0 2:100-16383 x @100 y_{long} z @200"));
    assert_eq!(bench.at(100).unwrap(), "ab|x");
    assert!(bench.at(200).unwrap() == format!("ab{}|xyz", "c".repeat(60_000)));
}

#[test]
fn slots_that_an_ended_track_has_not_given_away_begin_a_timeline() {
    for (ending, taking, is_lost) in [
        ("@200", "@5000 3:0-16383", true),
        ("@200 1: @300", "@5000 3:0-16383", false),
        // In the next case, the old owner of the slots became a replica before it could record the end of their migration.
        ("@100 1:0-9 @200", "@300 3:0-16383 @5000", false),
        ("@100 1:0-9 @200", "@300 2:10-16383 @50000 3:0-16383", true),
    ] {
        let mut bench = Bench::new();
        let (ended, taker) = (bench.begin("a1", "A", 100), bench.begin("b1", "B", 100));
        bench.append(ended, &format!("@0 1:0-99 a {ending}"));
        bench.append(taker, "@0 2:100-16383 x @100");
        assert_eq!(bench.at(100).unwrap(), "a|x");
        bench.append(taker, &format!("{taking} @50100"));
        bench.now_ms = 50_100;
        bench.retain(60_000);
        assert_eq!(bench.at(50_100).is_none(), is_lost, "{ending}, {taking}");
        let continues = bench.recorder.catalogue().current.continues;
        assert_eq!(continues, 1 + u32::from(is_lost));
        assert_eq!(bench.at(100).unwrap(), "a|x");
    }
}

#[test]
fn a_timeline_that_lacks_a_shard_does_not_continue_the_one_before() {
    for (node, continues) in [("a1", 1), ("b1", 2)] {
        let mut bench = Bench::new();
        let track = bench.begin("a1", "A", 100);
        let end = bench.append(track, "@0 1:0-16383 a @100");
        bench.store();
        bench.recorder.skip_lost_segments(0, 0);
        bench.attach(node, 1, &[("B", OPEN), ("A", end)]);
        assert!(bench.snapshot(2, "B", 50_100));
        bench.append(2, "@50000 1:0-16383 @50100");
        bench.store();
        assert_eq!(bench.recorder.catalogue().current.continues, continues);
    }
}
