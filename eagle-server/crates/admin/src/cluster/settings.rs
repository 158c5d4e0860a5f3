//! The configuration of a local cluster's nodes, and the credentials for connecting to them.
//!
//! A node reads its configuration from standard input, so that no password is in its command line.

use super::certificates::Certificates;
use crate::access::Access;
use crate::address::Address;
use crate::outcome::{Failure, fail, warn};
use crate::peer::Peer;
use eagle_base::config::Secret;
use eagle_base::config::command_line::Sources;
use eagle_base::config::file::{self, Startup, Surroundings};
use eagle_base::config::topic::preset::Preset;
use eagle_core::text::split_args::quote_into;
use rustix::process::Signal;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

pub const PID_FILE: &str = "eagledb.pid";
const LOG_FILE: &str = "eagledb.log";

pub struct Settings {
    /// The cluster's folder, absolute.
    pub dir: PathBuf,
    /// The path of this program at its start. A node that is started later runs the binary that is at that path by
    /// then.
    pub program: PathBuf,
    pub access: Access,
    /// The log of a node, relative to its folder; empty if it has none.
    pub log_file: String,
    /// The nodes have no pool file, so one that is started again has lost data.
    pub is_volatile: bool,
    pub node_timeout: Duration,
    /// The nodes have a password, or users.
    pub has_login: bool,
    pub has_preset: bool,
    /// The signal that is sent to the nodes when the whole cluster is stopped.
    pub signal_for_all: Signal,
    /// The offset from a node's client port to its metrics port.
    pub metrics_offset: Option<i32>,
    /// The offset from a node's client port to its sentinel port.
    pub sentinel_offset: Option<i32>,
    pub witness_port: Option<u16>,
    /// Configuration lines shared by all nodes.
    lines: Zeroizing<Vec<u8>>,
}

impl Settings {
    /// Checks `options` as the node at `first_port` will, whose folder must exist.
    pub fn new(
        dir: &Path,
        first_port: u16,
        options: &[String],
        access: &Access,
    ) -> Result<Settings, Failure> {
        let words: Vec<&[u8]> = options.iter().map(String::as_bytes).collect();
        let given = Sources::from_args(&words);
        if given.file.is_some() || given.reads_stdin {
            return fail(
                "after `--` come options such as `--maxclients 100`; `--include FILE` reads a file",
            );
        }
        let certificates = Certificates::find(dir, &access.tls)?;
        let dir =
            std::path::absolute(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
        let mut lines = Zeroizing::new(Vec::new());
        add(&mut lines, "logfile", LOG_FILE.as_bytes());
        add(&mut lines, "cluster-enabled", b"yes");
        let mut access = access.clone();
        if let Some(certificates) = certificates {
            add_tls(&mut lines, &certificates)
                .map_err(|error| format!("can't find the certificates: {error}"))?;
            access.tls = certificates.for_clients;
        }
        lines.extend_from_slice(&Zeroizing::new(given.options));
        lines.push(b'\n');
        let startup = load(&folder(&dir, first_port), &lines)?;
        let access = sign_in_by(&startup, &access, &mut lines);
        Ok(Settings {
            dir,
            program: std::env::current_exe()
                .map_err(|error| format!("can't find this program: {error}"))?,
            access,
            log_file: startup.config.process.logfile.clone(),
            is_volatile: startup.config.pool.pool_path.is_empty(),
            node_timeout: Duration::from_millis(startup.config.cluster.cluster_node_timeout),
            has_login: has_login(&startup),
            has_preset: startup.config.preset.preset != Preset::None,
            signal_for_all: signal_for_all(&startup),
            metrics_offset: None,
            sentinel_offset: None,
            witness_port: None,
            lines,
        })
    }

    pub fn peer(&self, port: u16) -> Peer<'_> {
        Peer::node(&Address::local(port), &self.access)
    }

    /// The whole configuration of a node.
    pub fn configuration(&self, port: u16) -> Zeroizing<Vec<u8>> {
        let mut text = Zeroizing::new(Vec::new());
        add(
            &mut text,
            "dir",
            folder(&self.dir, port).as_os_str().as_bytes(),
        );
        let (open, closed) = match self.access.tls.tls {
            true => ("tls-port", "port"),
            false => ("port", "tls-port"),
        };
        add(&mut text, open, port.to_string().as_bytes());
        add(&mut text, closed, b"0");
        add(&mut text, "bind", b"127.0.0.1");
        add(&mut text, "pidfile", PID_FILE.as_bytes());
        // The replicas connect one after another; waiting for more of them would only delay the first.
        add(&mut text, "repl-diskless-sync-delay", b"0");
        text.extend_from_slice(&self.lines);
        add(&mut text, "daemonize", b"no");
        if self.witness_port == Some(port) {
            add(&mut text, "cluster-witness", b"yes");
        }
        for (directive, offset) in [
            ("metrics-port", self.metrics_offset),
            ("cluster-sentinel-port", self.sentinel_offset),
        ] {
            if let Some(offset) = offset {
                let port = (i32::from(port) + offset).to_string();
                add(&mut text, directive, port.as_bytes());
            }
        }
        text
    }
}

pub fn folder(dir: &Path, port: u16) -> PathBuf {
    dir.join(port.to_string())
}

fn add(lines: &mut Vec<u8>, name: &str, value: &[u8]) {
    lines.extend_from_slice(name.as_bytes());
    lines.push(b' ');
    quote_into(value, lines);
    lines.push(b'\n');
}

fn add_tls(lines: &mut Vec<u8>, certificates: &Certificates) -> io::Result<()> {
    let files = [
        ("tls-ca-cert-file", &certificates.ca),
        ("tls-cert-file", &certificates.node_cert),
        ("tls-key-file", &certificates.node_key),
    ];
    for (name, file) in files {
        add(
            lines,
            name,
            std::path::absolute(file)?.as_os_str().as_bytes(),
        );
    }
    add(lines, "tls-cluster", b"yes");
    add(lines, "tls-replication", b"yes");
    Ok(())
}

fn load(folder: &Path, lines: &[u8]) -> Result<Startup, String> {
    let sources = Sources {
        reads_stdin: true,
        ..Sources::default()
    };
    // Users and command names are not checked here; the nodes check them.
    let mut around = Surroundings {
        dir: &folder.to_string_lossy(),
        stdin: &mut io::Cursor::new(lines),
        is_command: &|_| true,
        check_user: &|_| Ok(()),
    };
    file::load(&sources, &mut around).map_err(|error| match error {
        file::ConfigError::Line { line, reason, .. } => {
            let line = String::from_utf8_lossy(&line);
            let name = line.split_whitespace().next().unwrap_or_default();
            format!("the option --{name} for the nodes is wrong: {reason}")
        }
        file::ConfigError::Whole(reason) => {
            format!("the options for the nodes are wrong: {reason}")
        }
        unreadable => unreadable.to_string(),
    })
}

/// Chooses the signal for stopping the whole cluster. It is SIGINT if the nodes treat SIGINT like SIGTERM but without a failover. Otherwise
/// it is SIGTERM.
///
/// A failover is useless when all nodes stop, and an attempt would leave each primary marked as failed at the next start.
fn signal_for_all(startup: &Startup) -> Signal {
    let process = &startup.config.process;
    let mut request = process.shutdown_on_sigterm;
    match std::mem::take(&mut request.failover) && request == process.shutdown_on_sigint {
        true => Signal::INT,
        false => Signal::TERM,
    }
}

fn has_login(startup: &Startup) -> bool {
    let security = &startup.config.security;
    !startup.users.is_empty() || !security.aclfile.is_empty() || !security.requirepass.is_empty()
}

/// The credentials of this command. The nodes use the same ones among themselves, unless `masterauth` is set.
fn sign_in_by(startup: &Startup, given: &Access, lines: &mut Vec<u8>) -> Access {
    let (security, replication) = (&startup.config.security, &startup.config.replication);
    let mut access = given.clone();
    if given.user.is_none() && given.pass.is_none() && !security.requirepass.is_empty() {
        access.pass = Some(security.requirepass.clone());
    }
    if !has_login(startup) {
        if given.pass.is_some() {
            warn(
                "--pass only authenticates this command, and the nodes have no password. `-- --requirepass PASSWORD` \
                 gives them one.",
            );
        }
        return access;
    }
    if replication.masterauth.is_empty() {
        let password = access.password();
        add(
            lines,
            "masterauth",
            password.as_ref().map_or(&[], Secret::as_bytes),
        );
        if let Some(user) = &access.user {
            add(lines, "masteruser", user.as_bytes());
        }
    }
    access
}
