//! The certificates that are trusted: those of `tls-ca-cert-file` and `tls-ca-cert-dir`.

use super::certificate::{self, Summary};
use crate::config::special::os_error_text;
use rustls::pki_types::{CertificateDer, TrustAnchor};
use std::io;
use std::path::{Path, PathBuf};
use x509_parser::prelude::{X509Certificate, X509Version};

/// One trusted certificate.
#[derive(Debug)]
pub(super) struct Authority {
    pub der: CertificateDer<'static>,
    pub summary: Summary,
    /// Its subject, as the certificates that it has issued name it.
    pub name: Vec<u8>,
    /// Set if it may issue certificates. If not, it vouches only for itself.
    pub anchor: Option<TrustAnchor<'static>>,
    /// How many authorities may stand between it and a peer's certificate.
    pub between_max: usize,
}

impl Authority {
    pub fn new(der: CertificateDer<'static>) -> Option<Authority> {
        let parsed = certificate::parse(&der)?;
        let anchor = webpki::anchor_from_trusted_cert(&der).ok();
        let anchor = anchor.filter(|_| may_issue(&parsed) || is_old_root(&parsed));
        Some(Authority {
            summary: Summary::of(&parsed),
            name: parsed.subject().as_raw().to_vec(),
            anchor: anchor.map(|anchor| anchor.to_owned()),
            between_max: between_max(&parsed),
            der: der.clone(),
        })
    }
}

/// Whether the certificate says that its key may sign certificates.
pub(super) fn may_issue(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.key_usage();
    certificate.is_ca() && usage.is_ok_and(|usage| usage.is_none_or(|u| u.value.key_cert_sign()))
}

/// A self-signed certificate that cannot say, or does not say, whether it is an authority. OpenSSL takes it for one.
fn is_old_root(certificate: &X509Certificate<'_>) -> bool {
    let signs = matches!(certificate.key_usage(), Ok(Some(usage)) if usage.value.key_cert_sign());
    certificate.subject().as_raw() == certificate.issuer().as_raw()
        && matches!(certificate.basic_constraints(), Ok(None))
        && (signs || certificate.version() == X509Version::V1)
}

/// How many authorities may stand between this one and a peer's certificate.
pub(super) fn between_max(certificate: &X509Certificate<'_>) -> usize {
    let constraints = certificate.basic_constraints().ok().flatten();
    let limit = constraints.and_then(|constraints| constraints.value.path_len_constraint);
    limit.map_or(usize::MAX, |limit| limit as usize)
}

/// Reads the authorities of a file and of a folder.
pub(super) fn read(file: Option<&Path>, dir: Option<&Path>) -> Result<Vec<Authority>, String> {
    let failed = |path: &Path, cause: &str| {
        let path = path.display();
        format!("Failed to configure CA certificate(s) file/directory: {path}: {cause}")
    };
    let mut all = Vec::new();
    if let Some(file) = file {
        all = certificate::read_all(file).map_err(|cause| failed(file, &cause))?;
    }
    if let Some(dir) = dir {
        let files = files_in(dir).map_err(|error| failed(dir, &os_error_text(&error)))?;
        for file in files {
            match certificate::read_all(&file) {
                Ok(certificates) => all.extend(certificates),
                Err(cause) => tracing::info!("TLS: {} is not used: {cause}", file.display()),
            }
        }
        if all.is_empty() {
            return Err(failed(dir, "the folder has no certificate"));
        }
    }
    all.sort_unstable_by(|a, b| a[..].cmp(&b[..]));
    all.dedup();
    Ok(all.into_iter().filter_map(Authority::new).collect())
}

/// The files of a folder of authorities, sorted. If `openssl rehash` has prepared the folder, only those that it has
/// named, which are the ones that OpenSSL trusts. Otherwise those whose names end like those of certificates.
pub(super) fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = dir.read_dir()?.map(|entry| Ok(entry?.path()));
    let mut files = entries.collect::<io::Result<Vec<_>>>()?;
    if files.iter().any(|file| is_hashed(file)) {
        files.retain(|file| is_hashed(file));
    } else {
        files.retain(|file| {
            let ending = file.extension().unwrap_or_default();
            let mut usual = ["pem", "crt", "cer"].iter();
            usual.any(|usual| ending.eq_ignore_ascii_case(usual))
        });
    }
    files.sort_unstable();
    Ok(files)
}

/// Whether the name is like `9d66eef0.0`.
fn is_hashed(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    name.split_once('.').is_some_and(|(hash, number)| {
        hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok() && number.parse::<u32>().is_ok()
    })
}
