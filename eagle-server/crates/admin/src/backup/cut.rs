//! Begins the snapshots of all shards at one instant.
//!
//! All primaries hold their writers. Only then each is asked for its snapshot, and lets its writers go on as soon as the snapshot's
//! content is fixed. So there is an instant at which all hold, and each snapshot shows its shard as it was then. Each server ends its
//! hold by itself after a time limit; if that happens before its snapshot has begun, the attempt fails.
//!
//! | server | hold | snapshot | sign that the content is fixed |
//! |---|---|---|---|
//! | EagleDB | `REPLCONF hold-writes` | SYNC | `+CUT`; the server ends the hold |
//! | others | `CLIENT PAUSE WRITE`, on a second connection | PSYNC | `+FULLRESYNC`, after the fork; then CLIENT UNPAUSE |
//!
//! Each step is sent to all servers before any reply is read, so the hold lasts about one round trip to the slowest server.

use super::sources::Shard;
use crate::access::Access;
use crate::address::Address;
use crate::client::Client;
use crate::outcome::{Obstacle, lasting, passing};
use crate::parallel::in_parallel;
use crate::peer::{Info, Peer, text_of};
use crate::snapshot;
use eagle_core::resp::Reply;
use std::io;
use std::time::{Duration, Instant};

/// How much longer than the hold a server may take to reply.
const REPLY_WAIT: Duration = Duration::from_secs(5);

/// Snapshots of one instant that have begun.
pub struct Cut {
    /// For each shard, the connection on which its snapshot follows.
    pub clients: Vec<Client>,
    /// The longest time for which a server has held its writers.
    pub held: Duration,
}

/// A server that takes part.
struct Party<'s> {
    address: &'s Address,
    /// The connection for the snapshot.
    client: Client,
    /// The connection for CLIENT PAUSE; `None` for EagleDB.
    pauser: Option<Client>,
    /// The hold was requested, and nothing has been sent that ends it.
    is_holding: bool,
}

/// Begins the snapshots. No server holds its writers for longer than `hold_max`.
pub fn make(shards: &[Shard], access: &Access, hold_max: Duration) -> Result<Cut, Obstacle> {
    let prepare = |shard| Party::prepare(shard, access, hold_max + REPLY_WAIT);
    let parties: Result<Vec<Party<'_>>, Obstacle> =
        in_parallel(shards, prepare).into_iter().collect();
    let mut parties = parties?;
    let held = hold_and_begin(&mut parties, hold_max);
    for party in &mut parties {
        // If this fails, the hold ends by itself.
        let _ = party.release();
    }
    Ok(Cut {
        held: held?,
        clients: parties.into_iter().map(|party| party.client).collect(),
    })
}

fn hold_and_begin(parties: &mut [Party<'_>], hold_max: Duration) -> Result<Duration, Obstacle> {
    let (begun, ms) = (Instant::now(), hold_max.as_millis().to_string());
    parties
        .iter_mut()
        .try_for_each(|party| party.ask_to_hold(&ms))?;
    parties.iter_mut().try_for_each(Party::confirm_hold)?;
    parties.iter_mut().try_for_each(Party::ask_for_snapshot)?;
    let mut held = Duration::ZERO;
    // The paused servers come first, because they wait for this process.
    for party in parties.iter_mut().filter(|party| party.pauser.is_some()) {
        party.await_fork(begun, hold_max)?;
        held = begun.elapsed();
    }
    for party in parties.iter_mut().filter(|party| party.pauser.is_none()) {
        held = held.max(party.await_cut(hold_max)?);
    }
    Ok(held)
}

impl<'s> Party<'s> {
    fn prepare(
        shard: &'s Shard,
        access: &Access,
        timeout: Duration,
    ) -> Result<Party<'s>, Obstacle> {
        let address = &shard.address;
        let connect = || {
            let mut client = access
                .connect(&address.host, address.port)
                .map_err(at(address))?;
            client.set_timeout(timeout);
            Ok::<_, Obstacle>(client)
        };
        let mut client = connect()?;
        snapshot::introduce(&mut client).map_err(at(address))?;
        let pauser = match client
            .request(&["REPLCONF", "hold-writes", "0"])
            .map_err(at(address))?
        {
            Reply::Error(_) => {
                check_forks_at_once(&mut Peer::new(address, access))?;
                Some(connect()?)
            }
            _ => None,
        };
        Ok(Party {
            address,
            client,
            pauser,
            is_holding: false,
        })
    }

    fn ask_to_hold(&mut self, ms: &str) -> Result<(), Obstacle> {
        self.is_holding = true;
        let sent = match &mut self.pauser {
            None => self.client.send_words(&["REPLCONF", "hold-writes", ms]),
            Some(pauser) => (pauser.send_words(&["CLIENT", "PAUSE", ms, "WRITE"]))
                .and_then(|()| pauser.send_words(&["INFO", "persistence"])),
        };
        sent.map_err(at(self.address))
    }

    fn confirm_hold(&mut self) -> Result<(), Obstacle> {
        let address = self.address;
        let client = self.pauser.as_mut().unwrap_or(&mut self.client);
        if let Reply::Error(refusal) = client.receive().map_err(at(address))? {
            self.is_holding = false;
            return refused(address, "does not hold its writers", &refusal);
        }
        let Some(pauser) = &mut self.pauser else {
            return Ok(());
        };
        // Such a server would wait for the end of its child process, or send that process's older snapshot.
        let info = Info::of(text_of(&pauser.receive().map_err(at(address))?));
        match info.text("rdb_bgsave_in_progress") == "0"
            && info.number("aof_rewrite_in_progress") == 0
        {
            true => Ok(()),
            false => passing(format!("{address} is writing another snapshot")),
        }
    }

    fn ask_for_snapshot(&mut self) -> Result<(), Obstacle> {
        self.is_holding = self.pauser.is_some();
        let sent = match self.pauser {
            None => self.client.send_words(&["SYNC"]),
            Some(_) => self.client.send_words(&["PSYNC", "?", "-1"]),
        };
        sent.map_err(at(self.address))
    }

    /// Returns for how long the server has held its writers.
    fn await_cut(&mut self, hold_max: Duration) -> Result<Duration, Obstacle> {
        let line = self.first_line(Instant::now() + hold_max);
        let text = String::from_utf8_lossy(&line);
        match text.strip_prefix("+CUT ").map(str::parse) {
            Some(Ok(us)) => Ok(Duration::from_micros(us)),
            _ => self.missed(&line, hold_max),
        }
    }

    /// `begun` is no later than the start of the server's pause.
    fn await_fork(&mut self, begun: Instant, hold_max: Duration) -> Result<(), Obstacle> {
        let line = self.first_line(begun + hold_max);
        // The server's clock has whole milliseconds.
        let is_in_time = begun.elapsed() + Duration::from_millis(1) < hold_max;
        self.release().map_err(at(self.address))?;
        match is_in_time && line.starts_with(b"+FULLRESYNC") {
            true => Ok(()),
            false => self.missed(&line, hold_max),
        }
    }

    /// The server's first words after the request for a snapshot; empty if it disconnects, or has none by the deadline.
    fn first_line(&mut self, deadline: Instant) -> Vec<u8> {
        loop {
            match snapshot::next_line(&mut self.client) {
                Ok(line) if line.is_empty() && Instant::now() < deadline => {}
                line => return line.unwrap_or_default(),
            }
        }
    }

    fn missed<T>(&self, line: &[u8], hold_max: Duration) -> Result<T, Obstacle> {
        match line.strip_prefix(b"-") {
            Some(refusal) => refused(self.address, "gives no snapshot", refusal),
            None => passing(format!(
                "{} has not begun its snapshot within --hold-max, {} ms",
                self.address,
                hold_max.as_millis()
            )),
        }
    }

    /// Ends the hold, unless the server does that. The reply is not awaited, as other servers may still be holding.
    fn release(&mut self) -> io::Result<()> {
        match (std::mem::take(&mut self.is_holding), &mut self.pauser) {
            (false, _) => Ok(()),
            (true, None) => self.client.send_words(&["REPLCONF", "hold-writes", "0"]),
            (true, Some(pauser)) => pauser.send_words(&["CLIENT", "UNPAUSE"]),
        }
    }
}

/// Fails if a server of another product or version would wait for more replicas before it forks.
fn check_forks_at_once(peer: &mut Peer<'_>) -> Result<(), Obstacle> {
    let address = peer.address.clone();
    match peer.number_setting("repl-diskless-sync-delay")? {
        None => lasting(format!("{address} does not show its settings (CONFIG GET)")),
        Some(seconds @ 1..) if peer.is_on("repl-diskless-sync")? => lasting(format!(
            "{address} waits {seconds} s before a snapshot; set `repl-diskless-sync-delay 0` there"
        )),
        Some(_) => Ok(()),
    }
}

fn refused<T>(address: &Address, what: &str, refusal: &[u8]) -> Result<T, Obstacle> {
    let text = format!("{address} {what}: {}", String::from_utf8_lossy(refusal));
    match refusal.starts_with(b"ERR") || refusal.starts_with(b"NOPERM") {
        true => lasting(text),
        false => passing(text),
    }
}

fn at(address: &Address) -> impl Fn(io::Error) -> Obstacle {
    move |error| Obstacle::Passing(format!("{address}: {error}").into())
}
