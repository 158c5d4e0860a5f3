//! `eagledb cluster upgrade`: restarts the nodes of a cluster one by one, each while it is a replica.

use super::carried::Carried;
use crate::access::{Access, LongHelp};
use crate::address::Address;
use crate::full_copy::Verdict;
use crate::layout::{AGREE_TIMEOUT, Layout, Member};
use crate::lease::{self, Lease};
use crate::outcome::{EXIT_CODES, Failure, counted, fail, say, warn};
use crate::peer::Peer;
use crate::seed::ClusterSeed;
use crate::waiting::{self, wait_for};
use clap::Args;
use eagle_cluster::outdated::{WAY_OUT, is_outdated};
use std::fmt::Display;
use std::process::Command;
use std::time::Duration;

/// Restart all nodes of a cluster one by one, while the cluster keeps serving clients.
///
/// Replicas are restarted first. Each primary fails over to a replica, is restarted, and takes its slots back; no
/// acknowledged write is lost. The next node is restarted only when the whole cluster is healthy again. The command
/// stops at the first failure, and the cluster keeps serving.
///
/// After its restart, each node gets its previous settings and users back, unless --from-files is given.
#[derive(Args)]
#[command(disable_help_flag = true, after_help = format!(
    "Example: eagledb cluster upgrade --host db1 --port 6379 --to-version 0.7.0 \\\n           \
     --restart 'ssh \"$NODE_HOST\" sudo apt-get install --yes eagledb=0.7.0'\n{EXIT_CODES}"
))]
pub struct Upgrade {
    #[command(flatten)]
    seed: ClusterSeed,
    /// A shell command that upgrades and restarts the node $NODE_HOST:$NODE_PORT. Without it, you are prompted to
    /// restart each node.
    #[arg(long, value_name = "COMMAND")]
    restart: Option<String>,
    /// Skip nodes that have this version, and stop if a node restarts with another version. This lets a second run
    /// resume where the first stopped.
    #[arg(long, value_name = "VERSION")]
    to_version: Option<String>,
    /// Also restart primaries that have no replica. Their slots are unavailable during the restart.
    #[arg(long)]
    allow_gaps: bool,
    /// Let each node keep the settings and users that it starts with. Unsaved changes by CONFIG SET and ACL SETUSER are
    /// LOST. Use this to apply edited files.
    #[arg(long)]
    from_files: bool,
    /// The timeout for a node to restart, and again for it to catch up with its primary.
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    timeout: u32,
    #[command(flatten)]
    help: LongHelp,
    #[command(flatten)]
    access: Access,
}

impl Upgrade {
    pub fn run(&self) -> Result<(), Failure> {
        let unchanged = |failure: Failure| failure.and("Nothing was changed.");
        let lease = self.take_lease().map_err(unchanged)?;
        let due = self.plan().map_err(unchanged)?;
        let mut has_unsaved = false;
        for (index, member) in due.iter().enumerate() {
            say(&format!("[{}/{}] {}", index + 1, due.len(), member.address));
            has_unsaved |= self.upgrade(member, &lease).map_err(|failure| {
                failure.and(format!(
                    "The upgrade has stopped at {}, after {index} of {} nodes; `cluster status` shows their state. \
                     With --to-version, a second run skips the nodes that are done.",
                    member.address,
                    due.len()
                ))
            })?;
        }
        if has_unsaved {
            warn(
                "the settings and users named above are not in the nodes' files, and the next restart loses them. CONFIG \
                 REWRITE and ACL SAVE keep them. If you have edited the files on purpose, run this again with --from-files.",
            );
        }
        say(&format!(
            "The cluster is healthy; restarted {}.",
            counted(due.len() as u64, "node")
        ));
        Ok(())
    }

    fn layout(&self) -> Result<Layout, Failure> {
        Layout::of(&mut self.peer(&self.seed.address()))
    }

    fn take_lease(&self) -> Result<Lease, Failure> {
        let nodes = lease::grantors(&self.layout()?);
        Lease::take(&self.access, &nodes, &lease::holder("cluster upgrade"))
    }

    /// The nodes to restart, in their order.
    fn plan(&self) -> Result<Vec<Member>, Failure> {
        let layout = self.layout()?;
        layout.check_health(&self.access)?;
        let mut servers = Vec::new();
        for member in &layout.members {
            servers.push((member, self.peer(&member.address).section("server")?));
        }
        refuse_outdated((servers.iter()).map(|(member, info)| (&member.address, info.product())))?;
        let mut due = Vec::new();
        for (member, info) in servers {
            if self.to_version.as_deref() == Some(info.product().1) {
                continue;
            }
            self.stand_in(&layout, member)?;
            self.carried(&mut self.peer(&member.address))?;
            due.push(member.clone());
        }
        // Upgrade replicas first: a new replica understands an old primary, but the reverse is less certain.
        due.sort_by_key(|member| !member.line.slots.is_empty());
        Ok(due)
    }

    /// The replica that serves the slots of `node` during its restart; `None` if `node` has no slots, or may leave them
    /// unserved.
    fn stand_in<'l>(
        &self,
        layout: &'l Layout,
        node: &Member,
    ) -> Result<Option<&'l Member>, Failure> {
        if node.line.slots.is_empty() {
            return Ok(None);
        }
        let (mut primary, mut refusal) = (self.peer(&node.address), None);
        for replica in layout.replicas_of(node.line.id) {
            let mut peer = self.peer(&replica.address);
            let verdict =
                wait_for(
                    "the primary to check its replica",
                    self.limit(),
                    || match Verdict::ask(&mut primary, &mut peer)? {
                        Verdict::Checking => fail(format!("{} is at it", primary.address)),
                        verdict => Ok(verdict),
                    },
                )?;
            match verdict.require_whole(&replica.address) {
                Ok(()) => return Ok(Some(replica)),
                Err(failure) => refusal = Some(failure),
            }
        }
        match refusal {
            // An incomplete replica would be elected while the primary restarts, so --allow-gaps does not help.
            Some(failure) => Err(failure),
            None => self.check_gap(&mut primary).map(|()| None),
        }
    }

    /// The settings and users to give the node again after its restart.
    fn carried(&self, node: &mut Peer<'_>) -> Result<Option<Carried>, Failure> {
        (!self.from_files).then(|| Carried::read(node)).transpose()
    }

    /// Fails unless a primary without replicas may be restarted.
    fn check_gap(&self, primary: &mut Peer<'_>) -> Result<(), Failure> {
        let address = primary.address.clone();
        if !self.allow_gaps {
            return fail(format!(
                "{address} has no replica, so its slots would not be served while it restarts; --allow-gaps \
                 accepts that"
            ));
        }
        let mut is_set = |name, off: &[u8]| {
            Ok::<_, Failure>(primary.setting(name)?.is_some_and(|value| value != off))
        };
        match is_set("pool-path", b"")? || is_set("appendonly", b"no")? || is_set("save", b"")? {
            true => Ok(()),
            false => fail(format!(
                "{address} has no replica and keeps its data in no file; a restart would lose them"
            )),
        }
    }

    /// Returns whether the node had settings or users that are not in its files.
    fn upgrade(&self, member: &Member, lease: &Lease) -> Result<bool, Failure> {
        lease.confirm()?;
        // Roles may have changed since the plan was made.
        let layout = self.healthy(&member.address, AGREE_TIMEOUT)?;
        let node = layout.myself();
        let stand_in = self.stand_in(&layout, node)?;
        if let Some(stand_in) = stand_in {
            layout.hand_over(&self.access, node, stand_in)?;
            say(&format!("  {} has taken over its slots", stand_in.address));
            self.healthy(&node.address, self.limit())?;
        }
        waiting::go_on()?;
        let carried = self.carried(&mut self.peer(&node.address))?;
        let address = self.restart(&layout)?;
        if address != node.address {
            say(&format!("  its address is now {address}"));
            lease.follow(&node.address, &address);
        }
        // Restore the settings first: without `masterauth` the node may not be able to replicate from its primary.
        let has_unsaved = match carried {
            Some(carried) => carried.put_back(&mut self.peer(&address))?,
            None => false,
        };
        let after = self.healthy(&address, self.limit())?;
        // A failover meanwhile may have given the slots to another replica, or back to this node.
        let primary = after.myself().line.primary.and_then(|id| after.find(id));
        if let Some(primary) = primary.filter(|_| stand_in.is_some()) {
            after.hand_over(&self.access, primary, after.myself())?;
            say("  it has its slots back");
            self.healthy(&address, self.limit())?;
        }
        Ok(has_unsaved)
    }

    /// Restarts the node whose view is `layout`, or asks the operator to. Returns the address at which it answers again.
    fn restart(&self, layout: &Layout) -> Result<Address, Failure> {
        let address = &layout.myself().address;
        let id = layout.myself().line.id;
        let other = layout.members.iter().find(|member| member.line.id != id);
        let mut observer = other.map(|member| self.peer(&member.address));
        let mut peer = self.peer(address);
        let before = peer.section("server")?;
        peer.close();
        match &self.restart {
            Some(command) => run_shell(command, address)?,
            None => say(&format!("  Upgrade and restart {address} now.")),
        }
        let after = wait_for(&format!("{address} to come back"), self.limit(), || {
            let view = observer.as_mut().and_then(|other| Layout::of(other).ok());
            if let Some(seen) = view.as_ref().and_then(|view| view.find(id))
                && !seen.is_failing()
                && seen.address != peer.address
            {
                peer = self.peer(&seen.address);
            }
            match peer.section("server") {
                Ok(info) if info.text("run_id") == before.text("run_id") => {
                    fail("the old process still runs")
                }
                Err(failure) if !peer.is_denied() => Err(failure),
                // Do not keep waiting if authentication is rejected.
                outcome => Ok(outcome),
            }
        })?;
        let after = after.map_err(|failure| {
            failure.and(
                "This login worked before the restart, so it was created at run time and is lost at this node. The \
                 other nodes still have it: keep it there by CONFIG REWRITE or ACL SAVE, and create it again here.",
            )
        })?;
        let ((product, version), (_, old_version)) = (after.product(), before.product());
        say(&format!(
            "  it is back: {product} {version} (was {old_version})"
        ));
        if let Some(wanted) = self.to_version.as_ref().filter(|wanted| *wanted != version) {
            return fail(format!("{address} has version {version}, not {wanted}"));
        }
        let found = wait_for("it to load its data", self.limit(), || {
            peer.text(&["CLUSTER", "MYID"])
        })?;
        match found == id.to_string() {
            true => Ok(peer.address.clone()),
            false => fail(format!(
                "{address} has come back as another node: it has lost its nodes.conf"
            )),
        }
    }

    /// Waits until the cluster is healthy, and returns it as the node at `address` sees it.
    fn healthy(&self, address: &Address, limit: Duration) -> Result<Layout, Failure> {
        let mut peer = self.peer(address);
        wait_for("the cluster to be healthy", limit, || {
            let layout = Layout::of(&mut peer)?;
            layout.check_health(&self.access)?;
            Ok(layout)
        })
    }

    fn peer(&self, address: &Address) -> Peer<'_> {
        Peer::node(address, &self.access)
    }

    fn limit(&self) -> Duration {
        Duration::from_secs(self.timeout.into())
    }
}

/// Fails if a node is too old for a rolling upgrade. Each node comes with its product and version.
fn refuse_outdated<'a>(
    nodes: impl IntoIterator<Item = (impl Display, (&'a str, &'a str))>,
) -> Result<(), Failure> {
    let outdated: Vec<String> = (nodes.into_iter())
        .filter(|(_, (product, version))| *product == "EagleDB" && is_outdated(version))
        .map(|(address, (_, version))| format!("{address} ({version})"))
        .collect();
    if outdated.is_empty() {
        return Ok(());
    }
    fail(format!(
        "these nodes are too old for a rolling upgrade to this version: {}. {WAY_OUT} For the upgrade to 0.6.0, use `eagledb \
         cluster upgrade` of 0.6.0.",
        outdated.join(", ")
    ))
}

/// Runs the `--restart` command. The address is passed in the environment, so that the shell never interprets an
/// address that a node announces.
fn run_shell(command: &str, node: &Address) -> Result<(), Failure> {
    let status = Command::new("sh")
        .args(["-c", command])
        .env("NODE_HOST", &node.host)
        .env("NODE_PORT", node.port.to_string())
        .status()
        .map_err(|error| format!("can't run sh: {error}"))?;
    waiting::go_on()?;
    match status.success() {
        true => Ok(()),
        false => fail(format!("the command of --restart has failed ({status})")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_eagledb_before_0_6_0_is_refused() {
        let fit = [
            ("a:1", ("EagleDB", "0.6.0")),
            ("a:2", ("EagleDB", "0.10.0")),
            ("a:3", ("EagleDB", "1.0.0")),
            ("a:4", ("Redis", "7.0.15")),
        ];
        assert!(refuse_outdated(fit).is_ok());
        let old = [("b:1", ("EagleDB", "0.5.0")), ("b:2", ("EagleDB", "0.1.0"))];
        let text = refuse_outdated(fit.into_iter().chain(old))
            .unwrap_err()
            .to_string();
        assert!(
            text.contains(": b:1 (0.5.0), b:2 (0.1.0). First upgrade"),
            "{text}"
        );
    }
}
