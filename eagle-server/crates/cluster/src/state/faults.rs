//! Faults of the bus that test suites ask for with DEBUG.

use super::admin::AdminError;
use super::effect::LinkId;
use super::links::Direction;
use super::open::ClusterState;
use crate::bus::MessageKind;

/// The faults that are switched on.
#[derive(Debug, Default)]
pub struct Faults {
    /// Messages of this kind are counted, but otherwise ignored.
    pub ignored: Option<MessageKind>,
    /// The same for all kinds.
    pub ignores_all: bool,
    /// A link is closed when one of its messages is ignored.
    pub closes_links: bool,
    pub has_no_random_pings: bool,
    /// No outbound link is opened.
    pub stays_disconnected: bool,
}

impl ClusterState {
    /// The faults, to be switched on or off.
    pub fn faults(&mut self) -> &mut Faults {
        &mut self.faults
    }

    /// Closes the links of one direction, or of both: those of one node, or of all nodes.
    pub fn kill_links(
        &mut self,
        direction: Option<Direction>,
        id: Option<&[u8]>,
    ) -> Result<(), AdminError> {
        let node = id.map(|id| self.known(id)).transpose()?;
        let doomed = self.links.iter().filter(|(_, link)| {
            direction.is_none_or(|direction| direction == link.direction)
                && link
                    .node
                    .is_some_and(|key| node.is_none_or(|node| node == key))
        });
        for link in doomed.map(|(link, _)| *link).collect::<Vec<_>>() {
            self.close_link(link);
        }
        Ok(())
    }

    /// Whether a received message must be ignored. If so, its link may be closed.
    pub(super) fn drops(&mut self, link: LinkId, kind: MessageKind) -> bool {
        let drops = self.faults.ignores_all || self.faults.ignored == Some(kind);
        if drops && self.faults.closes_links {
            self.close_link(link);
        }
        drops
    }
}
