//! Replaces the module `setup` in a build without OpenSSL. Such a build cannot create a TLS context, and so has no TLS connections.

use crate::{ClientFiles, Connector, Context, NO_OPENSSL};
use eagle_base::config::CertificateUser;
use eagle_base::config::topic::Tls;
use std::io;

impl Context {
    pub(crate) fn load(settings: &Tls) -> Result<Context, String> {
        let directive = match settings {
            Tls { tls_port: 1.., .. } => "tls-port",
            _ if settings.tls_cluster => "tls-cluster",
            _ if settings.tls_replication => "tls-replication",
            _ => "metrics-tls",
        };
        Err(format!("Cannot use '{directive}': {NO_OPENSSL}"))
    }
}

impl ClientFiles {
    /// Always fails, because this build has no OpenSSL. The error is a message for the user.
    pub fn connector(&self) -> Result<Connector, String> {
        Err(format!("Cannot use --tls: {NO_OPENSSL}"))
    }
}

pub(crate) fn check_dates(_: &[u8]) -> io::Result<()> {
    Err(io::Error::other(NO_OPENSSL))
}

pub(crate) fn names(_: &[u8], _: CertificateUser) -> Vec<String> {
    Vec::new()
}
