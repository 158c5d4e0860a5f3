//! Exchanging the roles of a single server and its replica, without losing an acknowledged write.
//!
//! Since Redis 6.2 the servers do that by themselves (FAILOVER). For others this command does it, in an order in which
//! at most one of the two accepts writes, wherever the sequence is interrupted:
//!
//! ```text
//!   1. old: refuses writes, by min-slaves-to-write
//!   2. new: catches up
//!   3. old: SLAVEOF nowhere; its offset is final now
//!   4. new: if it has that offset, SLAVEOF NO ONE
//!   5. old: SLAVEOF new
//! ```
//! Step 1 only lets the replica catch up. That nothing is lost follows from steps 3 and 4, also where something writes
//! in spite of step 1.

use super::checks::{Known, flags_of};
use super::follow::{self, Changed};
use crate::address::Address;
use crate::full_copy::{self, wait_for_offset};
use crate::outcome::{Failure, fail, warn};
use crate::peer::{Info, Peer};
use crate::waiting::wait_for;
use std::time::Duration;

/// How long writers may be held up, or refused.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The port for SLAVEOF that makes a server a replica of no real primary.
const NO_PORT: u16 = 0;
const FENCE: &str = "min-slaves-to-write";
const FENCE_REPLICAS: &[u8] = b"1000000";

/// Makes `new` the primary, and `old` its replica. It ends within a time limit, and must not be interrupted.
pub fn exchange<'a>(
    old: &mut Peer<'a>,
    new: &mut Peer<'a>,
    old_at: &Address,
) -> Result<(), Failure> {
    let new_at = wait_for("the old server to know its replica", PAUSE_MAX, || {
        full_copy::find_replica(old, new).map(|(_, _, address)| address)
    })?;
    let has_failover = matches!(flags_of(old, "failover")?, Known::Yes(_));
    let mut changed = Changed::default();
    let mut prepare = || {
        changed.give_login(old, follow::login_at(new))?;
        // Make the old server read-only as a replica: later client writes to it would be acknowledged and then lost.
        match old.setting("slave-read-only")? {
            Some(_) => changed.set(old, "slave-read-only", b"yes"),
            None => Ok(()),
        }
    };
    let outcome = prepare().and_then(|()| {
        full_copy::if_whole(old, new, |old, new| match has_failover {
            true => by_failover(old, new, &new_at),
            false => by_hand(old, new, &new_at),
        })
    });
    let Err(failure) = outcome else {
        if changed.has_password() && new.has_password() {
            follow::warn_of_unsaved_login(std::slice::from_ref(&old.address));
        }
        return Ok(());
    };
    let is_primary = |peer: &mut Peer<'_>| {
        peer.section("replication")
            .ok()
            .map(|info| info.is_primary())
    };
    match (is_primary(old), is_primary(new)) {
        // The roles were exchanged; only a reply was lost.
        (Some(false), Some(true)) => {
            warn(&failure.to_string());
            replicate(old, &new_at)
        }
        (Some(true), new_is_primary) => {
            let _ = changed.undo(old);
            if new_is_primary == Some(true) {
                replicate(new, old_at)?;
            }
            Err(failure.and(format!("Not handed over: {} is still the primary.", old.address)))
        }
        _ => Err(failure.and(format!(
            "The state of the handover is unknown. Ask both servers for their ROLE. If neither is `master`, \
             {}",
            way_out(old)
        ))),
    }
}

/// Recovery instructions for when the old server rejects writes and the new one has not taken over.
pub fn way_out(old: &Peer<'_>) -> String {
    let cli = old.redis_cli();
    format!(
        "`{cli} slaveof no one` and `{cli} config set {FENCE} 0` let the old one take writes again."
    )
}

/// Whether a handover was cut short while this server refused writes.
pub fn is_cut_short(old: &mut Peer<'_>, info: &Info) -> Result<bool, Failure> {
    let follows_nobody = info.primary() == Address::local(NO_PORT);
    Ok(follows_nobody || old.setting(FENCE)?.as_deref() == Some(FENCE_REPLICAS))
}

pub fn replicate(replica: &mut Peer<'_>, primary: &Address) -> Result<(), Failure> {
    replica
        .call(&["SLAVEOF", &primary.host, &primary.port.to_string()])
        .map(drop)
}

fn by_failover(old: &mut Peer<'_>, new: &mut Peer<'_>, new_at: &Address) -> Result<(), Failure> {
    let (port, timeout_ms) = (new_at.port.to_string(), PAUSE_MAX.as_millis().to_string());
    old.call(&[
        "FAILOVER",
        "TO",
        &new_at.host,
        &port,
        "TIMEOUT",
        &timeout_ms,
    ])?;
    let ended = wait_for("the handover", PAUSE_MAX + Duration::from_secs(5), || {
        let info = old.section("replication")?;
        match info.text("master_failover_state") {
            "no-failover" => Ok(info),
            _ => fail(format!("{} does not reach {new_at}", old.address)),
        }
    });
    match ended {
        Ok(info) if info.is_primary() => fail(format!(
            "{} has not caught up in time, or has refused to take over; the log of {} says which",
            new.address, old.address
        )),
        Ok(_) if new.section("replication")?.is_primary() => Ok(()),
        Ok(_) => fail(format!("{} has not become the primary", new.address)),
        Err(failure) => {
            // Abort the failover, or the old server would keep its writes paused forever.
            if !new
                .section("replication")
                .is_ok_and(|info| info.is_primary())
            {
                let _ = old.try_call(&["FAILOVER", "ABORT"]);
            }
            Err(failure)
        }
    }
}

fn by_hand(old: &mut Peer<'_>, new: &mut Peer<'_>, new_at: &Address) -> Result<(), Failure> {
    let mut fence = Changed::default();
    let mut stop_writes = || {
        if old.number_setting("min-slaves-max-lag")? == Some(0) {
            fence.set(old, "min-slaves-max-lag", b"10")?;
        }
        fence.set(old, FENCE, FENCE_REPLICAS)?;
        let offset = old.section("replication")?.number("master_repl_offset");
        wait_for_offset(new, offset, PAUSE_MAX)?;
        // Do not replicate from the new server yet: if it lacked a write, a full synchronisation would delete that
        // write on the old server too.
        replicate(old, &Address::local(NO_PORT))?;
        let offset = old.section("replication")?.number("master_repl_offset");
        wait_for_offset(new, offset, Duration::from_secs(2))?;
        follow::check_nothing_refused(new)
    };
    if let Err(failure) = stop_writes() {
        let undone = old
            .call(&["SLAVEOF", "NO", "ONE"])
            .and_then(|_| fence.undo(old));
        return Err(match undone {
            Ok(()) => failure,
            Err(_) => failure.and(way_out(old)),
        });
    }
    // From here on there is no automatic rollback: the new server may have become the primary even if the call fails.
    let promoted = new.call(&["SLAVEOF", "NO", "ONE"]);
    let unfenced = fence.undo(old);
    promoted.and(unfenced)?;
    replicate(old, new_at)
}

/// Waits for the end of a FAILOVER that an earlier, killed run of `eagledb move` has started. Until it ends, it is not known which server
/// will be the primary.
pub fn wait_for_earlier(old: &mut Peer<'_>) -> Result<(), Failure> {
    let mut state = || {
        Ok::<_, Failure>(
            old.section("replication")?
                .text("master_failover_state")
                .to_owned(),
        )
    };
    let is_running = |state: &str| !matches!(state, "" | "no-failover");
    if !is_running(&state()?) {
        return Ok(());
    }
    wait_for(
        "an earlier FAILOVER to end",
        2 * PAUSE_MAX,
        || match state()? {
            state if is_running(&state) => {
                fail(format!("its state is {state}; FAILOVER ABORT cancels it"))
            }
            _ => Ok(()),
        },
    )
}
