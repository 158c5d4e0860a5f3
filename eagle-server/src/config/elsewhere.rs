//! Names in users' configurations that do not exist here: directives of later versions of Redis and Valkey, and
//! missing commands. A server must start with the files of the server that it replaces.

/// What a directive of a later version means here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Later {
    /// The same as this directive.
    Is(&'static str),
    /// Nothing depends on it; it is mentioned in the log, unless it has its default value.
    Inert,
}

/// Directives of Redis 7.2 to 8.6 and Valkey 7.2 to 9.1 that 7.0.15 does not have, sorted.
const DIRECTIVES: &[(&str, Later)] = &[
    ("active-defrag-cycle-us", Later::Inert),
    ("aof-rewrite-cpulist", Later::Is("aof_rewrite_cpulist")),
    ("availability-zone", Later::Inert),
    ("bgsave-cpulist", Later::Is("bgsave_cpulist")),
    ("bio-cpulist", Later::Is("bio_cpulist")),
    ("cluster-announce-client-ipv4", Later::Inert),
    ("cluster-announce-client-ipv6", Later::Inert),
    ("cluster-announce-client-port", Later::Inert),
    ("cluster-announce-client-tls-port", Later::Inert),
    ("cluster-announce-human-nodename", Later::Inert),
    ("cluster-blacklist-ttl", Later::Inert),
    ("cluster-compatibility-sample-ratio", Later::Inert),
    ("cluster-config-save-behavior", Later::Inert),
    ("cluster-manual-failover-timeout", Later::Inert),
    ("cluster-slot-migration-handoff-max-lag-bytes", Later::Inert),
    (
        "cluster-slot-migration-sync-buffer-drain-timeout",
        Later::Inert,
    ),
    (
        "commandlog-execution-slower-than",
        Later::Is("slowlog-log-slower-than"),
    ),
    ("commandlog-large-reply-max-len", Later::Inert),
    ("commandlog-large-request-max-len", Later::Inert),
    ("commandlog-reply-larger-than", Later::Inert),
    ("commandlog-request-larger-than", Later::Inert),
    (
        "commandlog-slow-execution-max-len",
        Later::Is("slowlog-max-len"),
    ),
    ("dual-channel-replication-enabled", Later::Inert),
    ("events-per-io-thread", Later::Inert),
    ("extended-redis-compatibility", Later::Inert),
    ("hash-seed", Later::Inert),
    ("hide-user-data-from-log", Later::Inert),
    ("import-mode", Later::Inert),
    ("locale-collate", Later::Inert),
    ("log-format", Later::Inert),
    ("log-timestamp-format", Later::Inert),
    ("max-new-connections-per-cycle", Later::Inert),
    ("max-new-tls-connections-per-cycle", Later::Inert),
    ("mptcp", Later::Inert),
    ("prefetch-batch-max-size", Later::Inert),
    ("primaryauth", Later::Is("masterauth")),
    ("primaryuser", Later::Is("masteruser")),
    ("rdb-version-check", Later::Inert),
    ("repl-mptcp", Later::Inert),
    ("replica-full-sync-buffer-limit", Later::Inert),
    ("server-cpulist", Later::Is("server_cpulist")),
    ("set-max-listpack-entries", Later::Inert),
    ("set-max-listpack-value", Later::Inert),
    ("slot-migration-max-failover-repl-bytes", Later::Inert),
];

/// The defaults of those directives, where they are not empty. A stock configuration file spells some of them out.
const DEFAULTS: &[(&str, &str)] = &[
    ("active-defrag-cycle-us", "500"),
    ("cluster-blacklist-ttl", "60"),
    ("cluster-compatibility-sample-ratio", "0"),
    ("cluster-config-save-behavior", "sync"),
    ("cluster-manual-failover-timeout", "5000"),
    ("cluster-slot-migration-handoff-max-lag-bytes", "1048576"),
    ("commandlog-large-reply-max-len", "128"),
    ("commandlog-large-request-max-len", "128"),
    ("commandlog-reply-larger-than", "1048576"),
    ("commandlog-request-larger-than", "1048576"),
    ("dual-channel-replication-enabled", "no"),
    ("extended-redis-compatibility", "no"),
    ("hide-user-data-from-log", "no"),
    ("import-mode", "no"),
    ("log-format", "legacy"),
    ("log-timestamp-format", "legacy"),
    ("max-new-connections-per-cycle", "10"),
    ("max-new-tls-connections-per-cycle", "1"),
    ("mptcp", "no"),
    ("prefetch-batch-max-size", "16"),
    ("rdb-version-check", "strict"),
    ("repl-mptcp", "no"),
    ("replica-full-sync-buffer-limit", "0"),
    ("set-max-listpack-entries", "128"),
    ("set-max-listpack-value", "64"),
    ("slot-migration-max-failover-repl-bytes", "0"),
];

/// Commands of Redis and Valkey that are missing here or were at some time, sorted. Configurations may forbid or
/// rename them.
const COMMANDS: &[&str] = &[
    "bgrewriteaof",
    "commandlog",
    "failover",
    "sentinel",
    "vadd",
    "vcard",
    "vdim",
    "vemb",
    "vgetattr",
    "vinfo",
    "vismember",
    "vlinks",
    "vrandmember",
    "vrem",
    "vsetattr",
    "vsim",
    "waitaof",
];

/// Looks up a directive of a later version by its name in lower case. Returns its name and what it means here.
pub(super) fn directive(name: &[u8]) -> Option<(&'static str, Later)> {
    let found = DIRECTIVES.binary_search_by(|(known, _)| known.as_bytes().cmp(name));
    found.ok().map(|at| DIRECTIVES[at])
}

/// Whether `value` is the default of this directive of a later version.
pub(super) fn is_default(name: &str, value: &[u8]) -> bool {
    let found = DEFAULTS.iter().find(|(known, _)| *known == name);
    value.eq_ignore_ascii_case(found.map_or("", |(_, default)| default).as_bytes())
}

/// Whether other servers have this command, or the container of this subcommand, ignoring case. Only for commands
/// that do not exist here.
pub fn has_command(name: &[u8]) -> bool {
    let container = name.split(|byte| *byte == b'|').next().unwrap_or_default();
    let container = container.to_ascii_lowercase();
    COMMANDS
        .binary_search_by(|known| known.as_bytes().cmp(&container))
        .is_ok()
}

#[cfg(test)]
mod tests {
    use super::super::directive::find;
    use super::*;

    #[test]
    fn names_are_found() {
        assert!(DIRECTIVES.is_sorted_by_key(|(name, _)| *name) && COMMANDS.is_sorted());
        for (name, later) in DIRECTIVES {
            assert!(find(name.as_bytes()).is_none(), "{name} is here");
            if let Later::Is(other) = later {
                assert!(find(other.as_bytes()).is_some(), "{other}");
            }
        }
        for (name, _) in DEFAULTS {
            assert_eq!(directive(name.as_bytes()), Some((*name, Later::Inert)));
        }
        assert!(has_command(b"BgRewriteAof") && has_command(b"commandlog|get"));
        assert!(!has_command(b"bgrewrite") && !has_command(b""));
    }
}
