//! The context in force. A connection takes it once, for its handshake, so a change concerns only new connections.

use super::context::Context;
use super::stream::{Acceptor, Connector};
use crate::config::{Change, Config, Live, Reject};
use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use std::sync::Arc;

/// The directives that a context is made from, or that decide whether there is one.
const DIRECTIVES: &[&str] = &[
    "tls-port",
    "tls-cluster",
    "tls-replication",
    "tls-auth-clients",
    "tls-cert-file",
    "tls-key-file",
    "tls-key-file-pass",
    "tls-client-cert-file",
    "tls-client-key-file",
    "tls-client-key-file-pass",
    "tls-ca-cert-file",
    "tls-ca-cert-dir",
    "tls-protocols",
    "tls-ciphers",
    "tls-ciphersuites",
    "tls-prefer-server-ciphers",
    "tls-session-caching",
    "tls-session-cache-size",
    "tls-session-cache-timeout",
];

/// TLS of a running server. By default it is off.
#[derive(Default)]
pub struct LiveTls {
    /// `None` while nothing speaks TLS. Then the files are not read, and need not exist.
    context: ArcSwapOption<Context>,
    /// The context before the last CONFIG SET, in case that is undone.
    replaced: Mutex<Option<Arc<Context>>>,
}

impl LiveTls {
    /// Loads the context if the configuration needs one, and follows CONFIG SET from now on. Call it before other parts
    /// add their hooks for `tls-*` directives: those then find the new context in force. The error is a line for the log.
    pub fn start(config: &Live) -> Result<Arc<LiveTls>, String> {
        let tls = Arc::new(LiveTls::default());
        tls.context.store(load(&config.load())?);
        let following = tls.clone();
        config.on_apply(DIRECTIVES, move |change| following.apply(change));
        Ok(tls)
    }

    /// The context in force, if anything speaks TLS.
    pub fn context(&self) -> Option<Arc<Context>> {
        self.context.load_full()
    }

    /// For connections to the TLS port. `None` only if TLS has just been turned off.
    pub fn client_acceptor(&self) -> Option<Acceptor> {
        Some(self.context()?.for_clients.clone())
    }

    /// For connections to the cluster bus, if `tls-cluster` is set. The peer must show a certificate.
    pub fn bus_acceptor(&self) -> Option<Acceptor> {
        let context = self.context().filter(|c| c.settings.tls_cluster)?;
        Some(context.for_bus.clone())
    }

    /// For connections to other nodes of the cluster, and those of MIGRATE, if `tls-cluster` is set.
    pub fn cluster_connector(&self) -> Option<Connector> {
        let context = self.context().filter(|c| c.settings.tls_cluster)?;
        Some(context.connector.clone())
    }

    /// For the connection to the primary, if `tls-replication` is set.
    pub fn replication_connector(&self) -> Option<Connector> {
        let context = self.context().filter(|c| c.settings.tls_replication)?;
        Some(context.connector.clone())
    }

    fn apply(&self, change: &Change<'_>) -> Result<(), Reject> {
        let mut replaced = self.replaced.lock();
        if change.is_undo {
            // Not from the files: they may have changed or gone since.
            self.context.store(replaced.take());
            return Ok(());
        }
        let context = load(change.new).map_err(|error| {
            tracing::warn!("{error}");
            Reject::from("Unable to update TLS configuration. Check server logs.")
        })?;
        *replaced = self.context.swap(context);
        Ok(())
    }
}

fn load(config: &Config) -> Result<Option<Arc<Context>>, String> {
    let settings = &config.tls;
    if settings.tls_port == 0 && !settings.tls_cluster && !settings.tls_replication {
        return Ok(None);
    }
    let context = Context::load(settings)?;
    for note in &context.notes {
        tracing::warn!("TLS: {note}");
    }
    Ok(Some(Arc::new(context)))
}
