//! Which roles the users hold that are not shared. Each node tells the others, so that none deletes or replaces a role that is in use.

use super::{Catalogue, Kind, wire};
use crate::NodeId;
use bytes::Bytes;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_128;

/// A node tells no further holders after this many bytes.
const BYTES_MAX: usize = 1 << 20;

/// A user with one of its roles.
pub struct Holder {
    pub user: Bytes,
    pub role: Bytes,
    /// The [digest](Holder::digest_of) of the role's rules at the user's node. It is empty if that node lacks the role.
    pub digest: Bytes,
}

impl Holder {
    pub fn digest_of(rules: &[u8]) -> Bytes {
        Bytes::copy_from_slice(&xxh3_128(rules).to_le_bytes())
    }
}

/// Lists of holders. Each is a sequence of texts: the three fields of each [`Holder`].
#[derive(Default)]
pub(super) struct Holders {
    pub own: Vec<u8>,
    pub peers: BTreeMap<NodeId, Vec<u8>>,
}

impl Holders {
    pub fn set_own(&mut self, holders: impl Iterator<Item = Holder>, shared: &Catalogue) {
        self.own.clear();
        for holder in holders.filter(|it| !is_shared(&it.user, shared)) {
            if self.own.len() > BYTES_MAX {
                break;
            }
            for text in [holder.user, holder.role, holder.digest] {
                wire::put_text(&mut self.own, &text);
            }
        }
    }

    /// The users of other nodes with their roles. A user that has been shared since its node has told of it is left out.
    pub fn of_peers(&self, shared: &Catalogue) -> impl Iterator<Item = (NodeId, Holder)> {
        let all = self.peers.iter().flat_map(|(id, list)| {
            let mut rest = &list[..];
            std::iter::from_fn(move || {
                let holder = Holder {
                    user: wire::take_text(&mut rest)?,
                    role: wire::take_text(&mut rest)?,
                    digest: wire::take_text(&mut rest)?,
                };
                Some((*id, holder))
            })
        });
        all.filter(|(_, holder)| !is_shared(&holder.user, shared))
    }
}

fn is_shared(user: &Bytes, shared: &Catalogue) -> bool {
    shared.get(&(Kind::User, user.clone())).is_some()
}
