//! The certificates that are trusted: those of `tls-ca-cert-file` and `tls-ca-cert-dir`.

use super::certificate::{self, name_text};
use crate::context::Summary;
use crate::renewal::files_in;
use eagle_base::config::special::os_error_text;
use openssl::error::ErrorStack;
use openssl::stack::Stack;
use openssl::x509::store::{X509Store, X509StoreBuilder};
use openssl::x509::verify::X509VerifyParam;
use openssl::x509::{X509, X509Ref, X509StoreContext, X509VerifyResult};
use std::cmp::Ordering;
use std::path::Path;

/// The trusted certificates, in the order of their files.
pub(super) struct Authorities(Vec<X509>);

impl Authorities {
    /// Reads the authorities of a file and of a folder.
    pub fn read(file: Option<&Path>, dir: Option<&Path>) -> Result<Authorities, String> {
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
                return Err(failed(dir, "the directory has no certificate"));
            }
        }
        Ok(Authorities(all))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The authority that expires first.
    pub fn first_to_expire(&self) -> Option<Summary> {
        let summaries = self.0.iter().map(|authority| Summary::of(authority));
        summaries.min_by_key(|summary| summary.ends_at_s)
    }

    /// A store with which OpenSSL verifies chains by these rules.
    pub fn store(&self, rules: &X509VerifyParam) -> Result<X509Store, ErrorStack> {
        let mut store = X509StoreBuilder::new()?;
        store.set_param(rules)?;
        for authority in &self.0 {
            store.add_cert(authority.clone())?;
        }
        Ok(store.build())
    }

    /// The intermediate authorities between `own` and its root, from `own` upward. The root is left out, because the
    /// peer must have it already.
    pub fn intermediates_above(&self, own: &X509Ref) -> Result<Vec<X509>, ErrorStack> {
        let (store, none) = (self.store(&X509VerifyParam::new()?)?, Stack::new()?);
        X509StoreContext::new()?.init(&store, own, &none, |context| {
            // This call builds as much of the chain as it can. Its verdict is ignored, because the peer verifies the
            // chain.
            context.verify_cert()?;
            let above = context.chain().into_iter().flatten().skip(1);
            let between = above.filter(|issuer| issuer.issued(issuer) != X509VerifyResult::OK);
            Ok(between.map(X509Ref::to_owned).collect())
        })
    }

    /// A line for the log if an authority lacks its issuer. OpenSSL trusts only chains that end at a self-signed authority.
    pub fn note_missing_root(&self) -> Option<String> {
        let is_present = |name| {
            let mut subjects = self.0.iter().map(|authority| authority.subject_name());
            subjects.any(|subject| matches!(subject.try_cmp(name), Ok(Ordering::Equal)))
        };
        let alone = self.0.iter().find(|a| !is_present(a.issuer_name()))?;
        Some(format!(
            "no peer is trusted through the authority '{}', because its issuer '{}' is not among the authorities",
            name_text(alone.subject_name()),
            name_text(alone.issuer_name())
        ))
    }
}
