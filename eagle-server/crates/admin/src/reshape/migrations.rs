//! The atomic slot migrations that a node lists, in the words of either protocol.

use super::plan::{Protocol, Transfer};
use crate::client::Client;
use crate::outcome::{Failure, fail};
use crate::peer::{Peer, field_of, items_of, text_of};
use crate::release::Release;
use eagle_cluster::{NodeId, SLOT_COUNT, SlotSet};
use eagle_core::resp::Reply;
use std::io;

/// A migration that is running or has ended.
pub(super) struct Migration {
    pub name: String,
    pub transfer: Transfer,
    pub state: String,
    /// Why it has failed.
    pub message: String,
}

impl Migration {
    pub fn is_running(&self) -> bool {
        let ends = ["success", "completed", "failed", "cancelled", "canceled"];
        !ends.contains(&self.state.as_str())
    }
}

/// The migrations that a server of this release is running, each with the word for its phase.
pub(crate) fn running_migrations(
    client: &mut Client,
    release: Release,
) -> io::Result<Vec<(Transfer, String)>> {
    let Some(protocol) = Protocol::expected_of(release) else {
        return Ok(Vec::new());
    };
    let all = protocol.parse(&client.request(protocol.list_command())?);
    let running = all.into_iter().filter(Migration::is_running);
    Ok(running.map(|one| (one.transfer, one.state)).collect())
}

impl Protocol {
    fn expected_of(release: Release) -> Option<Protocol> {
        match release {
            Release::EagleDb => Some(Protocol::Valkey),
            Release::Valkey(major, minor) if (major, minor) >= (9, 1) => Some(Protocol::Valkey),
            Release::Redis(major, minor) if (major, minor) >= (8, 4) => Some(Protocol::Redis),
            _ => None,
        }
    }

    /// The protocol of a server; `None` if it has none that is known to work.
    pub(super) fn of(peer: &mut Peer<'_>, release: Release) -> Result<Option<Protocol>, Failure> {
        let Some(protocol) = Protocol::expected_of(release) else {
            return Ok(None);
        };
        match peer.try_call(protocol.list_command())? {
            Ok(_) => Ok(Some(protocol)),
            Err(refusal) if refusal.starts_with("ERR unknown") => Ok(None),
            Err(refusal) => fail(format!(
                "{} does not list its slot migrations: {refusal}",
                peer.address
            )),
        }
    }

    /// The end that starts a migration, and restarts it after a failure.
    pub(super) fn driver(self, transfer: &Transfer) -> NodeId {
        match self {
            Protocol::Valkey => transfer.source,
            Protocol::Redis => transfer.target,
        }
    }

    /// The migrations from and to a node. Those that a replica only follows are left out.
    pub(super) fn list(self, peer: &mut Peer<'_>) -> Result<Vec<Migration>, Failure> {
        Ok(self.parse(&peer.call(self.list_command())?))
    }

    fn parse(self, reply: &Reply) -> Vec<Migration> {
        let [name, source, target, slots, message] = match self {
            Protocol::Valkey => [
                "name",
                "source_node",
                "target_node",
                "slot_ranges",
                "message",
            ],
            Protocol::Redis => ["id", "source", "dest", "slots", "last_error"],
        };
        let read = |fields: &Reply| {
            let text = |name| field_of(fields, name).map(text_of).unwrap_or_default();
            Some(Migration {
                name: text(name),
                transfer: Transfer {
                    source: NodeId::parse(text(source).as_bytes())?,
                    target: NodeId::parse(text(target).as_bytes())?,
                    slots: parse_ranges(&text(slots))?,
                },
                state: text("state"),
                message: text(message),
            })
        };
        items_of(reply).iter().filter_map(read).collect()
    }

    /// The command that starts a migration, for its driver.
    pub(super) fn start_command(self, transfer: &Transfer) -> Vec<String> {
        let target = transfer.target.to_string();
        let (head, tail): (_, &[&str]) = match self {
            Protocol::Valkey => (
                ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"],
                &["NODE", &target],
            ),
            Protocol::Redis => (["CLUSTER", "MIGRATION", "IMPORT"], &[]),
        };
        let bounds = transfer
            .slots
            .ranges()
            .flat_map(|(first, last)| [first, last]);
        (head.iter().map(ToString::to_string))
            .chain(bounds.map(|slot| slot.to_string()))
            .chain(tail.iter().map(ToString::to_string))
            .collect()
    }

    fn list_command(self) -> &'static [&'static str] {
        match self {
            Protocol::Valkey => &["CLUSTER", "GETSLOTMIGRATIONS"],
            Protocol::Redis => &["CLUSTER", "MIGRATION", "STATUS", "ALL"],
        }
    }
}

/// Reads `0-99 200-200`.
fn parse_ranges(text: &str) -> Option<SlotSet> {
    let mut slots = SlotSet::new();
    for range in text.split([' ', ',']).filter(|range| !range.is_empty()) {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let slot = |text: &str| text.parse().ok().filter(|slot| *slot < SLOT_COUNT);
        slots.union_with(&(slot(first)?..=slot(last)?).collect());
    }
    Some(slots)
}
