//! Dialects: which server EagleDB imitates, and the single table of the differences between those servers.
//!
//! Every dialect has all commands, options and bug fixes of any of these servers. The table holds only conflicts: the
//! same request with different replies. A handler reads a row of [`Differences`], and never checks which dialect is active.
//! A new row is one line in the table at the end of this file.
//!
//! No row may reject a write from a primary or an append-only file, or change its effect: a server of any dialect may
//! have accepted that write. A handler that rejects a request because of a row first checks `Origin::has_run_before`.

use super::kind::choices;
use eagle_core::resp::Syntax;
use eagle_core::text::double::DoubleForm;
use eagle_protocol::Family;

choices! {
    /// The server whose replies EagleDB imitates.
    pub enum Dialect {
        Redis70 = "redis-7.0",
        Redis80 = "redis-8.0",
        Redis88 = "redis-8.8",
        Valkey91 = "valkey-9.1",
    }
}

/// The name and version that the server gives as its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Product {
    /// The name in machine-readable fields.
    pub name: &'static str,
    /// The name in messages for people.
    pub title: &'static str,
    pub version: &'static str,
}

impl Product {
    /// Redis in this version.
    pub const fn redis(version: &'static str) -> Product {
        Product {
            name: "redis",
            title: "Redis",
            version,
        }
    }
}

/// How INFO errorstats reports errors once the limit of distinct error codes is reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorOverflow {
    /// The further codes are not reported.
    Ignored,
    /// `ERRORSTATS_DISABLED` takes the place of all counts.
    EndsCounting,
    /// `ERRORSTATS_OVERFLOW` counts the errors with further codes.
    CountedApart,
}

const VALKEY: Product = Product {
    name: "valkey",
    title: "Valkey",
    version: "9.1.2",
};

const VALKEY_DEFAULTS: &[(&str, &str)] = &[
    ("commandlog-reply-larger-than", "1048576"),
    ("commandlog-request-larger-than", "1048576"),
    ("hide-user-data-from-log", "yes"),
    ("lazyfree-lazy-eviction", "yes"),
    ("lazyfree-lazy-expire", "yes"),
    ("lazyfree-lazy-server-del", "yes"),
    ("lazyfree-lazy-user-del", "yes"),
    ("lazyfree-lazy-user-flush", "yes"),
    ("repl-backlog-size", "10mb"),
    ("replica-lazy-flush", "yes"),
    ("syslog-ident", "valkey"),
];

/// Makes the table of rows `name: Type = [Redis 7.0, Redis 8.0, Valkey 9.1];`. Where Redis 8.8 differs from 8.0, the row ends
/// with `, redis_8_8 value`.
macro_rules! differences {
    (@first $value:expr $(, $other:expr)?) => { $value };
    ($($(#[$doc:meta])* $name:ident: $type:ty = [$redis70:expr, $redis80:expr, $valkey91:expr $(,)?] $(, redis_8_8 $redis88:expr)?;)+) => {
        /// One dialect's column of the table.
        #[derive(Debug)]
        pub struct Differences { $($(#[$doc])* pub $name: $type,)+ }

        /// In the order of [`Dialect`].
        static COLUMNS: [Differences; 4] = [
            Differences { $($name: $redis70,)+ },
            Differences { $($name: $redis80,)+ },
            Differences { $($name: differences!(@first $($redis88,)? $redis80),)+ },
            Differences { $($name: $valkey91,)+ },
        ];
    };
}

impl Dialect {
    /// This dialect's column of the table.
    #[inline]
    pub fn differences(self) -> &'static Differences {
        &COLUMNS[self as usize]
    }
}

differences! {
    // How the server describes itself.

    /// `redis_version` in INFO.
    redis_version: &'static str = ["7.0.15", "8.0.6", "7.2.4"], redis_8_8 "8.8.0";
    /// Patterns of CONFIG GET find the directives and names that came after 7.0.
    lists_later_directives: bool = [false, true, true];
    /// The name and version in HELLO, LOLWUT, `--version` and errors; see [`Config::product`](super::Config::product).
    product: Product = [Product::redis("7.0.15"), Product::redis("8.0.6"), VALKEY], redis_8_8 Product::redis("8.8.0");
    /// The directives whose defaults differ from those in the directive table.
    defaults: &'static [(&'static str, &'static str)] = [&[], &[], VALKEY_DEFAULTS];
    /// CONFIG GET sorts directives by name.
    sorts_directives: bool = [false, false, true];
    /// The last line of every HELP.
    help_on_help: &'static str = ["    List these subcommands.", "    List these subcommands.", "    List these subcommands."];
    /// COMMAND INFO gives an empty list of subcommands as a set, not as an array.
    no_subcommands_are_a_set: bool = [true, true, false];
    /// INFO has the fields that both Redis and Valkey added after 7.0.
    info_has_later_fields: bool = [false, true, true];
    /// INFO has the fields that only Valkey has.
    info_has_valkey_fields: bool = [false, false, true];
    /// INFO has the section `keysizes` without being asked for it by name.
    info_has_key_sizes: bool = [false, true, false];
    /// The field of INFO that counts expired fields of hashes.
    expired_fields_in_info: Option<&'static str> = [None, Some("expired_subkeys"), Some("expired_fields")];

    // Clients, users and reports.
    /// CLIENT LIST has the fields added after 7.0, including `lib-name` and `lib-ver` even if they are empty.
    client_line_has_watch_and_library: bool = [false, true, true];
    /// CLIENT LIST has `io-thread`.
    client_line_has_thread: bool = [false, true, false];
    /// CLIENT LIST has `capa`, `tot-net-in`, `tot-net-out` and `tot-cmds`. For that, commands are counted by client.
    client_line_has_totals: bool = [false, false, true];
    /// `qbuf` of CLIENT LIST includes the request that is being run.
    query_buffer_holds_running_request: bool = [true, true, false];
    /// ID is a filter of CLIENT LIST and KILL like any other: it takes several ids, and adds them to earlier ones.
    client_ids_add_up: bool = [false, false, true];
    /// CLIENT PAUSE rejects a timeout that overflows the clock, instead of ignoring it.
    refuses_endless_pause: bool = [false, true, true];
    /// READONLY and READWRITE are accepted outside of a cluster.
    readonly_without_cluster: bool = [false, false, true];
    /// HELLO changes nothing unless all of its options are valid.
    hello_is_all_or_nothing: bool = [false, true, true];
    /// An unauthenticated client does not learn whether a command exists.
    login_comes_first: bool = [false, false, true];
    /// In Valkey, request lines must end with CR LF, and a word of an inline request may continue after its closing
    /// quote.
    request_syntax: Syntax = [Syntax::Redis, Syntax::Redis, Syntax::Valkey];
    /// Commands that abort a transaction, besides those with the flag `no_multi`.
    also_refused_in_multi: &'static [&'static str] = [&[], &[], &["multi", "watch", "client|reply"]];
    /// Above `maxmemory` a transaction queues the commands that need no memory. Otherwise it queues none.
    queues_above_maxmemory: bool = [false, true, true];
    /// The error of ACL LOAD and ACL SAVE without `aclfile` does not name Redis.
    acl_file_error_is_plain: bool = [false, false, true];
    /// The error for a command that may not be part of a transaction names it.
    names_command_refused_in_multi: bool = [false, false, true];
    /// Push messages that a client causes for itself follow the whole reply. Otherwise they may precede it.
    own_messages_follow_reply: bool = [false, true, true];
    /// ACL shows command rules as they were given, instead of deriving them from the permissions.
    shows_rules_as_given: bool = [false, true, true];
    /// ACL shows the flags `sanitize-payload` and `skip-sanitize-payload`.
    shows_sanitize_flags: bool = [true, true, false];
    /// A new user has the flag `sanitize-payload`.
    users_start_sanitizing: bool = [false, true, false];
    /// ACL GETUSER has the field `databases`, even for a user that may use all.
    shows_databases_of_users: bool = [false, false, true];
    /// ACL errors use the wording of Redis 7.2, which names the user.
    denials_name_user: bool = [false, true, true];
    /// Entries of ACL LOG have an id and time stamps.
    acl_log_has_ids: bool = [false, true, true];
    /// SLOWLOG hides the arguments of ACL GETUSER and ACL DELUSER.
    hides_user_names: bool = [false, true, true];
    /// LATENCY LATEST has the sum and the number of an event's samples.
    latency_has_totals: bool = [false, false, true];
    /// What INFO says if there were more error codes than are counted.
    error_overflow: ErrorOverflow = [ErrorOverflow::Ignored, ErrorOverflow::EndsCounting, ErrorOverflow::CountedApart];
    /// Client-side caching tracks all keys that a script has declared, besides those that it reads.
    scripts_track_declared_keys: bool = [true, false, false];
    /// RANDOMKEY returns an expired key if all keys have expired and cannot be deleted now.
    randomkey_names_kept_key: bool = [false, true, true];

    // Scripts and functions.

    /// `REDIS_VERSION` in scripts.
    version_in_scripts: &'static str = ["7.0.15", "8.0.6", "7.2.4"], redis_8_8 "8.8.0";
    /// `SERVER_NAME` and `VALKEY_VERSION` in scripts, if the dialect defines them.
    valkey_in_scripts: Option<(&'static str, &'static str)> = [None, None, Some(("valkey", "9.1.2"))];
    /// Scripts have the table `os`, with `clock` alone.
    scripts_have_clock: bool = [false, true, true];
    /// Scripts may call BLPOP and the like, XREAD with BLOCK, and WAIT. These reply at once, as in a transaction.
    scripts_call_blocking: bool = [false, true, true];
    /// TIME gives the same answer throughout a script.
    time_stands_in_scripts: bool = [false, true, true];
    /// The limit of cached scripts that were loaded only by EVAL. The least recently used one is evicted.
    eval_scripts_max: Option<usize> = [None, Some(500), Some(500)];
    /// SCRIPT HELP names SHOW.
    script_help_has_show: bool = [false, false, true];
    /// A script's first line names an engine, in any letter case; otherwise it must begin with `#!lua`.
    scripts_name_engines: bool = [false, false, true];
    /// The error that ends a script says which script it was.
    errors_name_script: bool = [true, true, false];
    /// What error texts call the table `redis`.
    script_api_name: &'static str = ["redis.", "redis.", "server."];
    /// The error for a SHA1 that is not in the script cache.
    no_script: &'static str = [
        "NOSCRIPT No matching script. Please use EVAL.",
        "NOSCRIPT No matching script. Please use EVAL.",
        "NOSCRIPT No matching script.",
    ];
    /// The error when a script calls a command that does not exist.
    script_calls_unknown: &'static str = [
        "Unknown Redis command called from script",
        "Unknown Redis command called from script",
        "Unknown command called from script",
    ];
    /// For an unknown subcommand, a script gets the error that a client would get, instead of `script_calls_unknown`.
    script_calls_name_subcommand: bool = [false, false, true];
    /// The error when a script calls a command with too few or too many arguments.
    script_calls_wrong_arity: &'static str = [
        "Wrong number of args calling Redis command from script",
        "Wrong number of args calling Redis command from script",
        "Wrong number of args calling command from script",
    ];
    /// The error when a script calls a command that is not allowed in scripts.
    script_calls_forbidden: &'static str = [
        "This Redis command is not allowed from script",
        "This Redis command is not allowed from script",
        "This Valkey command is not allowed from script",
    ];
    /// The error when a script's call names no command.
    script_calls_nothing: &'static str = [
        "Please specify at least one argument for this redis lib call",
        "Please specify at least one argument for this redis lib call",
        "Please specify at least one argument for this call",
    ];
    /// The error when a script passes an argument that is neither a string nor a number.
    script_calls_wrong_type: &'static str = [
        "Lua redis lib command arguments must be strings or integers",
        "Lua redis lib command arguments must be strings or integers",
        "Command arguments must be strings or integers",
    ];
    /// The error when `redis.log` gets a level that does not exist.
    script_log_level_error: &'static str = ["Invalid debug level.", "Invalid log level.", "Invalid log level."];
    /// The error when `redis.set_repl` does not get exactly one argument.
    script_set_repl_error: &'static str = [
        "redis.set_repl() requires two arguments.",
        "redis.set_repl() requires one argument.",
        "server.set_repl() requires one argument.",
    ];
    /// The first word of the error for an invalid function name.
    function_name_is_of: &'static str = ["Library", "Library", "Function"];
    /// The reply of a script that was killed.
    script_killed: &'static str = [
        "ERR Script killed by user with SCRIPT KILL...",
        "ERR Script killed by user with SCRIPT KILL...",
        "ERR Script killed by user with SCRIPT KILL.",
    ];
    /// The reply of a function that was killed.
    function_killed: &'static str = [
        "ERR Script killed by user with SCRIPT KILL...",
        "ERR Script killed by user with SCRIPT KILL...",
        "ERR Script killed by user with FUNCTION KILL.",
    ];
    /// The error of WAIT on a replica names the Redis version that introduced the restriction.
    wait_refusal_cites_redis: bool = [true, true, false];
    /// Keys that FLUSHALL or FLUSHDB frees while only the calling client waits count in `lazyfreed_objects`.
    awaited_flush_is_lazy: bool = [false, true, false];

    // Keys, strings and collections.

    /// How scores are printed, in replies and for DEBUG DIGEST.
    double_form: DoubleForm = [DoubleForm::Long, DoubleForm::Short, DoubleForm::Short];
    /// Coordinates are printed like scores, not with 17 decimals.
    prints_coordinates_as_scores: bool = [false, true, false];
    /// OBJECT ENCODING calls short lists and small sets `listpack`.
    names_small_collections_listpack: bool = [false, true, true];
    /// OBJECT ENCODING of a small hash whose fields may expire.
    timed_hash_encoding: &'static str = ["listpackex", "listpackex", "hashtable"];
    /// A string is `embstr` if it takes at most this many bytes with its key and expiry. With `None`, if the string
    /// alone has at most 44 bytes.
    embedded_entry_bytes_max: Option<usize> = [None, None, Some(128)];
    /// OBJECT REFCOUNT says that small integers are shared.
    shares_small_integers: bool = [true, true, false];
    /// A key or field that gets an expiry time in the past counts as expired, in statistics and keyspace events.
    /// Otherwise its event is that of a deletion.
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
    /// SPOP is replicated as an SREM of many members; popping a whole set, as UNLINK under `lazyfree-lazy-server-del`.
    spop_removes_in_bulk: bool = [false, true, true];
    /// BITCOUNT and BITPOS check their range before they look for the key.
    checks_bit_range_first: bool = [false, true, true];
    /// BITCOUNT takes a start without an end.
    bitcount_end_is_optional: bool = [false, false, true];
    /// LREM refuses the lowest integer as its count.
    lrem_refuses_lowest_count: bool = [false, true, true];
    /// A key that has expired before its blocked clients could be served is removed at once.
    waking_removes_expired: bool = [true, false, false];
    /// A BLMOVE that had to block is replicated with LEFT and RIGHT as the client wrote them, not in upper case.
    served_move_is_as_written: bool = [false, true, true];
    /// The error for a timeout that overflows the clock.
    endless_timeout_error: &'static str =
        ["ERR timeout is negative", "ERR timeout is out of range", "ERR timeout is out of range"];
    /// An unknown third argument of ZRANK is a syntax error, not a wrong number of arguments.
    zrank_has_options: bool = [false, true, true];
    /// A cursor of SCAN and the other scan commands may be empty or negative.
    takes_any_cursor: bool = [true, false, false];
    /// Options of one scan command that the other scan commands reject with an error that names the option.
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
    /// HTTL and HEXPIRETIME add this many milliseconds before they truncate to seconds.
    field_time_rounding_ms: u64 = [999, 999, 500];
    /// Commands leave an expired field to active expiry, and writes treat it as missing. Otherwise the first command
    /// that accesses the field removes it.
    leaves_expired_fields: bool = [false, false, true];

    // Streams.

    /// XINFO shows when a consumer was last given an entry: `inactive` and `active-time`.
    shows_consumer_activity: bool = [false, true, true];
    /// A consumer that asks for entries is created, and its seen time updated, even if it gets none.
    sees_consumer_without_entries: bool = [false, true, true];
    /// XREADGROUP counts as a change even if it only reads pending entries.
    history_read_is_change: bool = [true, false, false];
    /// A blocked XREAD or XREADGROUP runs again when a key is ready: it replies from all its streams, with no implicit
    /// COUNT, and fails as a new request would if a key or group is gone.
    repeats_blocked_stream_read: bool = [false, true, true];
    /// The lag of a group includes entries that were trimmed before it read them.
    lag_counts_trimmed: bool = [false, false, true];
    /// XSETID refuses an ID below the highest one that was deleted.
    refuses_last_id_below_deleted: bool = [false, true, true];
    /// XADD `ms-*` says that the ID is too low if the millisecond has no sequence number left.
    full_sequence_is_low_id: bool = [false, true, true];
    /// XREADGROUP says why it does not take `+`, instead of calling it an invalid ID.
    explains_last_entry_to_groups: bool = [false, true, true];
    /// The command name and the accepted IDs in the errors of XREAD and XREADGROUP for keys without IDs.
    unbalanced_streams: [(&'static str, &'static str); 2] = [
        [("XREAD", "ID or '$'"); 2],
        [("'xread'", "ID, '+', or '$'"), ("'xreadgroup'", "ID or '>'")],
        [("'xread'", "ID or '$'"), ("'xreadgroup'", "ID or '>'")],
    ];

    // Files, payloads and replication.

    /// The RDB version of snapshot files, and of the payloads of DUMP and FUNCTION DUMP.
    rdb_version: u16 = [10, 12, 80], redis_8_8 14;
    /// When RESTORE replaces a key with an already expired one, the deletion follows `lazyfree-lazy-server-del`, on
    /// replicas too.
    restore_deletes_lazily: bool = [false, true, true];

    // Clusters.

    /// CLUSTER INFO also counts the nodes that are suspected or have failed.
    counts_failed_nodes: bool = [false, false, true];
    /// CLUSTER SETSLOT fails if it cannot reach the replicas first, also without a TIMEOUT.
    sends_set_slot_to_replicas: bool = [false, false, true];
    /// CLUSTER KEYSLOT answers outside of a cluster too.
    keyslot_without_cluster: bool = [false, false, true];
    /// CLUSTER SHARDS has the `id` of each shard.
    names_shards: bool = [false, false, true];
    /// CLUSTER SHARDS lists a replaced primary in the shard of its successor.
    groups_by_shard_id: bool = [false, true, true];
    /// CLUSTER SLOTS and SHARDS show availability zones.
    shows_zones: bool = [false, false, true];
    /// Reports list replicas by their IDs.
    sorts_replicas: bool = [false, false, true];
    counts_bus_bytes: bool = [false, false, true];
    resets_bus_counters: bool = [false, false, true];
    refuses_move_to_itself: bool = [false, false, true];
    hides_keys_of_ended_moves: bool = [false, false, true];
    replicas_list_imports: bool = [false, false, true];
    /// Clients that may read from replicas stay blocked when their cluster node changes its role.
    keeps_blocked_readers: bool = [false, false, true];
    primary_in_log: &'static str = ["master", "master", "primary"];
    mode_in_info: &'static str = ["redis_mode", "redis_mode", "server_mode"];
    /// Commands that are served while data are loaded, besides those with the flag `loading`.
    also_served_while_loading: &'static [&'static str] = [
        &[],
        &["cluster|shards", "cluster|slots"],
        &["cluster|shards", "cluster|slots", "cluster|info", "cluster|myid", "cluster|myshardid", "cluster|nodes"],
    ];
    /// The error of a script that uses a key of another node.
    script_key_is_elsewhere: &'static str = [
        "Script attempted to access a non local key in a cluster node",
        "Script attempted to access a non local key in a cluster node",
        "Attempted to access a non local key in a cluster node",
    ];
    /// The column in the table for JSON and Bloom filters.
    modules: Family = [Family::Redis, Family::Redis, Family::Valkey];
    /// `rdb-version-check` also refuses files by their version, whatever their records are.
    checks_version_of_files: bool = [false, false, true];
    /// XINFO STREAM has the figures of idempotent producers even if the stream has none, and with FULL it has `nacked-count`.
    stream_info_has_all_counts: bool = [false, false, false], redis_8_8 true;
    /// XGROUP lowers `ENTRIESREAD` to the number of entries that were ever added.
    limits_entries_read: bool = [false, false, false], redis_8_8 true;
    /// The commands that set the expiry of fields take `FIELDS` and their options in any order.
    orders_field_arguments_freely: bool = [false, false, false], redis_8_8 true;
    /// INFO and CLIENT LIST have the fields that Redis has added since 8.0.
    reports_as_redis_8_8: bool = [false, false, false], redis_8_8 true;
    /// MEMORY STATS has `allocator.muzzy`.
    reports_muzzy_memory: bool = [false, true, true];
    /// Failure reports about a node are added and renewed also after it was marked as failed.
    takes_reports_after_failure: bool = [true, true, false];
    /// A blocked pop that is woken uses the first of its keys that exists, and fails if that has another type. Otherwise it takes from
    /// the key that became ready first.
    blocked_pop_prefers_first_key: bool = [false, true, true];
    /// SET with an expiry time in the past removes the key at once. Otherwise it stores a key that has expired.
    set_removes_past_key: bool = [false, false, true], redis_8_8 true;
    /// `expired_keys` counts each value that SET, INCREX or RESTORE does not store because its expiry time is in the past.
    counts_past_values: bool = [false, false, false], redis_8_8 true;
    /// MSETEX raises the event `expire` before `set`.
    msetex_raises_expire_first: bool = [true, true, false];
    /// KEYS, ARGV and the arrays of replies are created with their length, and do not grow to it. `#` shows that if they have holes.
    sizes_script_arrays_exactly: bool = [false, false, true];
}
