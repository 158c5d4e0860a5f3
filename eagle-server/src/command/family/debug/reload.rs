//! DEBUG RELOAD and LOADAOF: write the dataset to files and load it again, as in a restart.

use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::service::own_files::{self, Unfit};
use crate::command::service::saving::{self, Present, SaveError};
use crate::node::Node;
use crate::session::{PauseMode, PausedBy};
use eagle_base::clock::{steady_ms, unix_ms};
use eagle_base::process::threads::offload;
use eagle_persist::aof::{AofPlace, FoundFiles};
use eagle_persist::lineage::LOADING;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default)]
struct Options {
    /// Keys from the file replace existing ones.
    merge: bool,
    no_flush: bool,
    no_save: bool,
}

/// DEBUG RELOAD [MERGE] [NOFLUSH] [NOSAVE]
pub(super) fn reload(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let mut options = Options::default();
    for word in &words[1..] {
        let flag = match word.to_ascii_lowercase().as_slice() {
            b"merge" => &mut options.merge,
            b"noflush" => &mut options.no_flush,
            b"nosave" => &mut options.no_save,
            _ => {
                return Err(CommandError::new(
                    "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.",
                ));
            }
        };
        *flag = true;
    }
    if !options.no_flush {
        cx.flushed();
    }
    Ok(alone(cx, move |node| run(node, options)))
}

/// DEBUG LOADAOF
pub(super) fn load_append_only(cx: &mut Context<'_>, _: &[&[u8]]) -> Outcome {
    cx.flushed();
    Ok(alone(cx, |node| {
        load_files(node).map_err(|error| {
            tracing::warn!("{error}");
            "ERR Error trying to load the AOF files, check server logs."
        })
    }))
}

/// Runs `work` on another thread. Meanwhile all clients wait, or are refused commands that need the dataset.
fn alone(
    cx: &Context<'_>,
    work: impl FnOnce(&Arc<Node>) -> Result<(), &'static str> + Send + 'static,
) -> Flow {
    let node = cx.thread.node.clone();
    Flow::Later(Box::pin(async move {
        let owner = node.clone();
        let mut reload = pin!(offload(move || run_alone(&owner, work)));
        let done = tokio::select! {
            done = &mut reload => done,
            () = node.files.loading.shown() => {
                // From now on clients know that the dataset is being loaded, and commands that need it are refused.
                node.clients.pause.end(PausedBy::Server);
                reload.await
            }
        };
        match done {
            Ok(Ok(())) => b"+OK\r\n".to_vec(),
            Ok(Err(error)) => format!("-{error}\r\n").into_bytes(),
            Err(_) => b"-ERR\r\n".to_vec(),
        }
    }))
}

/// This function does everything, so that it is completed even if the client is killed.
fn run_alone(
    node: &Arc<Node>,
    work: impl FnOnce(&Arc<Node>) -> Result<(), &'static str>,
) -> Result<(), &'static str> {
    // A server that shuts down must not save an incomplete dataset, and nobody else may see it.
    let _held = node.process.shutdown.hold_dataset();
    node.clients
        .pause
        .start(PausedBy::Server, u64::MAX, PauseMode::All, steady_ms());
    let done = catch_unwind(AssertUnwindSafe(|| work(node)));
    node.clients.pause.end(PausedBy::Server);
    done.unwrap_or(Err("ERR"))
}

fn run(node: &Node, options: Options) -> Result<(), &'static str> {
    if !options.no_save {
        save(node).map_err(|_| "ERR")?;
    }
    const NOT_LOADED: &str = "ERR Error trying to load the RDB dump, check server logs.";
    let failed = |error: String| {
        tracing::warn!("{error}");
        NOT_LOADED
    };
    let path = saving::file(&node.config.load());
    if options.no_save && !options.no_flush {
        saving::try_loading(node, &path).map_err(failed)?;
    }
    // A query that was accepted earlier must not see the empty keyspace before the load begins.
    let _loading = node.files.loading.begin(0, u64::MAX, unix_ms() / 1000);
    if options.no_save {
        node.files.append_log.note_unlogged_write();
    }
    if !options.no_flush {
        saving::clear(node).map_err(failed)?;
    }
    let present = if options.merge {
        Present::Replaced
    } else {
        Present::Kept
    };
    saving::load(node, &path, present, None).map_err(failed)?;
    tracing::warn!("DB reloaded by DEBUG RELOAD");
    Ok(())
}

/// Replaces the dataset by the content of the append-only files.
fn load_files(node: &Arc<Node>) -> Result<(), String> {
    let config = node.config.snapshot();
    // Nobody writes now, so this completes the files. They are continued from here afterwards.
    node.files.append_log.flush();
    if node.files.append_log.is_failing() {
        return Err("The append-only file can't be written, so it is not loaded".to_owned());
    }
    let found = FoundFiles::look(&AofPlace::of(&config))?;
    let FoundFiles {
        place, manifest, ..
    } = found.ok_or("There are no append-only files")?;
    if config.persistence.appendonly
        && let Err(unfit @ (Unfit::Damaged | Unfit::Unreadable(_))) = own_files::check(node)
    {
        return Err(format!("The append-only files are not loaded, as {unfit}"));
    }
    // If this process ends meanwhile, or loading fails, the next start loads the files.
    let (keyspace, is_read) = (&node.keyspace, config.persistence.appendonly);
    let noted = |error: std::io::Error| format!("Can't write the pool: {error}");
    let origin = keyspace.origin();
    if is_read {
        keyspace.set_origin(LOADING).map_err(noted)?;
    }
    saving::clear(node)?;
    (node.process.sources.replay)(node, &place, &manifest)?;
    if is_read {
        keyspace.set_origin(origin).map_err(noted)?;
    }
    if !config.persistence.appendonly && !node.replication.following.is_replica() {
        // The new data may be anything, and the replication stream does not show that.
        node.replication
            .history
            .renew(&node.keyspace, &node.keyspace.pin());
    }
    node.forgive_changes(node.changes());
    tracing::warn!("Append Only File loaded by DEBUG LOADAOF");
    Ok(())
}

/// Writes a snapshot. If one is being written already, waits for that first.
fn save(node: &Node) -> Result<(), std::io::Error> {
    loop {
        match saving::now(node) {
            Ok(()) => return Ok(()),
            Err(SaveError::Failed(error)) => return Err(error),
            Err(SaveError::Busy) => std::thread::sleep(Duration::from_millis(10)),
        }
    }
}
