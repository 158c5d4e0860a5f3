//! The client for tasks. It returns replies unparsed, and leaves time limits to its caller.

use super::{ConnectError, Dial, Login, configured_auth, needs_no_password};
use bytes::{Bytes, BytesMut};
use eagle_base::propagation::request;
use eagle_core::resp::{ReplyLimits, ReplyScanner, ReplyStep};
use eagle_tls::{Connector, Stream};
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const READ_BYTES: usize = 4 << 10;
/// The longest reply line accepted; no Redis sends longer ones.
const LINE_BYTES_MAX: usize = 64 << 10;
const SHORT_REPLY: ReplyLimits = ReplyLimits {
    line_bytes_max: 4096,
    bulk_bytes_max: 4096,
    elements_max: 256,
    depth_max: 8,
};

#[derive(Debug)]
pub struct Client {
    pub stream: Stream,
    received: BytesMut,
    scanner: ReplyScanner,
}

impl Client {
    /// Connects, encrypts and logs in.
    pub async fn connect(host: &str, port: u16, login: &Login) -> Result<Client, ConnectError> {
        let mut client = Client::open(host, port, login.connector.as_ref()).await?;
        if let Some(auth) = configured_auth(&login.username, &login.password) {
            client.send(&auth).await?;
            let refusal = error_text(&client.receive_short().await?);
            if let Some(text) = refusal.filter(|text| !needs_no_password(text)) {
                return Err(ConnectError::Refused(text));
            }
        }
        Ok(client)
    }

    /// The same without logging in.
    pub async fn open(host: &str, port: u16, connector: Option<&Connector>) -> io::Result<Client> {
        let dial = Dial::new(host, port, connector, Duration::MAX);
        Ok(Client {
            stream: dial.open().await?,
            received: BytesMut::new(),
            scanner: ReplyScanner::new(),
        })
    }

    /// Runs a command whose reply is short.
    pub async fn call(&mut self, words: &[&[u8]]) -> io::Result<Bytes> {
        let mut bytes = Vec::new();
        request(&mut bytes, words);
        self.send(&bytes).await?;
        self.receive_short().await
    }

    /// Sends encoded requests.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes).await?;
        self.stream.flush().await
    }

    /// The next reply. This may be cancelled and called again.
    pub async fn receive(&mut self, limits: &ReplyLimits) -> io::Result<Bytes> {
        loop {
            match self.scanner.next(&self.received, limits) {
                Ok(ReplyStep::Whole { len }) => return Ok(self.received.split_to(len).freeze()),
                Ok(ReplyStep::Incomplete { need_hint }) => self.read_more(need_hint).await?,
                Err(error) => return Err(io::Error::new(ErrorKind::InvalidData, error)),
            }
        }
    }

    pub async fn receive_short(&mut self) -> io::Result<Bytes> {
        self.receive(&SHORT_REPLY).await
    }

    /// The next line without its end, whether or not it is RESP.
    pub async fn receive_line(&mut self) -> io::Result<Bytes> {
        loop {
            if let Some(end) = memchr::memchr(b'\n', &self.received) {
                let line = self.received.split_to(end + 1).freeze();
                return Ok(line.slice(..end - usize::from(line.ends_with(b"\r\n"))));
            }
            if self.received.len() > LINE_BYTES_MAX {
                return Err(ErrorKind::InvalidData.into());
            }
            self.read_more(0).await?;
        }
    }

    /// Whether bytes have been read that belong to no returned reply.
    pub fn has_unread(&self) -> bool {
        !self.received.is_empty()
    }

    async fn read_more(&mut self, expected_bytes: usize) -> io::Result<()> {
        self.received.reserve(expected_bytes.max(READ_BYTES));
        if self.stream.read_buf(&mut self.received).await? == 0 {
            let text = "the node closed the connection";
            return Err(io::Error::new(ErrorKind::UnexpectedEof, text));
        }
        Ok(())
    }
}

/// The text of a reply, if it is an error.
pub fn error_text(reply: &[u8]) -> Option<String> {
    let line = reply.strip_prefix(b"-")?;
    Some(String::from_utf8_lossy(line).trim_end().to_owned())
}
