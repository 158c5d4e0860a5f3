//! Finds out why a port cannot be bound. A closed outgoing connection from that port holds it for another minute.

use procfs::net::{TcpState, tcp, tcp6};

/// Whether the only sockets on this port are connections that are ending, which belong to no program any more.
pub fn is_only_ending(port: u16) -> bool {
    use TcpState::{Closing, FinWait1, FinWait2, LastAck, TimeWait};
    let sockets = [tcp(), tcp6()].into_iter().flatten().flatten();
    let mut own = sockets
        .filter(|socket| socket.local_address.port() == port)
        .peekable();
    own.peek().is_some()
        && own.all(|socket| {
            matches!(
                socket.state,
                FinWait1 | FinWait2 | TimeWait | LastAck | Closing
            )
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn ending_connections_are_told_from_sockets_in_use() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let _client = TcpStream::connect(address).unwrap();
        drop(listener.accept().unwrap());
        assert!(!is_only_ending(address.port()), "somebody listens there");
        drop(listener);
        assert!(is_only_ending(address.port()));
        assert!(!is_only_ending(0), "nothing is known of it");
    }
}
