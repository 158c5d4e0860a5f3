//! The `CLUSTER` subcommands that change something.
//!
//! Arguments are passed as the client sent them, so this module decides the order and text of all errors. The caller
//! passes in the facts about the keyspace: whether it is empty, and how many keys a slot has.

use super::effect::{Effect, LogLevel};
use super::lossless::{LosslessEvent, WITNESS};
use super::moves::MoveEvent;
use super::node::NodeKey;
use super::open::ClusterState;
use crate::address::IpText;
use crate::config_file::BUS_PORT_OFFSET;
use crate::moves::Stage;
use crate::{NodeFlags, NodeId, SLOT_COUNT, SlotSet};
use std::fmt;
use std::net::IpAddr;

/// Why a subcommand was refused. `Display` gives the reply's text after `-ERR `.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AdminError {
    /// The node ID is unknown.
    UnknownNode(String),
    /// The same, for SETSLOT.
    DontKnowNode(String),
    /// MEET with an invalid IP address or port.
    InvalidAddress(String, String),
    /// MEET with a client port that is not a number.
    InvalidBasePort(String),
    /// MEET with a bus port that is not a number.
    InvalidBusPort(String),
    /// Not a slot number.
    InvalidSlot,
    /// ADDSLOTS: the slot has an owner.
    SlotBusy(u16),
    /// DELSLOTS: the slot has no owner.
    SlotUnassigned(u16),
    /// A slot was given twice.
    SlotRepeated(u16),
    /// The first slot of a range is greater than the last.
    InvertedRange(u16, u16),
    /// SETSLOT MIGRATING for a slot of another node.
    NotOwner(u16),
    /// SETSLOT IMPORTING for a slot of this node.
    AlreadyOwner(u16),
    /// The slot cannot be given away, as it has keys.
    SlotHasKeys(u16),
    /// SET-CONFIG-EPOCH with a negative number.
    InvalidConfigEpoch(i64),
    /// An argument that should be an integer.
    NotAnInteger,
    /// Any other error, with a fixed text.
    Refused(&'static str),
}

impl fmt::Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownNode(id) => write!(f, "Unknown node {id}"),
            Self::DontKnowNode(id) => write!(f, "I don't know about node {id}"),
            Self::InvalidAddress(ip, port) => {
                write!(f, "Invalid node address specified: {ip}:{port}")
            }
            Self::InvalidBasePort(port) => write!(f, "Invalid TCP base port specified: {port}"),
            Self::InvalidBusPort(port) => write!(f, "Invalid TCP bus port specified: {port}"),
            Self::InvalidSlot => f.write_str("Invalid or out of range slot"),
            Self::SlotBusy(slot) => write!(f, "Slot {slot} is already busy"),
            Self::SlotUnassigned(slot) => write!(f, "Slot {slot} is already unassigned"),
            Self::SlotRepeated(slot) => write!(f, "Slot {slot} specified multiple times"),
            Self::InvertedRange(first, last) => {
                write!(
                    f,
                    "start slot number {first} is greater than end slot number {last}"
                )
            }
            Self::NotOwner(slot) => write!(f, "I'm not the owner of hash slot {slot}"),
            Self::AlreadyOwner(slot) => write!(f, "I'm already the owner of hash slot {slot}"),
            Self::SlotHasKeys(slot) => write!(
                f,
                "Can't assign hashslot {slot} to a different node while I still hold keys for this hash slot."
            ),
            Self::InvalidConfigEpoch(epoch) => write!(f, "Invalid config epoch specified: {epoch}"),
            Self::NotAnInteger => f.write_str("value is not an integer or out of range"),
            Self::Refused(text) => f.write_str(text),
        }
    }
}

impl std::error::Error for AdminError {}

const NOT_A_PRIMARY: AdminError = AdminError::Refused("Target node is not a master");

/// The action of `CLUSTER SETSLOT`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetSlot<'a> {
    /// MIGRATING node.
    Migrating(&'a [u8]),
    /// IMPORTING node.
    Importing(&'a [u8]),
    /// STABLE.
    Stable,
    /// NODE node.
    Node(&'a [u8]),
}

impl<'a> SetSlot<'a> {
    /// Parses the arguments after the slot.
    pub fn parse(args: &[&'a [u8]]) -> Result<Self, AdminError> {
        match args {
            [word, id] if word.eq_ignore_ascii_case(b"migrating") => Ok(Self::Migrating(id)),
            [word, id] if word.eq_ignore_ascii_case(b"importing") => Ok(Self::Importing(id)),
            [word] if word.eq_ignore_ascii_case(b"stable") => Ok(Self::Stable),
            [word, id] if word.eq_ignore_ascii_case(b"node") => Ok(Self::Node(id)),
            _ => Err(AdminError::Refused(
                "Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP",
            )),
        }
    }
}

/// A [`SetSlot`] that has passed all checks.
enum SlotChange {
    MigrateTo(NodeKey),
    ImportFrom(NodeKey),
    Close,
    GiveTo { node: NodeKey, has_keys: bool },
}

impl ClusterState {
    /// `CLUSTER MEET ip port [cport]`.
    pub fn meet(
        &mut self,
        ip: &[u8],
        port: &[u8],
        cport: Option<&[u8]>,
        now_ms: u64,
    ) -> Result<(), AdminError> {
        self.now_ms = now_ms;
        let port_number = integer(port).ok_or_else(|| AdminError::InvalidBasePort(text(port)))?;
        let cport_number = match cport {
            Some(cport) => integer(cport).ok_or_else(|| AdminError::InvalidBusPort(text(cport)))?,
            None => port_number.saturating_add(i64::from(BUS_PORT_OFFSET)),
        };
        let invalid = || AdminError::InvalidAddress(text(ip), text(port));
        let address: IpAddr = std::str::from_utf8(ip)
            .ok()
            .and_then(|ip| ip.parse().ok())
            .ok_or_else(invalid)?;
        let in_range = |number: i64| {
            u16::try_from(number)
                .ok()
                .filter(|port| *port != 0)
                .ok_or_else(invalid)
        };
        let (port, cport) = (in_range(port_number)?, in_range(cport_number)?);
        self.start_handshake(IpText::from(address), port, 0, cport, NodeFlags::MEET);
        Ok(())
    }

    /// `CLUSTER FORGET id`.
    pub fn forget(&mut self, id: &[u8], now_ms: u64) -> Result<(), AdminError> {
        self.now_ms = now_ms;
        // The shard's record may name a node that was dropped without this command, or by version 0.1.0.
        let unknown = NodeId::parse(id).filter(|id| self.lookup(id).is_none());
        if let Some(id) = unknown.filter(|id| self.is_in_own_record(id)) {
            self.notify_lossless(LosslessEvent::Forgotten(id));
            return Ok(());
        }
        let key = match self.known(id) {
            // Another node has already propagated its FORGET to this node. An error would stop
            // `redis-cli --cluster del-node`.
            Err(_) if NodeId::parse(id).is_some_and(|id| self.is_blacklisted(&id)) => return Ok(()),
            known => known?,
        };
        if key == self.myself {
            return Err(AdminError::Refused(
                "I tried hard but I can't forget myself...",
            ));
        }
        if self.me().primary == Some(key) {
            return Err(AdminError::Refused("Can't forget my master!"));
        }
        self.blacklist_node(self.node(key).id, self.config.forget_ms);
        self.remove_node(key);
        self.save(false);
        Ok(())
    }

    /// Keeps a forgotten node from being added again by gossip.
    pub(super) fn blacklist_node(&mut self, id: NodeId, ttl_ms: u64) {
        self.notify_lossless(LosslessEvent::Forgotten(id));
        self.blacklist
            .insert(id, self.now_ms.saturating_add(ttl_ms));
    }

    pub(super) fn is_blacklisted(&self, id: &NodeId) -> bool {
        self.blacklist
            .get(id)
            .is_some_and(|until_ms| *until_ms > self.now_ms)
    }

    /// `CLUSTER ADDSLOTS slot ...`.
    pub fn add_slots(&mut self, slots: &[&[u8]], now_ms: u64) -> Result<(), AdminError> {
        let slots: Vec<u16> = slots
            .iter()
            .map(|slot| parse_slot(slot))
            .collect::<Result<_, _>>()?;
        self.change_slots(slots, true, now_ms)
    }

    /// `CLUSTER DELSLOTS slot ...`.
    pub fn del_slots(&mut self, slots: &[&[u8]], now_ms: u64) -> Result<(), AdminError> {
        let slots: Vec<u16> = slots
            .iter()
            .map(|slot| parse_slot(slot))
            .collect::<Result<_, _>>()?;
        self.change_slots(slots, false, now_ms)
    }

    /// `CLUSTER ADDSLOTSRANGE first last ...`; the number of arguments is even.
    pub fn add_slots_range(&mut self, bounds: &[&[u8]], now_ms: u64) -> Result<(), AdminError> {
        self.change_slots(parse_ranges(bounds)?, true, now_ms)
    }

    /// `CLUSTER DELSLOTSRANGE first last ...`; the number of arguments is even.
    pub fn del_slots_range(&mut self, bounds: &[&[u8]], now_ms: u64) -> Result<(), AdminError> {
        self.change_slots(parse_ranges(bounds)?, false, now_ms)
    }

    fn change_slots(&mut self, slots: Vec<u16>, add: bool, now_ms: u64) -> Result<(), AdminError> {
        self.now_ms = now_ms;
        if add && self.me().is_witness() {
            return Err(AdminError::Refused(WITNESS));
        }
        let (mut seen, imported) = (SlotSet::new(), self.moves.slots_in(Stage::Import));
        for &slot in &slots {
            match self.slots.owner(slot) {
                Some(_) if add => return Err(AdminError::SlotBusy(slot)),
                None if add && imported.contains(slot) => return Err(AdminError::SlotBusy(slot)),
                None if !add => return Err(AdminError::SlotUnassigned(slot)),
                _ if !seen.insert(slot) => return Err(AdminError::SlotRepeated(slot)),
                _ => {}
            }
        }
        for slot in slots {
            if add {
                self.slots.importing_from.remove(&slot);
                self.assign_slot(slot, self.myself);
            } else {
                self.unassign_slot(slot);
            }
        }
        self.slots_changed();
        self.save(true);
        Ok(())
    }

    /// `CLUSTER FLUSHSLOTS`.
    pub fn flush_slots(&mut self, keyspace_is_empty: bool, now_ms: u64) -> Result<(), AdminError> {
        self.now_ms = now_ms;
        if !keyspace_is_empty {
            return Err(AdminError::Refused(
                "DB must be empty to perform CLUSTER FLUSHSLOTS.",
            ));
        }
        self.unassign_all(self.myself);
        self.slots_changed();
        self.save(true);
        Ok(())
    }

    /// `CLUSTER SETSLOT slot ...`.
    pub fn set_slot(
        &mut self,
        slot: &[u8],
        args: &[&[u8]],
        keys_in_slot: impl Fn(u16) -> u64,
        now_ms: u64,
    ) -> Result<(), AdminError> {
        self.now_ms = now_ms;
        let (slot, change) = self.slot_change(slot, args, &keys_in_slot)?;
        match change {
            SlotChange::MigrateTo(target) => {
                self.slots.migrating_to.insert(slot, target);
            }
            SlotChange::ImportFrom(source) => {
                self.slots.importing_from.insert(slot, source);
            }
            SlotChange::Close => {
                self.slots.migrating_to.remove(&slot);
                self.slots.importing_from.remove(&slot);
            }
            SlotChange::GiveTo { node, has_keys } => self.give_slot(slot, node, has_keys),
        }
        self.notify_moves(MoveEvent::SetSlot(slot));
        self.slots_changed();
        // After a power cut, the other nodes announce their slots again, and an interrupted resharding is restarted. So
        // only this node's own claims need an fsync.
        self.save(false);
        Ok(())
    }

    /// Whether [`ClusterState::set_slot`] would succeed.
    pub fn check_set_slot(
        &self,
        slot: &[u8],
        args: &[&[u8]],
        keys_in_slot: impl Fn(u16) -> u64,
    ) -> Result<(), AdminError> {
        self.slot_change(slot, args, &keys_in_slot).map(drop)
    }

    fn slot_change(
        &self,
        slot: &[u8],
        args: &[&[u8]],
        keys_in_slot: &dyn Fn(u16) -> u64,
    ) -> Result<(u16, SlotChange), AdminError> {
        if self.me().is_replica() {
            return Err(AdminError::Refused("Please use SETSLOT only with masters."));
        }
        let slot = parse_slot(slot)?;
        self.may_set_slot(slot, || keys_in_slot(slot) > 0)?;
        let is_mine = self.slots.owner(slot) == Some(self.myself);
        let change = match SetSlot::parse(args)? {
            SetSlot::Migrating(_) if !is_mine => return Err(AdminError::NotOwner(slot)),
            SetSlot::Importing(_) if is_mine => return Err(AdminError::AlreadyOwner(slot)),
            SetSlot::Migrating(id) => SlotChange::MigrateTo(self.other_end(id)?),
            SetSlot::Importing(id) => SlotChange::ImportFrom(self.other_end(id)?),
            SetSlot::Stable => SlotChange::Close,
            SetSlot::Node(id) => {
                let node = self.known(id)?;
                if self.node(node).is_replica() {
                    return Err(NOT_A_PRIMARY);
                }
                let has_keys = keys_in_slot(slot) > 0;
                if is_mine && node != self.myself && has_keys {
                    return Err(AdminError::SlotHasKeys(slot));
                }
                SlotChange::GiveTo { node, has_keys }
            }
        };
        let receiver = match change {
            SlotChange::MigrateTo(node) | SlotChange::GiveTo { node, .. } => Some(node),
            SlotChange::ImportFrom(_) => Some(self.myself),
            SlotChange::Close => None,
        };
        if receiver.is_some_and(|key| self.node(key).is_witness()) {
            return Err(AdminError::Refused(WITNESS));
        }
        Ok((slot, change))
    }

    fn other_end(&self, id: &[u8]) -> Result<NodeKey, AdminError> {
        let key = self
            .find(id)
            .ok_or_else(|| AdminError::DontKnowNode(text(id)))?;
        if self.node(key).is_replica() {
            Err(NOT_A_PRIMARY)
        } else if key == self.myself && self.config.dialect.refuses_move_to_itself {
            Err(AdminError::Refused("Target node is myself"))
        } else {
            Ok(key)
        }
    }

    /// Completes the move of a slot. If it comes to this node, this node takes a new epoch, so that its claim beats
    /// the old owner's.
    fn give_slot(&mut self, slot: u16, node: NodeKey, has_keys: bool) {
        if !has_keys {
            self.slots.migrating_to.remove(&slot);
        }
        let was_mine = self.slots.owner(slot) == Some(self.myself);
        self.assign_slot(slot, node);
        if was_mine && node != self.myself {
            // The slot may still store expired keys, which `has_keys` does not count.
            self.effect(Effect::SlotsLost([slot].into_iter().collect()));
        }
        if was_mine
            && node != self.myself
            && self.me().slot_count == 0
            && self.config.allow_replica_migration
        {
            let id = self.node(node).id;
            self.log(
                LogLevel::Warning,
                format!("My last slot went to {id}: reconfiguring myself as its replica."),
            );
            self.become_replica_of(node, false);
        } else if was_mine {
            self.log_if_empty(node);
        }
        if node == self.myself {
            self.claim(slot, has_keys);
        }
    }

    /// Saves and announces a slot that an administrator has given to this node. Empty slots come by the hundred, each
    /// within a millisecond, so all that come between two ticks share one fsync and one broadcast.
    fn claim(&mut self, slot: u16, has_keys: bool) {
        let was_imported = self.slots.importing_from.remove(&slot).is_some();
        let has_new_epoch = was_imported && self.bump_epoch();
        if has_keys || has_new_epoch {
            self.save(true);
            if was_imported {
                self.broadcast_pong();
            }
        } else {
            self.pending.has_unsaved_claim = true;
            self.pending.is_broadcast_due |= was_imported;
        }
    }

    /// `CLUSTER SET-CONFIG-EPOCH epoch`.
    pub fn set_config_epoch(&mut self, epoch: &[u8], now_ms: u64) -> Result<(), AdminError> {
        self.now_ms = now_ms;
        let epoch = integer(epoch).ok_or(AdminError::NotAnInteger)?;
        let Ok(new) = u64::try_from(epoch) else {
            return Err(AdminError::InvalidConfigEpoch(epoch));
        };
        if self.nodes.len() > 1 {
            return Err(AdminError::Refused(
                "The user can assign a config epoch only when the node does not know any other node.",
            ));
        }
        if self.me().config_epoch != 0 {
            return Err(AdminError::Refused("Node config epoch is already non-zero"));
        }
        self.me_mut().config_epoch = new;
        self.witness_epoch(new);
        self.slots_changed();
        self.save(true);
        Ok(())
    }

    /// `CLUSTER BUMPEPOCH`. Returns whether the epoch was raised (reply `BUMPED`, else `STILL`), and the config
    /// epoch.
    pub fn bump_config_epoch(&mut self, now_ms: u64) -> (bool, u64) {
        self.now_ms = now_ms;
        let bumped = self.bump_epoch();
        (bumped, self.me().config_epoch)
    }

    /// `CLUSTER REPLICATE id`.
    pub fn replicate(
        &mut self,
        id: &[u8],
        keyspace_is_empty: bool,
        now_ms: u64,
    ) -> Result<(), AdminError> {
        self.now_ms = now_ms;
        let key = self.known(id)?;
        if key == self.myself {
            return Err(AdminError::Refused("Can't replicate myself"));
        }
        if self.me().is_witness() || self.node(key).is_witness() {
            return Err(AdminError::Refused(WITNESS));
        }
        if self.node(key).is_replica() {
            return Err(AdminError::Refused(
                "I can only replicate a master, not a replica.",
            ));
        }
        if self.me().is_primary() && (self.me().slot_count > 0 || !keyspace_is_empty) {
            return Err(AdminError::Refused(
                "To set a master the node must be empty and without assigned slots.",
            ));
        }
        self.become_replica_of(key, false);
        Ok(())
    }

    /// `CLUSTER REPLICATE NO ONE`: a replica becomes a primary without slots and keys, and stays in the cluster.
    pub fn replicate_no_one(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        if self.me().is_replica() {
            self.leave_shard();
            self.election.abandon();
            self.end_manual();
            self.save(true);
            self.broadcast_pong();
        }
    }

    /// Makes this replica an empty primary, in a shard of its own.
    fn leave_shard(&mut self) {
        self.notify_lossless(LosslessEvent::LeftShard);
        self.become_primary(self.myself);
        let shard_id = NodeId::random(&mut self.rng);
        self.me_mut().shard_id = Some(shard_id);
        self.effect(Effect::BecomePrimary { flush: true });
    }

    /// `CLUSTER RESET [HARD | SOFT]`.
    pub fn reset(
        &mut self,
        hard: bool,
        keyspace_is_empty: bool,
        now_ms: u64,
    ) -> Result<(), AdminError> {
        self.now_ms = now_ms;
        if self.me().is_primary() && !keyspace_is_empty {
            return Err(AdminError::Refused(
                "CLUSTER RESET can't be called with master nodes containing keys",
            ));
        }
        self.notify_lossless(LosslessEvent::Leaving);
        self.reset_forming();
        if self.me().is_replica() {
            self.leave_shard();
        }
        self.election.abandon();
        self.slots.migrating_to.clear();
        self.slots.importing_from.clear();
        for key in self.other_keys() {
            self.remove_node(key);
        }
        self.unassign_all(self.myself);
        self.notify_lossless(LosslessEvent::Reset { takes_new_id: hard });
        if hard {
            (self.current_epoch, self.last_vote_epoch) = (0, 0);
            let id = NodeId::random(&mut self.rng);
            let former = std::mem::replace(&mut self.me_mut().id, id);
            self.me_mut().config_epoch = 0;
            self.names.remove(&former);
            self.names.insert(id, self.myself);
            self.log(LogLevel::Notice, format!("Node hard reset, now I'm {id}"));
        }
        self.slots_changed();
        self.save(true);
        Ok(())
    }

    /// `CLUSTER COUNT-FAILURE-REPORTS id`.
    pub fn count_failure_reports(&mut self, id: &[u8], now_ms: u64) -> Result<usize, AdminError> {
        self.now_ms = now_ms;
        let key = self.known(id)?;
        Ok(self.failure_reports(key))
    }

    /// `CLUSTER SAVECONFIG`: the next effect is the save.
    pub fn save_config(&mut self) {
        self.save(true);
    }

    pub(super) fn find(&self, id: &[u8]) -> Option<NodeKey> {
        self.lookup(&NodeId::parse(id)?)
    }

    pub(super) fn known(&self, id: &[u8]) -> Result<NodeKey, AdminError> {
        self.find(id)
            .ok_or_else(|| AdminError::UnknownNode(text(id)))
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Parses a decimal integer, which must have its canonical form, like all integer arguments.
fn integer(bytes: &[u8]) -> Option<i64> {
    let number: i64 = std::str::from_utf8(bytes).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == bytes).then_some(number)
}

pub(super) fn parse_slot(bytes: &[u8]) -> Result<u16, AdminError> {
    let number = integer(bytes).and_then(|number| u16::try_from(number).ok());
    number
        .filter(|slot| *slot < SLOT_COUNT)
        .ok_or(AdminError::InvalidSlot)
}

fn parse_ranges(bounds: &[&[u8]]) -> Result<Vec<u16>, AdminError> {
    let mut slots = Vec::new();
    for pair in bounds.as_chunks::<2>().0 {
        let (first, last) = (parse_slot(pair[0])?, parse_slot(pair[1])?);
        if first > last {
            return Err(AdminError::InvertedRange(first, last));
        }
        slots.extend(first..=last);
        // Duplicates are reported later. This limits how much memory a long list of long ranges can use.
        if slots.len() > usize::from(SLOT_COUNT) * 2 {
            break;
        }
    }
    Ok(slots)
}
