//! Moves slots by an atomic migration. The two nodes do the work, and go on if this process ends or one of them restarts.

use super::migrations::Migration;
use super::nodes::Nodes;
use super::plan::{Protocol, Transfer};
use crate::layout::{AGREE_TIMEOUT, Layout};
use crate::outcome::{Failure, Progress, counted, fail};
use crate::peer::Peer;
use crate::waiting::{self, wait_for_running};

/// The two ends of a migration.
struct Ends<'a> {
    transfer: &'a Transfer,
    protocol: Protocol,
    source: Peer<'a>,
    target: Peer<'a>,
}

enum State {
    /// No migration runs, and the source has the slots.
    Unmoved,
    /// With the word that a node has for the migration's phase.
    Running(String),
    Moved,
}

/// Waits for a migration of these slots that is running already, and starts one if the source has the slots after that.
pub(super) fn run(
    nodes: &Nodes<'_>,
    transfer: &Transfer,
    protocol: Protocol,
) -> Result<(), Failure> {
    let mut ends = Ends {
        transfer,
        protocol,
        source: nodes.peer(transfer.source),
        target: nodes.peer(transfer.target),
    };
    if ends.wait_for_end()? {
        return Ok(());
    }
    let earlier = ends.migrations_of_driver()?;
    let command = protocol.start_command(transfer);
    // It is refused until the driver knows the other end as a primary. A lost reply may hide that it has started.
    wait_for_running("the migration to start", AGREE_TIMEOUT, || {
        match ends.state()? {
            State::Unmoved => {
                let words: Vec<&str> = command.iter().map(String::as_str).collect();
                ends.driver().call(&words).map(drop)
            }
            State::Running(_) | State::Moved => Ok(()),
        }
    })?;
    if ends.wait_for_end()? {
        return Ok(());
    }
    let is_new = |one: &Migration| earlier.iter().all(|old| old.name != one.name);
    let Some(ended) = ends.migrations_of_driver()?.into_iter().find(is_new) else {
        return fail("the migration has ended at a restart, and the source keeps the slots");
    };
    if protocol == Protocol::Redis {
        // Redis would try again without end.
        ends.target
            .call(&["CLUSTER", "MIGRATION", "CANCEL", "ID", &ended.name])?;
    }
    fail(format!(
        "the migration has ended as `{}`, and {} keeps the slots: {}",
        ended.state, ends.source.address, ended.message
    ))
}

impl<'a> Ends<'a> {
    /// Waits until no migration of the slots runs. Returns whether they have moved.
    fn wait_for_end(&mut self) -> Result<bool, Failure> {
        let (mut progress, mut keys_before) = (Progress::begin(), None);
        loop {
            let phase = match wait_for_running("the migration", AGREE_TIMEOUT, || self.state())? {
                State::Unmoved => return Ok(false),
                State::Moved => return Ok(true),
                State::Running(phase) => phase,
            };
            if let Ok(keyspace) = self.target.section("keyspace") {
                let keys = keyspace.keys();
                let gained = counted(keys.saturating_sub(*keys_before.get_or_insert(keys)), "key");
                progress.show(|| format!("{} has gained {gained} ({phase})", self.target.address));
            }
            waiting::pause()?;
        }
    }

    /// Fails while a node does not answer, or the slots are neither here nor there.
    fn state(&mut self) -> Result<State, Failure> {
        let slots = &self.transfer.slots;
        // Ask both ends: a source whose target is down still calls the migration running, while it retries.
        let lists = [
            self.protocol.list(&mut self.source)?,
            self.protocol.list(&mut self.target)?,
        ];
        let is_it = |one: &Migration| one.is_running() && one.transfer.slots.intersects(slots);
        if let Some(running) = lists.into_iter().flatten().find(is_it) {
            return Ok(State::Running(running.state));
        }
        let (source, target) = (Layout::of(&mut self.source)?, Layout::of(&mut self.target)?);
        let (source, target) = (&source.myself().line, &target.myself().line);
        if target.slots.contains_all(slots) && !source.slots.intersects(slots) {
            Ok(State::Moved)
        } else if source.slots.contains_all(slots) && !target.slots.intersects(slots) {
            Ok(State::Unmoved)
        } else {
            fail(format!(
                "the slots are neither at {} nor at {} alone; one of them may have failed over",
                self.source.address, self.target.address
            ))
        }
    }

    fn driver(&mut self) -> &mut Peer<'a> {
        match self.protocol.driver(self.transfer) == self.transfer.source {
            true => &mut self.source,
            false => &mut self.target,
        }
    }

    /// The migrations of these slots that the driver lists.
    fn migrations_of_driver(&mut self) -> Result<Vec<Migration>, Failure> {
        let mut migrations = self.protocol.list(self.driver())?;
        migrations.retain(|one| one.transfer == *self.transfer);
        Ok(migrations)
    }
}
