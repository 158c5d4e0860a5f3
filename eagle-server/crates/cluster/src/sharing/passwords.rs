//! Tells whether the default user has the same passwords on all nodes. `requirepass` sets them on one node only.

use crate::NodeId;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::collections::BTreeMap;

/// It is keyed with the bus secret, so that an eavesdropper cannot test guesses of a password.
type Digest = [u8; 32];

/// The digests of the default user's passwords.
#[derive(Default)]
pub struct Passwords {
    pub(super) own: Digest,
    pub(super) peers: BTreeMap<NodeId, Digest>,
}

impl Passwords {
    /// Takes this node's passwords from the default user's rules, as ACL LIST shows them.
    pub fn set_own(&mut self, rules: &[u8], bus_secret: &[u8]) {
        let mut words: Vec<&[u8]> = rules.split(|byte| *byte == b' ').collect();
        words.retain(|word| word.starts_with(b"#") || *word == b"nopass");
        words.sort_unstable();
        let mut mac = Hmac::<Sha256>::new_from_slice(bus_secret).expect("HMAC takes any key");
        mac.update(b"EagleDB passwords");
        mac.update(&words.concat());
        self.own = mac.finalize().into_bytes().into();
    }

    pub(super) fn note(&mut self, sender: NodeId, body: &[u8]) {
        if let Ok(digest) = body.try_into() {
            self.peers.insert(sender, digest);
        }
    }

    /// Returns true if the node `id` has reported the same passwords and the same configured bus secret as this node has.
    pub fn agree_at(&self, id: &NodeId) -> bool {
        self.peers.get(id) == Some(&self.own)
    }

    /// False for a node that has sent no digest, as version 0.1.0 does not.
    pub fn differ_at(&self, id: &NodeId) -> bool {
        self.peers.get(id).is_some_and(|digest| *digest != self.own)
    }
}
