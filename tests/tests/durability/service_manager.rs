//! What a service manager such as systemd hears of a server: that it is ready, that it ends, and that it needs more time
//! for either. The test has the socket of the service manager.

use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use eagledb_tests::{Kind, Launch, Server, wait_until};
use tempfile::TempDir;

/// The timeout of waits, long enough for a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

struct Manager {
    socket: UnixDatagram,
    /// What `NOTIFY_SOCKET` says.
    name: String,
    /// Removed with the socket.
    _dir: TempDir,
}

impl Manager {
    /// Its socket has a path, or a name in the abstract namespace.
    fn new(is_abstract: bool) -> Manager {
        let dir = TempDir::new().unwrap();
        let path = dir.path().join("notify").display().to_string();
        let (address, name) = match is_abstract {
            true => (SocketAddr::from_abstract_name(&path), format!("@{path}")),
            false => (SocketAddr::from_pathname(&path), path),
        };
        let socket = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
        socket.set_nonblocking(true).unwrap();
        Manager {
            socket,
            name,
            _dir: dir,
        }
    }

    /// A server that this service manager starts.
    fn launch(&self, kind: Kind) -> Launch {
        Launch::of(kind)
            .option("supervised", "systemd")
            .under(&["env", &format!("NOTIFY_SOCKET={}", self.name)])
    }

    /// The lines that have come since the last call.
    fn heard(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut message = [0; 4096];
        loop {
            match self.socket.recv(&mut message) {
                Ok(len) => {
                    let text = String::from_utf8_lossy(&message[..len]);
                    lines.extend(text.lines().map(str::to_owned));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return lines,
                Err(error) => panic!("{error}"),
            }
        }
    }
}

/// How often more time was asked for before the line `until`, which must have come.
fn asked_before(lines: &[String], until: &str) -> usize {
    let end = lines.iter().position(|line| line == until);
    let end = end.unwrap_or_else(|| panic!("no {until} in {lines:?}"));
    let asks = |line: &&String| line.starts_with("EXTEND_TIMEOUT_USEC=");
    lines[..end].iter().filter(asks).count()
}

#[test]
fn the_service_manager_hears_when_the_server_is_ready() {
    for (kind, is_abstract) in [
        (Kind::Redis, false),
        (Kind::Redis, true),
        (Kind::EagleDb, false),
        (Kind::EagleDb, true),
    ] {
        let manager = Manager::new(is_abstract);
        let _server = manager.launch(kind).start();
        let mut heard = Vec::new();
        wait_until("READY", PATIENCE, || {
            heard.extend(manager.heard());
            heard.iter().any(|line| line == "READY=1")
        });
    }
}

/// Reading a file at the start, and writing the last snapshot, may take longer than a service manager waits. The server
/// asks for more time again and again meanwhile.
#[test]
fn long_starts_and_ends_get_the_time_they_need() {
    /// Each key takes a tenth of a second, and all of them longer than the time between two requests.
    const KEYS: &str = "70";
    const KEY_US: &str = "100000";
    let manager = Manager::new(true);
    let mut server: Server = manager
        .launch(Kind::EagleDb)
        .option("pool-path", "")
        .option("save", "3600 1000000")
        .option("appendonly", "no")
        .option("rdb-key-save-delay", KEY_US)
        .option("key-load-delay", KEY_US)
        .start();
    server
        .client()
        .call(&["DEBUG", "POPULATE", KEYS])
        .assert_ok();
    manager.heard();
    assert!(server.stop().success());
    let heard = manager.heard();
    assert!(asked_before(&heard, "STOPPING=1") >= 2, "{heard:?}");
    server.start();
    assert_eq!(server.client().call(&["DBSIZE"]).int(), 70);
    let mut heard = Vec::new();
    wait_until("READY", PATIENCE, || {
        heard.extend(manager.heard());
        heard.iter().any(|line| line == "READY=1")
    });
    assert!(asked_before(&heard, "READY=1") >= 2, "{heard:?}");
}

#[test]
fn a_service_manager_that_cannot_be_reached_is_in_the_log() {
    let dir = TempDir::new().unwrap();
    let nowhere = format!("NOTIFY_SOCKET={}", dir.path().join("nowhere").display());
    let unreachable = Launch::eagledb()
        .option("supervised", "systemd")
        .under(&["env", &nowhere])
        .start();
    wait_until("the warning", PATIENCE, || {
        unreachable
            .log()
            .contains("Can't reach the service manager at")
    });
    let missing = Launch::eagledb()
        .option("supervised", "systemd")
        .under(&["env", "--unset=NOTIFY_SOCKET"])
        .start();
    let line = "systemd supervision error: NOTIFY_SOCKET not found!";
    assert!(missing.log().contains(line));
}
