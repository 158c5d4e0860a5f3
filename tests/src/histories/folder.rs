//! What a server's folder holds, what a start may serve of it, and what people do to folders.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;

use super::world::Load;
use crate::{Server, Writer, tool};

/// The name of the pool, by default.
pub(super) const POOL: &str = "eagle.pool";

/// Whether a start may serve the pool of a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trust {
    /// It must: the pool was closed, or its process was killed and nothing else has happened since.
    Sure,
    /// It may: the process was killed, and then the folder was copied. The pool has everything, but who finds it need
    /// not know that.
    Doubtful,
    /// It must not: the folder was copied while the pool changed, or the machine was restarted before it was closed.
    Never,
}

/// What lies in a folder.
#[derive(Clone, Debug)]
pub(super) struct Contents {
    /// The data of the pool: all acknowledged writes.
    pub pool: Writer,
    /// The data of `dump.rdb`, if there is one.
    pub snapshot: Option<Writer>,
    /// Whether append-only files have all that the pool has.
    pub is_logged: bool,
    pub trust: Trust,
    /// Whether the data are those that the primary had at the last check.
    pub is_in_sync: bool,
}

impl Contents {
    /// An empty folder, for a server with or without append-only files.
    pub fn new(pool: Writer, is_logged: bool) -> Contents {
        Contents {
            pool,
            snapshot: None,
            is_logged,
            trust: Trust::Sure,
            is_in_sync: false,
        }
    }

    /// The data that a start may serve, and whether the log must say what became of the pool.
    fn may_serve(&self) -> Vec<(Writer, bool)> {
        let files = match &self.snapshot {
            _ if self.is_logged => self.pool.clone(),
            Some(snapshot) => snapshot.clone(),
            None => self.pool.emptied(),
        };
        match self.trust {
            Trust::Sure => vec![(self.pool.clone(), false)],
            Trust::Doubtful => vec![(self.pool.clone(), false), (files, true)],
            Trust::Never => vec![(files, true)],
        }
    }

    /// Finds out what a server that was just started in this folder serves, and panics if it must not. If that is
    /// older than the pool, a history with the number `branch` begins.
    pub fn settle(&mut self, server: &Server, branch: u64) {
        let log = server.log_since_start();
        let mut client = server.client();
        let mut faults = Vec::new();
        for (mut data, is_from_files) in self.may_serve() {
            if is_from_files && !log.contains("set aside as") {
                faults.push("the log does not say that the pool was set aside".to_owned());
                continue;
            }
            match data.find(|args| client.call(args)) {
                Ok(()) => {
                    if is_from_files {
                        data.part_ways(branch);
                    }
                    self.pool = data;
                    return;
                }
                Err(fault) => faults.push(fault),
            }
        }
        panic!(
            "a start serves what it must not, pool trusted: {:?}\n{}\n{log}",
            self.trust,
            faults.join("\n")
        );
    }
}

/// A copy of a folder.
pub(super) struct Copy {
    dir: TempDir,
    pub contents: Contents,
}

impl Copy {
    /// Copies the folder of a server that does not run.
    pub fn at_rest(server: &Server, contents: &Contents, was_killed: bool) -> Copy {
        assert!(!server.is_running());
        let trust = match contents.trust {
            Trust::Sure if was_killed => Trust::Doubtful,
            other => other,
        };
        Copy {
            dir: copied(server.dir()),
            contents: Contents {
                trust,
                is_in_sync: false,
                ..contents.clone()
            },
        }
    }

    /// Copies the folder of a running server as slowly as over a network: writes come between any two pieces.
    pub fn in_use(server: &Server, contents: &Contents, load: &Load) -> Copy {
        let dir = copied(server.dir());
        copy_slowly(&server.dir().join(POOL), &dir.path().join(POOL), load);
        Copy {
            dir,
            contents: Contents {
                trust: Trust::Never,
                is_in_sync: false,
                ..contents.clone()
            },
        }
    }

    /// Puts the copy in place of all that is in the folder of a server that does not run, except its log.
    pub fn put_back(&self, server: &Server) {
        assert!(!server.is_running());
        clear(server.dir());
        copy_all(self.dir.path(), server.dir());
    }
}

/// Deletes all that a server has in its folder, except its log.
pub(super) fn clear(dir: &Path) {
    for entry in fs::read_dir(dir).expect("a folder") {
        let path = entry.expect("a name").path();
        if path.is_dir() {
            fs::remove_dir_all(path).expect("a folder");
        } else if !path.ends_with("server.log") {
            fs::remove_file(path).expect("a file");
        }
    }
}

/// Deletes the copies of its old data that a replica has saved, as an administrator would. A replica that already has four such copies
/// refuses the next synchronisation that would lose data.
pub(super) fn remove_kept_copies(dir: &Path) {
    for entry in fs::read_dir(dir).expect("a folder") {
        let entry = entry.expect("a name");
        if entry.file_name().to_string_lossy().contains(".kept-") {
            fs::remove_file(entry.path()).expect("a file");
        }
    }
}

fn copied(from: &Path) -> TempDir {
    let dir = TempDir::new().expect("the temporary directory is writable");
    copy_all(from, dir.path());
    fs::remove_file(dir.path().join("server.log")).expect("each server has a log");
    dir
}

fn copy_all(from: &Path, to: &Path) {
    let (from, to) = (format!("{}/.", from.display()), to.display().to_string());
    // Files with a temporary name may go while a folder in use is copied.
    let copying = tool::run("cp", &["-a", &from, &to], "", Duration::from_secs(60));
    let has_gone = copying
        .text
        .lines()
        .all(|line| line.contains("No such file"));
    assert!(copying.code == 0 || has_gone, "{}", copying.text);
}

fn copy_slowly(from: &Path, to: &Path, load: &Load) {
    const PIECE_BYTES: usize = 1 << 20;
    let source = File::open(from).expect("the pool");
    let target = File::create(to).expect("a new file");
    let bytes = source.metadata().expect("the pool").len();
    target.set_len(bytes).expect("a file with a hole");
    let mut piece = vec![0; PIECE_BYTES];
    for at in (0..bytes).step_by(PIECE_BYTES) {
        let count = source
            .read_at(&mut piece, at)
            .expect("the pool is readable");
        if piece[..count].iter().any(|&byte| byte != 0) {
            target
                .write_all_at(&piece[..count], at)
                .expect("there is room");
            load.wait(20);
        }
    }
}

/// Tells one version of a snapshot file from the next: its inode, time and length.
pub(super) type Stamp = Option<(u64, i64, i64, u64)>;

/// The stamp of the snapshot file in a folder.
pub(super) fn snapshot_stamp(dir: &Path) -> Stamp {
    let found = fs::metadata(dir.join("dump.rdb")).ok()?;
    Some((found.ino(), found.mtime(), found.mtime_nsec(), found.len()))
}
