//! Whether to trust a peer's certificate. OpenSSL decides that, with the settings that libssl gives it in Redis: the
//! purpose of the peer's side, the security level, and no flags. So both servers trust the same chains.

use super::authorities::Authorities;
use super::distrust::Distrust;
use super::{certificate, signature};
use openssl::error::ErrorStack;
use openssl::ssl::{SslContext, SslMethod};
use openssl::stack::Stack;
use openssl::x509::store::X509Store;
use openssl::x509::verify::X509VerifyParam;
use openssl::x509::{X509, X509PurposeId, X509StoreContext};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::fmt;
use std::sync::Arc;

/// The most certificates that a peer may send besides its own. OpenSSL follows no longer chain.
const INTERMEDIATES_MAX: usize = 101;

/// The authorities, ready to verify the certificates of either side.
pub(super) struct Trust {
    for_clients: X509Store,
    for_servers: X509Store,
}

impl Trust {
    /// `ciphers` is the value of `tls-ciphers`, which may set the security level.
    pub fn new(authorities: &Authorities, ciphers: &str) -> Result<Trust, ErrorStack> {
        let level = security_level(ciphers)?;
        let store = |purpose| {
            let mut rules = X509VerifyParam::new()?;
            rules.set_purpose(purpose)?;
            rules.set_auth_level(level);
            authorities.store(&rules)
        };
        Ok(Trust {
            for_clients: store(X509PurposeId::SSL_CLIENT)?,
            for_servers: store(X509PurposeId::SSL_SERVER)?,
        })
    }

    /// Whether peers would accept this chain only from a server (`Some(true)`), or only from a client.
    pub fn is_only_for_servers(&self, chain: &[CertificateDer<'_>]) -> Option<bool> {
        let (own, intermediates) = chain.split_first()?;
        let stores = [&self.for_servers, &self.for_clients];
        let [as_server, as_client] = stores.map(|it| verify_chain(it, own, intermediates).is_ok());
        (as_server != as_client).then_some(as_server)
    }
}

/// Shows no certificates: there may be hundreds.
impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trust").finish_non_exhaustive()
    }
}

/// How strong keys and signatures must be: the level that libssl has on this machine, or `@SECLEVEL` of the cipher list.
fn security_level(ciphers: &str) -> Result<i32, ErrorStack> {
    let mut context = SslContext::builder(SslMethod::tls())?;
    if ciphers.contains("@SECLEVEL") && !ciphers.contains('\0') {
        // The call fails if the list names no OpenSSL suite, but sets the level even then.
        let _ = context.set_cipher_list(ciphers);
    }
    Ok(context.build().security_level() as i32)
}

/// Checks the certificates of clients or of servers.
#[derive(Debug)]
pub(super) struct Verifier {
    pub trust: Arc<Trust>,
    /// Whether a client without a certificate is refused.
    pub is_required: bool,
}

/// Checks that the chain of a peer leads to an authority in `store`, and is valid now.
fn verify_chain(
    store: &X509Store,
    own: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
) -> Result<(), Distrust> {
    if intermediates.len() > INTERMEDIATES_MAX {
        return Err(Distrust::Other("the chain is too long".to_owned()));
    }
    let shown = || [own].into_iter().chain(intermediates);
    let parsed: Option<Vec<X509>> = shown().map(|der| certificate::parse(der)).collect();
    let parsed = parsed.ok_or(Distrust::Damaged)?;
    let mut untrusted = Stack::new()?;
    for certificate in &parsed {
        untrusted.push(certificate.clone())?;
    }
    let refusal = X509StoreContext::new()?.init(store, &parsed[0], &untrusted, |context| {
        Ok((!context.verify_cert()?).then(|| Distrust::found_by(context)))
    })?;
    if let Some(distrust) = refusal {
        return Err(distrust);
    }
    for (der, certificate) in shown().zip(&parsed) {
        certificate::remember(der, certificate);
    }
    Ok(())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        verify_chain(&self.trust.for_servers, der, intermediates)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls12(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls13(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature::schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    /// No issuers are listed, as in Redis: some clients would withhold a certificate whose issuer is not in the list.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        verify_chain(&self.trust.for_clients, der, intermediates)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls12(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls13(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature::schemes()
    }
}
