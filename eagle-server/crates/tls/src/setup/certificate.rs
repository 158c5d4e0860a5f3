//! Certificates: reading them from files and from peers, and summarising them.

use super::authorities::Authorities;
use super::distrust::Distrust;
use super::{key, pem};
use crate::context::Summary;
use eagle_base::clock::unix_ms;
use eagle_base::config::CertificateUser;
use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::nid::Nid;
use openssl::x509::{X509, X509NameRef, X509Ref};
use parking_lot::RwLock;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

impl Summary {
    pub(super) fn of(certificate: &X509Ref) -> Summary {
        let serial = certificate.serial_number().to_bn();
        let digits = serial.and_then(|serial| serial.to_hex_str());
        Summary {
            subject: name_text(certificate.subject_name()),
            serial: digits.map_or_else(|_| String::new(), |digits| format!("{:0>2}", &**digits)),
            begins_at_s: unix_s(certificate.not_before()).unwrap_or(0),
            ends_at_s: unix_s(certificate.not_after()).unwrap_or(0),
        }
    }
}

/// The time in Unix seconds; `None` if it is malformed.
fn unix_s(time: &Asn1TimeRef) -> Option<i64> {
    let since = Asn1Time::from_unix(0).ok()?.diff(time).ok()?;
    Some(i64::from(since.days) * 24 * 3600 + i64::from(since.secs))
}

/// A subject or an issuer as `O=Example, CN=name`, fit for one line of the log.
pub(super) fn name_text(name: &X509NameRef) -> String {
    const CHARS_MAX: usize = 200;
    let parts = name.entries().map(|entry| {
        let field = entry.object().nid().short_name().unwrap_or("?");
        format!("{field}={}", entry.data().to_string().unwrap_or_default())
    });
    let text = parts.collect::<Vec<_>>().join(", ");
    let shown = text.chars().take(CHARS_MAX);
    shown
        .map(|c| if c.is_control() { '?' } else { c })
        .collect()
}

/// A cache of parsed certificates of trusted peers, keyed by their DER bytes. OpenSSL 3 takes longer to parse a
/// certificate than to verify it, and most peers reconnect. No verdict is kept: each handshake verifies its chain.
static PARSED: RwLock<BTreeMap<Vec<u8>, X509>> = RwLock::new(BTreeMap::new());

/// Parses a certificate of any version. `None` if `der` is not a certificate or has trailing bytes.
pub(super) fn parse(der: &[u8]) -> Option<X509> {
    if let Some(known) = PARSED.read().get(der) {
        return Some(known.clone());
    }
    let certificate = X509::from_der(der).ok()?;
    (certificate.to_der().ok()?.len() == der.len()).then_some(certificate)
}

/// Caches `certificate`, so that [`parse`] returns it for `der` without parsing.
pub(super) fn remember(der: &[u8], certificate: &X509) {
    const COUNT_MAX: usize = 256;
    const BYTES_MAX: usize = 4096;
    if der.len() > BYTES_MAX || PARSED.read().contains_key(der) {
        return;
    }
    let mut parsed = PARSED.write();
    if parsed.len() >= COUNT_MAX {
        parsed.clear();
    }
    parsed.insert(der.to_vec(), certificate.clone());
}

/// Fails if a certificate is not valid now.
pub(crate) fn check_dates(der: &[u8]) -> io::Result<()> {
    match parse(der).map(|parsed| Summary::of(&parsed)) {
        Some(summary) if !summary.is_valid_at((unix_ms() / 1000) as i64) => {
            Err(io::Error::other(Distrust::OutOfDate(summary)))
        }
        _ => Ok(()),
    }
}

/// Returns the names in a certificate that can identify a user. Depending on `field`, that is its first common name, or all its URIs.
pub(crate) fn names(der: &[u8], field: CertificateUser) -> Vec<String> {
    let Some(parsed) = parse(der) else {
        return Vec::new();
    };
    if field == CertificateUser::CommonName {
        // As in Valkey, use the raw bytes of the common name, and ignore the string encoding that the certificate declares.
        let first = parsed.subject_name().entries_by_nid(Nid::COMMONNAME).next();
        let name = first.and_then(|name| str::from_utf8(name.data().as_slice()).ok());
        let name = name.filter(|name| !name.is_empty());
        return name.map(str::to_owned).into_iter().collect();
    }
    let names = parsed.subject_alt_names();
    let uris = names.iter().flatten().filter_map(|name| name.uri());
    let uris = uris.filter(|uri| !uri.is_empty() && !uri.contains('\0'));
    uris.map(str::to_owned).collect()
}

/// All certificates in a file. There is at least one.
pub(super) fn read_all(path: &Path) -> Result<Vec<X509>, String> {
    const LABELS: [&str; 3] = ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"];
    let sections = pem::read(path)?;
    let mut certificates = Vec::new();
    for section in sections.iter().filter(|s| LABELS.contains(&&*s.label)) {
        let number = certificates.len() + 1;
        match parse(&section.der) {
            Some(certificate) => certificates.push(certificate),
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

/// A certificate with its chain and its private key, with which one side authenticates to the other.
pub(super) struct Identity {
    pub key: CertifiedKey,
    /// The summary of the certificate in the file that expires first.
    pub summary: Summary,
}

impl Identity {
    /// `pass` is empty if there is no pass phrase. As in Redis, a certificate that is alone in its file gets its chain
    /// from `authorities`.
    pub fn read(
        cert_file: &Path,
        key_file: &Path,
        pass: &[u8],
        authorities: &Authorities,
    ) -> Result<Identity, String> {
        let of_key = |cause| {
            let file = key_file.display();
            format!("Failed to load private key: {file}: {cause}")
        };
        let of_certificate = |cause| {
            let file = cert_file.display();
            format!("Failed to load certificate: {file}: {cause}")
        };
        let mut chain = read_all(cert_file).map_err(of_certificate)?;
        let key = key::read(key_file, pass).map_err(of_key)?;
        let public = chain[0].public_key().and_then(|k| k.public_key_to_der());
        // rustls has a check of its own, but only for certificates of version 3.
        if !public.is_ok_and(|public| key.public_key().as_deref() == Some(&public[..])) {
            return Err(of_key(format!(
                "the key does not belong to the first certificate in {} ({})",
                cert_file.display(),
                Summary::of(&chain[0]).subject
            )));
        }
        let summaries = chain.iter().map(|certificate| Summary::of(certificate));
        let summary = summaries.min_by_key(|summary| summary.ends_at_s);
        if let [own] = &chain[..] {
            let intermediates = authorities.intermediates_above(own);
            chain.extend(intermediates.map_err(|error| of_certificate(error.to_string()))?);
        }
        let shown = chain.iter().map(|c| c.to_der().map(CertificateDer::from));
        let shown = shown.collect::<Result<_, _>>();
        let shown = shown.map_err(|error| of_certificate(error.to_string()))?;
        Ok(Identity {
            summary: summary.expect("a chain has a certificate"),
            key: CertifiedKey::new(shown, key),
        })
    }
}
