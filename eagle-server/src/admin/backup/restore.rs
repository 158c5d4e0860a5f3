//! `eagledb restore`: checks the backup and the servers, and only then changes anything.

use super::feed::{Feed, Target};
use super::stored::Stored;
use crate::admin::access::{Access, LongHelp};
use crate::admin::address::Address;
use crate::admin::layout::Layout;
use crate::admin::outcome::{EXIT_CODES, Failure, counted, fail, say, warn};
use crate::admin::peer::{Peer, items_of, text_of};
use crate::admin::waiting;
use crate::cluster::{SLOT_COUNT, SlotSet};
use clap::Args;
use eagle_core::resp::Reply;
use eagle_core::text::human_bytes::human_bytes;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Put a backup into a running server, or a cluster of any number of nodes.
///
/// Each key goes to the node that owns its slot, with its database and its times of expiry; functions go to all nodes.
/// The whole backup is checked first. Servers that have keys or functions are refused, unless --replace or --merge says
/// what becomes of these. Keep applications away meanwhile: they would see a part of the data.
///
/// A user who lives in a namespace (user-namespaces) restores into that, and leaves all other keys alone.
#[derive(Args)]
#[command(disable_help_flag = true)]
#[command(after_help = format!("Example: eagledb restore --port 7000 /backups/2026-03-01\n{EXIT_CODES}"))]
pub struct Restore {
    /// The folder that `eagledb backup` has written, or a single RDB file.
    backup: PathBuf,
    /// Address of the server, or of any node of the cluster.
    #[arg(long, short, default_value = "127.0.0.1")]
    host: String,
    /// Its port.
    #[arg(long, short, default_value_t = 6379)]
    port: u16,
    /// DELETE all keys and functions that are there first.
    #[arg(long, conflicts_with = "merge")]
    replace: bool,
    /// Keep the keys and functions that are there, but overwrite those that the backup has too.
    #[arg(long)]
    merge: bool,
    #[command(flatten)]
    help: LongHelp,
    #[command(flatten)]
    access: Access,
}

/// Where a backup goes.
struct Destination<'a> {
    targets: Vec<Target<'a>>,
    /// The user's namespace. Functions are shared with all other namespaces.
    namespace: Option<String>,
}

impl Restore {
    pub fn run(&self) -> Result<(), Failure> {
        let (stored, mut destination) = self
            .prepare()
            .map_err(|failure| failure.and("Nothing was changed."))?;
        let again = if self.merge { "--merge" } else { "--replace" };
        let (sent, expired) = self.write(&stored, &mut destination).map_err(|failure| {
            failure.and(format!(
                "THE RESTORE IS NOT COMPLETE: a part of the backup may be there. Run it again with {again}."
            ))
        })?;
        let place = match (&destination.namespace, &destination.targets[..]) {
            (Some(name), _) => format!("the namespace {name}"),
            (None, [only]) => only.peer.address.to_string(),
            (None, all) => format!("{} nodes", all.len()),
        };
        let expired = match expired {
            0 => String::new(),
            count => format!("; {count} more had expired since the backup"),
        };
        say(&format!(
            "Restored {} into {place}{expired}.",
            counted(sent, "key")
        ));
        Ok(())
    }

    fn prepare(&self) -> Result<(Stored, Destination<'_>), Failure> {
        // Before the backup is read, which takes long; and after it, because much may have changed.
        if self.backup.exists() {
            self.destination()?;
        }
        let stored = Stored::check(&self.backup)?;
        say(&format!(
            "{} is whole: {}.",
            self.backup.display(),
            stored.summary()
        ));
        let mut destination = self.destination()?;
        for target in &mut destination.targets {
            check_fit(&mut target.peer, &stored)?;
        }
        waiting::go_on()?;
        Ok((stored, destination))
    }

    /// Finds the servers, and checks that they may be written to.
    fn destination(&self) -> Result<Destination<'_>, Failure> {
        let mut seed = Peer::new(&Address::new(&self.host, self.port), &self.access);
        // This comes first: a connection that asks about the cluster leaves its namespace.
        let namespace = match seed.try_call(&["CLIENT", "NAMESPACE"])? {
            Ok(name @ Reply::Bulk(_)) => Some(text_of(&name)),
            Err(refusal)
                if refusal.starts_with("NOPERM") && seed.info()?.product().0 == "EagleDB" =>
            {
                return fail(format!(
                    "can't tell whether the user lives in a namespace: {refusal}"
                ));
            }
            _ => None,
        };
        let mut targets = match namespace.is_none() && seed.info()?.is_cluster() {
            true => self.primaries(&Layout::of(&mut seed)?)?,
            false => vec![Target::new(seed, SlotSet::full())],
        };
        for Target { peer, .. } in &mut targets {
            let info = peer.info()?;
            if !info.is_primary() {
                let primary = info.primary();
                return fail(format!(
                    "{} is a replica; restore into its primary, {primary}",
                    peer.address
                ));
            }
            let libraries = match peer.try_call(&["FUNCTION", "LIST"])? {
                Ok(list) if namespace.is_none() => items_of(&list).len() as u64,
                _ => 0,
            };
            let found = match (peer.section("keyspace")?.keys(), libraries) {
                _ if self.replace || self.merge => continue,
                (0, 0) => continue,
                (0, _) => "functions".to_owned(),
                (keys, _) => counted(keys, "key"),
            };
            return fail(format!(
                "{} has {found} already. --replace deletes all that is there first; --merge keeps what the backup \
                 does not have",
                peer.address
            ));
        }
        Ok(Destination { targets, namespace })
    }

    fn primaries(&self, layout: &Layout) -> Result<Vec<Target<'_>>, Failure> {
        let owned: usize = layout
            .primaries()
            .map(|primary| primary.line.slots.len())
            .sum();
        if owned < SLOT_COUNT.into() {
            return fail(format!(
                "only {owned} of {SLOT_COUNT} slots have an owner; `redis-cli --cluster create` or `fix` deals them out"
            ));
        }
        layout.check_slots_rest(&self.access)?;
        let mut targets = Vec::new();
        for primary in layout.primaries() {
            let mut peer = Peer::new(&primary.address, &self.access);
            // After this question, a node that forwards counts and deletes only its own keys.
            if peer.cluster_info()?.text("cluster_state") != "ok" {
                return fail(format!("{} says that the cluster is down", peer.address));
            }
            targets.push(Target::new(peer, primary.line.slots.clone()));
        }
        Ok(targets)
    }

    /// Returns how many keys were restored, and how many had expired.
    fn write(
        &self,
        stored: &Stored,
        destination: &mut Destination<'_>,
    ) -> Result<(u64, u64), Failure> {
        let libraries = libraries(stored);
        let is_shared = destination.namespace.is_some();
        let targets = &mut destination.targets;
        for Target { peer, .. } in targets.iter_mut() {
            if self.replace {
                peer.call(&["FLUSHALL", "ASYNC"])?;
                if !is_shared && peer.try_call(&["FUNCTION", "LIST"])?.is_ok() {
                    peer.call(&["FUNCTION", "FLUSH"])?;
                }
            }
            for (name, code) in &libraries {
                let words: &[&[u8]] = match self.replace || self.merge {
                    true => &[b"FUNCTION", b"LOAD", b"REPLACE", code],
                    false => &[b"FUNCTION", b"LOAD", code],
                };
                if let Err(refusal) = peer.try_call(words)? {
                    return fail(format!(
                        "{} refuses the functions of {name}: {refusal}",
                        peer.address
                    ));
                }
            }
        }
        let evicted_before = evicted(targets)?;
        let time = targets[0].peer.call(&["TIME"])?;
        let now_s = items_of(&time)
            .first()
            .and_then(|seconds| text_of(seconds).parse::<u64>().ok());
        let mut feed = Feed::new(targets, self.merge, now_s.unwrap_or(0).saturating_mul(1000));
        feed.run(stored)?;
        let counts = (feed.sent, feed.expired);
        match evicted(targets)?.saturating_sub(evicted_before) {
            0 => Ok(counts),
            keys => fail(format!(
                "{} were evicted to make room; raise maxmemory",
                counted(keys, "key")
            )),
        }
    }
}

/// Fails if the server cannot take what the backup has.
fn check_fit(peer: &mut Peer<'_>, stored: &Stored) -> Result<(), Failure> {
    let last_db = stored
        .contents()
        .map(|contents| contents.last_db)
        .max()
        .unwrap_or(0);
    if !peer.has_database(last_db)? {
        let directive = match peer.info()?.is_cluster() {
            true => "cluster-databases",
            false => "databases",
        };
        return fail(format!(
            "the backup has keys in database {last_db}, which {} does not have; start it with `{directive} {}`",
            peer.address,
            last_db.saturating_add(1)
        ));
    }
    let longest = stored
        .contents()
        .map(|contents| contents.value_bytes_max)
        .max()
        .unwrap_or(0);
    for limit in ["proto-max-bulk-len", "client-query-buffer-limit"] {
        /// The rest of a RESTORE, for a key of usual length.
        const REQUEST_BYTES: u64 = 1024;
        if peer
            .number_setting(limit)?
            .is_some_and(|bytes| bytes < longest + REQUEST_BYTES)
        {
            return fail(format!(
                "the backup has a value of {}, more than {limit} of {} lets in; raise that",
                human_bytes(longest),
                peer.address
            ));
        }
    }
    Ok(())
}

fn evicted(targets: &mut [Target<'_>]) -> Result<u64, Failure> {
    let count = |target: &mut Target<'_>| Ok(target.peer.section("stats")?.number("evicted_keys"));
    targets.iter_mut().map(count).sum()
}

/// The code of each function library, by its name. Every shard has its own copy, and normally the same.
fn libraries(stored: &Stored) -> BTreeMap<String, &[u8]> {
    let mut libraries: BTreeMap<String, &[u8]> = BTreeMap::new();
    for file in &stored.files {
        for code in &file.contents.functions {
            let head = String::from_utf8_lossy(
                code.split(|byte| *byte == b'\n').next().unwrap_or_default(),
            );
            let name = head
                .split_whitespace()
                .find_map(|word| word.strip_prefix("name="));
            let name = name.unwrap_or(&head);
            if *libraries.entry(name.to_owned()).or_insert(code) != &code[..] {
                warn(&format!(
                    "{} has other code for the library {name} than a file before it; the first is restored.",
                    file.path.display()
                ));
            }
        }
    }
    libraries
}
