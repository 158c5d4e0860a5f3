//! Saves this node's data in a separate snapshot file, a *kept copy*. That happens before a full synchronisation from a primary that
//! lacks writes which this node still has.
//!
//! It does not matter how that primary was chosen. The health report lists each kept copy until an administrator removes it. The file's
//! name contains the replication ID and the offset, so the same data are saved only once.

use super::ancestry::{self, beside_snapshot};
use crate::command::service::saving;
use crate::node::Node;
use crate::repl::Link;
use crate::repl::ancestry::Ancestry;
use eagle_base::position::{Order, Position};
use eagle_base::whole_file::{Draft, sync_folder};
use eagle_cluster::SlotSet;
use eagle_persist::disposal::{self, Kind};
use eagle_persist::lineage;
use eagle_persist::snapshot::{self, Form, Parts};
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};
use std::time::Duration;

const KEPT: &str = "kept-";
/// This part of a file name marks a saved copy of only [some slots](crate::command::service::foreign_keys). The number of such files needs
/// no limit: the saved keys are deleted from the pool afterwards, so they are not saved again.
pub(in crate::command) const OF_SLOTS: &str = "kept-slots-";
const TEMPORARY: &str = "keeping";

/// The pause between two attempts to save this node's data before a full synchronisation. It is long, because each failed attempt may fill
/// the disk for a moment.
pub(in crate::command) const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// The maximum number of snapshots of replaced data (*kept copies*). A node that has this many and needs another one refuses to
/// synchronise, and waits for an administrator.
const COPIES_MAX: usize = 4;

/// The error returned when this node's data could not be saved to a file. The caller must then not replace that data.
pub(in crate::command) struct NotKept {
    /// The path of the file that could not be written. If an administrator creates this file, the data counts as saved.
    pub path: PathBuf,
    /// A message that gives the cause of the failure and the remedy.
    pub text: String,
}

/// Finds the snapshot files in which this node has saved replaced data, and lists them for the health report. Deletes an incomplete one.
pub(crate) fn find(node: &Node) {
    let _ = disposal::delete(&beside_snapshot(node, TEMPORARY), Kind::KeptCopyDraft);
    let prefix = beside_snapshot(node, KEPT);
    let entries = prefix.parent().and_then(|folder| folder.read_dir().ok());
    let paths = entries.into_iter().flatten().flatten().map(|it| it.path());
    let prefix = prefix.as_os_str().as_encoded_bytes();
    let kept = paths.filter(|path| path.as_os_str().as_encoded_bytes().starts_with(prefix));
    node.files.set_kept_copies(kept.collect());
}

/// Updates the health report's list of snapshots of replaced data (*kept copies*), by dropping the files that an administrator has deleted.
pub(in crate::command) fn forget_removed(node: &Node) {
    let listed = node.files.kept_copies();
    for path in listed {
        if matches!(path.try_exists(), Ok(false)) {
            node.files.forget_kept_copy(&path);
        }
    }
}

fn path_for(node: &Node, own: &Position) -> PathBuf {
    let id = own.last_written_term().unwrap_or("unknown");
    beside_snapshot(node, &format!("{KEPT}{id:.12}-{}", own.written))
}

/// If this replica has failed to save its data before a full synchronisation, returns the path of the file that it tried to write. Until
/// that file exists, the replica may have the only copy of some writes.
pub(in crate::command) fn unwritten(node: &Node) -> Option<PathBuf> {
    let is_due = ancestry::is_not_kept(node) && !node.keyspace.is_empty();
    is_due
        .then(|| path_for(node, &ancestry::position(node)))
        .filter(|path| !path.exists())
}

/// Saves this node's data to a separate snapshot file if it has writes that must not be lost. Call this before the data of `primary`
/// replaces this node's data. `beat` is called regularly while the file is written.
pub(in crate::command) fn secure(
    node: &Node,
    link: &Link,
    primary: Option<&Ancestry>,
    mut beat: impl FnMut(),
) -> Result<(), NotKept> {
    let is_damaged = node.is_damaged() || node.is_replacing_pool();
    let own = ancestry::position(node);
    let must_keep = primary.is_some_and(|it| ancestry::must_keep(node, link, &own, it));
    if !must_keep && !ancestry::is_not_kept(node) || !is_damaged && node.keyspace.is_empty() {
        return Ok(());
    }
    let has_all = |it: &Ancestry| matches!(it.position.compare(&own), Order::Equal | Order::Ahead);
    if !primary.is_some_and(has_all) {
        let path = path_for(node, &own);
        find(node);
        let count = (node.files.kept_copies().iter())
            .filter(|path| !path.to_string_lossy().contains(OF_SLOTS))
            .count();
        let kept = if path.exists() {
            sync_folder(&path)
        } else if is_damaged {
            Err(io::Error::other("its pool is damaged, and needs a salvage"))
        } else if count >= COPIES_MAX {
            Err(io::Error::other(format!(
                "it has {count} kept copies already"
            )))
        } else {
            write(node, &path, None, || {
                beat();
                !link.has_ended()
            })
        };
        if let Err(error) = kept {
            ancestry::note_not_kept(node);
            let text = format!(
                "the primary lacks writes, and this replica cannot keep a copy of its own first: {error}. Remove the cause, or \
                 promote this replica. To give its data up, create the empty file {}",
                path.display()
            );
            return Err(NotKept { path, text });
        }
        tracing::warn!(
            "The primary may lack writes that this node has. The data of this node are kept as {}",
            path.display()
        );
    }
    ancestry::note_kept(node, primary);
    Ok(())
}

/// Writes a snapshot of the keys of `slots`, or of all data if `slots` is `None`, to `path`. Does nothing if that file exists. Stops early
/// when `goes_on` returns false.
pub(in crate::command) fn write(
    node: &Node,
    path: &Path,
    slots: Option<&SlotSet>,
    mut goes_on: impl FnMut() -> bool,
) -> io::Result<()> {
    if !path.exists() {
        let parts = Parts {
            data: true,
            functions: slots.is_none(),
        };
        let form = Form {
            key_delay: 0,
            ..saving::form(node, &node.config.snapshot(), parts)
        };
        let temporary = beside_snapshot(node, TEMPORARY);
        disposal::protect_from_draft(&temporary, Kind::KeptCopyDraft)?;
        let draft = Draft::create(temporary.clone(), path, 0o666)?;
        let out = snapshot::stream_slots(
            path.parent().unwrap_or(Path::new(".")),
            &node.keyspace,
            &form,
            slots.map(|slots| slots.iter().collect()),
            vec![lineage::file_note(draft.file(), &temporary)?],
            BufWriter::new(draft),
            |_| match goes_on() && !node.process.shutdown.is_requested() {
                true => Ok(None),
                false => Err(io::ErrorKind::Interrupted.into()),
            },
        )?;
        out.into_inner()?.replace()?;
    }
    node.files.add_kept_copy(path);
    sync_folder(path)
}
