//! Private keys: PKCS#8, PKCS#1 (RSA) and SEC 1 (elliptic curves), each also under a pass phrase.

use super::pem::{self, Section};
use openssl::error::Error;
use openssl::hash::MessageDigest;
use openssl::pkcs5::bytes_to_key;
use openssl::pkey::PKey;
use openssl::symm::{Cipher, decrypt};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SigningKey;
use std::path::Path;
use std::sync::Arc;
use zeroize::Zeroizing;

const WRONG_PASS: &str = "the pass phrase is wrong";
const NO_PASS: &str = "the key is encrypted, and no pass phrase is set";
const OTHER_CIPHER: &str = "encrypt it again with 'openssl pkcs8 -topk8 -v2 aes256'";

/// The kinds of keys that this side can sign with.
const SUPPORTED: &str =
    "supported are RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, and Ed25519";

type Der = Zeroizing<Vec<u8>>;

/// The first private key in a file. `pass` is empty if there is no pass phrase.
pub(super) fn read(path: &Path, pass: &[u8]) -> Result<Arc<dyn SigningKey>, String> {
    let sections = pem::read(path)?;
    let Some(section) = sections.iter().find(|s| s.label.ends_with("PRIVATE KEY")) else {
        return Err(format!(
            "the file has no private key; it begins with a {}",
            sections[0].label
        ));
    };
    let der = decrypted(section, pass)?;
    let key = match section.label.as_str() {
        "PRIVATE KEY" | "ENCRYPTED PRIVATE KEY" => PrivateKeyDer::Pkcs8(der[..].into()),
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der[..].into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der[..].into()),
        other => return Err(format!("the file has a {other}; {SUPPORTED}")),
    };
    rustls::crypto::ring::sign::any_supported_type(&key)
        .map_err(|_| format!("the key is damaged or of another kind: {SUPPORTED}"))
}

fn decrypted(section: &Section, pass: &[u8]) -> Result<Der, String> {
    let der = match &section.encryption {
        None if section.label != "ENCRYPTED PRIVATE KEY" => return Ok(section.der.clone()),
        _ if pass.is_empty() => return Err(NO_PASS.to_owned()),
        None => decrypt_pkcs8(&section.der, pass)?,
        Some(header) => decrypt_traditional(&section.der, header, pass)?,
    };
    // One wrong pass phrase in 256 gives a valid padding.
    match PrivateKeyDer::try_from(&der[..]) {
        Ok(_) => Ok(der),
        Err(_) => Err(WRONG_PASS.to_owned()),
    }
}

fn decrypt_pkcs8(der: &[u8], pass: &[u8]) -> Result<Der, String> {
    // OpenSSL also cuts a pass phrase to the length of this buffer when it encrypts.
    let give_pass = |buffer: &mut [u8]| {
        let len = pass.len().min(buffer.len());
        buffer[..len].copy_from_slice(&pass[..len]);
        Ok(len)
    };
    let lacks_cipher = |error: &Error| {
        let reason = error.reason().unwrap_or_default();
        reason.starts_with("unsupported") || reason.starts_with("unknown")
    };
    let key = PKey::private_key_from_pkcs8_callback(der, give_pass);
    match key.and_then(|key| key.private_key_to_pkcs8()) {
        Ok(plain) => Ok(Zeroizing::new(plain)),
        Err(stack) if stack.errors().iter().any(lacks_cipher) => Err(format!(
            "the key is encrypted by a cipher that OpenSSL does not offer; {OTHER_CIPHER}"
        )),
        Err(_) => Err(WRONG_PASS.to_owned()),
    }
}

/// `header` names the cipher and gives its initialisation vector in hex: `AES-256-CBC,8F3A...`.
fn decrypt_traditional(bytes: &[u8], header: &str, pass: &[u8]) -> Result<Der, String> {
    const DAMAGED: &str = "the header DEK-Info is damaged";
    const SALT_BYTES: usize = 8;
    let (name, hex) = header.split_once(',').ok_or(DAMAGED)?;
    let cipher = match name.to_ascii_uppercase().as_str() {
        "AES-128-CBC" => Cipher::aes_128_cbc(),
        "AES-192-CBC" => Cipher::aes_192_cbc(),
        "AES-256-CBC" => Cipher::aes_256_cbc(),
        "DES-EDE3-CBC" => Cipher::des_ede3_cbc(),
        other => return Err(format!("the key is encrypted by {other}; {OTHER_CIPHER}")),
    };
    let iv = hex::decode(hex)
        .ok()
        .filter(|iv| Some(iv.len()) == cipher.iv_len())
        .ok_or(DAMAGED)?;
    let derived = bytes_to_key(
        cipher,
        MessageDigest::md5(),
        pass,
        Some(&iv[..SALT_BYTES]),
        1,
    )
    .map_err(|_| format!("the key needs MD5, which OpenSSL does not offer; {OTHER_CIPHER}"))?;
    let key = Zeroizing::new(derived.key);
    let plain = decrypt(cipher, &key, Some(&iv), bytes).map_err(|_| WRONG_PASS)?;
    Ok(Zeroizing::new(plain))
}
