//! As which server EagleDB answers, and the one table of the places where those servers differ.
//!
//! A command or an option that any of them has is there in every dialect, and so is the mending of a fault. The table holds only
//! what cannot be had at once: one request, two answers. A handler reads a row ([`Config::manners`](super::Config::manners)) and
//! never asks which dialect is in force.

use super::kind::choices;
use eagle_core::text::double::DoubleForm;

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

    /// How scores are printed, in replies and for DEBUG DIGEST.
    double_form: DoubleForm = [DoubleForm::Long, DoubleForm::Short, DoubleForm::Short];
    /// Coordinates are printed like scores, not with 17 decimals.
    prints_coordinates_as_scores: bool = [false, true, false];
    /// OBJECT ENCODING calls short lists and small sets `listpack`.
    names_small_collections_listpack: bool = [false, true, true];
    /// OBJECT ENCODING of a small hash whose fields may expire.
    timed_hash_encoding: &'static str = ["listpackex", "listpackex", "hashtable"];
    /// A string is `embstr` if it takes at most so many bytes with its key and expiry; `None`: if it has at most 44.
    embedded_entry_bytes_max: Option<usize> = [None, None, Some(128)];
    /// OBJECT REFCOUNT says that small integers are shared.
    shares_small_integers: bool = [true, true, false];
    /// A key or field that is given a time in the past has expired: it is counted so, and the event says so. Else it
    /// was deleted, and SET stores such a key.
    past_time_expires: bool = [false, false, true];
    /// Replicas get a SET whose only option is PXAT as it was written.
    set_with_unix_time_is_kept: bool = [false, true, true];
    /// GETEX checks its time before it looks for the key.
    getex_checks_time_first: bool = [false, false, true];
    /// The errors of MSETEX for a wrong number of keys, and for too few arguments.
    msetex_errors: [&'static str; 2] = [
        ["ERR invalid numkeys value", "ERR wrong number of key-value pairs"],
        ["ERR invalid numkeys value", "ERR wrong number of key-value pairs"],
        ["ERR invalid numkeys value or out of range", "ERR syntax error"],
    ];
    /// Replicas get GETDEL as UNLINK under `lazyfree-lazy-user-del`.
    getdel_may_unlink: bool = [true, false, false];
    /// Replicas get SPOP as SREM of many members; of a whole set as UNLINK under `lazyfree-lazy-server-del`.
    spop_removes_in_bulk: bool = [false, true, true];
    /// BITCOUNT and BITPOS check their range before they look for the key.
    checks_bit_range_first: bool = [false, true, true];
    /// BITCOUNT takes a start without an end.
    bitcount_end_is_optional: bool = [false, false, true];
    /// LREM refuses the lowest integer as its count.
    lrem_refuses_lowest_count: bool = [false, true, true];
    /// A key that has expired before its blocked clients could be served is removed at once.
    waking_removes_expired: bool = [true, false, false];
    /// Replicas get the ends of a BLMOVE that has waited as they were written, not in upper case.
    served_move_is_as_written: bool = [false, true, true];
    /// The error for a timeout of more seconds than the clock has.
    endless_timeout_error: &'static str =
        ["ERR timeout is negative", "ERR timeout is out of range", "ERR timeout is out of range"];
    /// An unknown third argument of ZRANK is a syntax error, not one too many.
    zrank_has_options: bool = [false, true, true];
    /// A cursor of SCAN and its kin may be empty or negative.
    takes_any_cursor: bool = [true, false, false];
    /// Options of one kind of scan that another kind refuses by name.
    misplaced_scan_options: &'static [&'static str] = [&[], &["NOVALUES"], &["NOVALUES", "NOSCORES"]];
    /// SCAN refuses an unknown TYPE, and does not remove the expired keys of other types.
    scan_checks_type_first: bool = [false, false, true];
    /// In a cluster, SORT takes BY and GET with a pattern whose keys are in the slot of the sorted key.
    sorts_by_patterns_of_one_slot: bool = [false, true, true];
    /// Errors of geo searches name the missing member, and BYPOLYGON among the shapes.
    geo_errors_say_more: bool = [false, false, true];
    /// COMMAND GETKEYS names the one destination that GEORADIUS writes to, not the first of each option.
    getkeys_names_last_destination: bool = [false, false, true];
    /// Commands on expiring fields search for FIELDS, and take the options of SET and EXPIRE before it, with their errors.
    searches_for_fields: bool = [false, false, true];
    /// The latest time for a field to expire, in Unix milliseconds.
    field_time_ms_max: u64 = [(1 << 46) - 1, (1 << 46) - 1, i64::MAX as u64];
    /// What a line of INFO keyspace calls the number of hashes with fields that expire.
    expiring_hashes_in_info: Option<&'static str> = [None, Some("subexpiry"), Some("keys_with_volatile_items")];
    /// DEBUG DIGEST shows whether a field expires.
    digests_field_expiry: bool = [true, true, false];
    /// HTTL and HEXPIRETIME add so many milliseconds before they cut to seconds.
    field_time_rounding_ms: u64 = [999, 999, 500];
    /// Commands leave an expired field to the cycle, and writes treat it as missing. Else the first to meet it removes it.
    leaves_expired_fields: bool = [false, false, true];

    // Streams.

    // Files, payloads and replication.

    // Clusters.
}
