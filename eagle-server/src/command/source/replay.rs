//! Loading append-only files: the base, and the changes since.
//!
//! Requests run like those of a primary, by the same path as all commands. They were executed before, so none is
//! refused, nothing expires in between, and none of them blocks. They are not added to the replication stream. If a
//! crash has cut off a file within a request or a transaction, the file is truncated to what is complete, if
//! `aof-load-truncated` allows it. A file with any other damage is not loaded, and stays as it is. Nor is one
//! with a write that fails here, unless `replica-skip-unknown-commands` allows it.

use crate::command::gate::run;
use crate::command::request::args::parse_integer;
use crate::command::request::context::Flow;
use crate::command::request::errors;
use crate::command::request::table::{Lookup, table};
use crate::command::run::batch::Batch;
use crate::command::service::replication::ancestry;
use crate::command::service::saving::{self, Present};
use crate::command::source::failure;
use crate::node::start::FilesEnd;
use crate::node::{Node, Thread};
use crate::session::{ClientInfo, Origin, Routing, Session};
use eagle_base::clock::{steady_ms, unix_ms};
use eagle_base::config::Config;
use eagle_base::config::special::os_error_text;
use eagle_base::position::Position;
use eagle_core::resp::{Protocol, Reply, ReplyLimits, Writer};
use eagle_core::store::DATABASES_MAX;
use eagle_persist::aof::form::Flaw;
use eagle_persist::aof::read::{Fault, Requests};
use eagle_persist::aof::written::{Ledger, StreamEnd, note_content};
use eagle_persist::aof::{AofPlace, Manifest, Part, offset, tail};
use eagle_persist::load::{self, Options};
use eagle_persist::loading::LoadGuard;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Requests that run under one pin of the epoch.
const BATCH_MAX: usize = 256;

/// The longest pause before a paused request is tried again, e.g. when other threads hold its slots.
const HOLD_MAX: Duration = Duration::from_millis(10);

/// The first bytes of snapshots, of Redis and of Valkey.
const SIGNATURES: [&[u8]; 2] = [b"REDIS", b"VALKE"];

/// The commands in a replication stream that change no data.
const NO_WRITES: [&[u8]; 3] = [b"ping", b"replconf", b"select"];

/// Loads the files of `manifest` into the keyspace, which must be empty. The error text is meant as the last log line
/// of the load; some files may be loaded by then. Never call it while holding a slot lock.
pub fn load(node: &Arc<Node>, place: &AofPlace, manifest: &Manifest) -> Result<(), String> {
    load_to_end(node, place, manifest).map(drop)
}

/// Like [`load`], and also returns where the replication stream in the files ends.
pub(crate) fn load_to_end(
    node: &Arc<Node>,
    place: &AofPlace,
    manifest: &Manifest,
) -> Result<(FilesEnd, Position), String> {
    let config = node.config.snapshot();
    let (total_bytes, now_s) = (total_bytes(place, manifest)?, unix_ms() / 1000);
    let quiet_bytes = config.debug.loading_process_events_interval_bytes;
    // Held to the end of this function, as libraries belong to the dataset.
    let guard = node
        .files
        .loading
        .begin(total_bytes, quiet_bytes.into(), now_s);
    node.follow_compression();
    let mut replay = Replay {
        thread: Rc::new(Thread::new(node.clone())),
        config,
        guard,
        loaded_bytes: 0,
        out: Writer::new(Protocol::Resp2),
        failed: None,
        end: FilesEnd::default(),
        position: Position::default(),
    };
    let mut parts = manifest.live().peekable();
    while let Some(part) = parts.next() {
        let (started, is_last) = (Instant::now(), parts.peek().is_none());
        replay.file(place, part, is_last)?;
        let is_base = manifest.base.as_ref() == Some(part);
        if is_base {
            replay.end.has_changes_without_offset = false;
        }
        let kind = if is_base { "base" } else { "incr" };
        tracing::info!(
            "DB loaded from {kind} file {}: {:.3} seconds",
            part.name.display(),
            started.elapsed().as_secs_f64()
        );
    }
    saving::log_unreachable(node, &replay.config);
    Ok((replay.end, replay.position))
}

/// Records in the pool that these files, which were just loaded, hold all of its data. A new history begins, since the replication stream
/// does not contain the load. It continues at the offset that the files have reached. Otherwise a node of the shard with older data could
/// have a higher offset, and look more up to date.
pub(crate) fn adopt(
    node: &Node,
    place: &AofPlace,
    manifest: &Manifest,
    end: FilesEnd,
    position: Position,
) -> io::Result<()> {
    let keyspace = &node.keyspace;
    if let Some(offset) = end.offset {
        let kept_bytes = node.config.load().kept_log_bytes();
        (node
            .replication
            .history
            .skip_to(keyspace, offset, kept_bytes))
        .map_err(io::Error::other)?;
    }
    let position = ancestry::note_loaded(node, position);
    let cause = ancestry::cause_of_start(node);
    node.replication
        .history
        .begin_after(keyspace, position, cause);
    let id = node.replication.history.identity().id;
    let stream = keyspace.ring_is_on().then(|| StreamEnd {
        history: &id,
        position: keyspace.ring_head(),
        is_between: true,
    });
    Ledger::begin(keyspace, place, manifest, stream)?;
    note_content(keyspace, place, manifest)
}

/// The bytes of all files. An error names the file that is missing.
pub fn total_bytes(place: &AofPlace, manifest: &Manifest) -> Result<u64, String> {
    let length = |part: &Part| match fs::metadata(place.path_of(&part.name)) {
        Ok(file) => Ok(file.len()),
        Err(error) => Err(format!(
            "Unable to obtain the AOF file {} length. stat: {}",
            part.name.display(),
            os_error_text(&error)
        )),
    };
    manifest.live().map(length).sum()
}

/// Returns true if the name of this file says that it is an RDB snapshot. A valid file of that kind is never empty.
pub(crate) fn is_snapshot_name(part: &Part) -> bool {
    part.name.as_encoded_bytes().ends_with(b".base.rdb")
}

/// The loading of some files.
struct Replay<'l> {
    thread: Rc<Thread>,
    config: Arc<Config>,
    guard: LoadGuard<'l>,
    /// Bytes of the files before the present one.
    loaded_bytes: u64,
    /// Replies, which nobody reads.
    out: Writer,
    /// The name of the first write that has failed.
    failed: Option<String>,
    /// The replication offset that the files have reached, as of the last complete request or transaction.
    end: FilesEnd,
    position: Position,
}

impl Replay<'_> {
    fn file(&mut self, place: &AofPlace, part: &Part, is_last: bool) -> Result<(), String> {
        let (path, name) = (place.path_of(&part.name), part.name.display().to_string());
        let failed = |error: io::Error| {
            format!(
                "Fatal error: can't open the append log file {name} for reading: {}",
                os_error_text(&error)
            )
        };
        let mut file = File::open(&path).map_err(failed)?;
        let bytes = file.metadata().map_err(failed)?.len();
        if bytes == 0 && is_snapshot_name(part) {
            return Err(format!(
                "The RDB base file {name} is empty, AOF loading aborted"
            ));
        }
        let mut position = 0;
        if begins_as_snapshot(&file).map_err(failed)? {
            let is_single = part.name == place.single_name();
            tracing::info!(
                "{}",
                match is_single {
                    true => "Reading RDB preamble from AOF file...",
                    false => "Reading RDB base file on AOF loading...",
                }
            );
            position = self.snapshot(&file, bytes).map_err(|error| {
                tracing::warn!("{error}");
                let kind = if is_single {
                    "RDB preamble of the AOF"
                } else {
                    "RDB base"
                };
                format!("Error reading the {kind} file {name}, AOF loading aborted")
            })?;
            file.seek(SeekFrom::Start(position)).map_err(failed)?;
        }
        let mut requests = Requests::new(file, position, bytes - position);
        let earlier_end = self.end.offset;
        let (whole, fault) = self.requests(&mut requests, position, &name)?;
        if let (Some(end), Some(start)) = (earlier_end, offset::first(&requests))
            && start > end
        {
            return Err(format!(
                "{} bytes of writes are missing before the append only file {name}: the file before it has lost its end. Move the \
                 files away, and a replica takes over. Only if there is no other copy, remove the first #OFFSET: line of that file",
                start - end
            ));
        }
        // Report damage first, as it can make a write fail. But check before truncating: a refused file stays
        // unchanged.
        if let Some(write) = &self.failed
            && !matches!(fault, Some(Fault::Io(_) | Fault::Format(..)))
        {
            return Err(format!(
                "The append only file {name} has {write}, which failed here. To load it without such writes, set \
                 replica-skip-unknown-commands yes"
            ));
        }
        match fault {
            None => {}
            Some(Fault::Io(error)) => {
                return Err(format!(
                    "Unrecoverable error reading the append only file {name}: {}",
                    os_error_text(&error)
                ));
            }
            Some(Fault::Format(position, flaw)) => return Err(refusal(&name, position, flaw)),
            Some(Fault::Cut | Fault::Hole) if self.is_repair() => {
                return Err(format!("The append only file {name} is incomplete"));
            }
            Some(Fault::Cut | Fault::Hole) if !self.config.persistence.aof_load_truncated => {
                return Err(format!(
                    "Unexpected end of file reading the append only file {name}. You can: 1) Make a backup of your AOF \
                     file, then use ./redis-check-aof --fix <filename.manifest>. 2) Alternatively you can set the \
                     'aof-load-truncated' configuration option to yes and restart the server."
                ));
            }
            Some(Fault::Cut | Fault::Hole) if !is_last => {
                return Err(format!(
                    "Fatal error: the truncated file is not the last file: {name}"
                ));
            }
            Some(Fault::Cut | Fault::Hole) => cut_back(&path, &name, whole)?,
        }
        self.loaded_bytes += bytes;
        Ok(())
    }

    /// Returns true if the files are loaded to replace a damaged pool. They must then contain all writes of that pool.
    fn is_repair(&self) -> bool {
        self.thread.node.repair().with(|it| it.origin.is_some()) == Some(true)
    }

    /// Loads the snapshot at the start of a file. Returns where it ends.
    fn snapshot(&mut self, file: &File, bytes: u64) -> Result<u64, String> {
        let node = &self.thread.node;
        let options = Options {
            // Later requests may change keys that have expired by now.
            keeps_expired: true,
            ..saving::load_options(&self.config)
        };
        let loaded = load::load_from(
            &node.keyspace,
            file,
            bytes,
            &options,
            &self.guard,
            || Ok(()),
        )
        .map_err(|error| error.to_string())?;
        saving::log_notes(&loaded);
        self.end.offset = offset::of_base(&loaded.notes);
        node.replication.following.note_origin(&loaded.notes);
        saving::add_functions(node, &loaded.functions, Present::Kept)?;
        node.files.loaded.keys.store(loaded.keys, Relaxed);
        node.files.loaded.expired.store(loaded.expired, Relaxed);
        Ok(loaded.bytes)
    }

    /// Runs the requests of a file from `position` on. Returns where the last complete one ends, and why there are no
    /// more, unless that is the end of the file.
    fn requests(
        &mut self,
        requests: &mut Requests<File>,
        position: u64,
        name: &str,
    ) -> Result<(u64, Option<Fault>), String> {
        let thread = self.thread.clone();
        let node = &thread.node;
        let mut session = session(node);
        let mut whole = position;
        loop {
            let guard = node.keyspace.pin();
            let clock_ms = &node.keyspace.settings().timeless_clock_ms;
            clock_ms.store(unix_ms(), Relaxed);
            let mut batch = Batch::new(&thread, &guard);
            for _ in 0..BATCH_MAX {
                let is_waiting = session.demand.is_some();
                match if is_waiting {
                    Ok(true)
                } else {
                    requests.advance()
                } {
                    Ok(true) => {}
                    Ok(false) if session.in_multi() => {
                        tracing::warn!(
                            "Revert incomplete MULTI/EXEC transaction in AOF file {name}"
                        );
                        return Ok((whole, Some(Fault::Cut)));
                    }
                    Ok(false) => {
                        // If the files end with the offset 0, use the offset before it. The 0 only marks that a full synchronisation began
                        // there, and the files still contain the data from before that synchronisation.
                        let reached = offset::reached(requests);
                        let reached = reached.filter(|at| *at != 0 || self.end.offset.is_none());
                        self.end.offset = reached.or(self.end.offset);
                        offset::extend(&mut self.position, requests, false);
                        return Ok((whole, None));
                    }
                    Err(fault) => return Ok((whole, Some(fault))),
                }
                let words = requests.words();
                self.run(&mut batch, &mut session, &words, name)?;
                let is_write = !NO_WRITES.iter().any(|it| words[0].eq_ignore_ascii_case(it));
                drop(words);
                if session.demand.is_some() {
                    // The request waits for room, which comes only while this thread is not pinned.
                    break;
                }
                if !session.in_multi() {
                    self.note_end(requests, whole == position);
                    offset::extend(&mut self.position, requests, is_write);
                    whole = requests.position();
                }
                rest(self.config.debug.key_load_delay);
            }
            drop(batch);
            thread.end_turn();
            if !self.guard.has_read(self.loaded_bytes + requests.position()) {
                return Err("Loading was called off".to_owned());
            }
        }
    }

    /// Records the replication offset that the files have reached. Call this after each complete request or transaction. `is_first` is true
    /// for the first request of a file, which is a SELECT and may come before any offset line.
    fn note_end(&mut self, requests: &Requests<File>, is_first: bool) {
        match offset::reached(requests) {
            None if is_first => {}
            None => (self.end.offset, self.end.has_changes_without_offset) = (None, true),
            offset => self.end.offset = offset,
        }
    }

    /// Runs a request like a client's, and retries it for as long as it is paused.
    fn run(
        &mut self,
        batch: &mut Batch<'_>,
        session: &mut Session,
        argv: &[&[u8]],
        name: &str,
    ) -> Result<(), String> {
        if !matches!(table().lookup_written(argv), Lookup::Found(_)) {
            return Err(format!(
                "Unknown command '{}' reading the append only file {name}",
                argv[0].escape_ascii()
            ));
        }
        // If this SELECT failed, the following writes would go into the wrong database.
        let beyond_pool = DATABASES_MAX as i64..self.config.process.databases.into();
        if let [command, db] = argv
            && command.eq_ignore_ascii_case(b"select")
            && parse_integer(db).is_ok_and(|db| beyond_pool.contains(&db))
        {
            return Err(load::LoadError::Databases(DATABASES_MAX as u64).to_string());
        }
        while let Flow::Paused(hold) = run(batch, session, &mut self.out, argv, None) {
            session.lock_wait.end_attempt();
            std::thread::sleep(Duration::from_millis(hold.wait_ms).min(HOLD_MAX));
            batch.renew();
            if session.demand.is_some() {
                return Ok(());
            }
        }
        let reply = self.out.as_bytes();
        if is_out_of_room(reply) {
            return Err(format!(
                "There is no room in the pool for what the append only file {name} holds"
            ));
        }
        if let Some(error) = failure::error_in(argv, reply) {
            let (ends, command) = (("server", "AOF-loading-client"), argv[0].escape_ascii());
            let errors = &batch.thread.node.stats.errors;
            errors.note_unexpected(ends, &error, &command.to_string());
            let may_skip = self.config.replication.replica_skip_unknown_commands;
            // The MULTI is missing, so the commands before this EXEC have already run one by one.
            let is_stray_exec = error.starts_with(b"-ERR EXEC without MULTI");
            if !may_skip && !is_stray_exec && failure::loses_data(argv) {
                self.failed.get_or_insert_with(|| failure::name_of(argv));
            }
        }
        self.out.clear();
        Ok(())
    }
}

/// The session in which the requests of a file run.
fn session(node: &Node) -> Session {
    let nobody = String::new;
    let id = node.clients.registry.next_id();
    let info = ClientInfo::new(id, nobody(), nobody(), None, -1, steady_ms());
    let mut session = Session::new(Arc::new(info), &node.clients.acl.primary());
    session.routing = Some(Routing::Redirect);
    session.origin = Origin::File;
    session.authenticated = true;
    session
}

fn begins_as_snapshot(mut file: &File) -> io::Result<bool> {
    let mut head = Vec::new();
    file.take(5).read_to_end(&mut head)?;
    file.rewind()?;
    Ok(SIGNATURES.contains(&&head[..]))
}

/// Whether the request, or a part of a transaction, failed because the pool is full.
fn is_out_of_room(reply: &[u8]) -> bool {
    let text = errors::POOL_FULL;
    if memchr::memmem::find(reply, text.as_bytes()).is_none() {
        return false;
    }
    let is_full = |reply: &Reply| match reply {
        Reply::Error(error) => memchr::memmem::find(error, text.as_bytes()).is_some(),
        _ => false,
    };
    match Reply::parse(reply, &ReplyLimits::default()) {
        Ok(Some((Reply::Array(replies), _))) => replies.iter().any(is_full),
        Ok(Some((reply, _))) => is_full(&reply),
        _ => false,
    }
}

/// Says what is wrong with a file that is not loaded.
fn refusal(name: &str, position: u64, flaw: Flaw) -> String {
    let advice = match flaw.is_conversion() {
        // redis-check-aof would cut off everything from there on.
        true => "an editor or git has changed it. Put back the file as it was",
        false => {
            "make a backup of your AOF file, then use ./redis-check-aof --fix <filename.manifest>"
        }
    };
    format!(
        "Bad file format reading the append only file {name}: at position {position}, {flaw}: {advice}"
    )
}

/// Truncates the file after the last complete request.
fn cut_back(path: &Path, name: &str, whole: u64) -> Result<(), String> {
    tracing::warn!("!!! Warning: short read while loading the AOF file {name}!!!");
    tracing::warn!("!!! Truncating the AOF {name} at offset {whole} !!!");
    let copy = tail::cut_back(path, whole).map_err(|error| {
        format!(
            "Error truncating the AOF file {name}: {}",
            os_error_text(&error)
        )
    })?;
    if let Some(copy) = copy {
        tracing::warn!("The truncated bytes were copied to {}", copy.display());
    }
    tracing::warn!("AOF {name} loaded anyway because aof-load-truncated is enabled");
    Ok(())
}

/// Sleeps after a request, for tests. The delay is in microseconds; a negative one is less than a microsecond, and
/// does nothing.
fn rest(key_load_delay: i32) {
    if key_load_delay > 0 {
        std::thread::sleep(Duration::from_micros(key_load_delay.unsigned_abs().into()));
    }
}
