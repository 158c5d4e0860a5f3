//! `eagledb pool check FILE`, `eagledb pool salvage FILE SNAPSHOT`, `eagledb pool log FILE`. None of them writes to the pool.

use crate::archive::applier::POSITION_PREFIX;
use crate::outcome::counted;
use clap::Subcommand;
use eagle_base::process::boot_id;
use eagle_base::propagation;
use eagle_core::store::{self, Lost, Salvage};
use eagle_persist::failure_note::FailureNote;
use eagle_persist::salvage::Salvaged;
use eagle_persist::shm_pool::{self, Found};
use eagle_rdb::Format;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The version of a salvaged snapshot, which is that of the default dialect. Every dialect loads it.
const RDB_VERSION: u16 = 10;

#[derive(Subcommand)]
pub enum Action {
    /// Check a pool file: its bytes must match their checksums, every allocated block must be reachable exactly once, and the
    /// counters and tables must be consistent.
    Check {
        /// The pool file.
        file: PathBuf,
    },
    /// Write all that can still be read of a damaged pool file into a snapshot, and list what is lost.
    Salvage {
        /// The pool file.
        file: PathBuf,
        /// The snapshot to write. It must not exist.
        snapshot: PathBuf,
    },
    /// Print the replication stream that a pool file keeps: one command per line, after its offset.
    Log {
        /// The pool file.
        file: PathBuf,
        /// Write raw RESP, as replicas and `redis-cli --pipe` read it.
        #[arg(long)]
        raw: bool,
    },
}

pub fn run(action: Action) -> ExitCode {
    if !matches!(action, Action::Log { .. }) {
        // Damage that no checksum covers ends a walk by a panic, which these two report in their own words.
        std::panic::set_hook(Box::new(|_| ()));
    }
    match action {
        Action::Check { file } => check(&file),
        Action::Salvage { file, snapshot } => salvage(&file, &snapshot),
        Action::Log { file, raw } => log(&file, raw),
    }
}

/// Runs `tool` on the pool `file`. If `file` is only a marker for a pool in shared memory, runs it on that pool.
fn on_pool<T>(
    file: &Path,
    tool: impl FnOnce(&Path, [u8; 16]) -> Result<T, store::OpenError>,
) -> Result<T, store::OpenError> {
    match shm_pool::find(file).map_err(store::OpenError::Io)? {
        Found::NoMarker => tool(file, boot_id()),
        Found::Pool(pool) => tool(&pool.file(), boot_id()),
        Found::Lost(lost) => Err(store::OpenError::Invalid(format!(
            "the pool was in shared memory as {}, and {}",
            lost.file().display(),
            match lost.is_copy {
                true => "this is only a copy of its marker",
                false => "is gone",
            }
        ))),
    }
}

/// Returns the faults in `found`. If the server has recorded a failed disk write for the pool `file`, that failure is listed first.
fn faults_of(file: &Path, found: &[String]) -> Vec<String> {
    let noted = FailureNote::find(file).map(|_| {
        "its disk has failed to write some of it, its contents are not trusted".to_owned()
    });
    noted.into_iter().chain(found.iter().cloned()).collect()
}

fn log(file: &Path, raw: bool) -> ExitCode {
    if let Ok(pool) = on_pool(file, Salvage::open) {
        for fault in faults_of(file, pool.faults()) {
            eprintln!("fault: {fault}");
        }
    }
    let (floor, bytes) = match on_pool(file, store::read_ring) {
        Ok(ring) => ring,
        Err(error) => {
            eprintln!("{}: {error}", file.display());
            return ExitCode::FAILURE;
        }
    };
    if bytes.is_empty() {
        eprintln!(
            "{} keeps no replication stream: it is kept only for replicas, append-only files, and 'pool-log yes'",
            file.display()
        );
        return ExitCode::SUCCESS;
    }
    let mut text = Vec::new();
    let mut at = begin(&bytes);
    if raw {
        text.extend_from_slice(&bytes[at..]);
    }
    while !raw && at < bytes.len() {
        let Some((words, len)) = propagation::parse_request(&bytes[at..]) else {
            eprintln!("The stream is broken at {}", floor + at as u64);
            return ExitCode::FAILURE;
        };
        text.extend_from_slice(format!("{}", floor + at as u64).as_bytes());
        for word in words {
            text.push(b' ');
            quote(word, &mut text);
        }
        text.push(b'\n');
        at += len;
    }
    match io::stdout().write_all(&text) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Finds the start of the first complete command, as the stream in the ring may begin in the middle of one.
fn begin(bytes: &[u8]) -> usize {
    let stars = memchr::memchr_iter(b'*', bytes);
    let mut starts = stars.filter(|&at| at == 0 || bytes[..at].ends_with(b"\r\n"));
    starts
        .find(|&at| propagation::parse_request(&bytes[at..]).is_some())
        .unwrap_or(bytes.len())
}

/// Appends a word in quotes, with escapes for unprintable bytes.
fn quote(word: &[u8], text: &mut Vec<u8>) {
    text.push(b'"');
    for byte in word {
        match byte {
            b'"' | b'\\' => text.extend([b'\\', *byte]),
            b' '..=b'~' => text.push(*byte),
            _ => text.extend(format!("\\x{byte:02x}").bytes()),
        }
    }
    text.push(b'"');
}

fn check(file: &Path) -> ExitCode {
    match on_pool(file, store::check) {
        Err(error) => {
            eprintln!("{}: {error}", file.display());
            ExitCode::FAILURE
        }
        Ok(report) => {
            let (name, faults) = (file.display(), faults_of(file, &report.faults));
            if report.blocks == 0 && !faults.is_empty() {
                println!("{name}: the keys were not counted");
            } else {
                let keys = counted(report.keys, "key");
                println!("{name}: {keys}, {}", counted(report.blocks, "block"));
            }
            for fault in &faults {
                println!("fault: {fault}");
            }
            if faults.is_empty() {
                println!("The pool is sound.");
                ExitCode::SUCCESS
            } else {
                println!("{} found.", counted(faults.len() as u64, "fault"));
                ExitCode::FAILURE
            }
        }
    }
}

fn salvage(file: &Path, snapshot: &Path) -> ExitCode {
    if snapshot.symlink_metadata().is_ok() {
        eprintln!("{} exists already.", snapshot.display());
        return ExitCode::FAILURE;
    }
    let pool = match on_pool(file, Salvage::open) {
        Ok(pool) => pool,
        Err(error) => {
            eprintln!("{}: {error}", file.display());
            return ExitCode::FAILURE;
        }
    };
    for fault in faults_of(file, pool.faults()) {
        println!("fault: {fault}");
    }
    if !pool.has_checksums() {
        println!("The pool has no checksums, so damaged values may be taken for sound ones.");
    }
    // Leave out the keys in which a standby stores its position in the archive. If they were salvaged, the standby would continue from that
    // position as if it had lost no keys.
    let is_position = |key: &[u8]| key.starts_with(POSITION_PREFIX.as_bytes());
    eagle_base::whole_file::access::set_main_files(vec![file.to_owned()]);
    match eagle_persist::salvage::write(&pool, snapshot, Format::whole(RDB_VERSION), is_position) {
        Ok(salvaged) => {
            let mut text = report(&pool, &salvaged, snapshot);
            // A check of the pool ends at the first damage, so it cannot show that the listed losses are the only ones.
            if !salvaged.lost.is_empty() {
                text.extend(
                    b"If the server was killed, its list of databases has no checksum, and whole databases may be lost without a trace: \
                      compare the number of keys.\n",
                );
            } else if has_other_faults(pool, file) {
                text.extend(
                    b"But `eagledb pool check` finds faults. If the server was killed, keys may be lost without a trace: compare their number.\n",
                );
            }
            // The snapshot is complete even if nobody reads this.
            let _ = io::stdout().write_all(&text);
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("Can't write {}: {error}", snapshot.display());
            ExitCode::FAILURE
        }
    }
}

/// Runs a full check of the pool, and returns true if it finds faults that the salvage has not reported. The salvage cannot see all damage:
/// after a kill, the pool's top-level structures have no checksum.
fn has_other_faults(pool: Salvage, file: &Path) -> bool {
    let reported = pool.faults().to_vec();
    drop(pool);
    !on_pool(file, store::check)
        .is_ok_and(|found| found.faults.iter().all(|fault| reported.contains(fault)))
}

/// A line for each loss, and the totals.
fn report(pool: &Salvage, salvaged: &Salvaged, snapshot: &Path) -> Vec<u8> {
    let (mut text, mut keys, mut partial, mut slots) = (Vec::new(), 0, 0, 0);
    let mut lacks_databases = pool.has_damaged_roots();
    if lacks_databases {
        text.extend(
            b"lost: any databases, functions and definitions that the damaged roots named\n",
        );
    }
    for (db, lost) in &salvaged.lost {
        let is_partial = matches!(lost, Lost::Elements { .. });
        let what = if is_partial { "partial" } else { "lost" };
        text.extend(format!("{what}: database {db}, ").bytes());
        match lost {
            Lost::Key(key) => {
                keys += 1;
                text.extend(b"key ");
                quote(key, &mut text);
            }
            Lost::Unnamed { slot, keys: count } => {
                keys += u64::from(*count);
                let count = counted(u64::from(*count), "key");
                text.extend(format!("slot {slot}, {count} of unknown name").bytes());
            }
            Lost::Elements { key, kept, all } => {
                partial += 1;
                text.extend(b"key ");
                quote(key, &mut text);
                let all = all.map_or("its elements".to_owned(), |all| counted(all, "element"));
                text.extend(format!(", kept {kept} of {all}").bytes());
            }
            Lost::Database => {
                lacks_databases = true;
                text.extend(b"any keys");
            }
            Lost::Slot(slot) => {
                slots += 1;
                text.extend(format!("slot {slot}, any keys").bytes());
            }
        }
        text.push(b'\n');
    }
    for db in &salvaged.lost_definitions {
        text.extend(format!("lost: database {db}, any definitions of search indexes\n").bytes());
    }
    if salvaged.has_lost_functions {
        text.extend(b"lost: the function libraries\n");
    }
    if salvaged.omitted > 0 {
        text.extend(b"left out: the position of the standby, which must be loaded again\n");
    }
    let written = counted(salvaged.keys, "key");
    text.extend(format!("{} has {written}", snapshot.display()).bytes());
    if partial > 0 {
        text.extend(format!(", {partial} of them partial").bytes());
    }
    let verb = if keys == 1 { "is" } else { "are" };
    text.extend(format!(". {} {verb} lost", counted(keys, "key")).bytes());
    if slots > 0 {
        text.extend(format!(", and any keys of {}", counted(slots, "slot")).bytes());
    }
    if lacks_databases {
        text.extend(b", and any keys of the databases that cannot be found");
    }
    text.extend(b".\n");
    text
}
