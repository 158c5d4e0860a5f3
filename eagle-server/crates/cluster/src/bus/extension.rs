//! Ping extensions: typed data after the gossip entries.
//!
//! ```text
//! 0  u32  length, these 8 bytes included; a multiple of 8
//! 4  u16  type
//! 6  u16  zero
//! 8  ...  data, NUL-padded
//! ```
//! The whole message is invalid if a length is not a multiple of 8, is less than 8, or exceeds the frame, or if a
//! known type has invalid content. Unknown types are kept unchanged, and so is a human-readable name that cannot be
//! used. Types 4 to 8 count as unknown here, and `details.rs` reads them.

use super::codec::{DecodeError, Reader};
use crate::address::{HostName, HumanName};
use crate::{NetworkAddress, NodeId};
use bytes::Bytes;
use eagle_base::config::client_networks::NETWORKS_MAX;

const PREFIX_BYTES: usize = 8;
/// EagleDB's own extension type, far above the numbers that Redis and Valkey assign in sequence.
const NETWORKS: u16 = 0xea01;

/// One ping extension.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Extension {
    /// Type 0: the sender's host name.
    HostName(HostName),
    /// Type 1: the sender's human-readable name.
    HumanName(HumanName),
    /// Type 2: a node removed by CLUSTER FORGET.
    ForgottenNode {
        /// The forgotten node.
        id: NodeId,
        /// For how many seconds it must not be added again.
        ttl_s: u64,
    },
    /// Type 3: the name of the sender's shard.
    ShardId(NodeId),
    /// Type 0xea01: the sender's addresses in the networks of clients, as text with spaces between them.
    Networks(Vec<NetworkAddress>),
    /// A type of a later version. The data includes the padding, so its length is a multiple of 8.
    Unknown {
        /// The type.
        kind: u16,
        /// The data.
        data: Bytes,
    },
}

impl Extension {
    /// The type's number on the wire.
    pub fn kind(&self) -> u16 {
        match self {
            Self::HostName(_) => 0,
            Self::HumanName(_) => 1,
            Self::ForgottenNode { .. } => 2,
            Self::ShardId(_) => 3,
            Self::Networks(_) => NETWORKS,
            Self::Unknown { kind, .. } => *kind,
        }
    }

    /// Encoded length in bytes, with prefix and padding.
    pub(super) fn wire_bytes(&self) -> usize {
        let data = match self {
            Self::HostName(name) => name.as_str().len() + 1,
            Self::HumanName(name) => name.as_str().len() + 1,
            Self::ForgottenNode { .. } => NodeId::BYTES + 8,
            Self::ShardId(_) => NodeId::BYTES,
            Self::Networks(networks) => networks_text(networks).len() + 1,
            Self::Unknown { data, .. } => data.len(),
        };
        PREFIX_BYTES + data.next_multiple_of(8)
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let end = out.len() + self.wire_bytes();
        let length = u32::try_from(self.wire_bytes())
            .expect("names are short and unknown data came out of a frame");
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&self.kind().to_be_bytes());
        out.extend_from_slice(&[0; 2]);
        match self {
            Self::HostName(name) => out.extend_from_slice(name.as_str().as_bytes()),
            Self::HumanName(name) => out.extend_from_slice(name.as_str().as_bytes()),
            Self::ForgottenNode { id, ttl_s } => {
                out.extend_from_slice(id.as_bytes());
                out.extend_from_slice(&ttl_s.to_be_bytes());
            }
            Self::ShardId(id) => out.extend_from_slice(id.as_bytes()),
            Self::Networks(networks) => out.extend_from_slice(networks_text(networks).as_bytes()),
            Self::Unknown { data, .. } => out.extend_from_slice(data),
        }
        out.resize(end, 0);
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let length = reader.u32()? as usize;
        let kind = reader.u16()?;
        reader.skip(2)?;
        if length < PREFIX_BYTES || !length.is_multiple_of(8) {
            return Err(DecodeError::Field("extension length"));
        }
        let data = reader.bytes(length - PREFIX_BYTES)?;
        let malformed = DecodeError::Field("extension data");
        match kind {
            0 => HostName::parse(before_nul(&data)).map(Self::HostName),
            // Redis and Valkey allow more characters in names. Dropping the message would make its sender seem dead.
            1 => {
                let name = HumanName::parse(before_nul(&data));
                Some(name.map_or(Self::Unknown { kind, data }, Self::HumanName))
            }
            2 => match data.split_at_checked(NodeId::BYTES) {
                Some((id, ttl)) if ttl.len() == 8 => {
                    NodeId::parse(id).map(|id| Self::ForgottenNode {
                        id,
                        ttl_s: ttl
                            .iter()
                            .fold(0, |value, &byte| value << 8 | u64::from(byte)),
                    })
                }
                _ => None,
            },
            3 => NodeId::parse(&data).map(Self::ShardId),
            NETWORKS => parse_networks(before_nul(&data)).map(Self::Networks),
            _ => Some(Self::Unknown { kind, data }),
        }
        .ok_or(malformed)
    }
}

fn networks_text(networks: &[NetworkAddress]) -> String {
    let texts: Vec<String> = networks.iter().map(NetworkAddress::to_string).collect();
    texts.join(" ")
}

/// A later version may have more networks; only the first ones are read.
fn parse_networks(data: &[u8]) -> Option<Vec<NetworkAddress>> {
    let texts = str::from_utf8(data).ok()?.split_ascii_whitespace();
    texts
        .take(NETWORKS_MAX)
        .map(NetworkAddress::parse)
        .collect()
}

fn before_nul(data: &[u8]) -> &[u8] {
    data.split(|&byte| byte == 0).next().unwrap_or_default()
}
