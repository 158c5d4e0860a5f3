//! One shard for clients of Redis Sentinel.

use crate::config::directive::topic;
use crate::config::kind::Text;

topic! {
    /// The view of a cluster for clients of Sentinel.
    Sentinel at sentinel;

    /// The name of the service for which this node answers as a sentinel; empty means none.
    cluster_sentinel_name: String = String::new(), "cluster-sentinel-name", Text { check: check_name }, IMMUTABLE, OWN;
}

/// The defaults with a service's name. Its clients know nothing of slots.
pub(in crate::config) const DEFAULTS: &[(&str, &str)] = &[
    ("cluster-enabled", "yes"),
    ("cluster-allow-cross-slot-keys", "yes"),
    ("cluster-databases", "16"),
    ("cluster-replicas-vote", "yes"),
];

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
