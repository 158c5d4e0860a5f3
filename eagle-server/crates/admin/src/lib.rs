//! Administrative commands of the binary: `eagledb cluster`, `backup`, `restore`, `move` and `pool`, and system checks.
//!
//! The commands that talk to servers build on `layout` (a cluster), `peer` (one server), `access` (authentication, TLS)
//! and `client` (the connection). `waiting` handles Ctrl-C, and `outcome` messages and exit codes.

#![forbid(unsafe_code)]

mod access;
mod address;
mod backup;
mod client;
mod cluster;
mod diagnose;
mod footprint;
mod full_copy;
mod layout;
mod moving;
mod outcome;
mod peer;
mod pool;
mod release;
mod snapshot;
mod system;
mod waiting;

pub use system::{check_system, test_memory};

use clap::{Parser, Subcommand};
use outcome::Failure;
use std::ffi::OsString;
use std::process::ExitCode;

/// Administration of EagleDB nodes and their pools.
#[derive(Parser)]
#[command(name = "eagledb", version, about)]
struct Cli {
    #[command(subcommand)]
    command: Topic,
}

#[derive(Subcommand)]
enum Topic {
    /// Run a local cluster, or inspect or upgrade any cluster.
    #[command(subcommand)]
    Cluster(cluster::Action),
    Backup(backup::Backup),
    Restore(backup::Restore),
    Move(moving::Move),
    /// Inspect the pool file of a server that is not running.
    #[command(subcommand)]
    Pool(pool::Action),
}

/// Whether `word`, the first argument, is an administrative command and not the name of a configuration file.
pub fn is_subcommand(word: &[u8]) -> bool {
    matches!(
        word,
        b"cluster" | b"backup" | b"restore" | b"move" | b"pool"
    )
}

/// A hint for a user who typed `word` as a command, where the name of a configuration file is expected.
pub fn hint_for_missing_file(program: &str, word: &[u8]) -> Option<String> {
    let word = std::str::from_utf8(word).ok()?;
    match word {
        "start" | "stop" | "restart" | "status" | "upgrade" => Some(format!(
            "'{word}' is no command of {program} and no file. Did you mean `{program} cluster {word}`?"
        )),
        _ if word.bytes().all(|byte| byte.is_ascii_alphabetic()) => Some(format!(
            "'{word}' is no command of {program} and no file. `{program} --help` lists the commands."
        )),
        _ => None,
    }
}

/// Runs the administrative command in `args`, which include the program's name.
pub fn run(args: &[OsString]) -> ExitCode {
    let command = Cli::parse_from(args).command;
    outcome::program();
    access::hide_passwords(args);
    match command {
        Topic::Cluster(action) => interruptibly(|| cluster::run(&action)),
        Topic::Backup(backup) => interruptibly(|| backup.run()),
        Topic::Restore(restore) => interruptibly(|| restore.run()),
        Topic::Move(options) => interruptibly(|| moving::run(&options)),
        Topic::Pool(action) => pool::run(action),
    }
}

fn interruptibly(command: impl FnOnce() -> Result<(), Failure>) -> ExitCode {
    match waiting::watch_signals().and_then(|()| command()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}
