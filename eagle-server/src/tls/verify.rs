//! Whether to trust a peer's certificate. The aim is to accept what OpenSSL accepts for Redis.
//!
//! webpki checks the usual chains. It follows the rules of the web, so three things are added here:
//!
//! - A self-signed certificate that is itself among the authorities is trusted.
//! - Certificates of version 1, and those that call themselves authorities, are checked by [`old_chain`].
//! - The authority must be valid now, too, and the certificate's key usage must allow the peer's side.

use super::authorities::Authority;
use super::certificate::{self, Summary};
use super::failure::Distrust;
use super::old_chain;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity, VerifiedPath};
use x509_parser::prelude::{ParsedExtension, X509Certificate, X509Version};

/// The most certificates that a peer may send besides its own.
const INTERMEDIATES_MAX: usize = 10;

/// The side of the connection that shows a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Server,
}

impl Side {
    /// Whether the extended key usage of a certificate, or of an authority above it, allows this side.
    pub fn is_allowed_by(self, certificate: &X509Certificate<'_>) -> bool {
        certificate.extended_key_usage().is_ok_and(|usage| {
            usage.is_none_or(|usage| match self {
                Side::Client => usage.value.client_auth,
                Side::Server => usage.value.server_auth,
            })
        })
    }

    /// Whether this side may show the certificate as its own.
    fn may_show(self, certificate: &X509Certificate<'_>) -> bool {
        let allows = |extension: &ParsedExtension<'_>| match (extension, self) {
            (ParsedExtension::NSCertType(kind), Side::Client) => kind.ssl_client(),
            (ParsedExtension::NSCertType(kind), Side::Server) => kind.ssl_server(),
            (ParsedExtension::KeyUsage(usage), _) => {
                usage.digital_signature()
                    || usage.key_agreement()
                    || (self == Side::Server && usage.key_encipherment())
            }
            _ => true,
        };
        let mut extensions = certificate.iter_extensions();
        self.is_allowed_by(certificate) && extensions.all(|e| allows(e.parsed_extension()))
    }
}

/// Checks the certificates of clients or of servers.
#[derive(Debug)]
pub(super) struct Verifier {
    pub authorities: Arc<[Authority]>,
    pub algorithms: WebPkiSupportedAlgorithms,
    /// Whether a client without a certificate is refused.
    pub is_required: bool,
}

impl Verifier {
    pub fn verify(
        &self,
        side: Side,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Distrust> {
        if intermediates.len() > INTERMEDIATES_MAX {
            return Err(Distrust::Other("the chain is too long".to_owned()));
        }
        let now_s = now.as_secs() as i64;
        let own = certificate::parse(der).ok_or(Distrust::Damaged)?;
        let summary = Summary::of(&own);
        if !summary.is_valid_at(now_s) {
            return Err(Distrust::OutOfDate(summary));
        }
        if !side.may_show(&own) {
            return Err(Distrust::Purpose);
        }
        let is_self_signed = own.subject().as_raw() == own.issuer().as_raw();
        if is_self_signed && self.authorities.iter().any(|known| known.der == *der) {
            return Ok(());
        }
        let between: Vec<_> = intermediates
            .iter()
            .filter_map(|der| certificate::parse(der))
            .collect();
        // Those that the chain names: the others cannot vouch for it.
        let issuers = || between.iter().chain([&own]).map(|c| c.issuer().as_raw());
        let named = self.authorities.iter();
        let named = named.filter(|known| issuers().any(|issuer| issuer == known.name));
        let (valid, lapsed): (Vec<_>, Vec<_>) =
            named.partition(|known| known.summary.is_valid_at(now_s));
        let outcome = if own.version() != X509Version::V3 || own.is_ca() {
            let chain = old_chain::Chain {
                side,
                now_s,
                between: &between,
                authorities: &valid,
                algorithms: self.algorithms.all,
            };
            chain.verify(&own)
        } else {
            self.verify_usual(side, der, intermediates, &valid, now)
        };
        // If a certificate of the chain has expired, that is the most useful thing to say.
        outcome.map_err(|distrust| {
            let lapsed = lapsed.iter().map(|known| known.summary.clone());
            let mut all = between.iter().map(Summary::of).chain(lapsed);
            let expired = all.find(|summary| !summary.is_valid_at(now_s));
            expired.map_or(distrust, Distrust::OutOfDate)
        })
    }

    fn verify_usual(
        &self,
        side: Side,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        authorities: &[&Authority],
        now: UnixTime,
    ) -> Result<(), Distrust> {
        let anchors: Vec<_> = authorities.iter().flat_map(|a| a.anchor.clone()).collect();
        let usage = match side {
            Side::Client => KeyUsage::client_auth(),
            Side::Server => KeyUsage::server_auth(),
        };
        let is_short_enough = |path: &VerifiedPath<'_>| {
            let between = path.intermediate_certificates().count();
            let allows = |known: &&Authority| {
                known.anchor.as_ref() == Some(path.anchor()) && between <= known.between_max
            };
            match authorities.iter().any(allows) {
                true => Ok(()),
                false => Err(webpki::Error::PathLenConstraintViolated),
            }
        };
        EndEntityCert::try_from(der)?.verify_for_usage(
            self.algorithms.all,
            &anchors,
            intermediates,
            now,
            usage,
            None,
            Some(&is_short_enough),
        )?;
        Ok(())
    }

    /// Checks that the peer has the key of its certificate. rustls has functions for this, but only for certificates of
    /// version 3.
    fn verify_tls12(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(der)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(Distrust::from)?;
        let mut schemes = self.algorithms.mapping.iter();
        let (_, algorithms) = schemes
            .find(|(scheme, _)| *scheme == signed.scheme)
            .ok_or(Distrust::Algorithm)?;
        // In TLS 1.2 a scheme does not name the curve.
        let mut algorithms = algorithms.iter();
        match algorithms.any(|a| {
            key.verify_signature(*a, message, signed.signature())
                .is_ok()
        }) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(Distrust::BadSignature.into()),
        }
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(der)?, signed, &self.algorithms)
            .map_err(|_| Distrust::BadSignature.into())
    }
}

fn public_key(der: &[u8]) -> Result<SubjectPublicKeyInfoDer<'_>, Distrust> {
    let certificate = certificate::parse(der).ok_or(Distrust::Damaged)?;
    Ok(certificate.tbs_certificate.subject_pki.raw.into())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(Side::Server, der, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls13(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    /// None, as in Redis: some clients would hold back a certificate whose issuer is not in the list.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(Side::Client, der, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls13(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
