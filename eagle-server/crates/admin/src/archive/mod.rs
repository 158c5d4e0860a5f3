//! `eagledb archive`, and the parts that `restore --at` and `standby` share with it. eagle-archive has the format.
//!
//! ```text
//!   run        the archiver's options, and its start
//!   writer     stores the segments, deletes old objects, and looks for lost ones
//!   adopt      gives an archive to a server or cluster that has replaced its source
//!   source     a thread for each node: reads its stream, and tells it how the archive is doing
//!   members    the nodes that belong to the archived cluster or server
//!   snapshots  takes a track's snapshot
//!   inspect    `list`, `find` and `verify`
//!   choice     the timeline and the instant that a time stands for
//!   replay     rebuilds the data of an instant, in servers of its own
//!   touched    the keys that need those servers
//!   applier    sends commands to a server in `standby-mode`
//! ```

mod adopt;
pub(crate) mod applier;
pub(crate) mod choice;
mod inspect;
mod members;
pub(crate) mod replay;
mod run;
mod scratch;
mod snapshots;
mod source;
pub(crate) mod times;
pub(crate) mod touched;
mod writer;

pub use scratch::end_with_parent;
pub(crate) use source::{Piece, Survey};

use crate::outcome::Failure;
use crate::peer::Peer;
use crate::waiting;
use clap::{Args, Subcommand};
use eagle_archive::log::{Archive, Log};
use eagle_archive::sealed::Key;
use eagle_archive::store::Store;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

#[derive(Subcommand)]
pub enum Action {
    Run(Box<run::Run>),
    List(inspect::List),
    Find(inspect::Find),
    Verify(inspect::Verify),
    Adopt(Box<adopt::Adopt>),
}

impl Action {
    pub fn run(&self, classify: Classify) -> Result<(), Failure> {
        match self {
            Action::Run(run) => run.run(),
            Action::List(list) => list.run(),
            Action::Find(find) => find.run(classify),
            Action::Verify(verify) => verify.run(),
            Action::Adopt(adopt) => adopt.run(),
        }
    }
}

/// The effect of a command in a replication stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// It changes no data.
    None,
    /// It changes its keys.
    Keys,
    /// It deletes or moves keys without naming them.
    Flush,
    /// It changes search indexes, which a cluster spreads by itself.
    Indexes,
    /// It changes functions, which each node has for itself.
    Functions,
    Unknown,
}

/// The server's table of commands: returns a command's effect, and adds the positions of its keys to the list.
pub type Classify = fn(&[&[u8]], &mut Vec<usize>) -> Effect;

// Where an archive is, and its key. (Not a doc comment: clap would show it.)
#[derive(Args)]
pub struct Location {
    /// A directory, or s3://BUCKET/PREFIX.
    #[arg(value_name = "ARCHIVE")]
    pub location: String,
    /// A file with the key that encrypts the archive, made by `openssl rand -hex 32`.
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
}

impl Location {
    pub fn archive(&self) -> Result<Archive, Failure> {
        Ok(Archive {
            key: self.key_file.as_deref().map(read_key).transpose()?,
            store: Store::open(&self.location, waiting::is_interrupted)?,
        })
    }

    pub fn log(&self) -> Result<Log, Failure> {
        Ok(Log::open(self.archive()?)?)
    }
}

/// Sends figures to a node, for its INFO, its metrics and its health.
pub(crate) fn report(peer: &mut Peer<'_>, figures: &[(&str, u64)]) -> Result<(), Failure> {
    let values: Vec<String> = figures.iter().map(|(_, value)| value.to_string()).collect();
    let mut request = vec!["ARCHIVE", "REPORT"];
    for ((name, _), value) in figures.iter().zip(&values) {
        request.extend([name, value.as_str()]);
    }
    peer.call(&request).map(drop)
}

fn read_key(path: &Path) -> Result<Key, String> {
    const KEY_FILE_BYTES_MAX: u64 = 64 << 10;
    let mut bytes = Zeroizing::new(Vec::new());
    let read =
        File::open(path).and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes));
    let key = match read {
        Ok(_) => Key::parse(&bytes).map_err(str::to_owned),
        Err(error) => Err(error.to_string()),
    };
    key.map_err(|why| format!("{}: {why}", path.display()))
}
