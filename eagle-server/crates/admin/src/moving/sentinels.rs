//! A move of a server that sentinels watch.
//!
//! SENTINEL FAILOVER alone would lose writes, as the old primary accepts them for some more seconds. So the servers first exchange
//! their roles as in any move. Then a sentinel is asked for a failover, and finds its chosen replica promoted already. In between,
//! clients get READONLY from the old server.
//!
//! `replica-priority` of the new server steers the sentinels' choice: 0 until it is a full copy, and then 1.

use crate::access::Access;
use crate::address::Address;
use crate::outcome::{Failure, fail, say, shell_word, warn};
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
    /// The run IDs and addresses of the working replicas other than the new server. The list is updated by [`Sentinel::prefer`].
    pub other_replicas: Vec<(String, Address)>,
}

impl<'a> Sentinel<'a> {
    /// `None` if no sentinel watches `old`. Fails if the sentinel cannot be used.
    pub fn of(
        old: &mut Peer<'_>,
        new: &mut Peer<'_>,
        logins: &'a [Access],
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
        let question = ["SENTINEL", "MASTER", &service];
        let mut peer = Peer::new(&address, &logins[0]);
        let mut reached = peer.call(&question);
        if let Some(login) = logins.get(1).filter(|_| peer.is_denied()) {
            peer = Peer::new(&address, login);
            reached = peer.call(&question);
        }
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
            other_replicas: Vec::new(),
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

    /// Checks that the sentinel accepts all commands that we must send it after the two servers have swapped roles. If it refused one of
    /// them at that point, clients would find no primary.
    fn check_allowed(&mut self) -> Result<(), Failure> {
        for question in ["SLAVES", "GET-MASTER-ADDR-BY-NAME"] {
            self.peer.call(&["SENTINEL", question, &self.service])?;
        }
        // Test the permission for SENTINEL FAILOVER with a name that does not exist. A sentinel checks the permission before it looks up
        // the name, so no failover starts.
        let absent = format!("eagledb-rehearsal-{:016x}", rand::random::<u64>());
        match self.peer.try_call(&["SENTINEL", "FAILOVER", &absent])? {
            Err(refusal) if !refusal.contains("No such master") => fail(format!(
                "{} refuses SENTINEL FAILOVER: {refusal}",
                self.peer.address
            )),
            _ => Ok(()),
        }
    }

    /// Returns a message if the nodes of `new`, as sentinels, know the service by another name.
    pub fn other_name_at(&self, new: &mut Peer<'_>) -> Result<Option<String>, Failure> {
        let name = new.setting("cluster-sentinel-name")?.unwrap_or_default();
        Ok((name != self.service.as_bytes()).then(|| {
            format!(
                "Clients ask for the service '{}', but cluster-sentinel-name of {} is '{}'. They would find no primary at the new nodes.",
                self.service.escape_debug(),
                new.address,
                name.escape_ascii()
            )
        }))
    }

    /// Keeps the sentinels from promoting `new`.
    pub fn hold_back(&self, new: &mut Peer<'_>) -> Result<(), Failure> {
        new.set(PRIORITY, b"0")
    }

    /// Makes `new` the replica that the sentinel would promote, and returns its address there.
    pub fn prefer(&mut self, new: &mut Peer<'_>) -> Result<[String; 2], Failure> {
        let run_id = new.info()?.text("run_id").to_owned();
        // Check the permissions again, because the operator may have taken hours to confirm the handover.
        self.check_allowed()?;
        new.set(PRIORITY, b"1")?;
        wait_for(
            "the sentinel to prefer the new server",
            NOTICE_WAIT_MAX,
            || {
                let mut first = self.replicas_besides(&run_id)?;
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

    /// Returns the address under which the sentinel knows `new`. Use this instead of [`Sentinel::prefer`] if the servers have already
    /// swapped roles.
    pub fn find(&mut self, new: &mut Peer<'_>) -> Result<[String; 2], Failure> {
        let run_id = new.info()?.text("run_id").to_owned();
        let is_preferred = is_preferred(new)?;
        wait_for(
            "the sentinel to know the new server",
            NOTICE_WAIT_MAX,
            || {
                let primary = fields(&self.peer.call(&["SENTINEL", "MASTER", &self.service])?);
                let replicas = self.replicas_besides(&run_id)?;
                // Accept `new` as one of the sentinel's replicas only if its `replica-priority` makes it the preferred one. Otherwise a
                // failover might choose another replica.
                let mut servers = [&primary]
                    .into_iter()
                    .chain(replicas.iter().filter(|_| is_preferred));
                match servers.find(|server| field(server, "runid") == run_id) {
                    Some(own) => Ok(["ip", "port"].map(|name| field(own, name).to_owned())),
                    None => fail("it names another primary"),
                }
            },
        )
    }

    /// Returns all replicas that the sentinel knows. Also stores the working replicas, except the server with `run_id`, in
    /// `other_replicas`.
    fn replicas_besides(&mut self, run_id: &str) -> Result<Vec<Fields>, Failure> {
        let replicas = self.peer.call(&["SENTINEL", "SLAVES", &self.service])?;
        let replicas: Vec<Fields> = items_of(&replicas).iter().map(fields).collect();
        let other = |replica: &Fields| {
            let (id, port) = (
                field(replica, "runid"),
                field(replica, "port").parse().ok()?,
            );
            let is_other = id != run_id && !field(replica, "flags").contains("s_down");
            is_other.then(|| (id.to_owned(), Address::new(field(replica, "ip"), port)))
        };
        self.other_replicas = replicas.iter().filter_map(other).collect();
        Ok(replicas)
    }

    /// Waits until every reachable sentinel knows `replicas`. A sentinel can learn of replicas only while their primary is working.
    pub fn wait_until_all_know(&mut self, replicas: &mut [Peer<'_>]) -> Result<(), Failure> {
        let run_ids = replicas
            .iter_mut()
            .map(|replica| Ok(replica.info()?.text("run_id").to_owned()));
        let run_ids = run_ids.collect::<Result<Vec<String>, Failure>>()?;
        let others = self.peer.call(&["SENTINEL", "SENTINELS", &self.service])?;
        let address = |other: Fields| {
            Some(Address::new(
                field(&other, "ip"),
                field(&other, "port").parse().ok()?,
            ))
        };
        let addresses = items_of(&others).iter().map(fields).filter_map(address);
        for address in addresses.chain([self.peer.address.clone()]) {
            let mut sentinel = Peer::new(&address, self.peer.access);
            wait_for(
                "the sentinels to know the new replicas",
                NOTICE_WAIT_MAX,
                || {
                    let Ok(known) = sentinel.call(&["SENTINEL", "SLAVES", &self.service]) else {
                        return Ok(());
                    };
                    let known: Vec<Fields> = items_of(&known).iter().map(fields).collect();
                    match run_ids
                        .iter()
                        .all(|id| known.iter().any(|replica| field(replica, "runid") == id))
                    {
                        true => Ok(()),
                        false => fail(format!("{address} has not seen them yet")),
                    }
                },
            )?;
        }
        Ok(())
    }

    /// Like [`Sentinel::announce`], for old replicas that refuse REPLICAOF. The sentinel would wait a whole `failover-timeout` for those
    /// replicas, and SENTINEL MASTERS would name the old primary meanwhile. So this function lowers that timeout for a while.
    pub fn announce_without_replicas(
        &mut self,
        new: &mut Peer<'_>,
        known_as: &[String; 2],
    ) -> Result<(), Failure> {
        const TIMEOUT: &str = "failover-timeout";
        let primary = |this: &mut Self| {
            Ok::<_, Failure>(fields(&this.peer.call(&[
                "SENTINEL",
                "MASTER",
                &this.service,
            ])?))
        };
        let set = |this: &mut Self, ms: &str| {
            this.peer
                .try_call(&["SENTINEL", "SET", &this.service, TIMEOUT, ms])
                .map(drop)
        };
        let usual = primary(self)?;
        // Shorten `failover-timeout`. If the sentinel refuses the setting, the only effect is that the failover takes longer.
        set(self, "5000")?;
        let announced = self.announce(new, known_as).map(|()| {
            let _ = wait_for("the failover to end", NOTICE_WAIT_MAX, || {
                match field(&primary(self)?, "flags").contains("failover_in_progress") {
                    true => fail("it is in progress"),
                    false => Ok(()),
                }
            });
        });
        announced.and(set(self, field(&usual, TIMEOUT)))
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

/// Returns true if the server has `replica-priority 1`. The move gives the new server this priority just before the handover, and takes it
/// back once the sentinels announce that server as the primary.
pub fn is_preferred(server: &mut Peer<'_>) -> Result<bool, Failure> {
    Ok(server.number_setting(PRIORITY)? == Some(1))
}

/// Retries `step` for up to five seconds until it succeeds. A step can fail because a sentinel closes the client connections of a server
/// when it reconfigures that server.
pub fn repeat(step: impl FnMut() -> Result<(), Failure>) -> Result<(), Failure> {
    wait_for("a server to take a setting", Duration::from_secs(5), step)
}

/// Allows or forbids sentinels to promote `server`, by setting its `replica-priority`. The setting is saved with CONFIG REWRITE, so that it
/// survives a restart.
pub fn allow_promotion(server: &mut Peer<'_>, is_allowed: bool) -> Result<(), Failure> {
    repeat(|| {
        if (server.number_setting(PRIORITY)? != Some(0)) != is_allowed {
            let priority = if is_allowed { DEFAULT_PRIORITY } else { 0 };
            server.set(PRIORITY, priority.to_string().as_bytes())?;
        }
        if server.try_call(&["CONFIG", "REWRITE"])?.is_err() && !is_allowed {
            warn(&format!(
                "{} cannot save `replica-priority 0`. Add it to its configuration before any restart, or the sentinels may make it a \
                 second primary.",
                server.address
            ));
        }
        Ok(())
    })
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
