//! Chains of certificates, good and bad, to compare which of them two servers trust.

mod cases;
mod maker;
mod peer;

pub use cases::{USERS, generate};
pub use maker::{Certificate, Maker};
pub use peer::ChainPeer;

use openssl::pkey::{PKey, Private};
use openssl::x509::X509;

/// What a peer shows, and what the server has among its authorities.
#[derive(Clone, Debug)]
pub struct Chain {
    /// How it was made.
    pub name: String,
    /// The peer's own certificate first.
    pub shown: Vec<X509>,
    /// The peer's key.
    pub key: PKey<Private>,
    /// No other chain has authorities of these names. So one file can hold those of all chains.
    pub trusted: Vec<X509>,
}

impl Chain {
    /// The peer has the key of the first certificate in `shown`.
    pub fn new(name: &str, shown: &[&Certificate], trusted: &[&Certificate]) -> Chain {
        let certificates = |all: &[&Certificate]| all.iter().map(|c| c.x509.clone()).collect();
        Chain {
            name: name.to_owned(),
            shown: certificates(shown),
            key: shown[0].key.clone(),
            trusted: certificates(trusted),
        }
    }
}

/// The content of a file with these certificates.
pub fn pem<'a>(certificates: impl IntoIterator<Item = &'a X509>) -> Vec<u8> {
    let texts = certificates.into_iter().map(|c| c.to_pem());
    texts.flat_map(|text| text.expect("PEM")).collect()
}
