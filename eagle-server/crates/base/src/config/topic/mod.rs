//! All directives by topic. Each file declares the typed fields, their defaults and their rows of the table.
//!
//! A new directive is one line at the end of its topic's block.

pub mod archive;
pub mod budget;
pub mod bus_secret;
mod clients;
mod cluster;
mod debug;
mod encoding;
pub mod filters;
pub mod forming;
pub mod heartbeats;
mod inert;
pub mod lossless;
mod memory;
mod monitoring;
pub mod moves;
mod network;
mod persistence;
mod pool;
pub mod preset;
mod process;
pub mod rebalancing;
mod replication;
pub mod search;
mod security;
pub mod sentinel;
pub mod series;
pub mod sharing;
mod tls;

pub use clients::Clients;
pub use cluster::{Cluster, EndpointType, ProxyScope, Routing, RoutingClient};
pub use debug::{Debug, PropagationError};
pub use encoding::Encoding;
pub use inert::Inert;
pub use memory::{EvictionPolicy, Memory, Policy, StringCompression};
pub use monitoring::{Monitoring, ShowKeys};
pub use network::Network;
pub use persistence::{Fsync, Persistence, VersionCheck};
pub use pool::{POOL_NAME, Pool, PoolLog, SNAPSHOT_NAME, pool_beside};
pub use process::{
    Assignment, LogFormat, LogLevel, LogTime, OomScoreAdjust, Process, Supervision, SyslogFacility,
};
pub use replication::{DisklessLoad, OldestRedis, Replication, SanitizeDump, SyncLoad};
pub use security::{Permission, PubsubDefault, Security};
pub use tls::{CertificateUser, ClientCertificates, MetricsTls, Tls};

use super::directive::Directive;

macro_rules! topics {
    ($($topic:ident)+) => {
        /// The values that [`Config`](super::Config) has no field for. This type is not released, so all its topics can grow.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct Added { $(pub $topic: $topic::Added,)+ }

        /// The rows of every topic: those for `Config`, and those for [`Added`].
        pub(super) static ALL: &[(&[Directive], &[Directive])] = &[$(($topic::CONFIG_ROWS, $topic::ROWS),)+];
    };
}

topics! {
    network clients tls security process memory pool persistence replication cluster encoding monitoring debug inert
    budget bus_secret filters forming heartbeats lossless moves rebalancing series search sharing archive sentinel preset
}
