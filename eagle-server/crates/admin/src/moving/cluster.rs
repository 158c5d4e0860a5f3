//! Moving a cluster: the new nodes join it as replicas, and one of them takes over each shard.

use super::checks::{self, Findings};
use super::command::Move;
use super::follow::{self, Changed};
use super::mixing::Mixing;
use super::{clients, modules, users, versions};
use crate::access::Access;
use crate::address::Address;
use crate::layout::{AGREE_TIMEOUT, Layout, Member, wait_until_all_have_met};
use crate::outcome::{Failure, counted, fail, program, say, warn};
use crate::peer::Peer;
use crate::release::Release;
use crate::waiting::{self, wait_for};
use std::collections::HashSet;
use std::mem::Discriminant;

/// The plan for moving one shard.
struct Shard {
    primary: Member,
    /// The primary's `run_id` when it was checked.
    run_id: String,
    /// The new nodes assigned to the shard. The first will be its primary, or already is.
    newcomers: Vec<Member>,
}

impl Shard {
    fn is_moved(&self) -> bool {
        self.newcomers[0].line.id == self.primary.line.id
    }

    /// The new nodes that replicate from the shard's current primary, or will.
    fn followers(&self) -> &[Member] {
        &self.newcomers[usize::from(self.is_moved())..]
    }
}

pub fn run(options: &Move, mut seed: Peer<'_>) -> Result<(), Failure> {
    let access = &options.access;
    let (layout, shards, mixing) =
        plan(options, &mut seed).map_err(|failure| failure.and("Nothing was changed."))?;
    let due = || shards.iter().filter(|shard| !shard.is_moved());
    if options.check {
        let read = |shard: &Shard| {
            let mut primary = Peer::node(&shard.primary.address, access);
            primary.cluster_info()?;
            checks::check_data(
                &mut primary,
                &mut Peer::node(&shard.newcomers[0].address, access),
            )
        };
        let keys = counted(due().map(read).sum::<Result<u64, Failure>>()?, "key");
        say(&format!(
            "It can be moved, with its {keys}. Nothing was changed."
        ));
        return Ok(());
    }
    let mut moved = shards.len() - due().count();
    let mut work = || {
        follow_all(&layout, &shards, &mixing, options)?;
        if due().next().is_some() {
            wait_until_all_have_met(&all_nodes(&layout, &shards), access)?;
            if options.copy_users {
                due().try_for_each(|shard| copy_users(shard, access))?;
            }
            options.agree("Writes to each shard wait for a moment, and clients are redirected. Hand over now?")?;
            if !options.allow_rejections {
                // Check the users again just before the handover. They may have changed meanwhile, and the same ACL rules may allow less on
                // the new nodes.
                let mut findings = Findings::default();
                check_clients(&layout, &shards, options, false, &mut findings)?;
                findings.tell()?;
            }
        }
        for shard in due() {
            hand_over(shard, options)?;
            moved += 1;
        }
        Ok(())
    };
    work().map_err(|failure: Failure| {
        failure.and(format!(
            "{moved} of {} shards are handed over, and the cluster serves. New nodes that have joined stay as \
             replicas, and may take over if their primary fails. The same command resumes from here; `redis-cli \
             --cluster del-node` removes a node.",
            shards.len()
        ))
    })
    .inspect_err(|_| mixing.tell())?;
    seed.close();
    tell_the_way_back(options, &Layout::of(&mut seed)?, &shards);
    mixing.tell();
    Ok(())
}

/// The nodes of the cluster, and the new nodes that have yet to join.
fn all_nodes<'a>(layout: &'a Layout, shards: &'a [Shard]) -> Vec<&'a Member> {
    let newcomers = shards.iter().flat_map(|shard| &shard.newcomers);
    let strangers = newcomers.filter(|new| layout.find(new.line.id).is_none());
    layout.members.iter().chain(strangers).collect()
}

/// Checks that each new node would accept the clients of its shard. `will_copy` is true if the ACL users will be copied before the
/// handover.
fn check_clients(
    layout: &Layout,
    shards: &[Shard],
    options: &Move,
    will_copy: bool,
    findings: &mut Findings,
) -> Result<(), Failure> {
    let mut rejections = Vec::new();
    for shard in shards.iter().filter(|shard| !shard.is_moved()) {
        let mut old = Peer::node(&shard.primary.address, &options.access);
        let id = shard.primary.line.id;
        let joining = (shard.newcomers.iter()).filter(|new| new.line.primary != Some(id));
        let replicas = layout.replicas_of(id).count() + joining.count();
        for member in &shard.newcomers {
            let mut new = Peer::node(&member.address, &options.access);
            if will_copy {
                users::check_copy(findings, &mut old, &mut new)?;
            }
            rejections.extend(clients::rejections(&mut old, &mut new, will_copy)?);
            users::warn_of_further_logins(findings, &mut old, &mut new)?;
            rejections.extend(clients::lack_of_replicas(&mut new, replicas)?);
        }
    }
    clients::judge(rejections, options, findings);
    Ok(())
}

/// Copies the ACL users of a shard's primary to the new nodes of the shard. Call this after the new nodes have joined the cluster, because
/// only then do they share and store their users.
fn copy_users(shard: &Shard, access: &Access) -> Result<(), Failure> {
    let mut old = Peer::node(&shard.primary.address, access);
    (shard.newcomers.iter())
        .try_for_each(|new| users::copy(&mut old, &mut Peer::node(&new.address, access)))
}

/// Checks both ends, and gives each new node its shard.
fn plan(options: &Move, seed: &mut Peer<'_>) -> Result<(Layout, Vec<Shard>, Mixing), Failure> {
    let access = &options.access;
    let layout = Layout::of(seed)?;
    let mut findings = Findings::default();
    let newcomers = newcomers(options, &layout, &mut findings)?;
    // A new node that has joined may still be synchronising.
    let is_old = |member: &Member| newcomers.iter().all(|new| new.line.id != member.line.id);
    match layout.check_health_of(access, is_old) {
        Err(failure) if failure.is_interrupted() => return Err(failure),
        Err(failure) => findings.obstacle(failure.to_string()),
        Ok(()) => {}
    }
    findings.tell()?;
    let mut shards = deal_out(&layout, newcomers)?;
    let mut findings = Findings::default();
    findings.is_data_checked = options.check;
    for shard in &mut shards {
        let mut old = Peer::node(&shard.primary.address, access);
        // After a CLUSTER command, a proxying node counts only its own keys.
        old.cluster_info()?;
        let info = old.info()?;
        info.text("run_id").clone_into(&mut shard.run_id);
        checks::introduce(if shard.is_moved() { "Done" } else { "From" }, &old, &info);
        for follower in shard.followers() {
            let mut new = Peer::node(&follower.address, access);
            new.cluster_info()?;
            let info = new.info()?;
            checks::introduce("  to", &new, &info);
            findings.check_pair(&mut old, &mut new)?;
        }
    }
    let heirs = shards
        .iter()
        .map(|shard| product_of(&shard.newcomers[0], access));
    if HashSet::<_>::from_iter(heirs.flatten()).len() > 1 {
        let text =
            "the new primaries would run different products. Check that --to names no old node.";
        findings.warning(text.to_owned());
    }
    let mixing = Mixing::plan(&all_nodes(&layout, &shards), access, &mut findings)?;
    check_clients(&layout, &shards, options, options.copy_users, &mut findings)?;
    findings.tell()?;
    Ok((layout, shards, mixing))
}

/// The nodes of `--to`: as the cluster knows them, or as they know themselves if they have not joined.
fn newcomers(
    options: &Move,
    layout: &Layout,
    findings: &mut Findings,
) -> Result<Vec<Member>, Failure> {
    let mut answers = Vec::new();
    for address in &options.to {
        let mut peer = Peer::node(address, &options.access);
        if !peer.info()?.is_cluster() {
            findings.obstacle(format!(
                "{address} is not a cluster node; start it with `cluster-enabled yes`"
            ));
            continue;
        }
        if peer.is_on("cluster-witness")? {
            findings.obstacle(format!("{address} is a witness, so it cannot be elected"));
        }
        answers.push((
            address,
            Layout::of(&mut peer)?,
            peer.section("keyspace")?.keys(),
        ));
    }
    // The new nodes may already know each other and replicate, if an earlier move was interrupted. So only a node that is neither in --to
    // nor in the cluster counts as a stranger.
    let named = Vec::from_iter(answers.iter().map(|(_, own, _)| own.myself().line.id));
    let is_stranger =
        |other: &Member| !named.contains(&other.line.id) && layout.find(other.line.id).is_none();
    let mut newcomers: Vec<Member> = Vec::new();
    for (address, own, keys) in answers {
        let mut member = own.myself().clone();
        member.address = address.clone();
        let id = member.line.id;
        let follows_cluster = (member.line.primary).is_some_and(|it| layout.find(it).is_some());
        let is_in_use = !member.line.slots.is_empty()
            || own.members.iter().any(is_stranger)
            || keys > 0 && !follows_cluster;
        if newcomers.iter().any(|other| other.line.id == id) {
            findings.obstacle(format!("--to names the node {address} twice"));
        } else if layout.find(id).is_none() && is_in_use {
            findings.obstacle(format!(
                "{address} has keys, slots or nodes of another cluster; start it with an empty directory. `backup` \
                 and `restore` copy from one cluster to another"
            ));
        }
        newcomers.push(member);
    }
    Ok(newcomers)
}

/// Assigns the new nodes to shards. A node that is already in a shard stays there; each other node goes to the shard
/// with the fewest new nodes.
fn deal_out(layout: &Layout, newcomers: Vec<Member>) -> Result<Vec<Shard>, Failure> {
    let shard = |primary: &Member| Shard {
        primary: primary.clone(),
        run_id: String::new(),
        newcomers: Vec::new(),
    };
    let mut shards: Vec<Shard> = layout.primaries().map(shard).collect();
    let mut free = Vec::new();
    for new in newcomers {
        let leader = new.line.primary.unwrap_or(new.line.id);
        match shards
            .iter_mut()
            .find(|shard| shard.primary.line.id == leader)
        {
            Some(shard) if leader == new.line.id => shard.newcomers.insert(0, new),
            Some(shard) => shard.newcomers.push(new),
            None => free.push(new),
        }
    }
    for new in free {
        let fewest = shards.iter_mut().min_by_key(|shard| shard.newcomers.len());
        fewest
            .ok_or("the old cluster has no slots".to_owned())?
            .newcomers
            .push(new);
    }
    let without = shards.iter().filter(|shard| shard.newcomers.is_empty());
    let without: Vec<String> = without
        .map(|shard| shard.primary.address.to_string())
        .collect();
    match without.is_empty() {
        true => Ok(shards),
        false => fail(format!(
            "--to needs a new node for each of the {} primaries, and has none for {}",
            shards.len(),
            without.join(", ")
        )),
    }
}

fn follow_all(
    layout: &Layout,
    shards: &[Shard],
    mixing: &Mixing,
    options: &Move,
) -> Result<(), Failure> {
    let access = &options.access;
    // Give every shard its first new node before any shard gets a second. Otherwise automatic replica migration would move a spare replica
    // to a shard that has no replica yet.
    let most = shards.iter().map(|shard| shard.followers().len()).max();
    let pairs = || {
        (0..most.unwrap_or(0)).flat_map(|place| {
            (shards.iter())
                .filter_map(move |shard| Some((&shard.primary, shard.followers().get(place)?)))
        })
    };
    // Any node may become a replica now, including a primary that never had to authenticate to another node.
    let mut nodes: Vec<Peer<'_>> = (all_nodes(layout, shards).into_iter())
        .map(|member| Peer::node(&member.address, access))
        .collect();
    let infos = nodes
        .iter_mut()
        .map(Peer::info)
        .collect::<Result<Vec<_>, Failure>>()?;
    let releases: Vec<Release> = infos.iter().map(Release::of).collect();
    let mut given_login = Vec::new();
    for node in &mut nodes {
        versions::tell(node, &releases, true)?;
        versions::tell_modules(node, &infos, true)?;
    }
    let joining = || {
        pairs().filter(|(primary, new)| {
            new.line.primary != Some(primary.line.id) || layout.find(new.line.id).is_none()
        })
    };
    for (primary, new) in joining() {
        let mut old = Peer::node(&primary.address, access);
        let mut new = Peer::node(&new.address, access);
        old.cluster_info()?;
        if modules::has_older(&new.info()?, &old.info()?) {
            checks::read_all_data(&mut old, &mut new)?;
        }
    }
    (layout.members.iter()).try_for_each(|member| mixing.prepare(member, access))?;
    let mut sign_in_and_join = || {
        for (primary, new) in joining() {
            mixing.prepare(new, access)?;
            join(primary, new, access, &mut given_login)?;
            // Copy the users right after the node has joined. From now on the node can win an election, even if this command never reaches
            // the handover.
            if options.copy_users {
                let [mut old, mut new] = [primary, new].map(|it| Peer::node(&it.address, access));
                users::copy(&mut old, &mut new)?;
            }
        }
        for node in &mut nodes {
            if give_login(node)? {
                given_login.push(node.address.clone());
            }
        }
        Ok::<(), Failure>(())
    };
    let joined = sign_in_and_join();
    follow::warn_of_unsaved_login(&given_login);
    joined?;
    for (primary, member) in pairs() {
        let (mut old, mut new) = (
            Peer::node(&primary.address, access),
            Peer::node(&member.address, access),
        );
        follow::wait_until_whole(&mut old, &mut new)?;
        options.compare(&mut old, &mut new)?;
        say(&format!("{} is in sync with {}", new.address, old.address));
    }
    Ok(())
}

/// Sets `masterauth`, if the node needs it and has none. Returns whether it did.
fn give_login(node: &mut Peer<'_>) -> Result<bool, Failure> {
    match (node.setting("masterauth")?, follow::login_at(node)) {
        (Some(password), login @ Some(_)) if password.is_empty() => {
            Changed::default().give_login(node, login)?;
            Ok(true)
        }
        (Some(password), Some(login)) => {
            let is_other = login
                .password()
                .is_some_and(|own| own.as_bytes() != password);
            if is_other
                && login.user.is_none()
                && node.setting("masteruser")?.is_none_or(|it| it.is_empty())
            {
                warn(&format!(
                    "the `masterauth` of {} is not the password of this command. If it is outdated, that node cannot replicate.",
                    node.address
                ));
            }
            Ok(false)
        }
        _ => Ok(false),
    }
}

/// Makes `member` a replica of `primary`. If that needs a new `masterauth`, the member's address is added to
/// `given_login`.
fn join(
    primary: &Member,
    member: &Member,
    access: &Access,
    given_login: &mut Vec<Address>,
) -> Result<(), Failure> {
    let (mut old, mut new) = (
        Peer::node(&primary.address, access),
        Peer::node(&member.address, access),
    );
    old.cluster_info()?;
    let mut changed = Changed::default();
    changed.give_login(&mut new, follow::login_at(&old))?;
    if changed.has_password() && old.has_password() {
        given_login.push(new.address.clone());
    }
    let ip = primary.address.ip();
    let ip = ip
        .ok_or_else(|| format!("{} has no IP address", primary.address))?
        .to_string();
    let (port, bus_port) = (
        primary.line.port.to_string(),
        primary.line.cport.to_string(),
    );
    new.call(&["CLUSTER", "MEET", &ip, &port, &bus_port])?;
    let what = format!(
        "{} to meet the cluster at {ip}, bus port {bus_port}",
        new.address
    );
    let id = primary.line.id.to_string();
    wait_for(&what, AGREE_TIMEOUT, || {
        new.call(&["CLUSTER", "REPLICATE", &id])
    })?;
    wait_for(&what, AGREE_TIMEOUT, || {
        match new.section("replication")?.is_primary() {
            true => fail("it is not a replica yet"),
            false => Ok(()),
        }
    })?;
    say(&format!(
        "{} has joined as a replica of {}",
        new.address, old.address
    ));
    Ok(())
}

fn hand_over(shard: &Shard, options: &Move) -> Result<(), Failure> {
    let access = &options.access;
    let (primary, heir) = (&shard.primary, &shard.newcomers[0]);
    let (mut old, mut new) = (
        Peer::node(&primary.address, access),
        Peer::node(&heir.address, access),
    );
    let layout = Layout::of(&mut old)?;
    if layout.myself().line.slots.is_empty() {
        return fail(format!("{} is no longer a primary", old.address));
    }
    follow::wait_until_whole(&mut old, &mut new)?;
    if !options.yes {
        options.compare(&mut old, &mut new)?;
    }
    wait_until_electable(&mut old, &mut new)?;
    checks::before_handover(&mut old, &mut new, &shard.run_id)?;
    waiting::go_on()?;
    layout.hand_over(access, primary, heir)?;
    say(&format!(
        "{} has taken over from {}",
        new.address, old.address
    ));
    follow::check_nothing_refused(&mut new)
}

/// Waits until `new` is a synchronous replica, if its shard uses lossless failover. The voters of such a shard elect only a synchronous
/// replica. An earlier handover would pause the writes for an election that cannot succeed.
fn wait_until_electable(old: &mut Peer<'_>, new: &mut Peer<'_>) -> Result<(), Failure> {
    const STATE: &str = "cluster_lossless_state";
    let what = format!("{} to be electable", new.address);
    wait_for(&what, AGREE_TIMEOUT, || {
        let is_lossless = !old.cluster_info()?.text(STATE).is_empty();
        // An exempt replica becomes synchronous when it asks for the failover.
        match !is_lossless || matches!(new.cluster_info()?.text(STATE), "synchronous" | "exempt") {
            true => Ok(()),
            false => fail("its shard has lossless failover, and it is not a synchronous replica"),
        }
    })
}

/// Returns the product that a node runs (EagleDB, Redis or Valkey), or `None` if the node does not answer.
fn product_of(member: &Member, access: &Access) -> Option<Discriminant<Release>> {
    let info = Peer::node(&member.address, access).info().ok()?;
    Some(std::mem::discriminant(&Release::of(&info)))
}

fn tell_the_way_back(options: &Move, layout: &Layout, shards: &[Shard]) {
    let is_new = |member: &Member| {
        let mut newcomers = shards.iter().flat_map(|shard| &shard.newcomers);
        newcomers.any(|new| new.line.id == member.line.id)
    };
    // In each shard, the node that was its primary comes first.
    let mut old: Vec<&Member> = layout
        .members
        .iter()
        .filter(|member| !is_new(member))
        .collect();
    // Decide which nodes the operator should remove. In a cluster that mixes products (Redis, Valkey, EagleDB), these are the nodes that
    // run another product than the new primaries. Other nodes stay: after a move back, they are the original replicas. A node that does not
    // answer stays too. If all nodes run the same product, every node that --to does not name should be removed.
    let product = |member: &Member| product_of(member, &options.access);
    let new_product = product(&shards[0].newcomers[0]);
    let is_other = |member: &&Member| product(member).is_some_and(|it| Some(it) != new_product);
    let of_other_product = Vec::from_iter(old.iter().copied().filter(is_other));
    if !of_other_product.is_empty() {
        old = of_other_product;
    }
    old.sort_by_key(|member| {
        shards
            .iter()
            .all(|shard| shard.primary.line.id != member.line.id)
    });
    say("All shards are handed over. Give clients the new nodes as their seed addresses.");
    if old.is_empty() {
        return;
    }
    let (seed, login) = (&options.to[0], options.access.options_to_type());
    let addresses: Vec<String> = old
        .iter()
        .map(|member| member.address.to_string())
        .collect();
    say(&format!(
        "The old nodes are replicas, and may take over if their primary fails.\n\
         To go back:  {} move --from {seed} --to {}{login}\n\
         To stay, remove them:",
        program(),
        addresses.join(",")
    ));
    for member in old {
        say(&format!(
            "  redis-cli{login} --cluster del-node {seed} {}",
            member.line.id
        ));
    }
}
