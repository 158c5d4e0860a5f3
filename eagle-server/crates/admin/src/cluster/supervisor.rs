//! Keeping the nodes of a local cluster running.
//!
//! ```text
//!   Running --(crash)--> Due --(it serves)--> Running
//!                         \--(it does not, three times)--> Down
//!   Running --(SHUTDOWN, SIGTERM)--> Down
//!   any --(`cluster stop PORT`)--> Stopped          any --(`cluster restart PORT`)--> Running
//! ```
//! What one node does has no effect on the others. The supervisor ends when all are `Down`.

use super::control::{self, Caller, Control, Order};
use super::manifest::Manifest;
use super::node::Node;
use super::settings::Settings;
use crate::outcome::{Failure, fail, say};
use crate::waiting;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

const ATTEMPTS_MAX: u32 = 3;
/// The least time between two starts of a node.
const START_INTERVAL: Duration = Duration::from_secs(1);

enum ProcessState {
    Running(Node),
    Due { at: Instant, attempt: u32 },
    Stopped,
    Down,
}

/// A node that has ended before it served.
pub struct Death {
    port: u16,
    pub reason: String,
}

/// Runs the nodes of a local cluster. Dropping it stops all nodes.
pub struct Supervisor<'a> {
    settings: &'a Settings,
    /// The folder as the user has named it.
    dir: &'a Path,
    has_replicas: bool,
    nodes: BTreeMap<u16, ProcessState>,
}

impl<'a> Supervisor<'a> {
    /// Starts the processes of all nodes.
    pub fn start(
        settings: &'a Settings,
        dir: &'a Path,
        manifest: &Manifest,
    ) -> Result<Supervisor<'a>, Failure> {
        let mut supervisor = Supervisor {
            settings,
            dir,
            has_replicas: manifest.replicas > 0,
            nodes: BTreeMap::new(),
        };
        for port in manifest.ports() {
            let node = Node::start(settings, port)?;
            supervisor.nodes.insert(port, ProcessState::Running(node));
        }
        Ok(supervisor)
    }

    /// Waits until each node serves or has ended. Returns the ports of the serving nodes, and why the others have
    /// ended.
    pub fn wait_until_ready(&mut self) -> Result<(Vec<u16>, Vec<Death>), Failure> {
        let (mut ports, mut deaths) = (Vec::new(), Vec::new());
        for (port, state) in &mut self.nodes {
            let ProcessState::Running(node) = state else {
                continue;
            };
            match node.wait_until_ready(self.settings) {
                Ok(()) => {
                    say(&format!("Node 127.0.0.1:{port} is up (pid {})", node.id()));
                    ports.push(*port);
                }
                Err(failure) if failure.is_interrupted() || node.ended().is_none() => {
                    return Err(failure);
                }
                Err(death) => {
                    let (port, reason) = (*port, death.to_string());
                    deaths.push(Death { port, reason });
                    *state = ProcessState::Down;
                }
            }
        }
        Ok((ports, deaths))
    }

    pub fn tell_left_down(&self, death: &Death) {
        let back = brings_it_back(death.port, self.dir);
        say(&format!("The {}\n  It is left down; {back}", death.reason));
    }

    /// Supervises the nodes until an order to stop all of them arrives. Returns the caller that sent that order.
    pub fn run(&mut self, control: Option<&Control>) -> Result<Caller, Failure> {
        loop {
            self.look_after_nodes()?;
            if let Some((order, caller)) = control.and_then(Control::next) {
                let outcome = match order {
                    Order::StopAll => return Ok(caller),
                    Order::Stop(port) => self.stop(port, Signal::TERM),
                    Order::Kill(port) => self.stop(port, Signal::KILL),
                    Order::Restart(port) => self
                        .stop(port, Signal::TERM)
                        .and_then(|_| self.start_again(port)),
                };
                match &outcome {
                    Ok(text) => say(text),
                    Err(failure) => say(&format!("A request has failed: {failure}")),
                }
                caller.answer(&outcome);
            }
            waiting::pause()?;
        }
    }

    /// Notices nodes that have ended, and starts those that are due.
    pub fn look_after_nodes(&mut self) -> Result<(), Failure> {
        let ports: Vec<u16> = self.nodes.keys().copied().collect();
        for port in ports {
            match self.nodes.get_mut(&port) {
                Some(ProcessState::Running(node)) => {
                    if let Some(status) = node.ended() {
                        let (death, started_at) = (node.death(status), node.started_at);
                        let state = match status.success() {
                            true => self.after_shutdown(port),
                            false => self.after_crash(&death, started_at),
                        };
                        self.nodes.insert(port, state);
                    }
                }
                Some(&mut ProcessState::Due { at, attempt }) if at <= Instant::now() => {
                    self.attempt(port, attempt)?
                }
                _ => {}
            }
        }
        match self
            .nodes
            .values()
            .all(|state| matches!(state, ProcessState::Down))
        {
            true => fail("all nodes have ended"),
            false => Ok(()),
        }
    }

    fn after_shutdown(&self, port: u16) -> ProcessState {
        let back = brings_it_back(port, self.dir);
        say(&format!(
            "Node 127.0.0.1:{port} was shut down. The others keep running; {back}"
        ));
        ProcessState::Down
    }

    fn after_crash(&self, death: &str, started_at: Instant) -> ProcessState {
        // A primary that comes back empty, before a replica has taken over, would empty its replicas too.
        let (at, when) = match self.settings.is_volatile && self.has_replicas {
            true => {
                let delay = self.settings.node_timeout.min(Duration::from_secs(3600)) * 2
                    + 3 * START_INTERVAL;
                let when = format!(
                    " in {} s: it has no pool file, so a replica must take over first",
                    delay.as_secs()
                );
                (Instant::now() + delay, when)
            }
            false => (started_at + START_INTERVAL, String::new()),
        };
        say(&format!(
            "The {death}\n  The others keep running. It is started again{when}."
        ));
        ProcessState::Due { at, attempt: 1 }
    }

    fn attempt(&mut self, port: u16, attempt: u32) -> Result<(), Failure> {
        match self.start_again(port) {
            Ok(text) => say(&text),
            Err(failure) if failure.is_interrupted() => return Err(failure),
            Err(_) if attempt < ATTEMPTS_MAX => {
                let (at, attempt) = (Instant::now() + START_INTERVAL, attempt + 1);
                self.nodes.insert(port, ProcessState::Due { at, attempt });
            }
            Err(failure) => {
                let back = brings_it_back(port, self.dir);
                say(&format!(
                    "{ATTEMPTS_MAX} starts have failed: {failure}\n  It is left down; {back}"
                ));
                self.nodes.insert(port, ProcessState::Down);
            }
        }
        Ok(())
    }

    fn start_again(&mut self, port: u16) -> Result<String, Failure> {
        let mut node = Node::start(self.settings, port)?;
        node.wait_until_ready(self.settings)?;
        let text = format!("Node 127.0.0.1:{port} is up again (pid {})", node.id());
        self.nodes.insert(port, ProcessState::Running(node));
        Ok(text)
    }

    fn stop(&mut self, port: u16, signal: Signal) -> Result<String, Failure> {
        let Some(state) = self.nodes.get_mut(&port) else {
            let ports: Vec<String> = self.nodes.keys().map(u16::to_string).collect();
            return fail(format!(
                "the cluster has no node at port {port}, only at {}",
                ports.join(", ")
            ));
        };
        if let ProcessState::Running(mut node) = std::mem::replace(state, ProcessState::Stopped) {
            node.ask_to_end(signal);
        }
        let back = brings_it_back(port, self.dir);
        Ok(format!(
            "Node 127.0.0.1:{port} is stopped. The others keep running; {back}"
        ))
    }
}

impl Drop for Supervisor<'_> {
    /// All nodes end at the same time, and then each is waited for.
    fn drop(&mut self) {
        for state in self.nodes.values_mut() {
            if let ProcessState::Running(node) = state {
                node.ask_to_end(self.settings.signal_for_all);
            }
        }
    }
}

fn brings_it_back(port: u16, dir: &Path) -> String {
    format!(
        "`{}` restarts it.",
        control::command_line(&format!("restart {port}"), dir)
    )
}
