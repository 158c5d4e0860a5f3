//! A context: all that the `tls-*` directives and their files say, ready for handshakes. It never changes; a new one
//! replaces it.

use super::authorities::{self, Authority};
use super::certificate::{Identity, Summary};
use super::resumption;
use super::stream::{Acceptor, Connector};
use super::suites::Offer;
use super::verify::Verifier;
use crate::config::topic::Tls;
use crate::config::{ClientCertificates, Secret};
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Certificates, authorities and suites, for both sides of a connection.
pub struct Context {
    /// What it was made from.
    pub(super) settings: Tls,
    /// For clients, by `tls-auth-clients`.
    pub(super) for_clients: Acceptor,
    /// For other nodes, which must show a certificate.
    pub(super) for_bus: Acceptor,
    pub(super) connector: Connector,
    /// What was asked for and is not offered, for the log.
    pub(super) notes: Vec<String>,
    /// Of the certificate in `tls-cert-file` that expires first.
    pub server_certificate: Summary,
    /// The same for `tls-client-cert-file`, if that is set.
    pub client_certificate: Option<Summary>,
    /// The same for the authorities, if there are any.
    pub authority: Option<Summary>,
}

impl Context {
    /// Reads the files. The error is a line for the log.
    pub(super) fn load(settings: &Tls) -> Result<Context, String> {
        let cert_file = path(&settings.tls_cert_file).ok_or("No tls-cert-file configured!")?;
        let key_file = path(&settings.tls_key_file).ok_or("No tls-key-file configured!")?;
        let (ca_file, ca_dir) = (&settings.tls_ca_cert_file, &settings.tls_ca_cert_dir);
        let verifies = settings.tls_auth_clients != ClientCertificates::Ignored
            || settings.tls_cluster
            || settings.tls_replication;
        if verifies && ca_file.is_empty() && ca_dir.is_empty() {
            return Err(
                "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when tls-cluster, tls-replication or \
                 tls-auth-clients are enabled!"
                    .to_owned(),
            );
        }
        let offer = Offer::of(settings)?;
        let server = Identity::read(cert_file, key_file, settings.tls_key_file_pass.as_bytes())?;
        let client = identity_if_any(
            path(&settings.tls_client_cert_file),
            path(&settings.tls_client_key_file),
            &settings.tls_client_key_file_pass,
        )?;
        let parts = Parts::new(offer, authorities::read(path(ca_file), path(ca_dir))?);

        let mut for_clients = parts.server(&server, settings.tls_auth_clients)?;
        for_clients.ignore_client_order = settings.tls_prefer_server_ciphers;
        // The records of clients are encrypted outside of the connection that made the handshake.
        for_clients.enable_secret_extraction = true;
        resumption::allow(&mut for_clients, settings).map_err(not_configured)?;
        let mut for_bus = parts.server(&server, ClientCertificates::Required)?;
        for_bus.ignore_client_order = settings.tls_prefer_server_ciphers;
        resumption::forbid(&mut for_bus);
        let authorities = parts.authorities.iter().map(|known| &known.summary);
        Ok(Context {
            settings: settings.clone(),
            for_clients: Acceptor(Arc::new(for_clients)),
            for_bus: Acceptor(Arc::new(for_bus)),
            connector: parts.connector(client.as_ref().or(Some(&server)))?,
            server_certificate: server.summary,
            client_certificate: client.map(|client| client.summary),
            authority: authorities.min_by_key(|summary| summary.ends_at_s).cloned(),
            notes: parts.offer.notes,
        })
    }
}

/// The files of a client that is not a server, as `redis-cli` takes them.
#[derive(Clone, Debug, Default)]
pub struct ClientFiles {
    /// Authorities. This or `ca_dir` is needed.
    pub ca_file: Option<PathBuf>,
    /// A folder of authorities.
    pub ca_dir: Option<PathBuf>,
    /// The client's certificate and its chain, for servers that ask for one.
    pub cert_file: Option<PathBuf>,
    /// The key of `cert_file`.
    pub key_file: Option<PathBuf>,
    /// Empty if the key is not encrypted.
    pub key_pass: Secret,
}

impl ClientFiles {
    /// Reads the files. The error is a line for the user.
    pub fn connector(&self) -> Result<Connector, String> {
        let authorities = authorities::read(self.ca_file.as_deref(), self.ca_dir.as_deref())?;
        if authorities.is_empty() {
            return Err("TLS needs the certificate of an authority to verify servers".to_owned());
        }
        let (cert_file, key_file) = (self.cert_file.as_deref(), self.key_file.as_deref());
        if cert_file.is_some() != key_file.is_some() {
            return Err("A client's certificate and its key must be given together".to_owned());
        }
        let identity = identity_if_any(cert_file, key_file, &self.key_pass)?;
        Parts::new(Offer::of(&Tls::default())?, authorities).connector(identity.as_ref())
    }
}

/// What both sides of a connection are made from.
struct Parts {
    offer: Offer,
    provider: Arc<CryptoProvider>,
    authorities: Arc<[Authority]>,
}

impl Parts {
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange; aws-lc has, and takes minutes to build"
    )]
    fn new(offer: Offer, authorities: Vec<Authority>) -> Parts {
        let provider = CryptoProvider {
            cipher_suites: offer.suites.clone(),
            ..ring::default_provider()
        };
        Parts {
            offer,
            provider: Arc::new(provider),
            authorities: authorities.into(),
        }
    }

    fn verifier(&self, is_required: bool) -> Arc<Verifier> {
        Arc::new(Verifier {
            authorities: self.authorities.clone(),
            algorithms: self.provider.signature_verification_algorithms,
            is_required,
        })
    }

    fn server(&self, own: &Identity, clients: ClientCertificates) -> Result<ServerConfig, String> {
        let builder = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.offer.versions)
            .map_err(not_configured)?;
        let builder = match clients {
            ClientCertificates::Ignored => builder.with_no_client_auth(),
            ClientCertificates::Optional => builder.with_client_cert_verifier(self.verifier(false)),
            ClientCertificates::Required => builder.with_client_cert_verifier(self.verifier(true)),
        };
        Ok(builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own.key.clone()))))
    }

    fn connector(&self, own: Option<&Identity>) -> Result<Connector, String> {
        let builder = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.offer.versions)
            .map_err(not_configured)?
            .dangerous()
            .with_custom_certificate_verifier(self.verifier(true));
        let mut config = match own.map(|own| SingleCertAndKey::from(own.key.clone())) {
            Some(key) => builder.with_client_cert_resolver(Arc::new(key)),
            None => builder.with_no_client_auth(),
        };
        // Links live long. And rustls keeps sessions by host, which does not tell the nodes of one machine apart.
        config.resumption = Resumption::disabled();
        Ok(Connector(Arc::new(config)))
    }
}

/// As in Redis, a certificate without a key, or a key without a certificate, is ignored.
fn identity_if_any(
    cert_file: Option<&Path>,
    key_file: Option<&Path>,
    pass: &Secret,
) -> Result<Option<Identity>, String> {
    let files = cert_file.zip(key_file);
    let read = files.map(|(cert, key)| Identity::read(cert, key, pass.as_bytes()));
    read.transpose()
}

/// The path in a directive; `None` if it is not set.
pub(super) fn path(value: &str) -> Option<&Path> {
    (!value.is_empty()).then(|| Path::new(value))
}

fn not_configured(error: rustls::Error) -> String {
    format!("Failed to configure TLS: {error}")
}
