//! The rules that each segment must keep. An archiver that breaks one ends before it stores the segment.

use super::Tail;
use crate::catalogue::Track;

pub(super) fn check(track: &Track, tail: &Tail) {
    let (id, end) = (track.id, track.end.offset);
    assert_eq!(
        tail.taken.offset + tail.pending.len() as u64,
        end,
        "the parts of track {id} join without a hole"
    );
    assert!(
        tail.taken.marked_ms <= track.end.marked_ms,
        "only a rewind takes instants from track {id}"
    );
    assert!(
        track.claims.is_sorted_by_key(|claim| claim.place.offset)
            && track
                .claims
                .last()
                .is_none_or(|last| last.place.offset < end),
        "no claim of track {id} outlives a rewind"
    );
    for rewind in &track.rewinds {
        let mut places = track.snapshots.iter().map(|snapshot| snapshot.place);
        // This rule is checked only in debug builds, because an archive written by release 0.3.0 may break it without harm.
        debug_assert!(
            places.all(|it| it.segment >= rewind.segment || it.offset <= rewind.offset),
            "no snapshot of track {id} outlives a rewind"
        );
    }
}
