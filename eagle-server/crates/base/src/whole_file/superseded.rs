//! The file `<pool>.superseded`, which names the unclean pools whose data the present pool has taken over. An *unclean pool* is one that a
//! power cut has left behind.
//!
//! ```text
//! heir 5d1c...                            the ID of the present pool
//! unclean-1 files 1835-1700...-1700...    an old pool, what was loaded in its place, and its stamp
//! ```
//!
//! A line is about one file, and not about a name: it no longer counts if that file is renamed, replaced or changed.

use super::{Draft, disk, sync_folder};
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// The unclean pools that one pool has superseded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Superseded {
    pub heir: [u8; 16],
    /// The oldest comes first.
    pub pools: Vec<SupersededPool>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SupersededPool {
    pub path: PathBuf,
    pub by: Successor,
    stamp: String,
}

/// What has taken the place of a pool's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Successor {
    /// Its own append-only files, with all that it had written to them.
    Files,
    /// The origin of a cache's data.
    Origin,
}

impl Successor {
    const ALL: [Successor; 2] = [Successor::Files, Successor::Origin];

    fn name(self) -> &'static str {
        match self {
            Successor::Files => "files",
            Successor::Origin => "origin",
        }
    }
}

impl SupersededPool {
    /// `None` if `path` is no file, or is read-only.
    pub fn new(path: PathBuf, by: Successor) -> Option<SupersededPool> {
        let stamp = stamp_of(&path)?;
        Some(SupersededPool { path, by, stamp })
    }

    /// Whether the same file still has this name, and is unchanged and not read-only.
    pub fn is_there(&self) -> bool {
        stamp_of(&self.path).as_ref() == Some(&self.stamp)
    }

    fn parse(home: &Path, line: &str) -> Option<SupersededPool> {
        let [ending, by, stamp] = Vec::from_iter(line.split(' '))[..] else {
            return None;
        };
        ending.strip_prefix("unclean-")?.parse::<u32>().ok()?;
        Some(SupersededPool {
            path: home.with_added_extension(ending),
            by: Successor::ALL.into_iter().find(|it| it.name() == by)?,
            stamp: stamp.to_owned(),
        })
    }
}

fn stamp_of(path: &Path) -> Option<String> {
    let file = path.symlink_metadata().ok()?;
    let ns = |time: io::Result<SystemTime>| {
        let since = time.ok().and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        since.unwrap_or_default().as_nanos()
    };
    let stamp = format!(
        "{}-{}-{}",
        file.ino(),
        ns(file.created()),
        ns(file.modified())
    );
    (file.is_file() && !file.permissions().readonly()).then_some(stamp)
}

impl Superseded {
    fn path(home: &Path) -> PathBuf {
        home.with_added_extension("superseded")
    }

    /// Reads the list beside the pool `home`, without the pools that are no longer there. An unreadable list is empty.
    pub fn read(home: &Path) -> Superseded {
        let text = fs::read_to_string(Superseded::path(home)).unwrap_or_default();
        let mut lines = text.lines();
        let heir = lines.next().and_then(|line| line.strip_prefix("heir "));
        let Some(heir) = heir.and_then(|id| u128::from_str_radix(id, 16).ok()) else {
            return Superseded::default();
        };
        let pools = lines.filter_map(|line| SupersededPool::parse(home, line));
        Superseded {
            heir: heir.to_be_bytes(),
            pools: pools.filter(SupersededPool::is_there).collect(),
        }
    }

    /// Stores the list beside the pool `home`. An empty list has no file.
    pub fn write(&self, home: &Path) -> io::Result<()> {
        let path = Superseded::path(home);
        if self.pools.is_empty() {
            return match path.exists() {
                true => disk::remove(&path),
                false => Ok(()),
            };
        }
        if *self == Superseded::read(home) {
            return Ok(());
        }
        let mut text = format!("heir {:032x}\n", u128::from_be_bytes(self.heir));
        for SupersededPool { path, by, stamp } in &self.pools {
            let ending = path.extension().unwrap_or_default().display();
            text += &format!("{ending} {} {stamp}\n", by.name());
        }
        let mut draft = Draft::create(path.with_added_extension("tmp"), &path, 0o666)?;
        draft.write_all(text.as_bytes())?;
        draft.replace()?;
        sync_folder(&path)
    }

    /// The disk space of each pool.
    pub fn sizes(&self) -> impl Iterator<Item = u64> {
        let files = self.pools.iter().filter_map(|it| it.path.metadata().ok());
        files.map(|file| file.blocks() * 512)
    }
}
