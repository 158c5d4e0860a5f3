//! The processes of a local cluster.

use super::READY_TIMEOUT;
use super::manifest::Manifest;
use super::settings::{PID_FILE, Settings, folder};
use crate::outcome::{Failure, Progress, fail, say};
use crate::waiting;
use eagle_cluster::config_file::BUS_PORT_OFFSET;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The process of a node. Dropping it ends the process and waits for it.
pub struct Node {
    port: u16,
    process: Child,
    pub started_at: Instant,
    /// When the process was sent the signal to end.
    asked_at: Option<Instant>,
    /// The node's log file, and its length before this process started.
    log: Option<(PathBuf, u64)>,
}

impl Node {
    pub fn start(settings: &Settings, port: u16) -> Result<Node, Failure> {
        let folder = folder(&settings.dir, port);
        let failed = |error: io::Error| format!("can't start the node at port {port}: {error}");
        std::fs::create_dir_all(&folder).map_err(failed)?;
        let log = (!settings.log_file.is_empty()).then(|| {
            let path = folder.join(&settings.log_file);
            let bytes = path.metadata().map_or(0, |found| found.len());
            (path, bytes)
        });
        let mut process = Command::new(&settings.program)
            .arg("-")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            // In its own process group, so that Ctrl-C reaches only this process, which then stops the nodes.
            .process_group(0)
            .spawn()
            .map_err(failed)?;
        let input = process.stdin.take();
        let node = Node {
            port,
            process,
            started_at: Instant::now(),
            asked_at: None,
            log,
        };
        if let Some(mut input) = input {
            input
                .write_all(&settings.configuration(port))
                .map_err(failed)?;
        }
        Ok(node)
    }

    /// The ID of the process.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Waits until the node serves. While it loads its data, there is no time limit.
    pub fn wait_until_ready(&mut self, settings: &Settings) -> Result<(), Failure> {
        let (mut peer, mut progress) = (settings.peer(self.port), Progress::begin());
        let mut heard_at = Instant::now();
        loop {
            if let Some(status) = self.ended() {
                return fail(self.death(status));
            }
            match peer.section("persistence") {
                Ok(info) if info.number("loading") == 0 => return Ok(()),
                Ok(info) => {
                    heard_at = Instant::now();
                    let done = info.text("loading_loaded_perc");
                    progress.show(|| format!("Node {} loads its data: {done} %", peer.address));
                }
                Err(failure) if failure.is_interrupted() || peer.is_denied() => {
                    return Err(failure);
                }
                Err(failure) if heard_at.elapsed() > READY_TIMEOUT => {
                    let seconds = READY_TIMEOUT.as_secs();
                    return fail(format!(
                        "waited {seconds} s in vain for {failure}{}",
                        self.last_words()
                    ));
                }
                Err(failure) => progress.show(|| format!("Waiting for {failure}")),
            }
            waiting::pause()?;
        }
    }

    /// How the process has ended, if it has.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.process.try_wait().ok().flatten()
    }

    pub fn death(&self, status: ExitStatus) -> String {
        // If a signal killed the process, its log does not show the cause.
        let words = status.code().map(|_| self.last_words()).unwrap_or_default();
        format!("node 127.0.0.1:{} has ended ({status}){words}", self.port)
    }

    /// The last lines that this process has logged.
    fn last_words(&self) -> String {
        const LINES: usize = 3;
        const BYTES_MAX: u64 = 4096;
        let Some((path, start)) = &self.log else {
            return String::new();
        };
        let mut end = Vec::new();
        let _ = File::open(path).and_then(|mut file| {
            let from = file.metadata()?.len().saturating_sub(BYTES_MAX).max(*start);
            file.seek(SeekFrom::Start(from))?;
            file.take(BYTES_MAX).read_to_end(&mut end)
        });
        let end = String::from_utf8_lossy(&end);
        let lines: Vec<&str> = end.lines().collect();
        match &lines[lines.len().saturating_sub(LINES)..] {
            [] => String::new(),
            last => format!(
                "; {} ends with:\n    {}",
                path.display(),
                last.join("\n    ")
            ),
        }
    }

    /// Tells the process to end, without waiting for that.
    pub fn ask_to_end(&mut self, signal: Signal) {
        // Once the process has been reaped, its ID may belong to another process.
        if self.asked_at.is_none() && self.ended().is_none() {
            let _ = kill_process(Pid::from_child(&self.process), signal);
            self.asked_at = Some(Instant::now());
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        const PATIENCE: Duration = Duration::from_secs(30);
        self.ask_to_end(Signal::TERM);
        while matches!(self.process.try_wait(), Ok(None)) {
            if self.asked_at.is_some_and(|at| at.elapsed() > PATIENCE) {
                let (port, seconds) = (self.port, PATIENCE.as_secs());
                say(&format!(
                    "Node 127.0.0.1:{port} has not ended within {seconds} s, and is killed"
                ));
                let _ = self.process.kill();
                let _ = self.process.wait();
                return;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

/// Checks that all ports are free, before anything is started or written.
pub fn check_ports(manifest: &Manifest, dir: &Path, is_new: bool) -> Result<(), Failure> {
    let taken = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_err();
    let Some(port) = manifest
        .ports()
        .flat_map(|port| [port, port + BUS_PORT_OFFSET])
        .find(taken)
    else {
        return Ok(());
    };
    let running: Vec<String> = manifest
        .ports()
        .filter_map(|port| process_in(&folder(dir, port)))
        .collect();
    if !running.is_empty() {
        return fail(format!(
            "the cluster in {} is running already: redis-cli -c -p {}\n`kill {}` stops it",
            dir.display(),
            manifest.base_port,
            running.join(" ")
        ));
    }
    if super::port_use::is_only_ending(port) {
        return fail(format!(
            "port {port} is held by connections that are ending; try again in a minute"
        ));
    }
    let way_out = match is_new {
        true => "; choose another --base-port",
        false => ", and the cluster cannot start without it",
    };
    fail(format!("port {port} is in use by another program{way_out}"))
}

/// The process ID of a node that runs in this folder. There may be one if an earlier `cluster start` was killed.
fn process_in(folder: &Path) -> Option<String> {
    let text = std::fs::read_to_string(folder.join(PID_FILE)).ok()?;
    let id: u32 = text.trim().parse().ok()?;
    let works_in = std::fs::read_link(format!("/proc/{id}/cwd")).ok()?;
    (works_in == folder.canonicalize().ok()?).then(|| id.to_string())
}
