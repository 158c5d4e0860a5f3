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
    /// Patterns of CONFIG GET find the directives and names that came after 7.0.
    lists_later_directives: bool = [false, true, true];

    // Clients, users and reports.

    // Scripts and functions.

    // Keys, strings and collections.

    // Streams.

    /// XINFO shows when a consumer was last given an entry: `inactive` and `active-time`.
    shows_consumer_activity: bool = [false, true, true];
    /// A consumer that asks for entries is made, and counts as seen, also if it gets none.
    sees_consumer_without_entries: bool = [false, true, true];
    /// XREADGROUP counts as a change also if it only reads what is pending.
    history_read_is_change: bool = [true, false, false];
    /// A blocked XREAD or XREADGROUP runs again when a key is ready: it replies from all its streams, with no limit of
    /// its own, and fails as a new one would if a key or group is gone.
    repeats_blocked_stream_read: bool = [false, true, true];
    /// XREAD and XREADGROUP with BLOCK are an error in a script, instead of not waiting.
    refuses_stream_block_in_scripts: bool = [true, false, false];
    /// The lag of a group includes entries that were trimmed before it read them.
    lag_counts_trimmed: bool = [false, false, true];
    /// XSETID refuses an ID below the highest one that was deleted.
    refuses_last_id_below_deleted: bool = [false, true, true];
    /// XADD `ms-*` says that the ID is too low if the millisecond has no sequence number left.
    full_sequence_is_low_id: bool = [false, true, true];
    /// XREADGROUP says why it does not take `+`, instead of calling it an invalid ID.
    explains_last_entry_to_groups: bool = [false, true, true];
    /// How the errors of XREAD and of XREADGROUP for keys without IDs name the command, and what it takes.
    unbalanced_streams: [(&'static str, &'static str); 2] = [
        [("XREAD", "ID or '$'"); 2],
        [("'xread'", "ID, '+', or '$'"), ("'xreadgroup'", "ID or '>'")],
        [("'xread'", "ID or '$'"), ("'xreadgroup'", "ID or '>'")],
    ];

    // Files, payloads and replication.

    // Clusters.
}
