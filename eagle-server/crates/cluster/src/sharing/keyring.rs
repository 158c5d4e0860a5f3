//! Changes the secret of the cluster bus without breaking links. It uses no clock, file or socket.
//!
//! A preset derives that secret from the password, and the nodes get a new password one at a time. A node *proves* one secret to its peers,
//! and accepts all that it has had since the last change ended:
//!
//! ```text
//!                                            proves   accepts
//!   the password changes here                old      old, new
//!   all running nodes want the new secret    new      old, new
//!   all running nodes prove it               new      new
//! ```
//!
//! Having no secret is one more secret, the empty one. A node that accepts it admits everybody. So a node that has had no secret can
//! prove a new one at once.

use super::wire::{put_text, take_text};
use eagle_base::config::Secret;

/// The most secrets of one change. The first one is always kept.
const SECRETS_MAX: usize = 16;
/// A node still accepts old secrets for this long after all peers have proved the new one. Its news of a peer may be out of date.
const OVERLAP_MS: u64 = 5000;
/// Begins the stored form during a change. Otherwise that form is the secret itself.
const MAGIC: &[u8] = b"\0EAGLESECRETS1";

/// What a node knows of another node that is not marked as failed.
#[derive(Clone, Copy)]
pub struct Peer {
    /// It has not refused this node's proof, and has answered.
    pub is_linked: bool,
    /// It wants the secret that this node wants.
    pub wants_same: bool,
    /// It proves the secret that this node proves.
    pub proves_same: bool,
}

/// The secrets of one node.
#[derive(Clone, PartialEq, Debug)]
pub struct Keyring {
    /// The last one is the one that the configuration wants.
    accepted: Vec<Secret>,
    proved: Secret,
    /// Since when all peers prove the wanted secret.
    agreed_ms: Option<u64>,
}

impl Default for Keyring {
    fn default() -> Keyring {
        Keyring::new(Secret::default())
    }
}

impl Keyring {
    /// Proves and accepts only `secret`.
    pub fn new(secret: Secret) -> Keyring {
        Keyring {
            accepted: vec![secret.clone()],
            proved: secret,
            agreed_ms: None,
        }
    }

    pub fn proved(&self) -> &Secret {
        &self.proved
    }

    pub fn accepted(&self) -> &[Secret] {
        &self.accepted
    }

    pub fn wanted(&self) -> &Secret {
        self.accepted.last().unwrap_or(&self.proved)
    }

    pub fn is_changing(&self) -> bool {
        self.accepted.len() > 1
    }

    /// Whether the node admits peers without a secret.
    pub fn is_open(&self) -> bool {
        self.accepted.iter().any(Secret::is_empty)
    }

    /// Begins a change to `secret`, also if another change has not ended.
    pub fn want(&mut self, secret: &Secret) {
        if secret == self.wanted() {
            return;
        }
        self.accepted.retain(|known| known != secret);
        if self.accepted.len() >= SECRETS_MAX {
            let is_proved = self.accepted[1] == self.proved;
            self.accepted.remove(1 + usize::from(is_proved));
        }
        self.accepted.push(secret.clone());
        self.agreed_ms = None;
        if self.proved.is_empty() {
            self.proved = secret.clone();
        }
    }

    /// Takes the next step of a change, if that is safe. Returns whether it did.
    ///
    /// `peers` is `None` if all other nodes are marked as failed. `is_refused` says that peers have often refused the present proof. They
    /// may have ended a change while this node was away.
    pub fn advance(&mut self, peers: Option<&[Peer]>, is_refused: bool, now_ms: u64) -> bool {
        if !self.is_changing() {
            return false;
        }
        let wanted = self.wanted().clone();
        let all = |holds: fn(&Peer) -> bool| peers.is_some_and(|peers| peers.iter().all(holds));
        let mut linked = peers.into_iter().flatten().filter(|peer| peer.is_linked);
        if is_refused && linked.clone().next().is_none() {
            let place = self.accepted.iter().position(|it| *it == self.proved);
            // Try them in turn, from the newest back.
            let before = place.and_then(|place| place.checked_sub(1));
            self.proved = before.map_or(wanted, |before| self.accepted[before].clone());
            self.agreed_ms = None;
            return true;
        }
        if self.proved != wanted {
            let is_due = all(|it| it.wants_same) || is_refused && linked.all(|it| it.wants_same);
            if is_due {
                self.proved = wanted;
            }
            return is_due;
        }
        if !all(|peer| peer.proves_same) {
            self.agreed_ms = None;
            return false;
        }
        let is_over = now_ms >= *self.agreed_ms.get_or_insert(now_ms) + OVERLAP_MS;
        if is_over {
            *self = Keyring::new(wanted);
        }
        is_over
    }

    /// The form in which the node keeps its secrets across a restart.
    pub fn stored(&self) -> Secret {
        if !self.is_changing() {
            return self.proved.clone();
        }
        let mut bytes = zeroize::Zeroizing::new(MAGIC.to_vec());
        for secret in std::iter::once(&self.proved).chain(&self.accepted) {
            put_text(&mut bytes, secret.as_bytes());
        }
        bytes[..].into()
    }

    /// The inverse of [`Keyring::stored`]. `None` if the bytes are damaged.
    pub fn of_stored(bytes: &[u8]) -> Option<Keyring> {
        let Some(mut rest) = bytes.strip_prefix(MAGIC) else {
            return Some(Keyring::new(bytes.into()));
        };
        let mut keyring = Keyring::new(take_text(&mut rest)?[..].into());
        keyring.accepted.clear();
        while !rest.is_empty() {
            keyring.accepted.push(take_text(&mut rest)?[..].into());
        }
        (keyring.accepted.contains(&keyring.proved)).then_some(keyring)
    }
}
