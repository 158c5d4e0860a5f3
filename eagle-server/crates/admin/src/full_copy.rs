//! Whether a replica is a full copy of its primary, and so may take its place.
//!
//! Equal offsets do not prove that. EagleDB leaves out data that a replica of another version cannot hold, and reports
//! it in the `older_replica` lines of INFO.

use super::address::Address;
use super::outcome::{Failure, counted, fail};
use super::peer::{Info, Peer, part};
use super::release::Release;
use super::waiting;
use eagle_core::text::human_bytes::human_bytes;
use std::time::{Duration, Instant};

/// How long writers may wait for the last check and the handover together. The pause ends by itself after that.
const PAUSE_MAX: Duration = Duration::from_secs(20);
/// How long the replica may take to catch up during that pause.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);

/// A primary's report on whether one replica has all its data.
pub enum Verdict {
    /// Nothing was left out.
    Whole,
    /// The primary does not know yet.
    Checking,
    Incomplete {
        /// The ID of the replica's connection at the primary.
        client_id: String,
        /// A sentence that says what the replica lacks.
        reason: String,
    },
}

impl Verdict {
    /// Asks the primary. Fails if the primary has replicas of another version, and does not show which of them is
    /// `replica`.
    pub fn ask(primary: &mut Peer<'_>, replica: &mut Peer<'_>) -> Result<Verdict, Failure> {
        let is_redis = |info: &Info| Release::of(info) != Release::EagleDb;
        if is_redis(&primary.section("server")?) {
            return Ok(Verdict::Whole);
        }
        let (info, index, _) = match find_replica(primary, replica) {
            Ok(found) => found,
            Err(failure) => {
                let info = primary.section("replication")?;
                let has_older = info.numbered("older_replica").next().is_some();
                return match has_older || is_redis(&replica.section("server")?) {
                    true => Err(failure),
                    false => Ok(Verdict::Whole),
                };
            }
        };
        let line = info.text(&format!("older_replica{index}"));
        let count = |name, noun| counted(part(line, name).parse().unwrap_or(0), noun);
        Ok(match part(line, "copy") {
            "" | "whole" => Verdict::Whole,
            "checking" => Verdict::Checking,
            _ => Verdict::Incomplete {
                client_id: part(line, "client_id").to_owned(),
                reason: format!(
                    "{} is not a full copy of {}: it lacks {} ({} and {}), as it is assumed to read RDB version {}. \
                     Remove these data, or use a version that has them; `repl-oldest-redis` at the primary says which \
                     Redis its replicas are, and `repl-modules` which modules they have",
                    replica.address,
                    primary.address,
                    part(line, "lacks"),
                    count("keys_left_out", "key"),
                    count("writes_left_out", "write"),
                    part(line, "rdb_version"),
                ),
            },
        })
    }

    /// Fails unless nothing was left out.
    pub fn require_whole(self, replica: &Address) -> Result<(), Failure> {
        match self {
            Verdict::Whole => Ok(()),
            Verdict::Checking => fail(format!(
                "the primary of {replica} is still checking whether that is a full copy; try again"
            )),
            Verdict::Incomplete { reason, .. } => fail(reason),
        }
    }
}

/// Runs `hand_over` if `heir` is a full copy of `primary`.
///
/// If the primary may leave data out of replication, its writes are paused from before the check until after the
/// handover, so that no unreplicated write happens in between.
pub fn if_whole<'a, T>(
    primary: &mut Peer<'a>,
    heir: &mut Peer<'a>,
    hand_over: impl FnOnce(&mut Peer<'a>, &mut Peer<'a>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let info = primary.info()?;
    let may_leave_out = Release::of(&info) == Release::EagleDb
        && (info.numbered("older_replica").next().is_some()
            || Release::of(&heir.section("server")?) != Release::EagleDb);
    if !may_leave_out {
        return hand_over(primary, heir);
    }
    if info.is_cluster() {
        // After a CLUSTER command, a proxying node counts only its own keys.
        primary.cluster_info()?;
        if heir.section("cluster")?.is_cluster() {
            heir.cluster_info()?;
        }
    }
    let pause_ms = PAUSE_MAX.as_millis().to_string();
    primary.call(&["CLIENT", "PAUSE", &pause_ms, "WRITE"])?;
    let outcome = check_at_rest(primary, heir).and_then(|()| hand_over(primary, heir));
    // If this fails, the pause ends by itself.
    let _ = waiting::uninterrupted(|| primary.try_call(&["CLIENT", "UNPAUSE"]));
    outcome
}

/// Fails unless the replica has everything. Writes must be paused.
fn check_at_rest(primary: &mut Peer<'_>, replica: &mut Peer<'_>) -> Result<(), Failure> {
    let offset = primary.section("replication")?.number("master_repl_offset");
    wait_for_offset(replica, offset, CATCH_UP_MAX)?;
    Verdict::ask(primary, replica)?.require_whole(&replica.address)?;
    // Compare key counts too: an older EagleDB reports no omissions, and a previous primary may have left out keys.
    let (keys, copied) = (
        primary.section("keyspace")?.keys(),
        replica.section("keyspace")?.keys(),
    );
    match copied < keys {
        true => fail(format!(
            "{} has {}, and its replica {} only {}",
            primary.address,
            counted(keys, "key"),
            replica.address,
            copied
        )),
        false => Ok(()),
    }
}

/// Waits until the replica has applied the stream up to `offset`.
pub fn wait_for_offset(
    replica: &mut Peer<'_>,
    offset: u64,
    limit: Duration,
) -> Result<(), Failure> {
    let begun = Instant::now();
    loop {
        let is_last = begun.elapsed() > limit;
        match offset.saturating_sub(replica.section("replication")?.number("slave_repl_offset")) {
            0 => return Ok(()),
            behind if is_last => {
                return fail(format!(
                    "{} is {} behind",
                    replica.address,
                    human_bytes(behind)
                ));
            }
            _ => std::thread::sleep(Duration::from_millis(5)),
        }
    }
}

/// Finds `replica` among the online replicas of `primary`. Returns `INFO replication` of the primary, the replica's
/// number in it, and the address under which the primary knows it.
pub fn find_replica(
    primary: &mut Peer<'_>,
    replica: &mut Peer<'_>,
) -> Result<(Info, u64, Address), Failure> {
    let uses_tls = replica.is_on("tls-replication")?;
    let port = match replica.number_setting("slave-announce-port")? {
        Some(port @ 1..) => port,
        _ => replica
            .number_setting(if uses_tls { "tls-port" } else { "port" })?
            .unwrap_or(replica.address.port.into()),
    };
    let info = primary.section("replication")?;
    let mut lines: Vec<(u64, &str)> = info
        .numbered("slave")
        .filter(|(_, line)| part(line, "port") == port.to_string())
        .collect();
    if lines.len() > 1 {
        let mut names: Vec<String> = replica
            .address
            .ips()
            .iter()
            .map(ToString::to_string)
            .collect();
        names.extend(
            replica
                .setting("slave-announce-ip")?
                .map(|name| String::from_utf8_lossy(&name).into_owned()),
        );
        lines.retain(|(_, line)| names.iter().any(|name| name == part(line, "ip")));
    }
    match lines[..] {
        [(index, line)] if part(line, "state") == "online" => {
            let address = Address::new(part(line, "ip"), port as u16);
            Ok((info, index, address))
        }
        _ => fail(format!(
            "{} does not show which of its replicas is {}; set `replica-announce-ip` there",
            primary.address, replica.address
        )),
    }
}
