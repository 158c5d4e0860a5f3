//! `eagledb cluster`: `start` runs a whole cluster on this machine, and `stop` and `restart` give it orders. `status`
//! shows any cluster, and `upgrade` restarts its nodes one by one. The commands that change its nodes and slots are in
//! `reshape`.
//!
//! Each node of a local cluster is a separate process in its own folder, exactly as if started by hand (`node`,
//! `settings`). The first run connects them, assigns replicas and distributes the slots (`form`), and records the size
//! of the cluster in the manifest. Later runs find each node's `nodes.conf` and pool. Then `supervisor` keeps the nodes
//! running, and takes the orders that come through `control`.

pub(crate) mod carried;
mod certificates;
mod control;
mod copies;
mod form;
mod manifest;
mod node;
mod port_use;
mod settings;
mod start;
mod status;
mod supervisor;
mod upgrade;

use super::outcome::{EXIT_CODES, Failure};
use super::reshape::{self, Reshape};
use super::seed::local_port;
use clap::Subcommand;
use control::Order;
use start::Start;
use status::Status;
use std::path::PathBuf;
use std::time::Duration;
use upgrade::Upgrade;

const DEFAULT_DIR: &str = "eagledb-cluster";
/// How long nodes may take to answer after their start, and to form a working cluster.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Subcommand)]
pub enum Action {
    Start(Start),
    /// Stop one node of a local cluster, or the whole cluster.
    #[command(after_help = EXIT_CODES)]
    Stop {
        /// The port of the node, or its HOST:PORT. Without it, all nodes are stopped.
        #[arg(value_parser = local_port)]
        port: Option<u16>,
        /// Kill the node with SIGKILL, to simulate a crash.
        #[arg(long, requires = "port")]
        kill: bool,
        /// The directory that was given to `cluster start`.
        #[arg(long, default_value = DEFAULT_DIR)]
        dir: PathBuf,
    },
    /// Restart a node of a local cluster, whether it is running or stopped.
    #[command(after_help = EXIT_CODES)]
    Restart {
        /// The port of the node, or its HOST:PORT.
        #[arg(value_parser = local_port)]
        port: u16,
        /// The directory that was given to `cluster start`.
        #[arg(long, default_value = DEFAULT_DIR)]
        dir: PathBuf,
    },
    /// Show a running cluster: its nodes with their load and memory, hot keys, moves, and what is wrong.
    #[command(
        after_help = "Exit code: 0 cluster_state is ok, 1 it is not or the node cannot be queried, 2 wrong command line."
    )]
    Status(Status),
    #[command(flatten)]
    Reshape(Reshape),
    Upgrade(Upgrade),
}

pub fn run(action: &Action) -> Result<(), Failure> {
    match action {
        Action::Start(start) => start.run(),
        Action::Stop { port, kill, dir } => {
            let order = match (*port, kill) {
                (None, _) => Order::StopAll,
                (Some(port), false) => Order::Stop(port),
                (Some(port), true) => Order::Kill(port),
            };
            control::give(dir, order)
        }
        Action::Restart { port, dir } => control::give(dir, Order::Restart(*port)),
        Action::Status(status) => status.run(),
        Action::Reshape(command) => reshape::run(command),
        Action::Upgrade(upgrade) => upgrade.run(),
    }
}
