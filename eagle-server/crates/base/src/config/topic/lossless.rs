//! Failover that loses no acknowledged write.

use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, OneOf, Reject, TEXT, ValueSyntax, YesNo, choices, int};

choices! {
    /// The connections whose replies wait for the synchronous replicas.
    pub enum LosslessMode {
        /// None: the shard has no synchronous replicas.
        No = "no",
        /// All, except those that have sent `CLIENT LOSSLESS OFF`.
        Yes = "yes",
        /// Those that have sent `CLIENT LOSSLESS ON`, and those of the users in `cluster-lossless-users`.
        OnRequest = "on-request",
    }
}

topic! {
    /// Synchronous replication within a shard.
    Lossless at lossless;

    /// Whether replies wait until the synchronous replicas have all that the replies show. Without it, a node follows its shard.
    cluster_lossless: Option<LosslessMode> = None, "cluster-lossless", IfNamed, OWN;
    /// With `on-request`: the users whose replies wait, with spaces between them.
    cluster_lossless_users: String = String::new(), "cluster-lossless-users", TEXT, OWN;
    /// Milliseconds for which replies wait for a late replica, before it stops being synchronous.
    cluster_lossless_timeout: u64 = 1000, "cluster-lossless-timeout", int(300, INT_MAX), OWN;
    /// This node votes in elections and holds no data.
    cluster_witness: bool = false, "cluster-witness", YesNo, IMMUTABLE, OWN;
    /// With one or two shards and at least three nodes, replicas vote too, so that a primary can be replaced.
    cluster_replicas_vote: bool = false, "cluster-replicas-vote", YesNo, IMMUTABLE, OWN;
}

/// Parses and shows `cluster-lossless`. It distinguishes an explicit `no`, which turns lossless failover off, from the unset directive,
/// which CONFIG GET also shows as `no`.
struct IfNamed;

impl ValueSyntax<Option<LosslessMode>> for IfNamed {
    fn read(
        &self,
        words: &[&[u8]],
        _: &Option<LosslessMode>,
    ) -> Result<Option<LosslessMode>, Reject> {
        OneOf.read(words, &LosslessMode::No).map(Some)
    }

    fn show(&self, value: &Option<LosslessMode>) -> Vec<u8> {
        OneOf.show(&value.unwrap_or(LosslessMode::No))
    }
}
