//! Listening sockets and TCP options.

use crate::config::Reject;
use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, Octal, OneOf, PORT, TEXT, ValueSyntax, choices, int};
use crate::config::special::{BindAddress, BindAddresses};
use std::net::IpAddr;

choices! {
    /// Who may connect while the default user has no password.
    pub enum ProtectedMode {
        /// Only this machine.
        Yes = "yes",
        /// Everybody.
        No = "no",
        /// Addresses that the internet does not route.
        Private = "private",
    }
}

impl ProtectedMode {
    /// Whether `peer` may connect.
    pub fn admits(self, peer: IpAddr) -> bool {
        let peer = peer.to_canonical();
        let is_private = match peer {
            // 100.64.0.0/10 is the range of carrier-grade NAT, which overlay networks use too.
            IpAddr::V4(ip) => {
                ip.is_private() || ip.is_link_local() || matches!(ip.octets(), [100, 64..128, ..])
            }
            IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local(),
        };
        peer.is_loopback()
            || self == ProtectedMode::No
            || self == ProtectedMode::Private && is_private
    }
}

/// A [`ProtectedMode`], with Redis's error.
struct YesNoPrivate;

impl ValueSyntax<ProtectedMode> for YesNoPrivate {
    fn read(&self, words: &[&[u8]], current: &ProtectedMode) -> Result<ProtectedMode, Reject> {
        OneOf.read(words, current).map_err(|error| match words {
            [_] => "argument must be 'yes' or 'no'".into(),
            _ => error,
        })
    }

    fn show(&self, value: &ProtectedMode) -> Vec<u8> {
        OneOf.show(value)
    }
}

topic! {
    /// Listening sockets and TCP options.
    Network at network;

    /// Addresses to listen on.
    bind: Vec<BindAddress> = BindAddress::everywhere(), "bind", BindAddresses;
    /// Client port; 0 listens on none.
    port: u16 = 6379, "port", PORT;
    /// Length of the queue of connections not yet accepted.
    tcp_backlog: u32 = 511, "tcp-backlog", int(0, INT_MAX), IMMUTABLE;
    /// Path of the Unix socket; empty means none.
    unixsocket: String = String::new(), "unixsocket", TEXT, IMMUTABLE;
    /// Mode of the Unix socket; 0 leaves it to the umask.
    unixsocketperm: u32 = 0, "unixsocketperm", Octal { max: 0o777 }, IMMUTABLE;
    /// Group of the Unix socket; empty leaves it to the system.
    unixsocketgroup: String = String::new(), "unixsocketgroup", TEXT, IMMUTABLE, LATER;
    /// Seconds between TCP keep-alive probes; 0 sends none.
    tcp_keepalive: u32 = 300, "tcp-keepalive", int(0, INT_MAX);
    /// Source address of outgoing connections; empty leaves it to the kernel.
    bind_source_addr: String = String::new(), "bind-source-addr", TEXT;
    /// In Redis, the `SO_MARK` of listening sockets; 0 sets none. Stored but not used.
    socket_mark_id: u32 = 0, "socket-mark-id", int(0, u32::MAX as i128), IMMUTABLE, INERT;
    /// Refuse clients from other hosts as long as the default user has no password. `private` refuses only public addresses.
    protected_mode: ProtectedMode = ProtectedMode::Yes, "protected-mode", YesNoPrivate;
    /// Port of the metrics and health pages; 0 serves none.
    metrics_port: u16 = 0, "metrics-port", PORT, IMMUTABLE, OWN;
    /// Address of the metrics and health pages.
    metrics_bind: String = "127.0.0.1".to_owned(), "metrics-bind", TEXT, IMMUTABLE, OWN;
}

#[cfg(test)]
mod tests {
    use super::ProtectedMode;

    #[test]
    fn private_admits_only_addresses_that_the_internet_does_not_route() {
        let admits = |address: &str| ProtectedMode::Private.admits(address.parse().unwrap());
        let private = "127.0.0.1 10.0.0.1 172.31.0.1 192.168.0.1 169.254.0.1 100.64.0.1 100.127.0.1 ::1 fd00::1 fe80::1 ::ffff:10.0.0.1";
        let public = "172.32.0.1 100.63.0.1 100.128.0.1 192.0.2.1 2001:db8::1 ::ffff:192.0.2.1";
        assert!(private.split(' ').all(admits));
        assert!(!public.split(' ').any(admits));
    }
}
