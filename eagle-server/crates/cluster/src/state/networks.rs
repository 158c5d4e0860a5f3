//! How nodes learn each other's addresses in the networks of clients (`cluster-announce-networks`).
//!
//! The addresses are a ping extension of EagleDB's own. Redis and Valkey log a warning for each unknown extension, so
//! it is sent only on links whose peer has said in a header that it has networks too. A node without networks neither
//! sends nor stores such addresses, since none of its clients needs them.

use super::effect::LinkId;
use super::links::Direction;
use super::node::NodeKey;
use super::open::ClusterState;
use crate::bus::{Extension, Header};

impl ClusterState {
    /// Notes whether a link's peer has networks. If that is new, the peer gets this node's addresses at once; on an
    /// inbound link they go with the answer to its ping.
    pub(super) fn note_networks_wanted(&mut self, link: LinkId, header: &Header) {
        let Some(entry) = self.links.get_mut(&link) else {
            return;
        };
        let is_news = header.has_networks && !entry.wants_networks;
        entry.wants_networks = header.has_networks;
        if is_news && entry.direction == Direction::Outbound && !self.me().networks.is_empty() {
            self.send_pong(link);
        }
    }

    /// This node's addresses, if the other end of `link` wants them.
    pub(super) fn networks_for(&self, link: LinkId) -> Option<Extension> {
        let own = &self.me().networks;
        let is_wanted = self.links.get(&link)?.wants_networks;
        (is_wanted && !own.is_empty()).then(|| Extension::Networks(own.clone()))
    }

    /// Learns from a heartbeat. Without the extension nothing changes, unless the sender has no networks any more.
    pub(super) fn digest_networks(
        &mut self,
        sender: NodeKey,
        header: &Header,
        extensions: &[Extension],
    ) {
        let told = extensions.iter().find_map(|extension| match extension {
            Extension::Networks(networks) => Some(networks.as_slice()),
            _ => None,
        });
        let networks = match told {
            _ if !header.has_networks || self.me().networks.is_empty() => &[],
            Some(networks) => networks,
            None => return,
        };
        let node = self.node_mut(sender);
        if node.networks != networks {
            node.networks = networks.to_vec();
            self.pending.topology = true;
            self.save(false);
        }
    }

    /// Tells all nodes that this node's networks have changed. Their answers carry their own addresses.
    pub(super) fn spread_networks(&mut self) {
        for link in self.settled_links() {
            self.ping_again(link);
        }
    }
}
