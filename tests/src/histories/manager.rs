//! A service manager that ends a server before the machine goes down.

use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tempfile::TempDir;

use super::folder::POOL;
use super::node::Node;
use crate::damage::reboot;
use crate::{Launch, Server};

/// How long a server may take to end, unless it asks for more. This is what a service manager does, not a time that the
/// test waits for something.
const STOP_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the last snapshot takes at least.
const SNAPSHOT_TIME: Duration = Duration::from_secs(6);

/// A service manager, as systemd is one.
struct Manager {
    dir: TempDir,
    socket: UnixDatagram,
}

impl Manager {
    fn new() -> Manager {
        let dir = TempDir::new().expect("the temporary directory is writable");
        let socket = UnixDatagram::bind(dir.path().join("notify")).expect("a new name");
        socket.set_nonblocking(true).expect("own socket");
        Manager { dir, socket }
    }

    /// A server that tells this manager how it is.
    fn runs(&self, launch: Launch) -> Launch {
        let path = self.dir.path().join("notify").display().to_string();
        launch
            .under(&["env", &format!("NOTIFY_SOCKET={path}")])
            .option("supervised", "systemd")
    }

    /// Ends a server, by SIGKILL if it takes too long. Returns whether it has ended by itself.
    fn end(&self, server: &mut Server) -> bool {
        server.signal(Signal::TERM);
        let mut until = Instant::now() + STOP_TIMEOUT;
        while server.exit_status().is_none() {
            let mut message = [0; 4096];
            if let Ok(length) = self.socket.recv(&mut message) {
                let asked = time_asked(&String::from_utf8_lossy(&message[..length]));
                until = until.max(Instant::now() + asked);
            } else if Instant::now() > until {
                server.kill9();
                return false;
            } else {
                std::thread::sleep(Duration::from_millis(10));
            }
        }
        true
    }
}

/// The time for which a message asks.
fn time_asked(message: &str) -> Duration {
    let mut lines = message.lines();
    let asked = lines.find_map(|line| line.strip_prefix("EXTEND_TIMEOUT_USEC="));
    Duration::from_micros(asked.map_or(0, |number| number.parse().expect("a number")))
}

/// What was acknowledged is there after the machine was shut down orderly, also if the last snapshot takes longer than the
/// service manager allows at first.
pub fn the_machine_goes_down_amid_the_last_snapshot() {
    let manager = Manager::new();
    let mut node = Node::alone(manager.runs(Launch::eagledb()), 4);
    node.write(1000);
    let mut client = node.server.client();
    let key_us = SNAPSHOT_TIME.as_micros() as usize / node.contents.pool.keys();
    let slowly = ["CONFIG", "SET", "rdb-key-save-delay", &key_us.to_string()];
    client.call(&slowly).assert_ok();
    let has_ended = manager.end(&mut node.server);
    println!("the server has ended by itself: {has_ended}");
    reboot(&node.server.dir().join(POOL));
    node.start(Some(1));
}
