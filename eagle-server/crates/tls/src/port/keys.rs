//! The keys of one connection after its handshake, as ciphers of rustls.

use rustls::crypto::cipher::{AeadKey, Iv, MessageDecrypter, MessageEncrypter};
use rustls::kernel::KernelConnection;
use rustls::server::ServerConnectionData;
use rustls::{ConnectionTrafficSecrets, Error, SupportedCipherSuite};

/// A cipher, and the sequence number of its next record.
pub(super) struct Numbered<C: ?Sized> {
    pub cipher: Box<C>,
    pub next: u64,
}

/// The sequence number of the next record in one direction, and that direction's secrets.
type Secrets = (u64, ConnectionTrafficSecrets);

/// Makes the ciphers of a connection.
pub(super) struct Keys(pub KernelConnection<ServerConnectionData>);

impl Keys {
    /// Only TLS 1.3 can change its keys.
    pub fn is_tls13(&self) -> bool {
        self.0.negotiated_cipher_suite().tls13().is_some()
    }

    /// How many blocks of 16 bytes one key may encrypt.
    pub fn blocks_max(&self) -> u64 {
        /// rustls gives its limit in records of the greatest length.
        const BLOCKS_OF_RECORD: u64 = 1024;
        let common = match self.0.negotiated_cipher_suite() {
            SupportedCipherSuite::Tls12(suite) => &suite.common,
            SupportedCipherSuite::Tls13(suite) => &suite.common,
        };
        common
            .confidentiality_limit
            .saturating_mul(BLOCKS_OF_RECORD)
    }

    pub fn encrypter(&self, secrets: Secrets) -> Result<Numbered<dyn MessageEncrypter>, Error> {
        let (next, key, iv) = parts(secrets)?;
        let cipher = match self.0.negotiated_cipher_suite() {
            SupportedCipherSuite::Tls13(suite) => suite.aead_alg.encrypter(key, iv),
            SupportedCipherSuite::Tls12(suite) => {
                let fixed_len = suite.aead_alg.key_block_shape().fixed_iv_len;
                let (fixed, explicit) = iv.as_ref().split_at(fixed_len);
                suite.aead_alg.encrypter(key, fixed, explicit)
            }
        };
        Ok(Numbered { cipher, next })
    }

    pub fn decrypter(&self, secrets: Secrets) -> Result<Numbered<dyn MessageDecrypter>, Error> {
        let (next, key, iv) = parts(secrets)?;
        let cipher = match self.0.negotiated_cipher_suite() {
            SupportedCipherSuite::Tls13(suite) => suite.aead_alg.decrypter(key, iv),
            SupportedCipherSuite::Tls12(suite) => {
                let fixed_len = suite.aead_alg.key_block_shape().fixed_iv_len;
                suite.aead_alg.decrypter(key, &iv.as_ref()[..fixed_len])
            }
        };
        Ok(Numbered { cipher, next })
    }

    /// The cipher for what we send after a KeyUpdate.
    pub fn next_encrypter(&mut self) -> Result<Numbered<dyn MessageEncrypter>, Error> {
        let secrets = self.0.update_tx_secret()?;
        self.encrypter(secrets)
    }

    /// The cipher for what the client sends after a KeyUpdate.
    pub fn next_decrypter(&mut self) -> Result<Numbered<dyn MessageDecrypter>, Error> {
        let secrets = self.0.update_rx_secret()?;
        self.decrypter(secrets)
    }
}

fn parts((next, secrets): Secrets) -> Result<(u64, AeadKey, Iv), Error> {
    match secrets {
        ConnectionTrafficSecrets::Aes128Gcm { key, iv }
        | ConnectionTrafficSecrets::Aes256Gcm { key, iv }
        | ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => Ok((next, key, iv)),
        _ => Err(Error::General("an unknown cipher".to_owned())),
    }
}

/// The handshake message KeyUpdate (RFC 8446, section 4.6.3), without the byte that says whether the peer shall follow.
pub(super) const KEY_UPDATE: [u8; 4] = [24, 0, 0, 1];
