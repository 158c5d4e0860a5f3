//! One shard for clients of Redis Sentinel.

use crate::config::Config;
use crate::config::directive::topic;
use crate::config::kind::{PORT, Password, Secret, Text, YesNo};
use eagle_core::store::DATABASES_MAX;

topic! {
    /// The view of a cluster for clients of Sentinel.
    Sentinel at sentinel;

    /// The name of the service for which this node answers as a sentinel; empty means none.
    cluster_sentinel_name: String = String::new(), "cluster-sentinel-name", Text { check: check_name }, IMMUTABLE, OWN;
    /// A port on which this node is nothing but a sentinel; 0 means none. The other ports then present a single server.
    cluster_sentinel_port: u16 = 0, "cluster-sentinel-port", PORT, IMMUTABLE, OWN;
    /// The port at which clients reach `cluster-sentinel-port`; 0 means the same.
    cluster_sentinel_announce_port: u16 = 0, "cluster-sentinel-announce-port", PORT, IMMUTABLE, OWN;
    /// The password of `cluster-sentinel-port`. Without one, that port only answers questions.
    cluster_sentinel_password: Secret = Secret::default(), "cluster-sentinel-password", Password, SENSITIVE, OWN;
    /// Whether `cluster-sentinel-port` speaks TLS, as `tls-port` does. With `port 0`, the default is yes.
    cluster_sentinel_tls: bool = false, "cluster-sentinel-tls", YesNo, IMMUTABLE, OWN;
}

impl Config {
    /// Sets the defaults that `cluster-sentinel-name` implies. Sentinel clients know nothing of slots, so the node must accept keys of
    /// different slots in one command, and offer several databases.
    pub(in crate::config) fn take_service(
        &mut self,
        given: &Config,
        is_unset: impl Fn(&str) -> bool,
    ) {
        let (sentinel, config) = (&given.sentinel, given);
        if sentinel.cluster_sentinel_name.is_empty() {
            return;
        }
        let databases = config.process.databases.clamp(16, DATABASES_MAX as u32);
        let has_only_tls = sentinel.cluster_sentinel_port != 0 && config.network.port == 0;
        let defaults = [
            ("cluster-enabled", "yes"),
            ("cluster-allow-cross-slot-keys", "yes"),
            ("cluster-databases", &databases.to_string()),
            ("cluster-replicas-vote", "yes"),
            (
                "cluster-sentinel-tls",
                if has_only_tls { "yes" } else { "no" },
            ),
        ];
        self.take(&defaults, is_unset);
    }
}

/// Fails if one of the Sentinel directives is set without another directive that it requires.
pub(in crate::config) fn check(config: &Config) -> Result<(), &'static str> {
    let sentinel = &config.sentinel;
    let (has_name, has_port) = (
        !sentinel.cluster_sentinel_name.is_empty(),
        sentinel.cluster_sentinel_port != 0,
    );
    let lack = if has_name && !config.cluster.cluster_enabled {
        "cluster-sentinel-name needs cluster-enabled yes"
    } else if has_port && !has_name {
        "cluster-sentinel-port needs cluster-sentinel-name"
    } else if has_port && sentinel.cluster_sentinel_tls && config.tls.tls_port == 0 {
        "cluster-sentinel-tls needs tls-port"
    } else {
        return Ok(());
    };
    Err(lack)
}

/// Clients split a sentinel's messages at spaces.
fn check_name(name: &str) -> Result<(), &'static str> {
    match name
        .chars()
        .any(|letter| letter.is_whitespace() || letter.is_control())
    {
        true => Err("the name of a service must not contain spaces"),
        false => Ok(()),
    }
}
