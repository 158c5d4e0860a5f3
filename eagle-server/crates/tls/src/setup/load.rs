//! Builds the rustls configurations from the TLS directives and the files that they name.

use super::authorities::Authorities;
use super::certificate::Identity;
use super::resumption;
use super::suites::Offer;
use super::verify::{Trust, Verifier};
use crate::context::{ClientFiles, Context, path};
use crate::renewal::Stamp;
use crate::stream::{Acceptor, Connector};
use eagle_base::config::topic::Tls;
use eagle_base::config::{ClientCertificates, MetricsTls, Secret};
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

impl Context {
    /// Reads the certificate and key files that `settings` name, and builds the server's TLS context. The error is a message for the log.
    pub(crate) fn load(settings: &Tls) -> Result<Context, String> {
        let settings = &with_whole_paths(settings);
        let stamp = Stamp::of(settings);
        let cert_file = path(&settings.tls_cert_file).ok_or("No tls-cert-file configured!")?;
        let key_file = path(&settings.tls_key_file).ok_or("No tls-key-file configured!")?;
        let (ca_file, ca_dir) = (&settings.tls_ca_cert_file, &settings.tls_ca_cert_dir);
        let has_clients = settings.tls_port != 0;
        let verifies = (has_clients && settings.tls_auth_clients != ClientCertificates::Ignored)
            || settings.tls_cluster
            || settings.tls_replication;
        if verifies && ca_file.is_empty() && ca_dir.is_empty() {
            return Err(
                "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when tls-cluster, tls-replication or \
                 tls-auth-clients are enabled!"
                    .to_owned(),
            );
        }
        if settings.metrics_tls == MetricsTls::Mutual && ca_file.is_empty() && ca_dir.is_empty() {
            return Err(
                "'metrics-tls mutual' needs tls-ca-cert-file or tls-ca-cert-dir".to_owned(),
            );
        }
        let offer = Offer::of(settings)?;
        let authorities = Authorities::read(path(ca_file), path(ca_dir))?;
        let pass = settings.tls_key_file_pass.as_bytes();
        let server = Identity::read(cert_file, key_file, pass, &authorities)?;
        let client = identity_if_any(
            path(&settings.tls_client_cert_file),
            path(&settings.tls_client_key_file),
            &settings.tls_client_key_file_pass,
            &authorities,
        )?;
        let parts = Parts::new(offer, &authorities, &settings.tls_ciphers)?;

        let serve = |clients| parts.server(&server, clients, settings.tls_prefer_server_ciphers);
        let acceptor = |config| Acceptor(Arc::new(config));
        let mut for_clients = serve(settings.tls_auth_clients)?;
        // The client port encrypts its records outside of the rustls connection, so it needs the secrets of the
        // handshake.
        for_clients.enable_secret_extraction = true;
        resumption::allow(&mut for_clients, settings).map_err(not_configured)?;
        let for_bus = acceptor(serve(ClientCertificates::Required)?);
        let for_metrics = match settings.metrics_tls {
            MetricsTls::No => None,
            MetricsTls::Yes => Some(acceptor(serve(ClientCertificates::Ignored)?)),
            MetricsTls::Mutual => Some(for_bus.clone()),
        };
        let mut notes = parts.offer.notes.clone();
        notes.extend(authorities.note_missing_root());
        let is_only_for_servers = |own: &Identity| parts.trust.is_only_for_servers(&own.key.cert);
        let outgoing = client.as_ref().unwrap_or(&server);
        let has_links = settings.tls_cluster || settings.tls_replication;
        let misuse = if has_links && is_only_for_servers(outgoing) == Some(true) {
            Some(format!(
                "the certificate '{}' is valid only for servers, so other nodes refuse this node's connections. Use one that is valid for \
                 clients too, or set tls-client-cert-file",
                outgoing.summary.subject
            ))
        } else {
            (is_only_for_servers(&server) == Some(false)).then(|| {
                let subject = &server.summary.subject;
                format!("the certificate '{subject}' is valid only for clients, so clients and other nodes refuse this server")
            })
        };
        notes.extend(misuse.clone());
        Ok(Context {
            settings: settings.clone(),
            stamp,
            for_clients: acceptor(for_clients),
            for_bus,
            for_metrics,
            connector: parts.connector(Some(outgoing))?,
            server_certificate: server.summary,
            client_certificate: client.map(|client| client.summary),
            authority: authorities.first_to_expire(),
            notes,
            misuse,
        })
    }
}

/// Makes all paths absolute, so that the files are still found after CONFIG SET `dir`.
fn with_whole_paths(settings: &Tls) -> Tls {
    let mut settings = settings.clone();
    for name in [
        &mut settings.tls_cert_file,
        &mut settings.tls_key_file,
        &mut settings.tls_client_cert_file,
        &mut settings.tls_client_key_file,
        &mut settings.tls_ca_cert_file,
        &mut settings.tls_ca_cert_dir,
    ] {
        let whole = std::path::absolute(&*name).map(|path| path.into_os_string().into_string());
        if let Ok(Ok(whole)) = whole {
            *name = whole;
        }
    }
    settings
}

impl ClientFiles {
    /// Reads the certificate and key files, and builds a connector for a TLS client. The error is a message for the user.
    pub fn connector(&self) -> Result<Connector, String> {
        let authorities = Authorities::read(self.ca_file.as_deref(), self.ca_dir.as_deref())?;
        if authorities.is_empty() {
            return Err("TLS needs the certificate of an authority to verify servers".to_owned());
        }
        let (cert_file, key_file) = (self.cert_file.as_deref(), self.key_file.as_deref());
        if cert_file.is_some() != key_file.is_some() {
            return Err("A client's certificate and its key must be given together".to_owned());
        }
        let identity = identity_if_any(cert_file, key_file, &self.key_pass, &authorities)?;
        Parts::new(Offer::of(&Tls::default())?, &authorities, "")?.connector(identity.as_ref())
    }
}

/// The parts that the server and client configurations share.
struct Parts {
    offer: Offer,
    provider: Arc<CryptoProvider>,
    trust: Arc<Trust>,
}

impl Parts {
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange; aws-lc has, and takes minutes to build"
    )]
    fn new(offer: Offer, authorities: &Authorities, ciphers: &str) -> Result<Parts, String> {
        let provider = CryptoProvider {
            cipher_suites: offer.suites.clone(),
            ..ring::default_provider()
        };
        Ok(Parts {
            offer,
            provider: Arc::new(provider),
            trust: Arc::new(Trust::new(authorities, ciphers).map_err(not_configured)?),
        })
    }

    fn verifier(&self, is_required: bool) -> Arc<Verifier> {
        Arc::new(Verifier {
            trust: self.trust.clone(),
            is_required,
        })
    }

    /// A server configuration without session resumption.
    fn server(
        &self,
        own: &Identity,
        clients: ClientCertificates,
        prefers_own_order: bool,
    ) -> Result<ServerConfig, String> {
        let builder = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.offer.versions)
            .map_err(not_configured)?;
        let builder = match clients {
            ClientCertificates::Ignored => builder.with_no_client_auth(),
            ClientCertificates::Optional => builder.with_client_cert_verifier(self.verifier(false)),
            ClientCertificates::Required => builder.with_client_cert_verifier(self.verifier(true)),
        };
        let key = SingleCertAndKey::from(own.key.clone());
        let mut config = builder.with_cert_resolver(Arc::new(key));
        config.ignore_client_order = prefers_own_order;
        resumption::forbid(&mut config);
        Ok(config)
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
        // Turn session resumption off. Links between nodes are long-lived, and rustls stores sessions by host, so it could not tell the
        // nodes of one machine apart.
        config.resumption = Resumption::disabled();
        Ok(Connector(Arc::new(config)))
    }
}

/// Reads a certificate and its key if both files are given. As in Redis, a certificate without a key, or a key without a certificate, is
/// ignored.
fn identity_if_any(
    cert_file: Option<&Path>,
    key_file: Option<&Path>,
    pass: &Secret,
    authorities: &Authorities,
) -> Result<Option<Identity>, String> {
    let files = cert_file.zip(key_file);
    let read = files.map(|(cert, key)| Identity::read(cert, key, pass.as_bytes(), authorities));
    read.transpose()
}

fn not_configured(error: impl Display) -> String {
    format!("Failed to configure TLS: {error}")
}
