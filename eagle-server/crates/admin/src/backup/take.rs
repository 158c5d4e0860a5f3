//! `eagledb backup`: a snapshot of each shard, all fetched at once.

use super::folder::{Folder, file_name};
use super::manifest::{Manifest, ShardSnapshot};
use super::stored::{Stored, wholeness};
use crate::access::{Access, LongHelp};
use crate::address::Address;
use crate::layout::{Layout, slots_named};
use crate::outcome::{EXIT_CODES, Failure, counted, fail, program, say, shell_word};
use crate::peer::Peer;
use crate::snapshot::{self, Tally};
use crate::waiting;
use clap::Args;
use eagle_base::whole_file::Draft;
use eagle_cluster::SlotSet;
use eagle_core::text::human_bytes::human_bytes;
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;

/// Back up a running server, or its whole cluster, into a directory.
///
/// The directory gets one RDB file for each shard, with all databases, expiry times and functions, and a manifest with
/// their checksums. Each file is checked while it is written. The server may be EagleDB, Redis, Valkey or KeyDB, and it
/// keeps serving.
///
/// Each file is a point-in-time snapshot, but the shards of a cluster are not captured at the same instant. The command
/// fails while slots are migrating. Users and the configuration are not backed up. If the command fails, it leaves no
/// file behind.
#[derive(Args)]
#[command(disable_help_flag = true)]
#[command(after_help = format!("Example: eagledb backup --port 7000 /backups/$(date +%F)\n{EXIT_CODES}"))]
pub struct Backup {
    /// A new or empty directory.
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// The host of the server, or of any node of the cluster.
    #[arg(long, short, default_value = "127.0.0.1")]
    host: String,
    /// The port of that server.
    #[arg(long, short, default_value_t = 6379)]
    port: u16,
    /// Verify the backup in the directory instead of taking one.
    #[arg(long)]
    check: bool,
    /// Accept that some slots have no owner. The backup lacks their keys, and says so.
    #[arg(long)]
    allow_gaps: bool,
    #[command(flatten)]
    help: LongHelp,
    #[command(flatten)]
    access: Access,
}

/// A server whose snapshot goes into the backup.
struct Shard {
    address: Address,
    slots: SlotSet,
    file_name: String,
}

impl Backup {
    pub fn run(&self) -> Result<(), Failure> {
        if self.check {
            let stored = Stored::check(&self.folder, self.allow_gaps)?;
            say(&stored.summary(&self.folder));
            return Ok(());
        }
        let manifest = self
            .take()
            .map_err(|failure| failure.and("No backup was made."))?;
        for file in &manifest.files {
            let (keys, size) = (counted(file.keys, "key"), human_bytes(file.bytes));
            say(&format!(
                "{}: {keys}, {size}, from {}",
                file.name, file.from
            ));
        }
        let keys = counted(manifest.files.iter().map(|file| file.keys).sum(), "key");
        let folder = shell_word(&self.folder.to_string_lossy());
        let gaps = manifest.gaps();
        let option = if gaps.is_empty() { "" } else { " --allow-gaps" };
        say(&format!(
            "The backup in {folder} {}: {keys}. `{} restore{option} {folder}` restores it.",
            wholeness(&gaps),
            program()
        ));
        Ok(())
    }

    fn take(&self) -> Result<Manifest, Failure> {
        let at_folder = |error: io::Error| format!("{}: {error}", self.folder.display());
        let mut seed = Peer::new(&Address::new(&self.host, self.port), &self.access);
        let layout = match seed.info()?.is_cluster() {
            true => Some(Layout::of(&mut seed)?),
            false => None,
        };
        let epochs = || {
            layout
                .as_ref()
                .map(|layout| layout.check_slots_rest(&self.access))
                .transpose()
        };
        let epochs_before = epochs()?;
        let shards = shards(&seed.address, layout.as_ref());
        if shards.is_empty() {
            return fail(format!("{} is in no cluster that has slots", seed.address));
        }
        let unowned = layout.as_ref().map(Layout::unowned_slots);
        if let Some(unowned) = unowned.filter(|slots| !slots.is_empty() && !self.allow_gaps) {
            return fail(format!(
                "{} have no owner, as {} sees it, so the backup would lack their keys. Bring their node back; \
                 --allow-gaps takes a backup of the other slots",
                slots_named(&unowned),
                seed.address
            ));
        }
        let folder = Folder::claim(&self.folder).map_err(at_folder)?;
        let drafts: io::Result<Vec<Draft>> = shards
            .iter()
            .map(|shard| folder.draft(&shard.file_name))
            .collect();
        let mut drafts = drafts.map_err(at_folder)?;
        let manifest = Manifest {
            taken: chrono::Utc::now().format("%Y-%m-%dT%H:%M:%SZ").to_string(),
            files: self.fetch_all(&shards, &mut drafts)?,
        };
        // A key that moved between the snapshots of two shards would be in both files, or in neither.
        if epochs()? != epochs_before {
            return fail(
                "slots have changed their owner meanwhile; try again when no slots are migrating",
            );
        }
        waiting::go_on()?;
        folder.complete(drafts, &manifest).map_err(at_folder)?;
        Ok(manifest)
    }

    fn fetch_all(
        &self,
        shards: &[Shard],
        drafts: &mut [Draft],
    ) -> Result<Vec<ShardSnapshot>, Failure> {
        let keys_expected = self.count_keys(shards)?;
        let tally = Tally::default();
        let first_failure = Mutex::new(None);
        let fetch = |shard: &Shard, draft: &mut Draft| {
            let failed = |failure| {
                first_failure.lock().get_or_insert(failure);
                tally.is_cancelled.store(true, Relaxed);
            };
            self.fetch(shard, draft, &tally).map_err(failed).ok()
        };
        let fetch_each = || {
            std::thread::scope(|scope| {
                let fetch = &fetch;
                let start = |(shard, draft)| scope.spawn(move || fetch(shard, draft));
                let threads: Vec<_> = shards.iter().zip(drafts).map(start).collect();
                let entries = threads
                    .into_iter()
                    .map(|thread| thread.join().ok().flatten());
                entries.collect::<Option<Vec<ShardSnapshot>>>()
            })
        };
        let files = waiting::showing(|| tally.line(keys_expected), fetch_each);
        files.ok_or_else(|| {
            let failure = first_failure.into_inner();
            failure.unwrap_or_else(|| "a thread has failed".to_owned().into())
        })
    }

    fn count_keys(&self, shards: &[Shard]) -> Result<u64, Failure> {
        let count = |shard: &Shard| {
            let mut peer = Peer::new(&shard.address, &self.access);
            // After a CLUSTER command, a proxying node counts only its own keys.
            let _ = peer.try_call(&["CLUSTER", "MYID"])?;
            Ok(peer.section("keyspace")?.keys())
        };
        shards.iter().map(count).sum()
    }

    fn fetch(
        &self,
        shard: &Shard,
        draft: &mut Draft,
        tally: &Tally,
    ) -> Result<ShardSnapshot, Failure> {
        let mut peer = Peer::new(&shard.address, &self.access);
        let contents = snapshot::fetch(&mut peer, &shard.slots, draft, tally)?;
        Ok(ShardSnapshot {
            name: shard.file_name.clone(),
            bytes: contents.bytes,
            keys: contents.keys,
            sha256: contents.sha256,
            from: shard.address.to_string(),
            slots: shard.slots.clone(),
        })
    }
}

fn shards(seed: &Address, layout: Option<&Layout>) -> Vec<Shard> {
    let Some(layout) = layout else {
        return vec![Shard {
            address: seed.clone(),
            slots: SlotSet::full(),
            file_name: file_name(None),
        }];
    };
    let primaries = layout.primaries().enumerate();
    let shards = primaries.map(|(index, primary)| Shard {
        address: primary.address.clone(),
        slots: primary.line.slots.clone(),
        file_name: file_name(Some(index)),
    });
    shards.collect()
}
