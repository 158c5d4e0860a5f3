//! The signature of a handshake, by which a peer shows that it has the key of its certificate.
//!
//! OpenSSL checks it, with the key that it has found in the verified certificate. rustls has functions for this, but only
//! for certificates of version 3 and for fewer kinds of keys.

use super::certificate;
use super::distrust::Distrust;
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{Id, PKey, Public};
use openssl::rsa::Padding;
use openssl::sign::{RsaPssSaltlen, Verifier};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::{DigitallySignedStruct, Error, SignatureScheme};

/// How a scheme signs.
#[derive(Clone, Copy)]
enum Method {
    /// With the curve that TLS 1.3 prescribes for the scheme.
    Ecdsa(Nid),
    /// With the type of the key.
    EdDsa(Id),
    /// With the type of the key: RSA, or RSA that is only for PSS.
    Pss(Id),
    /// Only in TLS 1.2.
    Pkcs1,
}

/// The schemes that peers may use, the preferred one first: the number in RFC 8446, section 4.2.3, the method, the digest.
const SCHEMES: [(u16, Method, Option<Nid>); 14] = [
    (0x0403, Method::Ecdsa(Nid::X9_62_PRIME256V1), SHA256),
    (0x0503, Method::Ecdsa(Nid::SECP384R1), SHA384),
    (0x0603, Method::Ecdsa(Nid::SECP521R1), SHA512),
    (0x0807, Method::EdDsa(Id::ED25519), None),
    (0x0808, Method::EdDsa(Id::ED448), None),
    (0x0804, Method::Pss(Id::RSA), SHA256),
    (0x0805, Method::Pss(Id::RSA), SHA384),
    (0x0806, Method::Pss(Id::RSA), SHA512),
    (0x0809, Method::Pss(Id::RSA_PSS), SHA256),
    (0x080a, Method::Pss(Id::RSA_PSS), SHA384),
    (0x080b, Method::Pss(Id::RSA_PSS), SHA512),
    (0x0401, Method::Pkcs1, SHA256),
    (0x0501, Method::Pkcs1, SHA384),
    (0x0601, Method::Pkcs1, SHA512),
];

const SHA256: Option<Nid> = Some(Nid::SHA256);
const SHA384: Option<Nid> = Some(Nid::SHA384);
const SHA512: Option<Nid> = Some(Nid::SHA512);

/// The schemes that peers are offered.
pub(super) fn schemes() -> Vec<SignatureScheme> {
    SCHEMES.iter().map(|scheme| scheme.0.into()).collect()
}

/// Checks that the key of the certificate `der` has signed `message`, by the rules of TLS 1.2.
pub(super) fn verify_tls12(
    message: &[u8],
    der: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    Ok(verify(message, der, signed, false)?)
}

/// The same by the rules of TLS 1.3.
pub(super) fn verify_tls13(
    message: &[u8],
    der: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    Ok(verify(message, der, signed, true)?)
}

fn verify(
    message: &[u8],
    der: &[u8],
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Distrust> {
    let certificate = certificate::parse(der).ok_or(Distrust::Damaged)?;
    let key = certificate.public_key()?;
    let number = u16::from(signed.scheme);
    let scheme = SCHEMES.into_iter().find(|scheme| scheme.0 == number);
    let scheme = scheme.filter(|(_, method, _)| method.fits(&key, is_tls13));
    let (_, method, digest) = scheme.ok_or(Distrust::BadSignature)?;
    let mut verifier = method.verifier(&key, digest.and_then(MessageDigest::from_nid))?;
    match verifier.verify_oneshot(signed.signature(), message) {
        Ok(true) => Ok(HandshakeSignatureValid::assertion()),
        Ok(false) | Err(_) => Err(Distrust::BadSignature),
    }
}

impl Method {
    /// Whether `key` may sign by this method.
    fn fits(self, key: &PKey<Public>, is_tls13: bool) -> bool {
        match self {
            Method::Ecdsa(curve) => {
                let own = key.ec_key().ok().and_then(|key| key.group().curve_name());
                // In TLS 1.2 a scheme does not name the curve, but the curve must be that of one of them.
                let mut all = SCHEMES.iter();
                own == Some(curve)
                    || (!is_tls13 && all.any(|s| matches!(s.1, Method::Ecdsa(c) if own == Some(c))))
            }
            Method::EdDsa(id) | Method::Pss(id) => key.id() == id,
            Method::Pkcs1 => !is_tls13 && key.id() == Id::RSA,
        }
    }

    fn verifier(
        self,
        key: &PKey<Public>,
        digest: Option<MessageDigest>,
    ) -> Result<Verifier<'_>, ErrorStack> {
        let Some(digest) = digest else {
            return Verifier::new_without_digest(key);
        };
        let mut verifier = Verifier::new(digest, key)?;
        if let Method::Pss(_) = self {
            verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
            verifier.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        Ok(verifier)
    }
}
