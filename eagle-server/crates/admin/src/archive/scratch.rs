//! A private server in which one track is replayed. It is this program, on the loopback address and behind a random password.

use crate::access::Access;
use crate::address::Address;
use crate::outcome::{Failure, fail};
use crate::peer::Peer;
use crate::waiting;
use eagle_base::config::Secret;
use eagle_core::store::DATABASES_MAX;
use rustix::process::{Signal, set_parent_process_death_signal};
use std::io::{self, Write};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

/// Tells a server that it is such a child.
const VARIABLE: &str = "EAGLEDB_ENDS_WITH_PARENT";
const LOG_FILE: &str = "log";
/// Another program may take the chosen port first.
const ATTEMPTS: usize = 3;

/// In a private server: makes the process end when its parent does, even by kill -9.
pub fn end_with_parent() {
    if std::env::var_os(VARIABLE).is_some() {
        let _ = set_parent_process_death_signal(Some(Signal::KILL));
    }
}

/// Dropping it kills the process.
pub struct Scratch {
    pub address: Address,
    pub access: Access,
    folder: PathBuf,
    process: Child,
}

impl Scratch {
    /// Starts a server that loads `dump.rdb` in this folder. The calling thread must outlive it.
    pub fn start(folder: &Path) -> Result<Scratch, Failure> {
        Scratch::spawn(folder).or_else(|error| fail(format!("can't start a server: {error}")))
    }

    fn spawn(folder: &Path) -> io::Result<Scratch> {
        let address = Address::local(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port());
        let password = format!("{:032x}", rand::random::<u128>());
        // Without `pool-log no`, the snapshot's replication ID would make the server copy each write to a backlog.
        let settings = format!(
            "bind 127.0.0.1\nport {}\nrequirepass {password}\nstandby-mode yes\ndatabases {DATABASES_MAX}\nsave \"\"\n\
             logfile {LOG_FILE}\nloglevel warning\nworker-threads 1\nrepl-diskless-sync-delay 0\nrepl-timeout 3600\n\
             proto-max-bulk-len 4gb\nclient-query-buffer-limit 8gb\npool-log no\nlatency-tracking no\n",
            address.port
        );
        let process = Command::new(std::env::current_exe()?)
            .arg("-")
            .current_dir(folder)
            .env_remove("EAGLEDB_DEFAULTS")
            .env_remove("NOTIFY_SOCKET")
            .env(VARIABLE, "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            // Ctrl-C reaches only this process.
            .process_group(0)
            .spawn()?;
        let mut access = Access::default();
        access.pass = Some(Secret::from(password.as_bytes()));
        let mut scratch = Scratch {
            address,
            access,
            folder: folder.to_owned(),
            process,
        };
        if let Some(mut input) = scratch.process.stdin.take() {
            input.write_all(settings.as_bytes())?;
        }
        Ok(scratch)
    }

    pub fn peer(&self) -> Peer<'_> {
        Peer::new(&self.address, &self.access)
    }

    /// Waits until the snapshot is loaded.
    pub fn wait_until_loaded(&mut self) -> Result<(), Failure> {
        let (mut attempts, began_at) = (1, Instant::now());
        loop {
            if self.process.try_wait()?.is_some() {
                if attempts == ATTEMPTS {
                    return Err(self.explain("the snapshot cannot be loaded".to_owned().into()));
                }
                attempts += 1;
                *self = Scratch::start(&self.folder)?;
            }
            let info = self.peer().info();
            let is_loaded = |info: crate::peer::Info| {
                info.number("process_id") == u64::from(self.process.id())
                    && info.text("loading") == "0"
            };
            if info.is_ok_and(is_loaded) {
                return Ok(());
            }
            // A small snapshot is loaded in a few milliseconds.
            std::thread::sleep((began_at.elapsed() / 8).min(waiting::POLL));
            waiting::go_on()?;
        }
    }

    /// Adds the end of the server's log to a failure, since the folder will be deleted.
    pub fn explain(&self, failure: Failure) -> Failure {
        const LINES: usize = 3;
        let log = std::fs::read(self.folder.join(LOG_FILE)).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.lines().collect();
        match &lines[lines.len().saturating_sub(LINES)..] {
            _ if failure.is_interrupted() => failure,
            [] => failure,
            last => failure.and(format!(
                "The server in {} has logged:\n    {}",
                self.folder.display(),
                last.join("\n    ")
            )),
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
