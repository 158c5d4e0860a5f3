//! The client for threads. The calls named `try_` wait only as long as the socket does, so not at all if it is set not to block.

use super::{Dial, Login, configured_auth, needs_no_password};
use bytes::{Buf, BytesMut};
use eagle_base::propagation::request;
use eagle_core::resp::{Reply, ReplyLimits, ReplyScanner, ReplyStep};
use eagle_tls::BlockingStream;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// The error text when the server closes the connection.
const CLOSED: &str = "it has closed the connection";
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time to block on the socket at once, so that an interruption is noticed.
const LOOK: Duration = Duration::from_millis(100);
/// Bytes to read at once.
const READ_BYTES: usize = 64 << 10;

pub struct BlockingClient {
    stream: BlockingStream,
    received: BytesMut,
    scanner: ReplyScanner,
    /// Every wait fails once this returns true.
    is_interrupted: fn() -> bool,
    /// After this silence the connection counts as lost.
    timeout: Duration,
}

impl BlockingClient {
    /// Connects, encrypts and logs in. Also returns the server's refusal of the login: it may serve this client without one.
    pub fn connect(dial: &Dial<'_>, login: &Login) -> io::Result<(BlockingClient, Option<String>)> {
        let mut client = BlockingClient::over(dial.open_blocking()?, || false)?;
        let Some(auth) = configured_auth(&login.username, &login.password) else {
            return Ok((client, None));
        };
        let refusal = client.refusal_of(&auth)?;
        Ok((client, refusal.filter(|text| !needs_no_password(text))))
    }

    /// Sends an encoded request, and returns the text of its reply if that is an error.
    pub fn refusal_of(&mut self, request: &[u8]) -> io::Result<Option<String>> {
        self.send(request)?;
        Ok(match self.receive()? {
            Reply::Error(text) => Some(String::from_utf8_lossy(&text).into_owned()),
            _ => None,
        })
    }

    pub fn over(
        stream: BlockingStream,
        is_interrupted: fn() -> bool,
    ) -> io::Result<BlockingClient> {
        stream.socket().set_read_timeout(Some(LOOK))?;
        stream.socket().set_write_timeout(Some(LOOK))?;
        Ok(BlockingClient {
            stream,
            received: BytesMut::new(),
            scanner: ReplyScanner::new(),
            is_interrupted,
            timeout: TIMEOUT,
        })
    }

    pub fn socket(&self) -> &TcpStream {
        self.stream.socket()
    }

    pub fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// Runs one command. An error reply becomes an error.
    pub fn call(&mut self, words: &[&str]) -> io::Result<Reply> {
        match self.request(words)? {
            Reply::Error(text) => Err(io::Error::other(
                String::from_utf8_lossy(&text).into_owned(),
            )),
            reply => Ok(reply),
        }
    }

    /// Runs one command that returns a text.
    pub fn text(&mut self, words: &[&str]) -> io::Result<String> {
        match self.call(words)? {
            Reply::Bulk(text) | Reply::Simple(text) | Reply::Verbatim(_, text) => {
                Ok(String::from_utf8_lossy(&text).into_owned())
            }
            other => Err(io::Error::other(format!("unexpected reply {other:?}"))),
        }
    }

    /// Runs one command. An error reply is a reply like any other.
    pub fn request(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        self.send_words(words)?;
        self.receive()
    }

    /// Sends one command, and does not wait for its reply.
    pub fn send_words(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        let mut bytes = Vec::new();
        request(&mut bytes, &words);
        self.send(&bytes)
    }

    /// Sends encoded requests.
    pub fn send(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.wait_for(|this| unless_waiting(this.stream.write(bytes)))? {
                0 => return Err(ErrorKind::WriteZero.into()),
                sent => bytes = &bytes[sent..],
            }
        }
        self.wait_for(|this| unless_waiting(this.stream.flush()))
    }

    /// Sends as many bytes as the socket takes, and returns how many.
    pub fn try_send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut count = 0;
        while count < bytes.len()
            && let Some(sent @ 1..) = unless_waiting(self.stream.write(&bytes[count..]))?
        {
            count += sent;
        }
        // TLS may have kept bytes of this write or of an earlier one.
        unless_waiting(self.stream.flush())?;
        Ok(count)
    }

    /// Waits for the next reply.
    pub fn receive(&mut self) -> io::Result<Reply> {
        loop {
            match self.take_reply()? {
                Some(reply) => return Ok(reply),
                None => self.read_more()?,
            }
        }
    }

    /// The next reply, if all of it has been read.
    pub fn take_reply(&mut self) -> io::Result<Option<Reply>> {
        let limits = ReplyLimits::default();
        let no_reply = |error| io::Error::other(format!("it does not speak RESP: {error}"));
        let step = self.scanner.next(&self.received, &limits);
        let ReplyStep::Whole { len } = step.map_err(no_reply)? else {
            return Ok(None);
        };
        let whole = Reply::parse(&self.received, &limits).map_err(no_reply)?;
        self.pass(len);
        Ok(Some(whole.ok_or(ErrorKind::UnexpectedEof)?.0))
    }

    /// The bytes received but not used yet.
    pub fn received(&self) -> &[u8] {
        &self.received
    }

    /// Removes `count` used bytes.
    pub fn pass(&mut self, count: usize) {
        self.received.advance(count);
    }

    /// Waits for more bytes.
    pub fn read_more(&mut self) -> io::Result<()> {
        self.wait_for(Self::try_read).map(drop)
    }

    /// Reads bytes that have arrived, and returns how many.
    pub fn try_read(&mut self) -> io::Result<Option<usize>> {
        let mut chunk = [0; READ_BYTES];
        let count = unless_waiting(self.stream.read(&mut chunk))?;
        if count == Some(0) {
            return Err(io::Error::new(ErrorKind::UnexpectedEof, CLOSED));
        }
        let arrived = &chunk[..count.unwrap_or(0)];
        self.received.extend_from_slice(arrived);
        Ok(count)
    }

    /// Repeats a step until it has done something, the time is over, or the client is interrupted.
    fn wait_for<T>(&mut self, step: impl Fn(&mut Self) -> io::Result<Option<T>>) -> io::Result<T> {
        let begun = Instant::now();
        while !(self.is_interrupted)() {
            let is_last = begun.elapsed() >= self.timeout;
            if let Some(done) = step(self)? {
                return Ok(done);
            }
            if is_last {
                let text = format!("it has been silent for {} s", self.timeout.as_secs());
                return Err(io::Error::new(ErrorKind::TimedOut, text));
            }
        }
        // Not `ErrorKind::Interrupted`: callers of `read` would retry on that.
        Err(io::Error::other("interrupted"))
    }
}

/// `None` if the socket is not ready.
fn unless_waiting<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    outcome.map(Some).or_else(|error| match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::Interrupted => Ok(None),
        _ => Err(error),
    })
}
