//! A blocking client for administrative commands.

use super::waiting;
use bytes::{Buf, BytesMut};
use eagle_core::resp::{Protocol, Reply, ReplyLimits, ReplyScanner, ReplyStep, Writer};
use eagle_tls::BlockingStream;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

/// The error text when the server closes the connection.
const CLOSED: &str = "it has closed the connection";
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time to block on the socket at once, so that Ctrl-C is noticed.
const LOOK: Duration = Duration::from_millis(100);
/// Bytes to read at once.
const READ_BYTES: usize = 64 << 10;

pub struct Client {
    stream: BlockingStream,
    received: BytesMut,
    /// After this silence the connection counts as lost.
    timeout: Duration,
}

impl Client {
    pub fn over(stream: BlockingStream) -> io::Result<Client> {
        stream.socket().set_read_timeout(Some(LOOK))?;
        stream.socket().set_write_timeout(Some(LOOK))?;
        Ok(Client {
            stream,
            received: BytesMut::new(),
            timeout: TIMEOUT,
        })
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

    /// Makes the connection concern this node alone, also if its user has a namespace. Other products refuse, and need nothing.
    pub(crate) fn leave_namespace(&mut self) -> io::Result<()> {
        self.request(&["CLIENT", "ROUTING", "REDIRECT"]).map(drop)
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
        let mut request = Writer::new(Protocol::Resp2);
        append_request(&mut request, words);
        self.send(request.as_bytes())
    }

    /// Sends encoded requests.
    pub fn send(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match patiently(self.timeout, || self.stream.write(bytes))? {
                0 => return Err(ErrorKind::WriteZero.into()),
                sent => bytes = &bytes[sent..],
            }
        }
        patiently(self.timeout, || self.stream.flush())
    }

    /// The next reply.
    pub fn receive(&mut self) -> io::Result<Reply> {
        let (limits, mut scanner) = (ReplyLimits::default(), ReplyScanner::new());
        let no_reply = |error| io::Error::other(format!("it does not speak RESP: {error}"));
        while let ReplyStep::Incomplete { .. } =
            scanner.next(&self.received, &limits).map_err(no_reply)?
        {
            self.read_more()?;
        }
        let whole = Reply::parse(&self.received, &limits).map_err(no_reply)?;
        let (reply, length) = whole.ok_or(ErrorKind::UnexpectedEof)?;
        self.pass(length);
        Ok(reply)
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
        let mut chunk = [0; READ_BYTES];
        match patiently(self.timeout, || self.stream.read(&mut chunk))? {
            0 => Err(io::Error::new(ErrorKind::UnexpectedEof, CLOSED)),
            count => {
                self.received.extend_from_slice(&chunk[..count]);
                Ok(())
            }
        }
    }
}

/// Connects to the first address of the host that answers.
pub fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut failed = ErrorKind::NotFound.into();
    for address in (host, port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, TIMEOUT) {
            Err(error) => failed = error,
            Ok(socket) => return socket.set_nodelay(true).map(|()| socket),
        }
    }
    Err(failed)
}

pub fn append_request(out: &mut Writer, words: &[impl AsRef<[u8]>]) {
    out.array(words.len());
    words.iter().for_each(|word| out.bulk(word));
}

/// Repeats a call on the socket until it has done something, the time is over, or the command is interrupted.
fn patiently<T>(timeout: Duration, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let begun = Instant::now();
    loop {
        if waiting::is_interrupted() {
            // Not `ErrorKind::Interrupted`: callers of `read` would retry on that.
            return Err(io::Error::other("interrupted"));
        }
        let is_last = begun.elapsed() >= timeout;
        match call() {
            Err(error) if !is_pause(&error) => return Err(error),
            Err(_) if is_last => {
                let text = format!("it has been silent for {} s", timeout.as_secs());
                return Err(io::Error::new(ErrorKind::TimedOut, text));
            }
            Err(_) => {}
            done => return done,
        }
    }
}

fn is_pause(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}
