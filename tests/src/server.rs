//! A server process: EagleDB or redis-server, started with the same options.
//!
//! A server has its own temporary directory and port. It is killed when the value is dropped, and also when the
//! thread that started it ends, so even a killed test leaves nothing behind. If the test panics, the end of the
//! server's log is printed.
//!
//! If the server under test has panicked, or died by a signal that the test has neither sent nor expected, the test fails
//! when the value is dropped.

use std::cell::RefCell;
use std::fs::OpenOptions;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::port::Port;
use crate::{Certificates, Client, binary, crash, tool, wait_for, wait_stopped, wait_until};

/// The time limit for a start; generous, because the machine may be building at the same time.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for a shutdown, for the same reason.
const END_TIMEOUT: Duration = Duration::from_secs(60);
/// How many lines of the log to show when a test fails.
const SHOWN_LINES_MAX: usize = 60;

thread_local! {
    /// The logs of the servers that this thread has dropped while it panicked.
    static LOGS_OF_FAILURE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Takes the logs of the servers that a caught panic of this thread has ended.
pub fn take_logs_of_failure() -> String {
    LOGS_OF_FAILURE.take()
}

/// Which program a server runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The server under test.
    EagleDb,
    /// The reference, redis-server 7.0.15.
    Redis,
}

/// How to start a server. The options are those of `redis-server`.
#[derive(Clone, Debug)]
pub struct Launch {
    kind: Kind,
    /// The program, if it is not the usual one of this kind.
    program: Option<PathBuf>,
    options: Vec<String>,
    /// Text of the configuration file, if there is one.
    config_file: Option<String>,
    /// A program that runs the server, with its arguments; normally empty.
    under: Vec<String>,
    /// The text in the log that shows that the server is ready.
    ready: &'static str,
    /// Set if the server has a TLS port.
    certificates: Option<Certificates>,
    /// Whether it has a plain port.
    has_plain_port: bool,
    /// Whether a cluster node keeps the default of `cluster-lossless`.
    has_default_failover: bool,
}

impl Launch {
    /// The server under test. The words in `EAGLEDB_ARGS` are added to its command line.
    pub fn eagledb() -> Launch {
        let mut launch = Launch::new(Kind::EagleDb);
        let extra = std::env::var("EAGLEDB_ARGS").unwrap_or_default();
        launch
            .options
            .extend(extra.split_whitespace().map(str::to_owned));
        launch
    }

    /// The reference server.
    pub fn redis() -> Launch {
        Launch::new(Kind::Redis)
    }

    /// The reference server with its own defaults, to compare those.
    pub fn redis_with_defaults() -> Launch {
        Launch {
            options: Vec::new(),
            ..Launch::redis()
        }
    }

    /// A server of either kind.
    pub fn of(kind: Kind) -> Launch {
        match kind {
            Kind::EagleDb => Launch::eagledb(),
            Kind::Redis => Launch::redis(),
        }
    }

    /// A Redis Sentinel with this configuration.
    pub fn sentinel(config: &str) -> Launch {
        Launch {
            kind: Kind::Redis,
            program: None,
            options: vec!["--sentinel".to_owned()],
            config_file: Some(format!("bind 127.0.0.1\n{config}")),
            under: Vec::new(),
            ready: "Sentinel ID is",
            certificates: None,
            has_plain_port: true,
            has_default_failover: false,
        }
    }

    fn new(kind: Kind) -> Launch {
        let launch = Launch {
            kind,
            program: None,
            options: Vec::new(),
            config_file: None,
            under: Vec::new(),
            ready: "Ready to accept connections",
            certificates: None,
            has_plain_port: true,
            has_default_failover: false,
        };
        launch
            .option("bind", "127.0.0.1")
            .option("save", "")
            .option("enable-debug-command", "yes")
    }

    /// Runs this program instead of the usual one, such as a later version of the reference server.
    pub fn program(self, program: PathBuf) -> Launch {
        Launch {
            program: Some(program),
            ..self
        }
    }

    /// Adds `--name value`.
    pub fn option(mut self, name: &str, value: &str) -> Launch {
        self.options.extend([format!("--{name}"), value.to_owned()]);
        self
    }

    /// Removes the option `--save ""` that every launch has at first, so that the server uses its default save points.
    pub fn with_default_snapshots(mut self) -> Launch {
        if let Some(at) = self.options.iter().position(|word| word == "--save") {
            self.options.drain(at..at + 2);
        }
        self
    }

    /// Lets a cluster node keep `cluster-lossless auto`. Otherwise it gets `no`, unless the launch names that directive or a preset. With
    /// lossless failover, a primary is replaced if its restart takes 0.4 s, as on a busy machine.
    pub fn with_default_failover(self) -> Launch {
        Launch {
            has_default_failover: true,
            ..self
        }
    }

    /// `config_file` is the present text of that file, which a test may have changed.
    fn failover_options(&self, config_file: Option<String>) -> &'static [&'static str] {
        let texts = self.options.iter().chain(&config_file);
        let names = |word| texts.clone().any(|text| text.contains(word));
        let is_plain_node = names("cluster-enabled") && !names("lossless") && !names("preset");
        match is_plain_node && self.kind == Kind::EagleDb && !self.has_default_failover {
            true => &["--cluster-lossless", "no"],
            false => &[],
        }
    }

    /// Makes EagleDB give its connections to its threads in turn, for good. Tests that look for races need that: otherwise
    /// one thread would serve all their clients.
    pub fn on_all_threads(self) -> Launch {
        match self.kind {
            Kind::EagleDb => self.option("worker-assignment", "fixed"),
            Kind::Redis => self,
        }
    }

    /// Makes the server's only port a TLS port. [`Server::client`] and [`Server::cli`] then speak TLS.
    pub fn tls(self, certificates: &Certificates) -> Launch {
        Launch {
            has_plain_port: false,
            ..self.tls_beside_plain(certificates)
        }
    }

    /// Adds a TLS port, [`Server::tls_port`], to the plain one.
    pub fn tls_beside_plain(mut self, certificates: &Certificates) -> Launch {
        for (name, value) in certificates.directives() {
            self = self.option(name, &value);
        }
        self.certificates = Some(certificates.clone());
        self
    }

    /// Runs the server by another program, which gets these arguments before the server's command line.
    pub fn under(mut self, program: &[&str]) -> Launch {
        self.under = program.iter().map(|&word| word.to_owned()).collect();
        self
    }

    /// Adds a configuration file, `redis.conf` in the server's directory. It comes before the options.
    pub fn config_file(self, text: &str) -> Launch {
        Launch {
            config_file: Some(text.to_owned()),
            ..self
        }
    }

    /// Makes it a cluster node with the given node timeout.
    pub fn cluster_node(self, node_timeout_ms: u32) -> Launch {
        self.option("cluster-enabled", "yes")
            .option("cluster-node-timeout", &node_timeout_ms.to_string())
    }

    /// Starts a cluster with a single node, which owns all slots.
    pub fn start_alone(self) -> Server {
        let server = self.cluster_node(15_000).start();
        let mut client = server.client();
        client
            .call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])
            .assert_ok();
        wait_until("the cluster to be up", START_TIMEOUT, || {
            client.cluster_info("cluster_state") == "ok"
        });
        server
    }

    /// Starts the server in its own directory, and waits until it accepts connections.
    pub fn start(self) -> Server {
        let mut server = self.settle();
        server.start();
        server
    }

    /// Gives the server a port and a directory, but does not start it yet.
    pub fn settle(self) -> Server {
        let dir = TempDir::new().expect("the temporary directory is writable");
        let has_both = self.has_plain_port && self.certificates.is_some();
        let server = Server {
            launch: self,
            port: Port::claim(),
            second_port: has_both.then(Port::claim),
            dir,
            child: None,
            log_mark: 0,
            expected_signals: AtomicU64::new(0),
            unexpected_end: None,
        };
        if let Some(text) = &server.launch.config_file {
            std::fs::write(server.config_path(), text).expect("the directory is writable");
        }
        server
    }
}

/// Runs the server under test until it exits, for command lines that it must refuse. `arguments` is the whole command
/// line, `dir` the working directory.
pub fn run_to_exit(dir: &Path, arguments: &[&str]) -> tool::Finished {
    let chdir = format!("--chdir={}", dir.display());
    let program = binary::eagledb().display().to_string();
    let line: Vec<&str> = [chdir.as_str(), program.as_str()]
        .into_iter()
        .chain(arguments.iter().copied())
        .collect();
    tool::run("env", &line, "", END_TIMEOUT)
}

/// Runs `eagledb pool check` on the pool file of a server that has stopped.
#[track_caller]
pub fn check_pool(pool: &Path) {
    let line = ["pool".as_ref(), "check".as_ref(), pool.as_os_str()];
    tool::run(binary::eagledb(), &line, "", Duration::from_secs(120)).success();
}

/// A server process and what belongs to it.
#[derive(Debug)]
pub struct Server {
    launch: Launch,
    port: Port,
    /// The TLS port, if `port` is a plain one.
    second_port: Option<Port>,
    dir: TempDir,
    child: Option<Child>,
    /// Length of the log at the last start.
    log_mark: usize,
    /// A bit for each signal by which the running process may end.
    expected_signals: AtomicU64,
    /// The first end by another signal.
    unexpected_end: Option<ExitStatus>,
}

impl Server {
    /// Starts the process again with the same port and directory, and waits until it accepts connections.
    pub fn start(&mut self) {
        self.spawn();
        self.wait_ready();
    }

    /// Starts the process without waiting.
    pub fn spawn(&mut self) {
        assert!(self.child.is_none(), "the server is running");
        crate::inputs::declare_processes();
        self.log_mark = self.log().len();
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log_path())
            .expect("the log is writable");
        let program = match (&self.launch.program, self.launch.kind) {
            (Some(program), _) => program,
            (None, Kind::EagleDb) => binary::eagledb(),
            (None, Kind::Redis) => binary::redis_server(),
        };
        if let Some(tool) = self.launch.under.first() {
            binary::require(tool);
        }
        let config_file = std::fs::read_to_string(self.config_path()).ok();
        // setpriv(1) sets the parent-death signal and then becomes the server, so there is only one process.
        let child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--"])
            .args(&self.launch.under)
            .arg(program)
            .args(self.launch.config_file.as_ref().map(|_| self.config_path()))
            .args(self.port_options())
            .arg("--dir")
            .arg(self.dir())
            .args(&self.launch.options)
            .args(self.launch.failover_options(config_file))
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a file descriptor is free"))
            .stderr(log)
            .spawn()
            .expect("setpriv(1) runs");
        self.child = Some(child);
    }

    fn port_options(&self) -> Vec<String> {
        let plain = if self.launch.has_plain_port {
            self.port()
        } else {
            0
        };
        let mut options = vec!["--port".to_owned(), plain.to_string()];
        if self.launch.certificates.is_some() {
            options.extend(["--tls-port".to_owned(), self.tls_port().to_string()]);
        }
        options
    }

    /// Waits until the running process accepts connections.
    pub fn wait_ready(&mut self) {
        if let Err(status) = self.wait_ready_or_end() {
            panic!("the server ended while starting: {status}");
        }
    }

    /// Waits until the process accepts connections, or has ended.
    pub fn wait_ready_or_end(&mut self) -> Result<(), ExitStatus> {
        let what = format!("{:?} on port {} to start", self.launch.kind, self.port());
        // Valgrind needs several seconds of the processor to start a server, and its jobs get only a tenth of a busy core.
        let is_emulated = self.launch.under.first().is_some_and(|it| it == "valgrind");
        let timeout = START_TIMEOUT * if is_emulated { 4 } else { 1 };
        wait_for(&what, timeout, || match self.exit_status() {
            Some(status) => Some(Err(status)),
            None => self
                .log_since_start()
                .contains(self.launch.ready)
                .then_some(Ok(())),
        })
    }

    /// Whether the process has been started, and neither killed nor waited for.
    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Kills the process with SIGKILL, like a crash.
    pub fn kill9(&mut self) {
        let mut child = self.child.take().expect("the server is running");
        child.kill().expect("own child");
        self.expect_signal(Signal::KILL);
        self.note_end(child.wait().expect("own child"));
    }

    fn expect_signal(&self, signal: Signal) {
        self.expected_signals
            .fetch_or(1 << signal.as_raw(), Ordering::Relaxed);
    }

    fn note_end(&mut self, status: ExitStatus) {
        let expected = std::mem::take(self.expected_signals.get_mut());
        let is_unexpected = |signal: i32| expected & (1 << signal) == 0;
        if status.signal().is_some_and(is_unexpected) {
            self.unexpected_end.get_or_insert(status);
        }
    }

    /// How the server has panicked or crashed in any of its starts.
    fn crash(&self) -> Option<String> {
        let log = std::fs::read(self.log_path()).unwrap_or_default();
        let death = || Some(format!("died by {}", self.unexpected_end?));
        crash::panic_in(&log).or_else(death)
    }

    /// Sends a signal to the process. After SIGSTOP it serves nobody when this returns.
    pub fn signal(&self, signal: Signal) {
        self.expect_signal(signal);
        kill_process(self.pid(), signal).expect("own child");
        if signal == Signal::STOP {
            wait_stopped(self.pid());
        }
    }

    /// Asks the process to end with SIGTERM and waits for it.
    pub fn stop(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait_exit()
    }

    /// Waits for the process to end by itself.
    pub fn wait_exit(&mut self) -> ExitStatus {
        wait_for("the server to end", END_TIMEOUT, || self.exit_status())
    }

    /// Waits for the process to die by a signal of the kernel.
    #[track_caller]
    pub fn wait_killed_by(&mut self, signal: Signal) {
        self.expect_signal(signal);
        assert_eq!(self.wait_exit().signal(), Some(signal.as_raw()));
    }

    /// How the process has ended; `None` if it still runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        let child = self.child.as_mut().expect("the server is running");
        let status = child.try_wait().expect("own child")?;
        self.child = None;
        self.note_end(status);
        Some(status)
    }

    /// Sets the executable that is run the next time this server starts, and on all later starts.
    pub fn set_program(&mut self, program: &Path) {
        self.launch.program = Some(program.to_owned());
    }

    /// Sets an option for later starts.
    pub fn set_option(&mut self, name: &str, value: &str) {
        let flag = format!("--{name}");
        let options = &mut self.launch.options;
        match options.iter().rposition(|word| *word == flag) {
            Some(at) => options[at + 1] = value.to_owned(),
            None => options.extend([flag, value.to_owned()]),
        }
    }

    /// Leaves an option out of later starts.
    pub fn unset_option(&mut self, name: &str) {
        let (flag, options) = (format!("--{name}"), &mut self.launch.options);
        while let Some(at) = options.iter().position(|word| *word == flag) {
            options.drain(at..at + 2);
        }
    }

    /// Whether `name` was given on the command line.
    pub fn is_started_with(&self, name: &str) -> bool {
        let flag = format!("--{name}");
        self.launch.options.contains(&flag)
    }

    /// A new connection to the TLS port.
    #[track_caller]
    pub fn tls_client(&self) -> Client {
        let certificates = self.launch.certificates.as_ref().expect("a TLS port");
        Client::connect_tls(self.tls_port(), certificates)
            .unwrap_or_else(|error| panic!("cannot connect to {}: {error}", self.tls_port()))
    }

    /// The TLS port of a server that has one.
    pub fn tls_port(&self) -> u16 {
        self.second_port.as_ref().unwrap_or(&self.port).number()
    }

    /// The arguments that `redis-cli` needs for [`Server::port`], besides its number: none if it is plain.
    pub fn cli_args(&self) -> Vec<String> {
        let needed = self.needed_certificates();
        needed.map_or_else(Vec::new, Certificates::cli_args)
    }

    /// The certificates that a client needs for [`Server::port`]: none if it is plain.
    pub fn needed_certificates(&self) -> Option<&Certificates> {
        let certificates = self.launch.certificates.as_ref();
        certificates.filter(|_| !self.launch.has_plain_port)
    }

    /// A new connection to [`Server::port`].
    #[track_caller]
    pub fn client(&self) -> Client {
        if !self.launch.has_plain_port {
            return self.tls_client();
        }
        Client::connect(self.port())
            .unwrap_or_else(|error| panic!("cannot connect to {}: {error}", self.port()))
    }

    /// Runs `redis-cli -p PORT args`.
    pub fn cli(&self, args: &[&str]) -> tool::Finished {
        let mut line = self.cli_args();
        line.extend(["-p".to_owned(), self.port().to_string()]);
        line.extend(args.iter().map(|&arg| arg.to_owned()));
        tool::redis_cli(&line)
    }

    /// Which program runs here.
    pub fn kind(&self) -> Kind {
        self.launch.kind
    }

    /// The client port.
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// `127.0.0.1:port`, as cluster tools expect it.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port())
    }

    /// The working directory, with the pool and `nodes.conf`.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The pool file, if the server uses one. It must be running.
    pub fn pool_path(&self) -> Option<PathBuf> {
        let reply = self.client().call(&["CONFIG", "GET", "pool-path"]);
        let path = reply.items().get(1)?.text();
        (!path.is_empty()).then(|| self.dir().join(path))
    }

    /// The pid of the running process.
    pub fn pid(&self) -> Pid {
        Pid::from_child(self.child.as_ref().expect("the server is running"))
    }

    /// The whole log of all starts. Invalid bytes are replaced.
    pub fn log(&self) -> String {
        let bytes = std::fs::read(self.log_path()).unwrap_or_default();
        bytes
            .iter()
            .map(|&byte| {
                if byte.is_ascii() {
                    char::from(byte)
                } else {
                    '?'
                }
            })
            .collect()
    }

    /// The log since the last start.
    pub fn log_since_start(&self) -> String {
        self.log().split_off(self.log_mark)
    }

    /// The configuration file, if the server was started with one.
    pub fn config_path(&self) -> PathBuf {
        self.dir().join("redis.conf")
    }

    fn log_path(&self) -> PathBuf {
        self.dir().join("server.log")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.is_running() && self.exit_status().is_none() {
            // SIGKILL also works on a stopped process.
            self.kill9();
        }
        let is_failing = std::thread::panicking();
        // Some generated commands crash a reference. That counts only if the test has failed.
        let counts = is_failing || self.kind() == Kind::EagleDb;
        let crash = counts.then(|| self.crash()).flatten();
        let name = format!("{:?} on port {}", self.kind(), self.port());
        if is_failing || crash.is_some() {
            let log = self.log();
            LOGS_OF_FAILURE.with_borrow_mut(|logs| logs.push_str(&log));
            let lines: Vec<&str> = log.lines().collect();
            let shown = lines[lines.len().saturating_sub(SHOWN_LINES_MAX)..].join("\n");
            eprintln!("--- log of {name}:\n{shown}\n---");
        }
        if let Some(crash) = crash {
            crash::report(&name, &crash);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_restarts_on_its_port_and_dies_with_its_owner() {
        let mut server = Launch::redis().start();
        assert_eq!(server.client().call(&["PING"]).text(), "PONG");
        let port = server.port();
        server.kill9();
        assert!(Client::connect(port).is_err());
        server.start();
        assert_eq!(server.client().call(&["PING"]).text(), "PONG");
        assert!(server.stop().success());
        server.start();
        drop(server);
        assert!(Client::connect(port).is_err());
    }

    /// A shell script in the place of the server under test. It runs `first`, and then waits.
    fn stand_in(first: &str) -> Server {
        let script = format!("{first}; echo Ready to accept connections; exec sleep 600");
        let launch = Launch::eagledb().program("unused".into());
        launch.under(&["sh", "-c", &script]).start()
    }

    fn fails_its_test(server: Server) -> bool {
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| drop(server))).is_err()
    }

    #[test]
    fn a_panic_of_the_server_fails_a_test_that_has_noticed_nothing() {
        assert!(!fails_its_test(stand_in("true")));
        assert!(fails_its_test(stand_in("echo thread 1 panicked at a.rs")));
    }

    #[test]
    fn a_signal_fails_the_test_unless_it_was_sent_or_expected() {
        let hit = || {
            let server = stand_in("true");
            kill_process(server.pid(), Signal::USR1).unwrap();
            server
        };
        let mut restarted = hit();
        restarted.wait_exit();
        restarted.start();
        assert!(fails_its_test(restarted));

        let mut expected = hit();
        expected.wait_killed_by(Signal::USR1);
        expected.start();
        expected.stop();
        assert!(!fails_its_test(expected));
    }
}
