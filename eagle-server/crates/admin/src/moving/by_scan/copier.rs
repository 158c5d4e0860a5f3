//! Copies the keys of all old primaries to the new primaries, and copies each key again when it changes. The copier opens its own
//! connections.

use super::libraries::Libraries;
use super::new_primaries::NewPrimaries;
use super::old_primary::{OldPrimary, Write};
use super::side::Side;
use crate::comparison::{Follower, Reader, scan};
use crate::outcome::{Failure, Progress, percent, warn};
use crate::waiting;
use std::sync::mpsc::{self, TryRecvError};
use std::time::{Duration, Instant};

/// During the initial copy, at most this many changed keys of one primary may wait to be copied again.
const WAITING_KEYS_MAX: usize = 100_000;
/// How often the clusters are asked for their primaries and slots.
const SIDES_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Copier<'s, 'a> {
    sides: [&'s Side<'a>; 2],
    sides_checked_at: Instant,
    old: Vec<OldPrimary<'a>>,
    new: NewPrimaries<'a>,
    /// True once the clients should have stopped writing. From then on, any write to the old side makes the move fail.
    have_writers_stopped: bool,
}

impl<'s, 'a> Copier<'s, 'a> {
    pub fn begin(old: &'s Side<'a>, new: &'s Side<'a>) -> Result<Copier<'s, 'a>, Failure> {
        let mut followed = Vec::new();
        for (peer, primary) in old.connect()?.into_iter().zip(&old.primaries) {
            followed.push(OldPrimary::begin(peer, primary.slots.clone())?);
        }
        Ok(Copier {
            sides: [old, new],
            sides_checked_at: Instant::now(),
            old: followed,
            new: NewPrimaries::of(new)?,
            have_writers_stopped: false,
        })
    }

    /// Returns true if some old primary has counted writes but has never sent a keyspace event.
    pub fn lacks_events(&self) -> bool {
        self.old.iter().any(OldPrimary::lacks_events)
    }

    /// Reads and checks all keys without copying them. Returns their number.
    pub fn rehearse(&mut self) -> Result<u64, Failure> {
        self.new.is_rehearsal = true;
        let keys = self.copy_all();
        self.new.is_rehearsal = false;
        keys.and_then(|keys| self.check_sides().map(|()| keys))
    }

    /// Copies all keys, and returns their number.
    pub fn copy_all(&mut self) -> Result<u64, Failure> {
        let (mut copied, mut total, mut progress) = (0, 0, Progress::begin());
        for old in &mut self.old {
            total += old.peer.section("keyspace")?.keys();
        }
        for at in 0..self.old.len() {
            let mut scanned = self.old[at].peer.another();
            let mut reader = Reader::new(&mut scanned)?;
            for db in self.old[at].databases()? {
                reader.db = db;
                let mut cursor = Some("0".to_owned());
                while let Some(mut keys) = scan(&mut reader, &mut cursor)? {
                    keys.retain(|key| self.old[at].owns(key));
                    self.old[at].copy(db, &keys, &mut self.new)?;
                    copied += keys.len() as u64;
                    progress.show(|| format!("Reading the keys: {}", percent(copied, total)));
                    self.collect_reports()?;
                }
            }
        }
        self.copy_changed(|_| true)?;
        Ok(copied)
    }

    /// Reads the pending reports of changed keys from each old primary that is due, so that the reports do not pile up in that server's
    /// output buffer. If too many changed keys are waiting, it also copies them.
    fn collect_reports(&mut self) -> Result<(), Failure> {
        for old in self.old.iter_mut().filter(|old| old.is_due()) {
            if old.collect()? > WAITING_KEYS_MAX {
                old.copy_changed(&mut self.new)?;
            }
        }
        self.check_sides_if_due()
    }

    /// Copies the changed keys of the old primaries that `wanted` selects. If a client has written to one of these primaries since the last
    /// call, it returns a description of that write.
    fn copy_changed(
        &mut self,
        wanted: impl Fn(&OldPrimary<'_>) -> bool,
    ) -> Result<Option<Write>, Failure> {
        let mut first = None;
        for old in self.old.iter_mut().filter(|old| wanted(old)) {
            first = first.or(old.copy_changed(&mut self.new)?);
        }
        self.check_sides_if_due()?;
        match first {
            Some(write) if self.have_writers_stopped => write.fail("a client has written again"),
            first => Ok(first),
        }
    }

    fn check_sides_if_due(&mut self) -> Result<(), Failure> {
        match self.sides_checked_at.elapsed() >= SIDES_INTERVAL {
            true => self.check_sides(),
            false => Ok(()),
        }
    }

    fn check_sides(&mut self) -> Result<(), Failure> {
        (self.sides.iter()).try_for_each(|side| side.check_unchanged())?;
        self.sides_checked_at = Instant::now();
        Ok(())
    }

    pub fn follow_until_agreed(&mut self, question: &'static str) -> Result<(), Failure> {
        let (sender, answer) = mpsc::channel();
        // This thread is never joined. If copying fails, the command must be able to exit while the thread still waits for the operator's
        // answer.
        std::thread::spawn(move || sender.send(waiting::agrees(question)));
        loop {
            self.copy_changed(|_| true)?;
            match answer.try_recv() {
                Ok(agrees) if agrees.as_ref().is_ok_and(|agrees| *agrees) => return Ok(()),
                Err(TryRecvError::Empty) => waiting::pause()?,
                Ok(Err(failure)) => return Err(failure),
                _ => return Err(Failure::declined("not moved")),
            }
        }
    }

    /// Keeps copying changes until no client has written for the duration `quiet`. Fails if a write comes after `deadline`.
    pub fn follow_until_quiet(
        &mut self,
        quiet: Duration,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let mut written_at = Instant::now();
        loop {
            // Check the time before the copying round, not after it. A round may take long, so only a round that begins after the quiet
            // period can prove that no client wrote during that period.
            let (is_last, is_late) = (
                written_at.elapsed() >= quiet,
                deadline.is_some_and(|deadline| Instant::now() > deadline),
            );
            match self.copy_changed(|_| true)? {
                Some(write) if is_late => return write.fail("clients still write"),
                Some(_) => written_at = Instant::now(),
                None if is_last => return Ok(()),
                None => {}
            }
            waiting::pause()?;
        }
    }

    /// Copies the remaining data after the clients have stopped writing. That includes the large keys whose copy was delayed. It also
    /// includes streams and function libraries, because the old server does not report all their changes.
    pub fn copy_the_rest(&mut self) -> Result<(), Failure> {
        self.have_writers_stopped = true;
        for old in &mut self.old {
            old.check_complete()?;
            old.hot_keys.stop_deferring();
        }
        self.copy_changed(|_| true)?;
        let mut libraries = Libraries::default();
        for old in &mut self.old {
            old.copy_streams(&mut self.new)?;
            libraries.add(&mut old.peer)?;
        }
        libraries.warnings.iter().for_each(|text| warn(text));
        (libraries.payload()).map_or(Ok(()), |payload| self.new.add_functions(&payload))
    }

    /// Makes the final check. Fails if a client has written, or if the primaries or their slots differ from those at the start of the move.
    pub fn confirm(&mut self) -> Result<(), Failure> {
        // Open new connections for this check. An address may lead to another server by now, while an open connection still reaches the
        // former server.
        self.old.iter_mut().for_each(|old| old.peer.close());
        self.new.reconnect();
        self.copy_changed(|_| true)?;
        self.old
            .iter_mut()
            .try_for_each(OldPrimary::check_complete)?;
        self.check_sides()?;
        self.check_replicas()
    }

    /// Fails if a replica has left an old primary.
    pub fn check_replicas(&mut self) -> Result<(), Failure> {
        self.old.iter_mut().try_for_each(OldPrimary::check_replicas)
    }
}

impl Follower for Copier<'_, '_> {
    fn catch_up(&mut self, keys: &[Vec<u8>]) -> Result<(), Failure> {
        self.copy_changed(|old| old.is_due() || keys.iter().any(|key| old.owns(key)))
            .map(drop)
    }

    fn is_deferred(&self, key: &[u8]) -> bool {
        self.old.iter().any(|old| old.hot_keys.is_deferred(key))
    }
}
