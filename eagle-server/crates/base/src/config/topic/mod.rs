//! All directives by topic. Each file declares the typed fields, their defaults and their rows of the table.

mod clients;
mod cluster;
mod debug;
mod encoding;
mod inert;
mod memory;
mod monitoring;
mod network;
mod persistence;
mod pool;
mod process;
mod replication;
mod security;
mod tls;

pub use clients::Clients;
pub use cluster::{Cluster, EndpointType, ProxyScope, Routing, RoutingClient};
pub use debug::{Debug, PropagationError};
pub use encoding::Encoding;
pub use inert::Inert;
pub use memory::{EvictionPolicy, Memory};
pub use monitoring::{Monitoring, ShowKeys};
pub use network::Network;
pub use persistence::{Fsync, Persistence, VersionCheck};
pub use pool::{POOL_NAME, Pool, PoolLog, SNAPSHOT_NAME, pool_beside};
pub use process::{
    Assignment, LogFormat, LogLevel, LogTime, OomScoreAdjust, Process, Supervision, SyslogFacility,
};
pub use replication::{DisklessLoad, OldestRedis, Replication, SanitizeDump};
pub use security::{Permission, PubsubDefault, Security};
pub use tls::{CertificateUser, ClientCertificates, MetricsTls, Tls};

use super::directive::Directive;

/// The rows of every topic.
pub(super) static ALL: &[&[Directive]] = &[
    network::ROWS,
    clients::ROWS,
    tls::ROWS,
    security::ROWS,
    process::ROWS,
    memory::ROWS,
    pool::ROWS,
    persistence::ROWS,
    replication::ROWS,
    cluster::ROWS,
    encoding::ROWS,
    monitoring::ROWS,
    debug::ROWS,
    inert::ROWS,
];
