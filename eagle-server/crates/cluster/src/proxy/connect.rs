//! Opening a connection to another node for forwarded requests.

use super::Dialect;
use super::forwarded_request::encode;
use bytes::{Bytes, BytesMut};
use eagle_core::resp::{Protocol, ReplyLimits, ReplyScanner, ReplyStep};
use eagle_tls::{Connector, Stream};
use std::fmt;
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use zeroize::Zeroizing;

/// How this node logs in at other nodes. A client's permissions are checked before its request is forwarded, so one
/// login serves all clients.
#[derive(Clone, Default)]
pub struct Login {
    /// Empty for the default user.
    pub username: Zeroizing<Vec<u8>>,
    /// Empty sends no AUTH.
    pub password: Zeroizing<Vec<u8>>,
    /// Set with `tls-cluster`.
    pub connector: Option<Connector>,
}

/// Ignores the certificates, so that renewing them does not close connections.
impl PartialEq for Login {
    fn eq(&self, other: &Login) -> bool {
        self.username == other.username
            && self.password == other.password
            && self.connector.is_some() == other.connector.is_some()
    }
}

impl Eq for Login {}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login")
    }
}

/// The replies to the commands below are short.
const ANSWER_LIMITS: ReplyLimits = ReplyLimits {
    line_bytes_max: 4096,
    bulk_bytes_max: 4096,
    elements_max: 256,
    depth_max: 8,
};

/// The prefix of the other node's error text when that node has refused a connection.
pub(super) const REFUSED: &str = "the node refused the connection: ";

/// Why there is no connection.
#[derive(Debug)]
pub(super) enum ConnectError {
    Io(io::Error),
    /// The node's error reply.
    Refused(String),
}

impl From<io::Error> for ConnectError {
    fn from(error: io::Error) -> Self {
        ConnectError::Io(error)
    }
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConnectError::Io(error) => write!(f, "{error}"),
            ConnectError::Refused(text) => write!(f, "{REFUSED}{text}"),
        }
    }
}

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
    pub stream: Stream,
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
    let socket = TcpStream::connect((host, port)).await?;
    let address = socket.peer_addr()?;
    socket.set_nodelay(true)?;
    let mut stream = Stream::connect(socket, login.connector.as_ref(), host).await?;
    let mut input = BytesMut::new();
    if !login.password.is_empty() {
        let mut words: Vec<&[u8]> = vec![b"AUTH"];
        if !login.username.is_empty() {
            words.push(&login.username);
        }
        words.push(&login.password);
        let answer = ask(&mut stream, &mut input, &words).await?;
        // A node without a password accepts everybody.
        if let Some(text) = error_text(&answer)
            && !text.contains("without any password configured")
        {
            return Err(ConnectError::Refused(text));
        }
    }
    if dialect.protocol == Protocol::Resp3 {
        let answer = ask(&mut stream, &mut input, &[b"HELLO", b"3"]).await?;
        if let Some(text) = error_text(&answer) {
            return Err(ConnectError::Refused(text));
        }
    }
    if dialect.db != 0 {
        let db = dialect.db.to_string();
        let answer = ask(&mut stream, &mut input, &[b"SELECT", db.as_bytes()]).await?;
        if let Some(text) = error_text(&answer) {
            return Err(ConnectError::Refused(text));
        }
    }
    // Only EagleDB knows this command; other servers never forward anyway.
    let routing: [&[u8]; 3] = [b"CLIENT", b"ROUTING", b"REDIRECT"];
    let info: [&[u8]; 2] = [b"CLIENT", b"INFO"];
    let both = [encode(&routing), encode(&info)].concat();
    say(&mut stream, &both).await?;
    let answer = hear(&mut stream, &mut input).await?;
    // If the node requires a login and has not got one, the connection is useless.
    if let Some(text) = error_text(&answer).filter(|text| text.starts_with("NOAUTH")) {
        return Err(ConnectError::Refused(text));
    }
    let answer = hear(&mut stream, &mut input).await?;
    let name = match error_text(&answer) {
        Some(text) => Err(text),
        None => ConnectionName::parse(&answer).ok_or_else(|| "no name".to_owned()),
    };
    // This comes last, because the namespace's user may lack permission for the commands above.
    if let Some(namespace) = dialect.namespace {
        let name = namespace.name().as_bytes();
        let words: [&[u8]; 4] = [b"CLIENT", b"NAMESPACE", name, namespace.user()];
        let answer = ask(&mut stream, &mut input, &words).await?;
        if let Some(text) = error_text(&answer) {
            return Err(ConnectError::Refused(text));
        }
    }
    Ok(Connected {
        stream,
        address,
        name,
    })
}

/// Sends one request and reads its short reply.
pub(crate) async fn ask(
    stream: &mut Stream,
    input: &mut BytesMut,
    words: &[&[u8]],
) -> io::Result<Bytes> {
    say(stream, &encode(words)).await?;
    hear(stream, input).await
}

/// Sends all of `bytes`.
pub(super) async fn say(stream: &mut Stream, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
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

/// Reads one short reply.
pub(super) async fn hear(stream: &mut Stream, input: &mut BytesMut) -> io::Result<Bytes> {
    let mut scanner = ReplyScanner::new();
    loop {
        match scanner.next(input, &ANSWER_LIMITS) {
            Ok(ReplyStep::Whole { len }) => return Ok(input.split_to(len).freeze()),
            Ok(ReplyStep::Incomplete { need_hint }) => {
                input.reserve(need_hint);
                if stream.read_buf(input).await? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
        }
    }
}

/// The text of a reply, if it is an error.
pub(crate) fn error_text(answer: &[u8]) -> Option<String> {
    let line = answer.strip_prefix(b"-")?;
    Some(String::from_utf8_lossy(line).trim_end().to_owned())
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
