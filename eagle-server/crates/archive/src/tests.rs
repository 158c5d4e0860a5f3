//! The recorder, the timeline and the cursor together, on made-up streams in a directory.

use crate::catalogue::{Place, Snapshot};
use crate::cursor::{Cursor, Until, read_together};
use crate::log::{Archive, Log};
use crate::recorder::{Attachment, Primary, Recorder, Scanned};
use crate::store::Store;
use eagle_base::propagation::request;
use eagle_cluster::marks::{Claim, Mark};
use std::io;
use tempfile::TempDir;

const OPEN: u64 = u64::MAX;

struct Bench {
    recorder: Recorder,
    archive: Archive,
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

/// The first letter of a node's name is its shard.
fn primary<'p>(node: &'p str, epoch: u64, histories: &'p [(String, u64)]) -> Primary<'p> {
    Primary {
        node,
        shard: &node[..1],
        epoch: Some(epoch),
        has_slots: true,
        histories,
    }
}

impl Bench {
    fn new() -> Bench {
        let folder = TempDir::new().unwrap();
        let store = Store::open(folder.path().to_str().unwrap(), || false).unwrap();
        Bench {
            recorder: Recorder::new(None),
            archive: Archive { store, key: None },
            _folder: folder,
        }
    }

    /// Begins a track at offset 0, with a snapshot there.
    fn begin(&mut self, node: &str, history: &str, from_ms: u64) -> u32 {
        let known = histories(&[(history, OPEN)]);
        let track = self.recorder.begin_track(&primary(node, 1, &known), 0, 0);
        assert!(self.snapshot(track, history, from_ms));
        track
    }

    fn end(&self, track: u32) -> u64 {
        self.recorder.catalogue().track(track).unwrap().end.offset
    }

    fn snapshot(&mut self, track: u32, history: &str, from_ms: u64) -> bool {
        let snapshot = Snapshot {
            name: String::new(),
            place: Place {
                segment: self.recorder.next_segment(),
                offset: self.end(track),
                db: 0,
            },
            from_ms,
            bytes: 0,
            sha256: String::new(),
        };
        self.recorder.add_snapshot(track, history, snapshot)
    }

    /// Returns the track's end afterwards.
    fn append(&mut self, track: u32, text: &str) -> u64 {
        let bytes = stream(text);
        self.recorder
            .append(track, &bytes, Scanned::of(&bytes, 0).unwrap());
        self.end(track)
    }

    fn attach(&mut self, node: &str, epoch: u64, pairs: &[(&str, u64)]) -> Attachment {
        self.recorder
            .attach(&primary(node, epoch, &histories(pairs)))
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
        let mut plan = state.catalogue.plan(instant_ms)?;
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
        bench.recorder.catalogue().periods(0),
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
fn a_failover_discards_stored_and_pending_bytes_and_their_snapshots() {
    for is_stored in [false, true] {
        let mut bench = Bench::new();
        let track = bench.begin("a1", "A", 100);
        let fork = bench.append(track, "@0 1:0-16383 a @100 b");
        bench.append(track, "@200 lost 2:0-16383");
        bench.snapshot(track, "A", 300);
        if is_stored {
            bench.store();
        }
        let end = bench.append(track, "@300 lost @400");
        let successor = [("B", OPEN), ("A", fork)];
        assert_eq!(bench.attach("a2", 2, &successor), Attachment::IsReplaced);
        assert_eq!(bench.attach("b1", 9, &successor), Attachment::NeedsTrack);
        let discarded = end - fork;
        assert_eq!(
            bench.attach("a2", 3, &successor),
            Attachment::Continues { track, discarded }
        );
        assert_eq!(bench.at(200), None);
        bench.append(track, "@900 3:0-16383 c @1000");
        assert_eq!(bench.at(400).unwrap(), "ab");
        assert_eq!(bench.at(1000).unwrap(), "abc");
        let former = [("C", OPEN), ("A", end)];
        assert_eq!(bench.attach("a1", 2, &former), Attachment::IsReplaced);
        assert!(!bench.snapshot(track, "A", 1100), "A ended at the fork");
    }
}

#[test]
fn a_node_that_has_lost_data_does_not_take_them_from_the_archive() {
    let mut bench = Bench::new();
    let track = bench.begin("a1", "A", 100);
    let saved = bench.append(track, "@0 1:0-16383 a");
    let end = bench.append(track, "@100 b @200");
    assert_eq!(
        bench.attach("a1", 1, &[("B", OPEN), ("A", saved)]),
        Attachment::NeedsTrack
    );
    assert_eq!(bench.at(200).unwrap(), "ab");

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
    let catalogue = bench.recorder.catalogue();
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
    assert_eq!(bench.recorder.catalogue().periods(0), [100..=900]);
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
        bench.recorder.forget_before(horizon_ms);
        bench.store();
        let deleted = bench.archive.sweep(bench.recorder.catalogue(), 0).unwrap();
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
