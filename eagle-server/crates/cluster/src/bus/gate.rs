//! The exchange by which both ends of one link prove that they know the bus secret. It uses no socket and no clock.
//!
//! ```text
//!   connector                               acceptor
//!             -------- HELLO, nonce ------>             sent once there is a secret, or in reply
//!             <------- HELLO, nonce -------
//!             -------- PROOF ------------->             HMAC-SHA-256(secret, role, both nonces)
//!             <------- PROOF --------------             only after a valid proof
//! ```
//!
//! The nonces bind a proof to its link, and the role binds it to its direction. The exchange may happen at any time in a link's
//! life. Each end sends a new proof when its secret changes, and checks the peer's last proof again when its own settings
//! change. So a secret can be introduced and replaced on links that stay open.

use super::codec::{HEADER_BYTES, SIGNATURE};
use bytes::Bytes;
use eagle_base::config::Secret;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// The protocol version of these frames. Redis, Valkey and earlier releases drop such a frame without reading its header.
const VERSION: [u8; 2] = [0xea, 0x01];
/// A message type that no other server has.
const TYPE: [u8; 2] = [0x00, 0xea];
const STEP_AT: usize = 16;
const VALUE_AT: usize = 32;

const HELLO: u8 = 1;
const PROOF: u8 = 2;
/// Sent in place of a proof.
const NO_SECRET: u8 = 3;

/// A nonce or a proof.
type Value = [u8; 32];

/// The secrets in force.
#[derive(Clone, Default, PartialEq)]
pub struct Secrets {
    /// The secret that this node proves and accepts, or an empty one.
    pub proved: Secret,
    /// Further secrets that it accepts.
    pub others: Vec<Secret>,
    /// A peer without a valid proof is refused, unless `proved` is empty.
    pub is_required: bool,
}

/// Which end of a link a node is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    Connector,
    Acceptor,
}

/// What the peer has proved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Standing {
    /// It has taken no part in the exchange.
    Silent,
    /// It has sent its nonce, but no proof.
    Greeted,
    NoSecret,
    OtherSecret,
    SecondSecret,
    Secret,
}

impl Standing {
    pub fn is_proved(self) -> bool {
        matches!(self, Standing::Secret | Standing::SecondSecret)
    }
}

/// The state of the exchange at one end of a link.
pub(super) struct Gate {
    end: End,
    nonce: Value,
    peer_nonce: Option<Value>,
    has_greeted: bool,
    /// The last PROOF or NO_SECRET that was sent.
    sent: Option<(u8, Value)>,
    /// The last one that was received.
    received: Option<(u8, Value)>,
}

impl Gate {
    /// `nonce` must be unpredictable, and new for each link.
    pub fn new(end: End, nonce: Value) -> Gate {
        Gate {
            end,
            nonce,
            peer_nonce: None,
            has_greeted: false,
            sent: None,
            received: None,
        }
    }

    /// Takes a frame if it belongs to the exchange. Returns false for any other frame.
    pub fn take(&mut self, frame: &[u8]) -> bool {
        if frame.len() != HEADER_BYTES || frame[8..10] != VERSION || frame[12..14] != TYPE {
            return false;
        }
        let mut value = Value::default();
        value.copy_from_slice(&frame[VALUE_AT..VALUE_AT + size_of::<Value>()]);
        match (frame[STEP_AT], self.peer_nonce) {
            (HELLO, None) => self.peer_nonce = Some(value),
            (step @ (PROOF | NO_SECRET), Some(_)) => self.received = Some((step, value)),
            _ => {}
        }
        true
    }

    /// The next frame that the peer must get, if there is one.
    pub fn next_frame(&mut self, secrets: &Secrets) -> Option<Bytes> {
        let secret = &secrets.proved;
        if !self.has_greeted && (!secret.is_empty() || self.peer_nonce.is_some()) {
            self.has_greeted = true;
            return Some(frame(HELLO, &self.nonce));
        }
        let mac = self.mac(secret, self.end)?;
        let (step, value): (u8, Value) = if secret.is_empty() {
            (NO_SECRET, Value::default())
        } else if self.end == End::Connector || self.standing(secrets).is_proved() {
            (PROOF, mac.finalize().into_bytes().into())
        } else {
            // A stranger who connects must get nothing to test guesses against.
            return None;
        };
        (self.sent.replace((step, value)) != Some((step, value))).then(|| frame(step, &value))
    }

    /// Judges the peer's last proof by these secrets. Proofs are compared in constant time.
    pub fn standing(&self, secrets: &Secrets) -> Standing {
        let proof = match (self.peer_nonce, self.received) {
            (None, _) => return Standing::Silent,
            (_, None) => return Standing::Greeted,
            (_, Some((NO_SECRET, _))) => return Standing::NoSecret,
            (_, Some((_, proof))) => proof,
        };
        let peer = match self.end {
            End::Connector => End::Acceptor,
            End::Acceptor => End::Connector,
        };
        let proves = |secret: &Secret| {
            let mac = self.mac(secret, peer).filter(|_| !secret.is_empty());
            mac.is_some_and(|mac| mac.verify_slice(&proof).is_ok())
        };
        if proves(&secrets.proved) {
            Standing::Secret
        } else if secrets.others.iter().any(proves) {
            Standing::SecondSecret
        } else {
            Standing::OtherSecret
        }
    }

    /// The MAC with which `prover` proves `secret` on this link; `None` until the peer's nonce is known.
    fn mac(&self, secret: &Secret, prover: End) -> Option<Hmac<Sha256>> {
        let nonces = match self.end {
            End::Connector => [self.nonce, self.peer_nonce?],
            End::Acceptor => [self.peer_nonce?, self.nonce],
        };
        let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).ok()?;
        mac.update(match prover {
            End::Connector => b"EagleDB bus C",
            End::Acceptor => b"EagleDB bus A",
        });
        mac.update(nonces.as_flattened());
        Some(mac)
    }
}

/// Other servers close a link on which a frame is shorter than a header, so these frames have that length.
fn frame(step: u8, value: &Value) -> Bytes {
    let mut frame = vec![0; HEADER_BYTES];
    frame[..4].copy_from_slice(&SIGNATURE[..]);
    frame[4..8].copy_from_slice(&(HEADER_BYTES as u32).to_be_bytes());
    frame[8..10].copy_from_slice(&VERSION);
    frame[12..14].copy_from_slice(&TYPE);
    frame[STEP_AT] = step;
    frame[VALUE_AT..VALUE_AT + value.len()].copy_from_slice(value);
    frame.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secrets(first: &str, second: &str) -> Secrets {
        Secrets {
            proved: first.as_bytes().into(),
            others: vec![second.as_bytes().into()],
            is_required: true,
        }
    }

    fn link() -> [Gate; 2] {
        [
            Gate::new(End::Connector, [1; 32]),
            Gate::new(End::Acceptor, [2; 32]),
        ]
    }

    /// Runs the exchange until it rests. Returns the frames of each end.
    fn exchange(gates: &mut [Gate; 2], secrets: [&Secrets; 2]) -> [Vec<Bytes>; 2] {
        let mut sent = [Vec::new(), Vec::new()];
        for end in [0, 1, 0, 1] {
            while let Some(frame) = gates[end].next_frame(secrets[end]) {
                assert!(gates[1 - end].take(&frame));
                sent[end].push(frame);
            }
        }
        sent
    }

    #[test]
    fn a_secret_is_introduced_and_replaced_on_one_link() {
        let (none, old) = (secrets("", ""), secrets("old", ""));
        let (both, swapped) = (secrets("old", "new"), secrets("new", "old"));
        let mut gates = link();
        assert!(exchange(&mut gates, [&none, &none]).concat().is_empty());
        exchange(&mut gates, [&none, &old]);
        assert_eq!(gates[1].standing(&old), Standing::NoSecret);
        exchange(&mut gates, [&old, &old]);
        assert!(
            gates
                .iter()
                .all(|gate| gate.standing(&old) == Standing::Secret)
        );
        exchange(&mut gates, [&both, &swapped]);
        assert_eq!(gates[0].standing(&both), Standing::SecondSecret);
        assert_eq!(gates[1].standing(&swapped), Standing::SecondSecret);
        assert_eq!(
            gates[1].standing(&secrets("new", "")),
            Standing::OtherSecret
        );
    }

    #[test]
    fn a_connector_with_another_secret_gets_no_proof() {
        let (ours, theirs) = (secrets("ours", ""), secrets("theirs", ""));
        let mut gates = link();
        let [_, answers] = exchange(&mut gates, [&theirs, &ours]);
        assert_eq!(answers, [frame(HELLO, &[2; 32])]);
        assert_eq!(gates[1].standing(&ours), Standing::OtherSecret);
    }

    #[test]
    fn a_proof_is_valid_only_on_its_link_and_in_its_direction() {
        let ours = secrets("ours", "");
        let [recorded, _] = exchange(&mut link(), [&ours, &ours]);
        let mut later = Gate::new(End::Acceptor, [3; 32]);
        assert!(recorded.iter().all(|frame| later.take(frame)));
        assert_eq!(later.standing(&ours), Standing::OtherSecret);

        let mut mirrored = Gate::new(End::Connector, [1; 32]);
        while let Some(frame) = mirrored.next_frame(&ours) {
            mirrored.take(&frame);
        }
        assert_eq!(mirrored.standing(&ours), Standing::OtherSecret);
    }

    #[test]
    fn a_secret_that_is_not_set_proves_nothing() {
        let mut gates = link();
        exchange(&mut gates, [&secrets("", ""), &secrets("ours", "")]);
        let mac = gates[0].mac(&Secret::default(), End::Connector).unwrap();
        let proof: Value = mac.finalize().into_bytes().into();
        gates[1].take(&frame(PROOF, &proof));
        assert_eq!(
            gates[1].standing(&secrets("ours", "")),
            Standing::OtherSecret
        );
    }
}
