//! Ports that no other test uses at the same time, in this process or another one.
//!
//! A port is claimed by binding an abstract Unix socket named after it, and then checked, because other programs do not know
//! these claims. All ports, including the bus port (`port + 10000`), are below the ephemeral range. So no outgoing
//! connection can take one between the check and its use.

use std::net::{Ipv4Addr, TcpStream};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicU16, Ordering};

/// Redis's suites may run at the same time, on the ports below.
const FIRST: u16 = 12_500;
const COUNT: u16 = 7_500;
/// Distance from a node's client port to its bus port.
pub const BUS_OFFSET: u16 = 10_000;

/// A claimed client port whose bus port is free too; released on drop.
#[derive(Debug)]
pub struct Port {
    number: u16,
    _claim: UnixDatagram,
}

impl Port {
    /// Claims the next free port. Panics when all are taken.
    pub fn claim() -> Port {
        static NEXT: AtomicU16 = AtomicU16::new(0);
        // Each process starts its search at another port, so a released port is not used again at once.
        let start = std::process::id().wrapping_mul(37) as u16 % COUNT;
        for _ in 0..COUNT {
            let step = NEXT.fetch_add(1, Ordering::Relaxed) % COUNT;
            let number = FIRST + (start + step) % COUNT;
            if let Some(claim) = lock(number)
                && is_free(number)
                && is_free(number + BUS_OFFSET)
            {
                return Port {
                    number,
                    _claim: claim,
                };
            }
        }
        panic!("no free port between {FIRST} and {}", FIRST + COUNT);
    }

    /// Claims `count` ports in a row.
    pub fn claim_row(count: u16) -> Vec<Port> {
        let mut row = vec![Port::claim()];
        while row.len() < usize::from(count) {
            let next = Port::claim();
            if next.number != row[row.len() - 1].number + 1 {
                row.clear();
            }
            row.push(next);
        }
        row
    }

    /// The client port.
    pub fn number(&self) -> u16 {
        self.number
    }
}

fn lock(number: u16) -> Option<UnixDatagram> {
    let name = SocketAddr::from_abstract_name(format!("eagledb-test-port-{number}"));
    UnixDatagram::bind_addr(&name.expect("a short name")).ok()
}

/// Whether nothing listens on the port. Binding the port for a moment would also tell, but a process that another
/// thread is just starting could inherit the socket, and block the port.
fn is_free(number: u16) -> bool {
    TcpStream::connect((Ipv4Addr::LOCALHOST, number)).is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_are_distinct_and_come_back() {
        let ports: Vec<Port> = (0..50).map(|_| Port::claim()).collect();
        let mut numbers: Vec<u16> = ports.iter().map(Port::number).collect();
        numbers.sort_unstable();
        numbers.dedup();
        assert_eq!(numbers.len(), 50);
        let first = ports[0].number();
        assert!(
            lock(first).is_none(),
            "a claimed port cannot be claimed again"
        );
        let row: Vec<u16> = Port::claim_row(3).iter().map(Port::number).collect();
        assert_eq!(row, [row[0], row[0] + 1, row[0] + 2]);
        drop(ports);
        // Another test may have claimed the port meanwhile.
        let patience = std::time::Duration::from_secs(60);
        crate::wait_until("a dropped claim to be free", patience, || {
            lock(first).is_some()
        });
    }
}
