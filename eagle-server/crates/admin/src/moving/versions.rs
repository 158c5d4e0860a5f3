//! Tells EagleDB the Redis version and the modules of its replicas. Their handshake has neither, but this command knows both.

use crate::outcome::{Failure, say};
use crate::peer::{Info, Peer, part};
use crate::release::Release;
use eagle_rdb::module_type::{self, Module};
use eagle_rdb::{VERSION_ACTIVE, VERSION_VALKEY};

const DIRECTIVE: &str = "repl-oldest-redis";

/// Sets `repl-oldest-redis` at `server` to the oldest of `replicas`, if `server` is EagleDB. With `may_raise` false it is
/// only lowered.
pub fn tell(server: &mut Peer<'_>, replicas: &[Release], may_raise: bool) -> Result<(), Failure> {
    let suiting = replicas.iter().filter_map(|replica| replica.oldest_redis());
    let (Some(wanted), Some(present)) = (suiting.min(), server.setting(DIRECTIVE)?) else {
        return Ok(());
    };
    // Redis 7.4 reads the files of 8.0 but lacks a few of its commands. Whether `8.0` suits it is up to the operator.
    let is_before_7_4 = |replica: &Release| {
        replica
            .format()
            .is_some_and(|format| !format.keeps_field_expiry())
    };
    let must_lower = wanted.as_bytes() < &present[..]
        && (present != b"8.0" || replicas.iter().any(is_before_7_4));
    if must_lower || (may_raise && wanted.as_bytes() > &present[..]) {
        server.set(DIRECTIVE, wanted.as_bytes())?;
        say(&format!(
            "Set `{DIRECTIVE} {wanted}` at {}, until it restarts: that is the Redis version of its replica.",
            server.address
        ));
    }
    Ok(())
}

/// Sets `repl-modules` at `server` to the modules that all of `replicas` have, if `server` is EagleDB. With `may_add` false,
/// modules are only removed.
pub fn tell_modules(
    server: &mut Peer<'_>,
    replicas: &[Info],
    may_add: bool,
) -> Result<(), Failure> {
    const MODULES: &str = "repl-modules";
    let others = || (replicas.iter()).filter(|info| Release::of(info) != Release::EagleDb);
    let (Some(first), Some(present)) = (others().next(), server.setting(MODULES)?) else {
        return Ok(());
    };
    let (present, all) = (String::from_utf8_lossy(&present), module_type::modules());
    let is_wanted = |module: &Module| {
        (may_add || module.is_among(&present))
            && others().all(|info| info.modules().any(|name| module.is_called(name)))
    };
    if (all.iter()).any(|module| is_wanted(module) != module.is_among(&present)) {
        let is_named = |name: &&str| (all.iter()).any(|of| of.is_called(name) && is_wanted(of));
        let names: Vec<&str> = first.modules().filter(is_named).collect();
        let wanted = names.join(" ");
        server.set(MODULES, wanted.as_bytes())?;
        say(&format!(
            "Set `{MODULES} \"{wanted}\"` at {}, until it restarts: its replica has these modules.",
            server.address
        ));
    }
    Ok(())
}

/// How many replicas of `server` are not EagleDB.
pub fn count_others(server: &mut Peer<'_>) -> Result<usize, Failure> {
    let info = server.section("replication")?;
    Ok(info.numbered("older_replica").count())
}

/// How many replicas of `server` have reported no version.
pub fn count_unknown(server: &mut Peer<'_>) -> Result<usize, Failure> {
    let info = server.section("replication")?;
    let has_told = |line: &str| {
        let version = part(line, "rdb_version").parse();
        version.is_ok_and(|version| [VERSION_ACTIVE, VERSION_VALKEY].contains(&version))
    };
    let lines = info.numbered("older_replica");
    Ok(lines.filter(|(_, line)| !has_told(line)).count())
}
