//! Tells EagleDB the Redis version of its replicas. Redis sends no version in its handshake, but this command knows it.

use crate::outcome::{Failure, say};
use crate::peer::{Peer, part};
use crate::release::Release;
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
