//! Listening TCP sockets, opened as by Redis.

use crate::config::special::{BindAddress, os_error_text};
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use tokio::net::TcpListener;

/// Binds `port` on every address of the `bind` directive. Optional addresses may not exist on this machine. Port 0
/// binds nothing. Call it inside a runtime.
pub fn bind_all(
    addresses: &[BindAddress],
    port: u16,
    backlog: i32,
) -> io::Result<Vec<TcpListener>> {
    let mut listeners = Vec::new();
    if port == 0 {
        return Ok(listeners);
    }
    for address in addresses {
        let name = &address.host;
        match bind(name, port, backlog) {
            Ok(listener) => listeners.push(listener),
            Err(error) if address.is_optional && is_absent(&error) => {}
            Err(error) => {
                tracing::warn!(
                    "Warning: Could not create server TCP listening socket {name}:{port}: bind: {}",
                    os_error_text(&error)
                );
                return Err(error);
            }
        }
    }
    Ok(listeners)
}

/// Whether the error means that this machine does not have the address or its address family.
fn is_absent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::AddrNotAvailable | io::ErrorKind::Unsupported
    ) || error.raw_os_error() == Some(rustix::io::Errno::AFNOSUPPORT.raw_os_error())
}

fn bind(name: &str, port: u16, backlog: i32) -> io::Result<TcpListener> {
    let ip: IpAddr = match name {
        "*" => IpAddr::from([0, 0, 0, 0]),
        "::*" => IpAddr::from([0u16; 8]),
        name => match name.parse() {
            Ok(ip) => ip,
            Err(_) => (name, port)
                .to_socket_addrs()?
                .next()
                .map(|address| address.ip())
                .ok_or_else(|| io::Error::from(io::ErrorKind::AddrNotAvailable))?,
        },
    };
    let address = SocketAddr::new(ip, port);
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    if ip.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    TcpListener::from_std(socket.into())
}

/// Sets the group of a Unix socket's file to `group`: a number, or a name in `/etc/group`. An empty `group` changes
/// nothing.
pub fn give_to_group(path: &str, group: &str) -> io::Result<()> {
    if group.is_empty() {
        return Ok(());
    }
    let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
    let listed = groups.lines().find_map(|line| {
        let mut fields = line.split(':');
        (fields.next()? == group).then(|| fields.nth(1))?
    });
    let id = listed.unwrap_or(group).parse().map_err(|_| {
        io::Error::other(format!(
            "'{group}' is not in /etc/group; give the group's number instead"
        ))
    })?;
    std::os::unix::fs::chown(path, None, Some(id))
}
