//! Effects: what the state machine wants its caller to do.

use crate::{NodeId, SlotSet, Topology};
use bytes::Bytes;
use std::sync::Arc;

/// A connection of the bus. [`super::ClusterState`] assigns the numbers and never reuses one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct LinkId(pub(super) u64);

impl LinkId {
    /// The number, for tables and logs.
    pub fn number(self) -> u64 {
        self.0
    }
}

/// Log levels, as in the `loglevel` directive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogLevel {
    /// For debugging the bus.
    Debug,
    /// Rarely interesting.
    Verbose,
    /// Operators want to know this.
    Notice,
    /// Operators must know this.
    Warning,
}

/// Something to do. Effects must be carried out in the order in which they are returned.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Replace `nodes.conf`; always the first effect. With `fsync`, the file must be on disk before any later effect is
    /// carried out. If the write fails, the process must end: otherwise the node would announce votes, epochs or claims
    /// that a restart forgets.
    SaveConfig {
        /// The new content.
        text: String,
        /// Whether it must survive a power cut before the next effect.
        fsync: bool,
    },
    /// Use this topology for routing and cached replies from now on.
    Topology(Arc<Topology>),
    /// Connect to a bus port, then call `on_connected` or `on_link_down`. Frames sent before that must be queued.
    Connect {
        /// The link to open.
        link: LinkId,
        /// The announced IP address. If it is invalid, call `on_link_down`.
        ip: String,
        /// Bus port.
        cport: u16,
    },
    /// Close a connection and drop its queue. Do not call `on_link_down`.
    Close {
        /// The link to close.
        link: LinkId,
    },
    /// Queue a frame on a connection.
    Send {
        /// The link.
        link: LinkId,
        /// The whole message.
        frame: Bytes,
    },
    /// Other nodes have taken these slots with a higher epoch: delete their keys here.
    SlotsLost(SlotSet),
    /// Deliver to local subscribers only.
    Publish {
        /// The (shard) channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
        /// Whether it is a shard channel.
        sharded: bool,
    },
    /// This node is now a replica of `primary` (or still is, and the primary has a new address).
    BecomeReplicaOf {
        /// The primary.
        primary: NodeId,
        /// Its IP address; empty if unknown.
        ip: String,
        /// Its client port.
        port: u16,
        /// The primary continues the data that this node has a copy of.
        has_my_data: bool,
    },
    /// This node is now a primary. `flush`: delete its data (reset of a replica).
    BecomePrimary {
        /// Whether to delete all data.
        flush: bool,
    },
    /// Pause clients' writes until this time, or end the pause.
    PauseWrites(Option<u64>),
    /// Write to the server's log.
    Log(LogLevel, String),
}
