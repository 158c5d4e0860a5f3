//! Failover that loses no acknowledged write.

use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, OneOf, TEXT, YesNo, choices, int};

choices! {
    /// The connections whose replies wait for the synchronous replicas.
    pub enum LosslessMode {
        /// As with `yes`, while the cluster's members allow it. Waits for missing nodes have a limit.
        Auto = "auto",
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

    /// Whether replies wait until the synchronous replicas have all that the replies show. With `auto`, they do while all nodes support it.
    cluster_lossless: LosslessMode = LosslessMode::Auto, "cluster-lossless", OneOf, OWN;
    /// With `on-request`: the users whose replies wait, with spaces between them.
    cluster_lossless_users: String = String::new(), "cluster-lossless-users", TEXT, OWN;
    /// Milliseconds for which replies wait for a late replica, before it stops being synchronous.
    cluster_lossless_timeout: u64 = 1000, "cluster-lossless-timeout", int(300, INT_MAX), OWN;
    /// This node votes in elections and holds no data.
    cluster_witness: bool = false, "cluster-witness", YesNo, IMMUTABLE, OWN;
    /// With one or two shards and at least three nodes, replicas vote too, so that a primary can be replaced.
    cluster_replicas_vote: bool = false, "cluster-replicas-vote", YesNo, IMMUTABLE, OWN;
}
