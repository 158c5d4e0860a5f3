//! Which roles the users hold that are not shared. Each node tells the others, so that none deletes a role that is in use.

use super::{Catalogue, Kind, wire};
use crate::NodeId;
use bytes::Bytes;
use std::collections::BTreeMap;

/// A node tells no further holders after this many bytes.
const BYTES_MAX: usize = 1 << 20;

/// Lists of holders. Each is a sequence of texts: a user, one of its roles, and so on.
#[derive(Default)]
pub(super) struct Holders {
    pub own: Vec<u8>,
    pub peers: BTreeMap<NodeId, Vec<u8>>,
}

impl Holders {
    pub fn set_own(&mut self, pairs: impl Iterator<Item = [Bytes; 2]>, shared: &Catalogue) {
        self.own.clear();
        for pair in pairs.filter(|[user, _]| !is_shared(user, shared)) {
            if self.own.len() > BYTES_MAX {
                break;
            }
            pair.iter().for_each(|it| wire::put_text(&mut self.own, it));
        }
    }

    /// The users of other nodes with their roles. A user that has been shared since its node has told of it is left out.
    pub fn of_peers(&self, shared: &Catalogue) -> impl Iterator<Item = (NodeId, [Bytes; 2])> {
        let all = self.peers.iter().flat_map(|(id, list)| {
            let mut rest = &list[..];
            std::iter::from_fn(move || {
                Some((
                    *id,
                    [wire::take_text(&mut rest)?, wire::take_text(&mut rest)?],
                ))
            })
        });
        all.filter(|(_, [user, _])| !is_shared(user, shared))
    }
}

fn is_shared(user: &Bytes, shared: &Catalogue) -> bool {
    shared.get(&(Kind::User, user.clone())).is_some()
}
