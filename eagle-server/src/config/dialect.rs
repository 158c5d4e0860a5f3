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

    /// `REDIS_VERSION` in scripts.
    version_in_scripts: &'static str = ["7.0.15", "8.0.6", "7.2.4"];
    /// `SERVER_NAME` and `VALKEY_VERSION` in scripts, if they are there.
    valkey_in_scripts: Option<(&'static str, &'static str)> = [None, None, Some(("valkey", "9.1.2"))];
    /// Scripts have the table `os`, with `clock` alone.
    scripts_have_clock: bool = [false, true, true];
    /// Scripts may call BLPOP and its kin, XREAD with BLOCK, and WAIT. These reply at once, as in a transaction.
    scripts_call_blocking: bool = [false, true, true];
    /// TIME gives the same answer throughout a script.
    time_stands_in_scripts: bool = [false, true, true];
    /// How many scripts are cached that only EVAL has brought. The one that was used longest ago makes room.
    eval_scripts_max: Option<usize> = [None, Some(500), Some(500)];
    /// SCRIPT HELP names SHOW.
    script_help_has_show: bool = [false, false, true];
    /// A script's first line names an engine, in any letter case; otherwise it must begin with `#!lua`.
    scripts_name_engines: bool = [false, false, true];
    /// The error that ends a script says which script it was.
    errors_name_script: bool = [true, true, false];
    /// What error texts call the table `redis`.
    script_api_name: &'static str = ["redis.", "redis.", "server."];
    /// The cache has no script with this SHA1.
    no_script: &'static str = [
        "NOSCRIPT No matching script. Please use EVAL.",
        "NOSCRIPT No matching script. Please use EVAL.",
        "NOSCRIPT No matching script.",
    ];
    /// A script calls a command that does not exist.
    script_calls_unknown: &'static str = [
        "Unknown Redis command called from script",
        "Unknown Redis command called from script",
        "Unknown command called from script",
    ];
    /// It calls one with too few or too many arguments.
    script_calls_wrong_arity: &'static str = [
        "Wrong number of args calling Redis command from script",
        "Wrong number of args calling Redis command from script",
        "Wrong number of args calling command from script",
    ];
    /// It calls one that is not for scripts.
    script_calls_forbidden: &'static str = [
        "This Redis command is not allowed from script",
        "This Redis command is not allowed from script",
        "This Valkey command is not allowed from script",
    ];
    /// It calls without naming a command.
    script_calls_nothing: &'static str = [
        "Please specify at least one argument for this redis lib call",
        "Please specify at least one argument for this redis lib call",
        "Please specify at least one argument for this call",
    ];
    /// It passes something that is neither a string nor a number.
    script_calls_wrong_type: &'static str = [
        "Lua redis lib command arguments must be strings or integers",
        "Lua redis lib command arguments must be strings or integers",
        "Command arguments must be strings or integers",
    ];
    /// `redis.log` gets a level that does not exist.
    script_log_level_error: &'static str = ["Invalid debug level.", "Invalid log level.", "Invalid log level."];
    /// `redis.set_repl` does not get one argument.
    script_set_repl_error: &'static str = [
        "redis.set_repl() requires two arguments.",
        "redis.set_repl() requires one argument.",
        "server.set_repl() requires one argument.",
    ];
    /// What the error about a function's invalid name says the name is of.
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
    /// The refusal of WAIT at a replica says since which version of Redis that is so.
    wait_refusal_cites_redis: bool = [true, true, false];
    /// What a FLUSHALL or FLUSHDB frees while only its client waits counts in `lazyfreed_objects`.
    awaited_flush_is_lazy: bool = [false, true, false];

    // Keys, strings and collections.

    // Streams.

    // Files, payloads and replication.

    // Clusters.
}
