//! Certificates: reading them from files, and what they say.

use super::{key, pem};
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use std::path::Path;
use x509_parser::prelude::{FromDer, X509Certificate};

/// What people want to know of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Whose it is, with control characters escaped.
    pub subject: String,
    /// The serial number in hex, as `openssl x509 -serial` prints it.
    pub serial: String,
    /// When it becomes valid (Unix seconds).
    pub begins_at_s: i64,
    /// When it expires (Unix seconds).
    pub ends_at_s: i64,
}

impl Summary {
    pub(super) fn of(certificate: &X509Certificate<'_>) -> Summary {
        let digits = certificate.serial.to_bytes_be().into_iter();
        Summary {
            subject: printable(&certificate.subject().to_string()),
            serial: digits.map(|byte| format!("{byte:02X}")).collect(),
            begins_at_s: certificate.validity().not_before.timestamp(),
            ends_at_s: certificate.validity().not_after.timestamp(),
        }
    }

    pub(super) fn is_valid_at(&self, now_s: i64) -> bool {
        (self.begins_at_s..=self.ends_at_s).contains(&now_s)
    }
}

/// A text from a certificate, fit for one line of the log.
pub(super) fn printable(text: &str) -> String {
    const CHARS_MAX: usize = 200;
    let shown = text.chars().take(CHARS_MAX);
    shown
        .map(|c| if c.is_control() { '?' } else { c })
        .collect()
}

/// Parses a certificate of any version. `None` if it is none, or if bytes follow it.
pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Some(certificate),
        _ => None,
    }
}

/// All certificates in a file. There is at least one, and [`parse`] accepts each.
pub(super) fn read_all(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    const LABELS: [&str; 3] = ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"];
    let sections = pem::read(path)?;
    let mut certificates = Vec::new();
    for section in sections.iter().filter(|s| LABELS.contains(&&*s.label)) {
        let number = certificates.len() + 1;
        match parse(&section.der) {
            Some(_) => certificates.push(CertificateDer::from(section.der.to_vec())),
            None if section.label == "TRUSTED CERTIFICATE" => {
                return Err(format!(
                    "certificate {number} has OpenSSL's trust settings, which are not supported; \
                     'openssl x509' writes it without them"
                ));
            }
            None => return Err(format!("certificate {number} is damaged")),
        }
    }
    if certificates.is_empty() {
        let first = &sections[0].label;
        return Err(format!(
            "the file has no certificate; it begins with a {first}"
        ));
    }
    Ok(certificates)
}

/// A certificate with its chain and its private key: what one side shows to the other.
pub(super) struct Identity {
    pub key: CertifiedKey,
    /// Of the certificate in the chain that expires first.
    pub summary: Summary,
}

impl Identity {
    /// `pass` is empty if there is no pass phrase.
    pub fn read(cert_file: &Path, key_file: &Path, pass: &[u8]) -> Result<Identity, String> {
        let of_key = |cause| {
            let file = key_file.display();
            format!("Failed to load private key: {file}: {cause}")
        };
        let chain = read_all(cert_file).map_err(|cause| {
            let file = cert_file.display();
            format!("Failed to load certificate: {file}: {cause}")
        })?;
        let key = key::read(key_file, pass).map_err(of_key)?;
        let parsed: Vec<_> = chain.iter().filter_map(|der| parse(der)).collect();
        // rustls has a check of its own, but only for certificates of version 3.
        if key.public_key().as_deref() != Some(parsed[0].public_key().raw) {
            return Err(of_key(format!(
                "the key does not belong to the first certificate in {} ({})",
                cert_file.display(),
                Summary::of(&parsed[0]).subject
            )));
        }
        let summaries = parsed.iter().map(Summary::of);
        let summary = summaries.min_by_key(|summary| summary.ends_at_s);
        Ok(Identity {
            summary: summary.expect("a chain has a certificate"),
            key: CertifiedKey::new(chain, key),
        })
    }
}
