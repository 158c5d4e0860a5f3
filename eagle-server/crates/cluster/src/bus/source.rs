//! Chooses the address from which the bus connects. Other nodes take it for this node's address, so the bus must listen there.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// The source for a connection to `peer`, among the addresses in `listening`. `None` leaves the choice to the system.
pub(super) fn source_for(peer: SocketAddr, listening: &[IpAddr]) -> Option<IpAddr> {
    choose(peer.ip(), listening, || system_source(peer))
}

fn choose(
    peer: IpAddr,
    listening: &[IpAddr],
    system_source: impl FnOnce() -> Option<IpAddr>,
) -> Option<IpAddr> {
    let reaches_peer =
        |ip: &&IpAddr| ip.is_ipv4() == peer.is_ipv4() && (peer.is_loopback() || !ip.is_loopback());
    let usable = Vec::from_iter(listening.iter().filter(reaches_peer).copied());
    let first = *usable.first()?;
    let is_system_right = usable.iter().any(IpAddr::is_unspecified)
        || system_source().is_some_and(|ip| usable.contains(&ip));
    (!is_system_right).then_some(first)
}

/// The address from which the system would connect to `peer`. Connecting a UDP socket looks up the route, and sends nothing.
fn system_source(peer: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = match peer {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[test]
fn the_system_chooses_unless_the_bus_does_not_listen_at_its_choice() {
    let ip = |text: &str| text.parse::<IpAddr>().unwrap();
    for (peer, listening, source) in [
        ("192.0.2.7", "0.0.0.0 ::", None),
        ("192.0.2.7", "192.0.2.9 192.0.2.1", None),
        ("192.0.2.7", "127.0.0.1 ::", None),
        ("192.0.2.7", "127.0.0.1 :: 192.0.2.9", Some("192.0.2.9")),
        ("127.0.0.7", "127.0.1.9", Some("127.0.1.9")),
    ] {
        let listening = Vec::from_iter(listening.split(' ').map(ip));
        let chosen = choose(ip(peer), &listening, || Some(ip("192.0.2.1")));
        assert_eq!(chosen, source.map(ip), "{peer} from {listening:?}");
    }
}
