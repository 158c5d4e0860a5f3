//! The chain of a certificate that webpki will not look at: one of version 1, which `openssl x509 -req` and Redis's
//! `gen-test-certs.sh` make, or one that calls itself an authority, which `openssl req -x509` makes.
//!
//! The walk goes from the peer's certificate up, and never back. Each step needs a valid signature by an authority
//! that is valid now and may issue certificates at that depth. What the walk does not check, it refuses: name
//! constraints, and critical extensions that it does not know.

use super::authorities::{self, Authority};
use super::certificate::{self, Summary};
use super::failure::Distrust;
use super::verify::Side;
use rustls::pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{ParsedExtension, X509Certificate};

/// The most authorities between a peer's certificate and a trusted one.
const BETWEEN_MAX: usize = 4;

/// What a chain may be built from.
pub(super) struct Chain<'a> {
    pub side: Side,
    pub now_s: i64,
    /// What the peer has sent besides its own certificate.
    pub between: &'a [X509Certificate<'a>],
    /// The trusted certificates that are valid now.
    pub authorities: &'a [&'a Authority],
    pub algorithms: &'a [&'a dyn SignatureVerificationAlgorithm],
}

impl<'a> Chain<'a> {
    /// Checks that a trusted authority vouches for `own`. The caller checks its dates and its key usage.
    pub fn verify(&self, own: &'a X509Certificate<'a>) -> Result<(), Distrust> {
        let trusted = self.authorities.iter().filter(|a| a.anchor.is_some());
        let trusted: Vec<_> = trusted.filter_map(|a| certificate::parse(&a.der)).collect();
        let mut present = own;
        let mut cause = Distrust::UnknownAuthority;
        for depth in 0..=BETWEEN_MAX {
            check_extensions(present)?;
            let mut has_issued = |issuer: &X509Certificate<'_>| {
                let is_named = issuer.subject().as_raw() == present.issuer().as_raw();
                let checked = is_named.then(|| self.check_step(present, issuer, depth));
                checked.is_some_and(|checked| checked.map_err(|error| cause = error).is_ok())
            };
            if trusted.iter().any(&mut has_issued) {
                return Ok(());
            }
            let mut sent = self.between.iter().filter(|issuer| {
                issuer.as_raw() != present.as_raw()
                    && authorities::may_issue(issuer)
                    && self.side.is_allowed_by(issuer)
                    && Summary::of(issuer).is_valid_at(self.now_s)
            });
            match sent.find(|issuer| has_issued(issuer)) {
                Some(issuer) => present = issuer,
                None => break,
            }
        }
        Err(cause)
    }

    /// Checks that `issuer` has signed `issued`, and may have `depth` authorities below it.
    fn check_step(
        &self,
        issued: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
        depth: usize,
    ) -> Result<(), Distrust> {
        if depth > authorities::between_max(issuer) {
            return Err(webpki::Error::PathLenConstraintViolated.into());
        }
        if !matches!(issuer.name_constraints(), Ok(None)) {
            return Err(Distrust::Other(
                "an authority with name constraints needs a certificate of version 3 with CA:FALSE"
                    .to_owned(),
            ));
        }
        if issued.signature_algorithm != issued.signature {
            return Err(Distrust::Damaged);
        }
        let key = SubjectPublicKeyInfoDer::from(issuer.public_key().raw);
        let key = RawPublicKeyEntity::try_from(&key)?;
        let oid = issued.signature.algorithm.as_bytes();
        let (message, signature) = (issued.tbs_certificate.as_ref(), &issued.signature_value);
        let mut cause = Distrust::Algorithm;
        for algorithm in self.algorithms {
            // An identifier begins with the tag, the length and the bytes of its OID.
            let identifier = algorithm.signature_alg_id();
            if identifier[2..][..usize::from(identifier[1])] != *oid {
                continue;
            }
            match key.verify_signature(*algorithm, message, &signature.data) {
                Ok(()) => return Ok(()),
                Err(webpki::Error::InvalidSignatureForPublicKey) => cause = Distrust::BadSignature,
                Err(_) => {}
            }
        }
        Err(cause)
    }
}

fn check_extensions(certificate: &X509Certificate<'_>) -> Result<(), Distrust> {
    use ParsedExtension::*;
    for extension in certificate.iter_extensions().filter(|e| e.critical) {
        match extension.parsed_extension() {
            BasicConstraints(_) | KeyUsage(_) | ExtendedKeyUsage(_) | NSCertType(_) => {}
            SubjectAlternativeName(_) => {}
            _ => return Err(webpki::Error::UnsupportedCriticalExtension.into()),
        }
    }
    Ok(())
}
