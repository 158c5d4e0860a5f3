//! Talking to the service manager, in the protocol of sd_notify(3): datagrams to the socket that `NOTIFY_SOCKET` names.
//!
//! ```text
//!   start ............ READY=1 ........ SIGTERM ............ STOPPING=1 ............ end
//!   EXTEND_TIMEOUT_USEC                 EXTEND_TIMEOUT_USEC, until it ends or goes on after all
//! ```
//!
//! systemd kills a service that takes longer to start than `TimeoutStartSec`, or to end than `TimeoutStopSec`. Loading
//! a large file, writing the last snapshot and syncing the pool may take longer. So while there is such work, a thread
//! keeps asking for more time. The thread stops asking while a script is stuck, so that the service manager can kill
//! the server.

use crate::node::Node;
use eagle_base::config::Config;
use eagle_base::config::topic::Supervision;
use parking_lot::Mutex;
use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// How often to check whether a start or shutdown is in progress.
const LOOK: Duration = Duration::from_millis(250);
/// Time between two requests for more time.
const PERIOD: Duration = Duration::from_secs(5);
/// How much time to ask for. Much more than the period, because the machine may be busy.
const ASKED_US: u64 = 60_000_000;
/// The longest wait for a service manager that does not read its messages.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// The service manager, if there is one to report to.
pub struct ServiceManager(Option<Arc<Link>>);

struct Link {
    /// The name of its socket, as `NOTIFY_SOCKET` has it.
    name: String,
    address: SocketAddr,
    phase: Mutex<Phase>,
    /// Whether the last message could not be sent. Only the first failure is logged.
    is_cut: Mutex<bool>,
}

/// The server's phase. Its lock is held while the node is inspected, so that this module holds no reference to the node
/// once the phase has changed.
enum Phase {
    Starting,
    Serving(Weak<Node>),
    Ending,
}

/// The operations on which a service manager sets a timeout.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Start,
    End,
}

impl ServiceManager {
    /// Finds the service manager, and asks it for time until the server is ready.
    pub fn find(settings: &Config) -> ServiceManager {
        let is_asked_for = match settings.process.supervised {
            Supervision::None | Supervision::Upstart => return ServiceManager(None),
            Supervision::Systemd => true,
            Supervision::Auto => false,
        };
        let Some(name) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
            if is_asked_for {
                tracing::warn!("systemd supervision error: NOTIFY_SOCKET not found!");
            }
            return ServiceManager(None);
        };
        let address = match address(&name) {
            Ok(address) => address,
            Err(error) => {
                tracing::warn!("Can't reach the service manager at {name:?}: {error}");
                return ServiceManager(None);
            }
        };
        let link = Arc::new(Link {
            name: name.to_string_lossy().into_owned(),
            address,
            phase: Mutex::new(Phase::Starting),
            is_cut: Mutex::new(false),
        });
        let asking = link.clone();
        let thread = std::thread::Builder::new().name("service".to_owned());
        // The thread ends with the process.
        if let Err(error) = thread.spawn(move || asking.ask_for_time()) {
            tracing::warn!("Can't ask the service manager for time: {error}");
        }
        ServiceManager(Some(link))
    }

    /// Reports that the server is ready.
    pub fn tell_ready(&self, node: &Arc<Node>) {
        if let Some(link) = &self.0 {
            *link.phase.lock() = Phase::Serving(Arc::downgrade(node));
            link.send("READY=1\nSTATUS=Ready to accept connections");
        }
    }

    /// Tells the service manager that the node is restarting within this process. This also drops this module's reference to the old node.
    pub fn tell_restarting(&self) {
        if let Some(link) = &self.0 {
            *link.phase.lock() = Phase::Starting;
            link.send("STATUS=Replacing a damaged pool");
        }
    }

    /// Reports that the shutdown can no longer be cancelled. From now on this module holds no reference to the node.
    pub fn tell_ending(&self) {
        if let Some(link) = &self.0 {
            *link.phase.lock() = Phase::Ending;
            link.send("STOPPING=1\nSTATUS=Ending");
        }
    }
}

impl Link {
    /// Asks for more time as long as a start or shutdown is in progress. Each of the two has its own timeout, so a
    /// request is sent as soon as either begins.
    fn ask_for_time(&self) {
        let mut asked: Option<(Work, Instant)> = None;
        loop {
            let work = self.work();
            let is_asked = |(of, at): (Work, Instant)| Some(of) == work && at.elapsed() < PERIOD;
            if !asked.is_some_and(is_asked) {
                asked = work.map(|work| {
                    self.send(&format!("EXTEND_TIMEOUT_USEC={ASKED_US}"));
                    (work, Instant::now())
                });
            }
            std::thread::sleep(LOOK);
        }
    }

    fn work(&self) -> Option<Work> {
        match &*self.phase.lock() {
            Phase::Starting => Some(Work::Start),
            Phase::Ending => Some(Work::End),
            Phase::Serving(node) => {
                let node = node.upgrade()?;
                let is_ending =
                    node.process.shutdown.is_scheduled() && !node.scripts.running.is_busy();
                is_ending.then_some(Work::End)
            }
        }
    }

    fn send(&self, message: &str) {
        let sent = UnixDatagram::unbound().and_then(|socket| {
            socket.set_write_timeout(Some(SEND_TIMEOUT))?;
            socket.connect_addr(&self.address)?;
            socket.send(message.as_bytes())
        });
        let mut is_cut = self.is_cut.lock();
        let was_cut = std::mem::replace(&mut *is_cut, sent.is_err());
        if let (Err(error), false) = (sent, was_cut) {
            tracing::warn!(
                "Can't reach the service manager at {}: {error}. It may conclude that this server hangs",
                self.name
            );
        }
    }
}

/// The address of a socket: a path or, after an `@`, a name in the abstract namespace.
fn address(name: &OsStr) -> io::Result<SocketAddr> {
    match name.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        [b'/', ..] => SocketAddr::from_pathname(name),
        _ => Err(io::Error::new(
            io::ErrorKind::Unsupported,
            "it is neither a path nor the name of an abstract socket",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_are_paths_or_abstract_names() {
        let of = |name: &str| address(OsStr::new(name));
        let path = of("/run/systemd/notify").unwrap();
        assert_eq!(
            path.as_pathname().unwrap().to_str(),
            Some("/run/systemd/notify")
        );
        let named = of("@/org/manager").unwrap();
        assert_eq!(named.as_abstract_name(), Some(&b"/org/manager"[..]));
        assert!(of("vsock:2:9999").is_err() && of("relative").is_err());
    }
}
