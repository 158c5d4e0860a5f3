//! Failover that loses no acknowledged write.

use crate::config::directive::topic;
use crate::config::kind::YesNo;

topic! {
    /// Synchronous replication within a shard.
    Lossless at added.lossless;

    /// This node votes in elections and holds no data.
    cluster_witness: bool = false, "cluster-witness", YesNo, IMMUTABLE, OWN;
}
