//! A move of a server that sentinels watch.
//!
//! SENTINEL FAILOVER alone would lose writes, as the old primary accepts them for some more seconds. So the servers first exchange
//! their roles as in any move. Then a sentinel is asked for a failover, and finds its chosen replica promoted already. In between,
//! clients get READONLY from the old server.
//!
//! `replica-priority` of the new server steers the sentinels' choice: 0 until it is a full copy, and then 1.

use crate::access::Access;
use crate::address::Address;
use crate::outcome::{Failure, fail, say, shell_word};
use crate::peer::{Peer, items_of, text_of};
use crate::waiting::wait_for;
use eagle_core::resp::Reply;
use std::collections::BTreeMap;
use std::time::Duration;

/// Each sentinel publishes here every two seconds.
const HELLO_CHANNEL: &str = "__sentinel__:hello";
const HELLO_WAIT_MAX: Duration = Duration::from_secs(10);
/// A sentinel reads each server's INFO every ten seconds, and needs two rounds to learn of a replica.
const NOTICE_WAIT_MAX: Duration = Duration::from_secs(45);

const PRIORITY: &str = "slave-priority";
const DEFAULT_PRIORITY: u64 = 100;

type Fields = BTreeMap<String, String>;

/// One of the sentinels that watch the old server.
pub struct Sentinel<'a> {
    peer: Peer<'a>,
    service: String,
    /// The priority that the new server gets back in the end.
    priority: u64,
}

impl<'a> Sentinel<'a> {
    /// `None` if no sentinel watches `old`. Fails if the sentinel cannot be used.
    pub fn of(
        old: &mut Peer<'_>,
        new: &mut Peer<'_>,
        access: &'a Access,
    ) -> Result<Option<Sentinel<'a>>, Failure> {
        let channels = old.try_call(&["PUBSUB", "CHANNELS", HELLO_CHANNEL])?;
        if !channels.is_ok_and(|channels| !items_of(&channels).is_empty()) {
            return Ok(None);
        }
        let watched = format!(
            "Sentinels watch {}, and the handover needs one of them.",
            old.address
        );
        let (address, service) = hear_hello(old).map_err(|failure| failure.and(&watched))?;
        let mut peer = Peer::new(&address, access);
        let reached = peer.call(&["SENTINEL", "MASTER", &service]);
        reached.map_err(|failure| {
            failure.and(format!("{watched} --sentinel-pass gives their password."))
        })?;
        let Some(priority) = new.number_setting(PRIORITY)? else {
            return fail(format!("{watched} That needs CONFIG at {}", new.address));
        };
        say(&format!(
            "The sentinel {address} watches it as '{}'",
            service.escape_debug()
        ));
        let mut sentinel = Sentinel {
            peer,
            service,
            // An earlier run may have left its own value.
            priority: if priority < 2 {
                DEFAULT_PRIORITY
            } else {
                priority
            },
        };
        sentinel
            .check_allowed()
            .map_err(|failure| failure.and(&watched))?;
        Ok(Some(sentinel))
    }

    /// Fails unless the sentinel takes all requests that follow the exchange of roles. Otherwise clients would find no primary.
    fn check_allowed(&mut self) -> Result<(), Failure> {
        for question in ["SLAVES", "GET-MASTER-ADDR-BY-NAME"] {
            self.peer.call(&["SENTINEL", question, &self.service])?;
        }
        // A sentinel checks the permission before it looks for the service.
        let absent = format!("eagledb-rehearsal-{:016x}", rand::random::<u64>());
        match self.peer.try_call(&["SENTINEL", "FAILOVER", &absent])? {
            Err(refusal) if !refusal.contains("No such master") => fail(format!(
                "{} refuses SENTINEL FAILOVER: {refusal}",
                self.peer.address
            )),
            _ => Ok(()),
        }
    }

    /// Keeps the sentinels from promoting `new`.
    pub fn hold_back(&self, new: &mut Peer<'_>) -> Result<(), Failure> {
        new.set(PRIORITY, b"0")
    }

    /// Makes `new` the replica that the sentinel would promote, and returns its address there.
    pub fn prefer(&mut self, new: &mut Peer<'_>) -> Result<[String; 2], Failure> {
        let run_id = new.info()?.text("run_id").to_owned();
        // The operator may have taken hours to answer.
        self.check_allowed()?;
        new.set(PRIORITY, b"1")?;
        wait_for(
            "the sentinel to prefer the new server",
            NOTICE_WAIT_MAX,
            || {
                let replicas = self.peer.call(&["SENTINEL", "SLAVES", &self.service])?;
                let mut first: Vec<Fields> = items_of(&replicas).iter().map(fields).collect();
                first.retain(|replica| field(replica, PRIORITY) == "1");
                match &first[..] {
                    [own]
                        if field(own, "runid") == run_id
                            && field(own, "master-link-status") == "ok" =>
                    {
                        Ok(["ip", "port"].map(|name| field(own, name).to_owned()))
                    }
                    [] => fail("it has not seen the server's priority yet"),
                    _ => {
                        fail("another replica has `replica-priority 1`, or the new one has no link")
                    }
                }
            },
        )
    }

    /// Has the sentinels announce `new`, which is the primary already. `known_as` is its address there.
    pub fn announce(&mut self, new: &mut Peer<'_>, known_as: &[String; 2]) -> Result<(), Failure> {
        let announced = wait_for(
            "the sentinels to announce the new server",
            NOTICE_WAIT_MAX,
            || {
                let named =
                    self.peer
                        .call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", &self.service])?;
                if items_of(&named)
                    .iter()
                    .map(text_of)
                    .eq(known_as.iter().cloned())
                {
                    return Ok(());
                }
                let primary = fields(&self.peer.call(&["SENTINEL", "MASTER", &self.service])?);
                // The failover may have ended since the first question.
                let is_new = [field(&primary, "ip"), field(&primary, "port")] == *known_as;
                if !is_new && !field(&primary, "flags").contains("failover_in_progress") {
                    self.peer.call(&["SENTINEL", "FAILOVER", &self.service])?;
                }
                fail("the failover is in progress")
            },
        );
        announced.map_err(|failure| {
            failure.and(format!(
                "{} is the primary, but the sentinels name the old server, which refuses writes. They should notice within a \
                 minute; `{} sentinel failover {}` asks them.",
                new.address,
                self.peer.redis_cli(),
                shell_word(&self.service)
            ))
        })?;
        // The sentinel has closed all clients of the server that it has promoted.
        new.close();
        new.set(PRIORITY, self.priority.to_string().as_bytes())?;
        // The sentinel has had the server save the priority 1. A server without a file refuses.
        new.try_call(&["CONFIG", "REWRITE"]).map(drop)
    }
}

/// The address of a sentinel, and its name for the service.
fn hear_hello(old: &Peer<'_>) -> Result<(Address, String), Failure> {
    let message = Peer::new(&old.address, old.access).with(|client| {
        client.call(&["SUBSCRIBE", HELLO_CHANNEL])?;
        client.set_timeout(HELLO_WAIT_MAX);
        client.receive()
    })?;
    let text = items_of(&message).last().map(text_of).unwrap_or_default();
    match text.split(',').collect::<Vec<_>>()[..] {
        [host, port, _, _, service, _, _, _] if let Ok(port) = port.parse() => {
            let host = host.to_owned();
            Ok((Address { host, port }, service.to_owned()))
        }
        _ => fail(format!("{HELLO_CHANNEL} has a message of an unknown form")),
    }
}

fn fields(reply: &Reply) -> Fields {
    let (pairs, _) = items_of(reply).as_chunks();
    pairs
        .iter()
        .map(|[name, value]| (text_of(name), text_of(value)))
        .collect()
}

fn field<'f>(fields: &'f Fields, name: &str) -> &'f str {
    fields.get(name).map_or("", String::as_str)
}
