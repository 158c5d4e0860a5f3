//! Puts a node together from its parts.

use crate::command;
use crate::node::Node;
use crate::node::clients::Clients;
use crate::node::files::Files;
use crate::node::process::Process;
use crate::node::replication::Replication;
use crate::node::statistics::Statistics;
use crate::node::storage::Storage;
use eagle_acl::Acl;
use eagle_base::config::Live;
use eagle_cluster::Cluster;
use eagle_core::store::{Keyspace, OpenReport};
use std::sync::Arc;
use std::time::Duration;

impl Node {
    /// A node that serves `keyspace`.
    pub fn new(
        config: Live,
        process: Process,
        acl: Arc<Acl>,
        keyspace: Arc<Keyspace>,
        cluster: Option<Arc<Cluster>>,
        opened: (OpenReport, Duration),
    ) -> Node {
        Node {
            process,
            storage: Storage::new(opened),
            clients: Clients::new(acl),
            peers: Default::default(),
            replication: Replication::new(&keyspace),
            files: Files::new(&keyspace),
            scripts: eagle_script::Shared::new(config.dialect()),
            search: Default::default(),
            stats: Statistics::new(command::table().entries().len()),
            config,
            keyspace,
            cluster,
        }
    }
}
