//! Reading the commands of one track, segment by segment, without those that a failover has discarded.

use crate::catalogue::{Place, Track};
use crate::damaged;
use crate::log::Log;
use crate::requests::{Found, Requests};
use eagle_cluster::marks::Mark;
use eagle_core::resp::Argv;
use std::collections::BTreeMap;
use std::io;

/// A command of the stream, other than SELECT, MULTI, EXEC and PING.
pub struct Command<'c> {
    pub words: Argv<'c>,
    pub encoded: &'c [u8],
    pub db: u8,
    /// The offset behind it.
    pub end: u64,
    /// It is in one transaction with the command before it.
    pub is_attached: bool,
    /// The latest instant that the cursor has passed. That instant does not have this command, and the next one does.
    pub after_ms: u64,
}

/// Where reading ends.
#[derive(Clone, Copy)]
pub struct Until {
    /// Before the first mark of this instant, or of a later one.
    pub instant_ms: u64,
    /// At this offset, which must be outside a transaction.
    pub offset: u64,
}

impl Until {
    pub fn instant(instant_ms: u64) -> Until {
        Until {
            instant_ms,
            offset: u64::MAX,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reached {
    Instant,
    Offset,
    EndOfSegment,
}

#[derive(Clone, Copy, Debug)]
pub struct Cursor {
    pub place: Place,
    /// The latest instant among the marks that were passed.
    pub marked_ms: u64,
}

impl Cursor {
    pub fn at(place: Place) -> Cursor {
        Cursor {
            place,
            marked_ms: 0,
        }
    }

    /// Visits commands until the end of the cursor's segment at most. After an error the cursor is of no use.
    pub fn advance<E: From<io::Error>>(
        &mut self,
        log: &mut Log,
        track: &Track,
        until: Until,
        mut visit: impl FnMut(&Command<'_>) -> Result<(), E>,
    ) -> Result<Reached, E> {
        let (number, start) = (self.place.segment, self.place.offset);
        if start >= until.offset {
            return Ok(Reached::Offset);
        }
        if number > log.state.head {
            let why = format!("track {} ends too early, at {start}", track.id);
            return Err(log.at(log.state.head, damaged(why)).into());
        }
        let segment = log.segment(number)?;
        let (offset, part) = segment.part(track.id).unwrap_or((start, 0..0));
        let end = (offset + part.len() as u64).min(track.discarded_from(number));
        if offset > start && end > offset {
            let why = format!("track {} lacks the bytes from {start} on", track.id);
            return Err(log.at(number, damaged(why)).into());
        }
        let mut unread = match end > start.max(offset) {
            true => part.start + (start - offset) as usize..part.start + (end - offset) as usize,
            false => 0..0,
        };
        let mut requests = Requests::new(self.place.db);
        let mut is_attached = false;
        // About one frame of the part, and the number of bytes that were read before it.
        let (mut window, mut passed) = (Vec::new(), 0);
        loop {
            let used = requests.consumed() - passed;
            let next = requests.next(&window[used..]);
            let Some((found, after)) = next.map_err(|error| log.at(number, error))? else {
                window.drain(..used);
                passed += used;
                if unread.is_empty() {
                    break;
                }
                let piece = log.piece(&segment, &unread)?;
                unread.start += piece.len();
                window.extend_from_slice(piece);
                continue;
            };
            let end = start + after.consumed as u64;
            match found {
                Found::Mark(Mark::Time(ms)) if ms >= until.instant_ms => {
                    return Ok(Reached::Instant);
                }
                Found::Mark(Mark::Time(ms)) => self.marked_ms = self.marked_ms.max(ms),
                Found::Command(words, encoded) => {
                    visit(&Command {
                        words,
                        encoded,
                        db: after.db,
                        end,
                        is_attached,
                        after_ms: self.marked_ms,
                    })?;
                    is_attached = true;
                }
                Found::Mark(_) | Found::Other => {}
            }
            is_attached &= after.is_in_transaction;
            self.place.offset = end;
            self.place.db = after.db;
            if end >= until.offset {
                return Ok(Reached::Offset);
            }
        }
        if !window.is_empty() {
            return Err(log.at(number, damaged("a request is cut short")).into());
        }
        self.place.segment += 1;
        Ok(Reached::EndOfSegment)
    }
}

/// Reads several tracks in one pass over the log. `visit` gets the index of the command's track among `readers`.
pub fn read_together<E: From<io::Error>>(
    log: &mut Log,
    readers: &mut [(&Track, Cursor, Until)],
    mut visit: impl FnMut(usize, &Command<'_>) -> Result<(), E>,
    mut after_segment: impl FnMut(u64) -> Result<(), E>,
) -> Result<(), E> {
    let mut open: Vec<usize> = (0..readers.len()).collect();
    while let Some(&index) = open.iter().min_by_key(|at| readers[**at].1.place.segment) {
        let (track, cursor, until) = &mut readers[index];
        log.forget_before(cursor.place.segment);
        let reached = cursor.advance(log, track, *until, |command| visit(index, command))?;
        if reached != Reached::EndOfSegment {
            open.retain(|other| *other != index);
        }
        after_segment(cursor.place.segment)?;
    }
    Ok(())
}

/// Moves cursors on, to shortly before their first marks from `since_ms` on. It bisects the log, and so reads few segments.
pub fn skip_until(log: &Log, readers: &mut [(&Track, Cursor, Until)], since_ms: u64) {
    // The tracks share most of their steps.
    let mut known = BTreeMap::new();
    for (track, cursor, _) in readers {
        let mut too_late = log.state.head + 1;
        while cursor.place.segment < too_late {
            let middle = cursor.place.segment.midpoint(too_late);
            let near = known
                .range(cursor.place.segment..too_late)
                .map(|(number, _)| *number);
            let number = near
                .min_by_key(|number| middle.abs_diff(*number))
                .unwrap_or(middle);
            let ends = known
                .entry(number)
                .or_insert_with(|| log.ends_after(number).unwrap_or_default());
            match ends.get(&track.id) {
                Some(end)
                    if (1..since_ms).contains(&end.marked_ms)
                        && end.offset <= track.discarded_from(number) =>
                {
                    cursor.place.segment = number + 1;
                    if end.offset > cursor.place.offset {
                        (cursor.place.offset, cursor.place.db) = (end.offset, end.db);
                        cursor.marked_ms = end.marked_ms;
                    }
                }
                _ => too_late = number,
            }
        }
    }
}
