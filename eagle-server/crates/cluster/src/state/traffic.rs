//! The messages and bytes that the bus has sent and received, for `CLUSTER INFO`.

use super::open::ClusterState;
use crate::bus::MessageKind;
use std::fmt::Write;

#[derive(Clone, Debug, Default)]
pub(super) struct Counters {
    pub sent: Traffic,
    pub received: Traffic,
    pub buffer_limit_exceeded: u64,
}

/// The traffic of one direction, by message kind.
#[derive(Clone, Debug, Default)]
pub(super) struct Traffic {
    pub messages: [u64; MessageKind::ALL.len()],
    bytes: [u64; MessageKind::ALL.len()],
}

impl Traffic {
    /// Counts a frame by the kind in its header, even if the rest is invalid.
    pub fn count(&mut self, frame: &[u8]) {
        const KIND_AT: usize = 12;
        let kind = frame.get(KIND_AT..).and_then(<[u8]>::first_chunk);
        let kind = kind.and_then(|kind| MessageKind::from_wire(u16::from_be_bytes(*kind)));
        if let Some(kind) = kind {
            self.messages[usize::from(kind.wire())] += 1;
            self.bytes[usize::from(kind.wire())] += frame.len() as u64;
        }
    }
}

impl ClusterState {
    /// `CONFIG RESETSTAT`. Only Valkey resets the counters of the bus.
    pub fn reset_counters(&mut self) {
        if self.config.dialect.resets_bus_counters {
            self.counters = Counters::default();
        }
    }

    /// Appends the lines that count bytes. Only Valkey has them.
    pub(super) fn write_bytes_info(&self, text: &mut String) {
        use MessageKind::{Module, Publish, PublishShard};
        if !self.config.dialect.counts_bus_bytes {
            return;
        }
        let all = MessageKind::ALL.map(|(kind, _)| kind);
        let groups: [(&str, &[MessageKind]); 3] = [
            ("", &all),
            ("pubsub_", &[Publish, PublishShard]),
            ("module_", &[Module]),
        ];
        for (group, kinds) in groups {
            for (direction, traffic) in [
                ("sent", &self.counters.sent),
                ("received", &self.counters.received),
            ] {
                let bytes = kinds
                    .iter()
                    .map(|kind| traffic.bytes[usize::from(kind.wire())]);
                let bytes: u64 = bytes.sum();
                let _ = write!(text, "cluster_stats_{group}bytes_{direction}:{bytes}\r\n");
            }
        }
    }
}
