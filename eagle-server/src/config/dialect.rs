//! As which server EagleDB answers, and the one table of the places where those servers differ.
//!
//! A command or an option that any of them has is there in every dialect, and so is the mending of a fault. The table holds only
//! what cannot be had at once: one request, two answers. A handler reads a row ([`Config::manners`](super::Config::manners)) and
//! never asks which dialect is in force.

use super::kind::choices;

choices! {
    /// The server whose answers are given.
    pub enum Dialect {
        Redis70 = "redis-7.0",
        Redis80 = "redis-8.0",
        Valkey91 = "valkey-9.1",
    }
}

/// Makes [`Manners`] of rows `name: Type = [Redis 7.0, Redis 8.0, Valkey 9.1];`.
macro_rules! differences {
    ($($(#[$doc:meta])* $name:ident: $type:ty = [$redis70:expr, $redis80:expr, $valkey91:expr $(,)?];)+) => {
        /// One dialect's column of the table.
        #[derive(Debug)]
        pub struct Manners {
            $($(#[$doc])* pub $name: $type,)+
        }

        static COLUMNS: [Manners; 3] = [
            Manners { $($name: $redis70,)+ },
            Manners { $($name: $redis80,)+ },
            Manners { $($name: $valkey91,)+ },
        ];
    };
}

impl Dialect {
    /// What this dialect does where they differ.
    #[inline]
    pub fn manners(self) -> &'static Manners {
        &COLUMNS[self as usize]
    }
}

differences! {
    // What the server says of itself.

    /// `redis_version` in INFO.
    redis_version: &'static str = ["7.0.15", "8.0.6", "7.2.4"];

    // Clients, users and reports.

    // Scripts and functions.

    // Keys, strings and collections.

    // Streams.

    // Files, payloads and replication.

    // Clusters.

    /// CLUSTER INFO also counts the nodes that are suspected or have failed.
    counts_failed_nodes: bool = [false, false, true];
    /// CLUSTER SHARDS has the `id` of each shard.
    names_shards: bool = [false, false, true];
}
