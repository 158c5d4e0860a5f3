//! Names in users' configurations that do not exist here: directives of later versions of Redis and Valkey, and
//! missing commands. A server must start with the files of the server that it replaces.

/// What a directive of a later version means here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Later {
    /// Another name for the given directive.
    Is(&'static str),
    /// The directive has no effect. It is logged, unless it has its default value.
    Inert,
}

/// Directives of Redis 7.2 to 8.6 and Valkey 7.2 to 9.1 that 7.0.15 does not have, sorted.
const DIRECTIVES: &[(&str, Later)] = &[
    ("aof-rewrite-cpulist", Later::Is("aof_rewrite_cpulist")),
    ("bgsave-cpulist", Later::Is("bgsave_cpulist")),
    ("bio-cpulist", Later::Is("bio_cpulist")),
    ("cluster-config-save-behavior", Later::Inert),
    (
        "commandlog-execution-slower-than",
        Later::Is("slowlog-log-slower-than"),
    ),
    (
        "commandlog-slow-execution-max-len",
        Later::Is("slowlog-max-len"),
    ),
    ("events-per-io-thread", Later::Inert),
    ("primaryauth", Later::Is("masterauth")),
    ("primaryuser", Later::Is("masteruser")),
    ("server-cpulist", Later::Is("server_cpulist")),
];

/// The defaults of the later directives, where they are not empty. A stock configuration file spells some of them out.
const DEFAULTS: &[(&str, &str)] = &[("cluster-config-save-behavior", "sync")];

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
    "vrange",
    "vrem",
    "vsetattr",
    "vsim",
];

/// The files in which Redis and Valkey ship the modules that are built in here, without `lib` and `.so`.
const BUILT_IN_MODULES: &[&[u8]] = &[
    b"json",
    b"redisbloom",
    b"redisearch",
    b"redistimeseries",
    b"rejson",
    b"search",
    b"valkey_bloom",
];

/// Whether the path of a `loadmodule` line names a module that is built in.
pub(super) fn is_built_in(path: &[u8]) -> bool {
    let file = path.rsplit(|byte| *byte == b'/').next().unwrap_or(path);
    let name = file.strip_prefix(b"lib").unwrap_or(file);
    name.strip_suffix(b".so")
        .is_some_and(|name| BUILT_IN_MODULES.contains(&name))
}

/// Looks up a directive of a later version by its name in lower case. Returns its name and what it means here.
pub(super) fn directive(name: &[u8]) -> Option<(&'static str, Later)> {
    let found = DIRECTIVES.binary_search_by(|(known, _)| known.as_bytes().cmp(name));
    found.ok().map(|at| DIRECTIVES[at])
}

/// The names that later versions have given to the directive `name`.
pub fn later_names(name: &'static str) -> impl Iterator<Item = &'static str> {
    let same = DIRECTIVES
        .iter()
        .filter(move |(_, later)| *later == Later::Is(name));
    same.map(|(later_name, _)| *later_name)
}

/// The directives of later versions that only a configuration file may have, and that have no effect.
pub fn ignored_directives() -> impl Iterator<Item = &'static str> {
    let ignored = DIRECTIVES
        .iter()
        .filter(|(_, later)| *later == Later::Inert);
    ignored.map(|(name, _)| *name)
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
            let found = find(name.as_bytes()).map(|directive| directive.name);
            assert_eq!(found.map_or(Later::Inert, Later::Is), *later, "{name}");
        }
        for (name, _) in DEFAULTS {
            assert_eq!(directive(name.as_bytes()), Some((*name, Later::Inert)));
        }
        assert!(has_command(b"BgRewriteAof") && has_command(b"commandlog|get"));
        assert!(!has_command(b"bgrewrite") && !has_command(b""));
    }
}
