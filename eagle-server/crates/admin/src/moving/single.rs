//! Moving a standalone server.

use super::checks::{self, Findings, Known, flags_of};
use super::command::Move;
use super::follow::{self, Changed};
use super::handover;
use super::replicas::Replicas;
use super::sentinels::{self, Sentinel};
use super::service::Service;
use super::{clients, modules, users, versions};
use crate::address::Address;
use crate::outcome::{Failure, counted, fail, program, say, warn};
use crate::peer::{Info, Peer};
use crate::release::Release;
use crate::waiting::{self, wait_for};
use std::time::Duration;

/// The old and the new server.
struct Single<'a> {
    options: &'a Move,
    old: Peer<'a>,
    new: Peer<'a>,
    /// Where the new server finds the old one.
    old_at: Address,
    ends: Ends<'a>,
    new_replicas: Replicas,
    sentinel: Option<Sentinel<'a>>,
    /// The old server's `run_id` when it was checked.
    run_id: String,
}

/// Tells whether the move goes into or out of a shard that serves Sentinel clients (a `Service`), or between two plain servers.
pub enum Ends<'a> {
    Servers,
    Into(Service<'a>),
    OutOf(Service<'a>),
}

/// How far an earlier run has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Apart,
    Following,
    HandedOver,
}

pub fn run<'a>(
    options: &'a Move,
    old: Peer<'a>,
    new: Peer<'a>,
    ends: Ends<'a>,
) -> Result<(), Failure> {
    let old_at = options.follow.as_ref().unwrap_or(&old.address).clone();
    let sentinel_logins = options.sentinel_logins();
    let new_replicas = match &ends {
        Ends::Into(service) => Replicas::of_shard(service.addresses.clone()),
        _ => Replicas::default(),
    };
    let mut single = Single {
        options,
        old,
        new,
        old_at,
        ends,
        new_replicas,
        sentinel: None,
        run_id: String::new(),
    };
    let stage = handover::wait_for_earlier(&mut single.old)
        .and_then(|()| single.check())
        .map_err(|failure| failure.and("Nothing was changed."))?;
    if stage == Stage::HandedOver {
        // The servers have already swapped roles, but the earlier run may have ended before it told the sentinels. So repeat that step.
        if !matches!(single.ends, Ends::Servers) || sentinels::is_preferred(&mut single.new)? {
            single.sentinel = Sentinel::of(&mut single.old, &mut single.new, &sentinel_logins)?;
        }
        if let Some(sentinel) = single.sentinel.as_mut().filter(|_| !options.check) {
            let known_as = sentinel.find(&mut single.new)?;
            waiting::uninterrupted(|| single.tell_sentinels(&known_as))?;
        }
        say("The move has been made already.");
        single.tell_the_way_back();
        return Ok(());
    }
    single.sentinel = Sentinel::of(&mut single.old, &mut single.new, &sentinel_logins)
        .map_err(|failure| failure.and("Nothing was changed."))?;
    (single.check_clients(options.copy_users))
        .map_err(|failure| failure.and("Nothing was changed."))?;
    if options.check {
        let keys = counted(single.check_data()?, "key");
        say(&format!(
            "It can be moved, with its {keys}. Nothing was changed."
        ));
        return Ok(());
    }
    if stage == Stage::Apart
        && (single.new.section("keyspace")?.keys() > 0
            || modules::has_older(&single.new.info()?, &single.old.info()?))
    {
        // Replication deletes the new server's keys, or may end that server, so first check that the move can succeed.
        single.check_data()?;
    }
    single.tell_versions(stage)?;
    single.follow(stage)?;
    let known_as =
        (single.agree().and_then(|()| single.prepare_sentinel())).map_err(|failure| {
            single
                .hold_back_after(failure)
                .and(single.still_following())
        })?;
    waiting::uninterrupted(|| single.hand_over(known_as))
}

impl Single<'_> {
    fn check(&mut self) -> Result<Stage, Failure> {
        let (old, new) = (self.old.info()?, self.new.info()?);
        if old.text("run_id") == new.text("run_id") {
            return fail("--from and --to are the same server");
        }
        for (peer, info) in [(&self.old, &old), (&self.new, &new)] {
            if ["redis_mode", "server_mode"]
                .iter()
                .any(|mode| info.text(mode) == "sentinel")
            {
                return fail(format!(
                    "{} is a sentinel; give the address of a server with data",
                    peer.address
                ));
            }
        }
        old.text("run_id").clone_into(&mut self.run_id);
        checks::introduce("From", &self.old, &old);
        checks::introduce("To  ", &self.new, &new);
        let follows = |replica: &Info, primary: &Info, at: &Address| {
            let has_its_history = replica.text("master_replid") == primary.text("master_replid");
            primary.is_primary()
                && !replica.is_primary()
                && (has_its_history || replica.primary() == *at)
        };
        if follows(&old, &new, &self.new.address) {
            return Ok(Stage::HandedOver);
        }
        let stage = match follows(&new, &old, &self.old_at) {
            true => Stage::Following,
            false => Stage::Apart,
        };
        let mut findings = Findings::default();
        findings.is_data_checked = self.options.check;
        self.check_old(&old, &mut findings)?;
        if stage == Stage::Apart {
            self.check_new(&new, &mut findings);
        }
        let speaks_tls = self.options.access.tls.tls;
        if stage == Stage::Apart
            && self.options.follow.is_none()
            && self.new.is_on("tls-replication")? != speaks_tls
        {
            findings.obstacle(format!(
                "{} could not replicate from {}: set `tls-replication {}` at both servers, or name another port by \
                 --follow",
                self.new.address,
                self.old_at,
                if speaks_tls { "yes" } else { "no" }
            ));
        }
        findings.check_pair(&mut self.old, &mut self.new)?;
        if self.options.copy_users {
            users::check_copy(&mut findings, &mut self.old, &mut self.new)?;
            (self.new_replicas).check_copy(&mut findings, &mut self.old, &mut self.new)?;
        } else {
            users::warn_of_missing(&mut findings, &mut self.old, &mut self.new)?;
        }
        users::warn_of_further_logins(&mut findings, &mut self.old, &mut self.new)?;
        findings.tell().map(|()| stage)
    }

    /// If sentinels are in use, checks that the new server would accept the old server's clients, because the sentinels send them there
    /// unchanged. Without sentinels there is no check, since the operator must reconfigure the clients anyway.
    fn check_clients(&mut self, will_copy: bool) -> Result<(), Failure> {
        let mut findings = Findings::default();
        if let Some(sentinel) = &self.sentinel {
            let mut rejections = clients::rejections(&mut self.old, &mut self.new, will_copy)?;
            if let Ends::Into(service) = &mut self.ends {
                for replica in &mut service.replicas {
                    rejections.extend(users::rejections(&mut self.old, replica, will_copy)?);
                }
                rejections.extend(sentinel.other_name_at(&mut self.new)?);
            }
            clients::judge(rejections, self.options, &mut findings);
        }
        findings.tell()
    }

    fn check_old(&mut self, info: &Info, findings: &mut Findings) -> Result<(), Failure> {
        let old = &mut self.old;
        let address = old.address.clone();
        let is_cut_short = handover::is_cut_short(old, info)?;
        match info.text("role") {
            _ if is_cut_short => findings.obstacle(format!(
                "a handover was interrupted, and {address} refuses writes. If ROLE of the new server is `master`, the \
                 move is complete. Otherwise {}",
                handover::way_out(old)
            )),
            "master" => {}
            "slave" => findings.obstacle(format!("{address} is a replica; move its primary, {}", info.primary())),
            "" => findings.obstacle(format!(
                "{address} tells no role in INFO. It may be a proxy, which cannot hand over to a replica: name the primary \
                 behind it, or use --by-scan"
            )),
            role => findings.obstacle(format!(
                "{address} has the role '{role}'. Replicating from KeyDB's active replicas is unsupported: make one \
                 of them the only primary first"
            )),
        }
        let needs_config =
            self.new.has_password() || !matches!(flags_of(old, "failover")?, Known::Yes(_));
        if needs_config && old.setting("slave-read-only")?.is_none() {
            findings.obstacle(format!(
                "the handover needs CONFIG at {address}, which is renamed or forbidden there"
            ));
        }
        Ok(())
    }

    fn check_new(&self, info: &Info, findings: &mut Findings) {
        let (address, replaces) = (&self.new.address, self.options.replace);
        if info.is_cluster() && !matches!(self.ends, Ends::Into(_)) {
            findings.obstacle(format!(
                "{address} is a node of a cluster, and the old server is not; --by-scan moves its keys there"
            ));
        } else if !info.is_primary() && !replaces {
            findings.obstacle(format!(
                "{address} is a replica of {}; --replace detaches it",
                info.primary()
            ));
        } else if info.keys() > 0 && !replaces {
            findings.obstacle(format!(
                "{address} has {}, which replication would delete. Are --from and --to the right way round? --replace \
                 allows it",
                counted(info.keys(), "key")
            ));
        }
        if self.options.follow.is_none() && self.old_at.is_loopback() && !address.is_loopback() {
            findings.obstacle(format!(
                "{address} may be on another machine, where {} is not the old server; give the address that it can \
                 reach with --follow",
                self.old_at
            ));
        }
    }

    fn check_data(&mut self) -> Result<u64, Failure> {
        checks::check_data(&mut self.old, &mut self.new)
            .map_err(|failure| failure.and("Nothing was changed."))
    }

    /// Sets `repl-oldest-redis` and `repl-modules` on both servers, because each replicates from the other at some stage.
    /// Neither is raised on a server with other replicas, which may be older or lack a module.
    fn tell_versions(&mut self, stage: Stage) -> Result<(), Failure> {
        let (old, new) = (
            Release::of(&self.old.info()?),
            Release::of(&self.new.info()?),
        );
        let is_linked = stage == Stage::Following && self.new.section("replication")?.is_linked();
        let may_raise = versions::count_unknown(&mut self.old)? <= usize::from(is_linked);
        versions::tell(&mut self.old, &[new], may_raise)?;
        let may_add = versions::count_others(&mut self.old)? <= usize::from(is_linked);
        versions::tell_modules(&mut self.old, &[self.new.info()?], may_add)?;
        let may_add = versions::count_others(&mut self.new)? == 0;
        versions::tell_modules(&mut self.new, &[self.old.info()?], may_add)?;
        let may_raise = versions::count_unknown(&mut self.new)? == 0;
        versions::tell(&mut self.new, &[old], may_raise)
    }

    fn follow(&mut self, stage: Stage) -> Result<(), Failure> {
        let mut changed = Changed::default();
        if stage == Stage::Apart {
            waiting::go_on()?;
            waiting::uninterrupted(|| {
                if let Some(sentinel) = &self.sentinel {
                    sentinel.hold_back(&mut self.new)?;
                }
                changed.give_login(&mut self.new, follow::login_at(&self.old))?;
                handover::replicate(&mut self.new, &self.old_at)
            })?;
        }
        say(&format!(
            "{} replicates from {}",
            self.new.address, self.old.address
        ));
        let Err(failure) = follow::wait_until_whole(&mut self.old, &mut self.new) else {
            if changed.has_password() && self.old.has_password() {
                follow::warn_of_unsaved_login(std::slice::from_ref(&self.new.address));
            }
            return Ok(());
        };
        if failure.is_interrupted() || stage != Stage::Apart {
            return Err(failure.and(self.still_following()));
        }
        // Stop the replication, or the new server would keep making the old one write snapshots.
        let stopped = self
            .new
            .call(&["SLAVEOF", "NO", "ONE"])
            .and_then(|_| changed.undo(&mut self.new));
        Err(failure.and(match stopped {
            Ok(()) => format!(
                "{} has stopped replicating, and may have a part of the data. The old server was not changed.",
                self.new.address
            ),
            Err(_) => self.still_following(),
        }))
    }

    fn agree(&mut self) -> Result<(), Failure> {
        let (old, new) = (self.old.address.clone(), self.new.address.clone());
        if self.options.copy_users {
            users::copy(&mut self.old, &mut self.new)?;
            self.new_replicas.copy(&mut self.old, &mut self.new)?;
        }
        self.options.compare(&mut self.old, &mut self.new)?;
        let keys = counted(self.new.section("keyspace")?.keys(), "key");
        say(&format!("{new} is in sync, with {keys}."));
        let clients = match self.sentinel {
            Some(_) => "the sentinels send clients to",
            None => "clients must use",
        };
        self.options.agree(&format!(
            "After the handover {old} refuses writes, and {clients} {new}. Hand over now?"
        ))?;
        // Reconnect: the operator may have taken hours to answer.
        self.old.close();
        self.new.close();
        let (primary, replica) = (self.old.info()?, self.new.info()?);
        if !primary.is_primary() || replica.is_primary() {
            return fail("the roles of the two servers have changed meanwhile");
        }
        follow::wait_until_whole(&mut self.old, &mut self.new)?;
        if let Ends::Into(service) = &mut self.ends {
            service.wait_for_replicas(&mut self.new)?;
        }
        if !self.options.yes {
            self.options.compare(&mut self.old, &mut self.new)?;
        }
        if !self.options.allow_rejections {
            self.check_clients(false)?;
        }
        checks::before_handover(&mut self.old, &mut self.new, &self.run_id)
    }

    /// Returns the address by which the sentinels know the new server, if there are any.
    fn prepare_sentinel(&mut self) -> Result<Option<[String; 2]>, Failure> {
        let sentinel = self.sentinel.as_mut();
        sentinel
            .map(|sentinel| sentinel.prefer(&mut self.new))
            .transpose()
    }

    fn hand_over(&mut self, known_as: Option<[String; 2]>) -> Result<(), Failure> {
        const LINK_TIMEOUT: Duration = Duration::from_secs(15);
        handover::exchange(&mut self.old, &mut self.new, &self.old_at)
            .map_err(|failure| self.hold_back_after(failure))?;
        let clients = match known_as {
            Some(known_as) => {
                self.tell_sentinels(&known_as)?;
                "The sentinels announce it."
            }
            None if matches!(self.ends, Ends::Into(_)) => "Give clients its sentinels now.",
            None => "Give clients this address now.",
        };
        say(&format!(
            "Handed over: {} is the primary. {clients}",
            self.new.address
        ));
        let linked = wait_for(
            "the old server to become a replica",
            LINK_TIMEOUT,
            || match self.old.section("replication")?.is_linked() {
                true => Ok(()),
                false => fail("its log says why. Until it does, there is no way back"),
            },
        );
        if let Err(failure) = linked {
            warn(&failure.to_string());
        }
        self.tell_the_way_back();
        follow::check_nothing_refused(&mut self.new).map_err(|failure| {
            failure.and("That was in the last moment: the old server still has these writes.")
        })
    }

    /// After a failed move, stops the sentinels from promoting the new server. This is needed only if one side of the move is a cluster
    /// shard that serves Sentinel clients. In that case, such a promotion would leave two primaries, or none.
    fn hold_back_after(&mut self, failure: Failure) -> Failure {
        let (Some(sentinel), Ends::Into(_) | Ends::OutOf(_)) = (&self.sentinel, &self.ends) else {
            return failure;
        };
        self.new.close();
        let held_back =
            waiting::uninterrupted(|| match self.new.section("replication")?.is_primary() {
                true => Ok(()),
                false => sentinel.hold_back(&mut self.new),
            });
        failure.and(match held_back {
            Ok(()) => "If you give the move up, send SENTINEL RESET to each sentinel afterwards."
                .to_owned(),
            Err(_) => format!("Set `replica-priority 0` at {} now.", self.new.address),
        })
    }

    /// Makes the sentinels announce the new server after the two servers have swapped roles. It is safe to run these steps again.
    fn tell_sentinels(&mut self, known_as: &[String; 2]) -> Result<(), Failure> {
        let Some(sentinel) = &mut self.sentinel else {
            return Ok(());
        };
        match self.ends {
            Ends::OutOf(_) => sentinel.announce_without_replicas(&mut self.new, known_as)?,
            _ => sentinel.announce(&mut self.new, known_as)?,
        }
        if let Err(failure) = self.keep_sentinels_on_new_side(known_as) {
            warn(&format!(
                "{failure}. Set `replica-priority 0` on the old servers by hand, or the sentinels may promote one beside a node of the new side."
            ));
        }
        if let (Some(sentinel), Ends::Into(service)) = (&mut self.sentinel, &mut self.ends)
            && let Err(failure) = sentinel.wait_until_all_know(&mut service.replicas)
        {
            warn(&format!(
                "{failure}. Until then, the sentinels cannot follow a failover of the new nodes."
            ));
        }
        Ok(())
    }

    /// Sets the replica priorities so that the sentinels can promote only servers of the new side. This is needed if one side is a shard
    /// that serves Sentinel clients. Such a shard elects its own primary, so a promotion on the other side would create a second primary.
    fn keep_sentinels_on_new_side(&mut self, [host, port]: &[String; 2]) -> Result<(), Failure> {
        let (Some(sentinel), Ends::Into(service) | Ends::OutOf(service)) =
            (&self.sentinel, &mut self.ends)
        else {
            return Ok(());
        };
        let mut nodes = Vec::new();
        for replica in &mut service.replicas {
            nodes.push((
                replica.info()?.text("run_id").to_owned(),
                replica.address.clone(),
            ));
        }
        let is_into = matches!(self.ends, Ends::Into(_));
        let others = sentinel.other_replicas.iter();
        let others = others.filter(|(run_id, _)| {
            *run_id != self.run_id && nodes.iter().all(|(of_node, _)| of_node != run_id)
        });
        let connect = |(_, address): &(String, Address)| Peer::new(address, self.old.access);
        // Use new connections, because the sentinels have just closed the client connections of these servers.
        sentinels::allow_promotion(&mut Peer::new(&self.old.address, self.old.access), false)?;
        for node in &nodes {
            sentinels::allow_promotion(&mut connect(node), is_into)?;
        }
        for other in others {
            // When moving out of a cluster shard, send REPLICAOF to this replica ourselves. The sentinel may have run out of time on the
            // shard's nodes, which refuse that command, before it reached this replica.
            if let Some(port) = port.parse().ok().filter(|_| !is_into) {
                let mut replica = Peer::new(&other.1, self.old.access);
                sentinels::repeat(|| handover::replicate(&mut replica, &Address::new(host, port)))?;
            }
            sentinels::allow_promotion(&mut connect(other), !is_into)?;
        }
        Ok(())
    }

    fn still_following(&self) -> String {
        format!(
            "The old server was not changed, and {} keeps replicating from it. The same command resumes from here; \
             `{}` stops the replication.",
            self.new.address,
            match self.ends {
                Ends::Into(_) => format!(
                    "printf 'cluster myid\\nreplicaof no one\\n' | {}",
                    self.new.redis_cli()
                ),
                _ => format!("{} replicaof no one", self.new.redis_cli()),
            }
        )
    }

    fn tell_the_way_back(&self) {
        let (old, new) = (&self.old.address, &self.new.address);
        let login = match self.options.to_access() {
            Some(_) => " (with the two servers' logins and TLS options exchanged)".to_owned(),
            None => self.options.access.options_to_type(),
        };
        let to_stay = match (&self.ends, &self.sentinel) {
            (Ends::Servers, None) => None,
            (Ends::Servers, Some(_)) => Some(
                "add EagleDB replicas, stop the old servers, and send SENTINEL RESET to each sentinel",
            ),
            (Ends::Into(_), _) => Some(
                "give clients the sentinels of the new nodes; then stop the old sentinels and servers",
            ),
            (Ends::OutOf(_), _) => Some(
                "stop all old nodes, which take writes again after a restart or a failover; then send SENTINEL RESET to each real sentinel",
            ),
        };
        if let Some(to_stay) = to_stay {
            return say(&format!(
                "{old} replicates from it.\nTo go back:  {} move --from {new} --to {old}{login}\nTo stay:     {to_stay}",
                program()
            ));
        }
        say(&format!(
            "{old} replicates from it, and refuses writes until it is restarted: then it is a primary again, with old \
             data.\nTo go back:  {} move --from {new} --to {old}{login}\nTo stay:     stop the old server and keep it \
             from starting again; first point its replicas to {new}",
            program()
        ));
    }
}
