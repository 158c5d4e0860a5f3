//! Opening a connection to another node for forwarded requests.

use super::Dialect;
use super::forwarded_request::encode;
use crate::outbound::{Client, ConnectError, Login, error_text};
use bytes::BytesMut;
use eagle_core::resp::Protocol;
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncWrite, AsyncWriteExt};

/// How the other node identifies a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ConnectionName {
    pub id: i64,
    /// This end's `ip:port`, as the other node sees it. Behind a proxy it differs from the local address.
    pub addr: String,
}

impl ConnectionName {
    /// Reads the reply to CLIENT INFO.
    fn parse(answer: &[u8]) -> Option<ConnectionName> {
        let text = str::from_utf8(answer).ok()?;
        let field = |name: &str| {
            let at = text.find(name)? + name.len();
            text[at..].split([' ', '\r']).next()
        };
        Some(ConnectionName {
            id: field("id=")?.parse().ok()?,
            addr: field(" addr=")?.to_owned(),
        })
    }
}

/// A new connection, on which nothing was requested for a client yet.
pub(super) struct Connected {
    pub client: Client,
    /// The other end.
    pub address: SocketAddr,
    /// How the other node identifies the connection, or its error reply to CLIENT INFO.
    pub name: Result<ConnectionName, String>,
}

/// Connects, authenticates, sets the protocol version and selects the database.
pub(super) async fn connect(
    host: &str,
    port: u16,
    dialect: Dialect,
    login: &Login,
) -> Result<Connected, ConnectError> {
    let mut client = Client::connect(host, port, login).await?;
    let address = client.stream.socket().peer_addr()?;
    if dialect.protocol == Protocol::Resp3 {
        require(&mut client, &[b"HELLO", b"3"]).await?;
    }
    if dialect.db != 0 {
        require(&mut client, &[b"SELECT", dialect.db.to_string().as_bytes()]).await?;
    }
    // Only EagleDB knows this command; other servers never forward anyway.
    let routing: [&[u8]; 3] = [b"CLIENT", b"ROUTING", b"NODE"];
    let info: [&[u8]; 2] = [b"CLIENT", b"INFO"];
    let both = [encode(&routing), encode(&info)].concat();
    client.send(&both).await?;
    let answer = client.receive_short().await?;
    // If the node requires a login and has not got one, the connection is useless.
    if let Some(text) = error_text(&answer).filter(|text| text.starts_with("NOAUTH")) {
        return Err(ConnectError::Refused(text));
    }
    let answer = client.receive_short().await?;
    let name = match error_text(&answer) {
        Some(text) => Err(text),
        None => ConnectionName::parse(&answer).ok_or_else(|| "no name".to_owned()),
    };
    // This comes last, because the namespace's user may lack permission for the commands above.
    if let Some(namespace) = dialect.namespace {
        let name = namespace.name().as_bytes();
        let words: [&[u8]; 4] = [b"CLIENT", b"NAMESPACE", name, namespace.user()];
        require(&mut client, &words).await?;
    }
    Ok(Connected {
        client,
        address,
        name,
    })
}

/// Runs a command without which the connection is useless.
async fn require(client: &mut Client, words: &[&[u8]]) -> Result<(), ConnectError> {
    let refusal = error_text(&client.call(words).await?);
    refusal.map(ConnectError::Refused).map_or(Ok(()), Err)
}

/// Sends a part of `output`, and returns how many bytes. If there is no output, sends what TLS has held back while the
/// socket was full, and returns 0. This may be cancelled and called again.
pub(super) async fn say_some(
    writer: &mut (impl AsyncWrite + Unpin),
    output: &mut BytesMut,
) -> io::Result<usize> {
    match output.is_empty() {
        true => writer.flush().await.map(|()| 0),
        false => writer.write_buf(output).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_named_as_the_other_node_sees_it() {
        let info = "id=12 addr=[::1]:4711 laddr=[::1]:6379 fd=9 name= age=0";
        let due = ConnectionName {
            id: 12,
            addr: "[::1]:4711".to_owned(),
        };
        for head in ["$60\r\n", "=64\r\ntxt:"] {
            let reply = format!("{head}{info}\n\r\n");
            assert_eq!(ConnectionName::parse(reply.as_bytes()), Some(due.clone()));
        }
        assert_eq!(ConnectionName::parse(b"+OK\r\n"), None);
    }
}
