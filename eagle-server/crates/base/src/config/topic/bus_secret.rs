//! The secret that admits nodes to the cluster bus.

use crate::config::Config;
use crate::config::directive::topic;
use crate::config::kind::{Line, Password, Reject, Secret, ValueSyntax, YesNo};

/// A proof on the wire lets an eavesdropper test guesses, so a secret must be long.
const SECRET_BYTES_MIN: usize = 16;

topic! {
    /// Who may use the cluster bus.
    BusSecret at bus_secret;

    /// The secret that this node proves and accepts on the cluster bus, of 16 bytes or more. By default it is derived from the password; empty means none.
    cluster_bus_secret: Secret = Secret::default(), "cluster-bus-secret", LongSecret, SENSITIVE, OWN;
    /// A second secret that this node accepts, while the secret is being changed.
    cluster_bus_second_secret: Secret = Secret::default(), "cluster-bus-second-secret", LongSecret, SENSITIVE, OWN;
    /// With `no`, the bus also admits nodes without the secret, while the secret is being switched on or off.
    cluster_bus_secret_required: bool = true, "cluster-bus-secret-required", YesNo, OWN;
    /// With `yes`, a cluster node needs `tls-cluster` or a required secret.
    cluster_bus_port_protected_mode: bool = false, "cluster-bus-port-protected-mode", YesNo, LATER;
}

/// A secret that is long enough, or none.
struct LongSecret;

impl ValueSyntax<Secret> for LongSecret {
    fn read(&self, words: &[&[u8]], current: &Secret) -> Result<Secret, Reject> {
        let secret = Password.read(words, current)?;
        if (1..SECRET_BYTES_MIN).contains(&secret.as_bytes().len()) {
            let reason =
                format!("a secret needs at least {SECRET_BYTES_MIN} bytes; ACL GENPASS makes one");
            return Err(reason.into());
        }
        Ok(secret)
    }

    fn show(&self, value: &Secret) -> Vec<u8> {
        Password.show(value)
    }

    fn lines(&self, value: &Secret, default: &Secret) -> Vec<Line> {
        Password.lines(value, default)
    }
}

/// Fails if `cluster-bus-port-protected-mode` forbids these settings, as any host could use the bus.
pub(in crate::config) fn check_protection(config: &Config) -> Result<(), Reject> {
    let own = &config.bus_secret;
    let has_secret =
        own.cluster_bus_secret_required && !own.cluster_bus_secret.as_bytes().is_empty();
    let is_open = config.cluster.cluster_enabled && !config.tls.tls_cluster && !has_secret;
    match is_open && own.cluster_bus_port_protected_mode {
        true => Err("cluster-bus-port-protected-mode yes needs tls-cluster yes, or a required cluster-bus-secret".into()),
        false => Ok(()),
    }
}
