//! The command lines.

use crate::access::{Access, LongHelp};
use crate::address::Address;
use crate::seed::{ClusterSeed, SeedOptions};
use clap::{Args, Subcommand, ValueEnum, value_parser};
use eagle_cluster::NodeId;
use std::fmt;
use std::str::FromStr;

const EXIT_CODES: &str =
    "Exit code: 0 done, 1 failed, 2 wrong command line, 3 plan declined, 130 interrupted.";

#[derive(Subcommand)]
pub(crate) enum Reshape {
    /// Create a cluster from running, empty nodes.
    ///
    /// The primaries are spread over zones and machines, and each gets an equal range of slots. Replicas are placed
    /// away from their primary's zone and machine. If the command is interrupted, run it again.
    #[command(disable_help_flag = true, after_help = format!(
        "Example: eagledb cluster create db{{1,2,3,4,5,6}}:6379 --replicas 1\n{EXIT_CODES}"
    ))]
    Create {
        /// The nodes, each started with cluster-enabled.
        #[arg(value_name = "HOST:PORT", value_delimiter = ',', required = true)]
        nodes: Vec<Address>,
        /// The number of replicas for each primary.
        #[arg(long, value_name = "N", default_value_t = 0)]
        replicas: u8,
        #[command(flatten)]
        options: Options,
    },
    /// Add running, empty nodes to a cluster, as new shards or as replicas.
    ///
    /// New shards get their replicas first, and then their share of the slots, while clients keep working. If the
    /// command is interrupted, run it again.
    #[command(disable_help_flag = true, after_help = format!(
        "Example: eagledb cluster add db7:6379 db8:6379 --host db1 --port 6379\n{EXIT_CODES}"
    ))]
    Add {
        /// The new nodes, each started with cluster-enabled.
        #[arg(value_name = "HOST:PORT", value_delimiter = ',', required = true)]
        nodes: Vec<Address>,
        #[command(flatten)]
        seed: SeedOptions,
        /// The number of new shards; the other nodes become replicas. By default, the new shards have as many nodes as
        /// the present ones.
        #[arg(long, value_name = "N")]
        shards: Option<usize>,
        /// Leave the present replicas with their primaries, even if they are placed badly.
        #[arg(long)]
        keep_replicas: bool,
        #[command(flatten)]
        weighing: Weighing,
        #[command(flatten)]
        options: Options,
    },
    /// Remove nodes from a cluster.
    ///
    /// To remove a shard, name all its nodes: its slots move to the other shards. If you name a primary but not its
    /// replica, the replica takes over. Removed nodes are reset, and keep running. If the command is interrupted, run it
    /// again.
    #[command(disable_help_flag = true, after_help = format!(
        "Example: eagledb cluster remove db7:6379 db8:6379 --host db1 --port 6379\n{EXIT_CODES}"
    ))]
    Remove {
        /// The nodes, each as HOST:PORT or by its ID. They may be dead.
        #[arg(value_name = "NODE", value_delimiter = ',', required = true)]
        nodes: Vec<Name>,
        #[command(flatten)]
        seed: SeedOptions,
        #[command(flatten)]
        weighing: Weighing,
        #[command(flatten)]
        options: Options,
    },
    /// Replace nodes of a cluster, dead or running, with empty nodes.
    ///
    /// A running node is removed once its successor has its data and its role. The successor of a dead node becomes a
    /// replica of the shard that has the fewest. If the command is interrupted, run it again.
    #[command(disable_help_flag = true, after_help = format!(
        "Example: eagledb cluster replace db3:6379 --with db9:6379 --host db1 --port 6379\n{EXIT_CODES}"
    ))]
    Replace {
        /// The old nodes, each as HOST:PORT or by its ID.
        #[arg(value_name = "NODE", value_delimiter = ',', required = true)]
        nodes: Vec<Name>,
        /// A new node for each old node, in the same order.
        #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', num_args = 1.., required = true)]
        with: Vec<Address>,
        #[command(flatten)]
        seed: SeedOptions,
        #[command(flatten)]
        options: Options,
    },
    /// Grow or shrink a cluster to exactly these nodes, in shards of equal size.
    ///
    /// The nodes may be empty, or have any role in the cluster, as those that cluster-form has joined. Shards are added or
    /// drained, and get equal shares of the slots. All other nodes are removed and reset, except witnesses. If the command
    /// is interrupted, run it again.
    #[command(disable_help_flag = true, after_help = format!(
        "Example: eagledb cluster scale db{{1..8}}:6379 --replicas 1 --host db1 --port 6379\n{EXIT_CODES}"
    ))]
    Scale {
        /// All nodes that the cluster is to have.
        #[arg(value_name = "HOST:PORT", value_delimiter = ',', required = true)]
        nodes: Vec<Address>,
        /// The number of replicas for each primary.
        #[arg(long, value_name = "N")]
        replicas: u8,
        #[command(flatten)]
        seed: SeedOptions,
        #[command(flatten)]
        weighing: Weighing,
        #[command(flatten)]
        options: Options,
    },
    /// Even out the slots and the replicas of a cluster.
    ///
    /// Slots move until all primaries have the same share, and hot slots are apart. Replicas move until all shards
    /// have equally many, away from their primary's zone and machine. If the command is interrupted, run it again.
    #[command(disable_help_flag = true, after_help = format!(
        "Example: eagledb cluster rebalance --by load --dry-run --host db1 --port 6379\n{EXIT_CODES}"
    ))]
    Rebalance {
        #[command(flatten)]
        seed: ClusterSeed,
        /// Leave the replicas with their primaries, even if they are placed badly.
        #[arg(long)]
        keep_replicas: bool,
        #[command(flatten)]
        weighing: Weighing,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(Args)]
pub(crate) struct Weighing {
    /// What the shards get equal shares of: the number of slots, the estimated size of the keys, or the CPU time of
    /// commands. `load` needs cluster-slot-stats-enabled on all primaries.
    #[arg(long, value_name = "MEASURE", value_enum, default_value_t = Measure::Slots)]
    pub by: Measure,
    /// With --by bytes or load: how far a shard may be from an even share before slots move.
    #[arg(long, value_name = "PERCENT", default_value_t = 10, value_parser = value_parser!(u8).range(1..=50))]
    pub tolerance: u8,
    /// With --by load: how long the load is measured.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = value_parser!(u16).range(1..))]
    pub measure_for: u16,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Measure {
    Slots,
    Bytes,
    Load,
}

#[derive(Args)]
pub(crate) struct Options {
    /// Show the plan, and change nothing.
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Carry out the plan without asking.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    help: LongHelp,
    #[command(flatten)]
    pub access: Access,
}

/// How the operator names a node of the cluster.
#[derive(Clone)]
pub(crate) enum Name {
    Id(NodeId),
    Address(Address),
}

impl FromStr for Name {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Name, &'static str> {
        let address = || text.parse().map(Name::Address);
        NodeId::parse(text.as_bytes()).map_or_else(address, |id| Ok(Name::Id(id)))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Name::Id(id) => id.fmt(f),
            Name::Address(address) => address.fmt(f),
        }
    }
}
