//! Private keys: PKCS#8, PKCS#1 (RSA) and SEC 1 (elliptic curves), each also under a pass phrase.

use super::pem::{self, Section};
use aes::{Aes128, Aes192, Aes256};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use des::TdesEde3;
use md5::{Digest, Md5};
use pkcs8::{EncryptedPrivateKeyInfoRef, pkcs5};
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
        Some(header) => decrypt_traditional(section.der.clone(), header, pass)?,
    };
    // One wrong pass phrase in 256 gives a valid padding.
    match PrivateKeyDer::try_from(&der[..]) {
        Ok(_) => Ok(der),
        Err(_) => Err(WRONG_PASS.to_owned()),
    }
}

fn decrypt_pkcs8(der: &[u8], pass: &[u8]) -> Result<Der, String> {
    let unknown = || format!("the key is not encrypted by PBES2 with AES or 3DES; {OTHER_CIPHER}");
    let info = EncryptedPrivateKeyInfoRef::try_from(der).map_err(|_| unknown())?;
    let mut bytes = Zeroizing::new(info.encrypted_data.as_bytes().to_vec());
    let len = match info.encryption_algorithm.decrypt_in_place(pass, &mut bytes) {
        Ok(plain) => plain.len(),
        Err(pkcs5::Error::DecryptFailed) => return Err(WRONG_PASS.to_owned()),
        Err(_) => return Err(unknown()),
    };
    bytes.truncate(len);
    Ok(bytes)
}

/// `header` names the cipher and gives its initialisation vector in hex: `AES-256-CBC,8F3A...`.
fn decrypt_traditional(mut bytes: Der, header: &str, pass: &[u8]) -> Result<Der, String> {
    let damaged = || "the header DEK-Info is damaged".to_owned();
    let (cipher, hex) = header.split_once(',').ok_or_else(damaged)?;
    let byte = |at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
    let iv: Option<Vec<u8>> = (0..hex.len()).step_by(2).map(byte).collect();
    let iv = iv.ok_or_else(damaged)?;
    let key = derive_key(pass, iv.get(..8).ok_or_else(damaged)?);
    let len = match cipher.to_ascii_uppercase().as_str() {
        "AES-128-CBC" => decrypt_cbc::<Aes128>(&key[..16], &iv, &mut bytes),
        "AES-192-CBC" => decrypt_cbc::<Aes192>(&key[..24], &iv, &mut bytes),
        "AES-256-CBC" => decrypt_cbc::<Aes256>(&key[..], &iv, &mut bytes),
        "DES-EDE3-CBC" => decrypt_cbc::<TdesEde3>(&key[..24], &iv, &mut bytes),
        other => return Err(format!("the key is encrypted by {other}; {OTHER_CIPHER}")),
    };
    bytes.truncate(len.ok_or(WRONG_PASS)?);
    Ok(bytes)
}

/// OpenSSL's `EVP_BytesToKey` with MD5 and one round: each block is the digest of the block before it, the pass phrase
/// and the salt.
fn derive_key(pass: &[u8], salt: &[u8]) -> Zeroizing<[u8; 32]> {
    let mut key = Zeroizing::new([0; 32]);
    for at in [0, 16] {
        let digest = Md5::new()
            .chain_update(&key[..at])
            .chain_update(pass)
            .chain_update(salt);
        key[at..at + 16].copy_from_slice(&digest.finalize());
    }
    key
}

/// Decrypts in place. Returns the length without the padding.
fn decrypt_cbc<C: BlockCipherDecrypt + KeyInit>(
    key: &[u8],
    iv: &[u8],
    bytes: &mut [u8],
) -> Option<usize> {
    let cipher = cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?;
    Some(cipher.decrypt_padded::<Pkcs7>(bytes).ok()?.len())
}
