//! The socket of the connection to the primary, with or without TLS.
//!
//! TLS is driven by hand here. Every byte must be read through [`Arrivals`], and no plaintext may stay in the TLS
//! session: this node's client threads check the socket to see whether the stream has unapplied bytes.

use super::arrivals::Arrivals;
use bytes::BytesMut;
use eagle_base::config::special::PrimaryAddress;
use eagle_cluster::outbound::Dial;
use eagle_tls::{BlockingStream, Connector, explained};
use rustls::ClientConnection;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, TcpStream};
use std::time::Duration;

/// How to connect to the primary.
#[derive(Clone, Debug)]
pub struct Dialing {
    /// The address to connect from.
    pub source: Option<IpAddr>,
    /// The time limit for connecting, and then for each silence.
    pub timeout: Duration,
    /// How long to keep trying while nothing listens at the primary's port.
    pub patience: Duration,
    /// Set with `tls-replication`.
    pub connector: Option<Connector>,
}

/// A connected socket.
pub(super) struct Socket {
    pub tcp: TcpStream,
    tls: Option<Box<Tls>>,
}

struct Tls {
    session: ClientConnection,
    /// Room for encrypted bytes.
    records: BytesMut,
    /// The primary has sent close_notify.
    is_closed: bool,
}

impl Socket {
    /// Resolves the name, connects and makes the handshake. This may block for long.
    pub fn connect(primary: &PrimaryAddress, dialing: &Dialing) -> io::Result<Socket> {
        let dial = Dial {
            host: &primary.host,
            port: primary.port,
            connector: dialing.connector.as_ref(),
            source: dialing.source,
            timeout: dialing.timeout,
        };
        let tcp = dial.socket_within(dialing.patience)?;
        let stream = BlockingStream::connect(tcp, dial.connector, dial.host);
        Ok(match stream.map_err(of_tls)? {
            BlockingStream::Plain(tcp) => Socket { tcp, tls: None },
            BlockingStream::Tls(stream) => Socket {
                tcp: stream.sock,
                tls: Some(Box::new(Tls {
                    session: stream.conn,
                    records: BytesMut::new(),
                    is_closed: false,
                })),
            },
        })
    }

    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Waits for bytes and appends their plaintext, which is empty for an incomplete TLS record. The end of the
    /// connection is an error.
    pub fn read(&mut self, arrivals: &Arrivals, buffer: &mut BytesMut) -> io::Result<()> {
        let count = match &mut self.tls {
            None => arrivals.read(&self.tcp, buffer)?,
            Some(tls) if tls.is_closed => 0,
            Some(tls) => {
                tls.records.clear();
                let count = arrivals.read(&self.tcp, &mut tls.records)?;
                tls.decrypt(buffer).map_err(of_tls)?;
                count
            }
        };
        match count {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }

    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(tls) = &mut self.tls else {
            return self.tcp.write_all(bytes);
        };
        // The session can buffer far more than a replica ever sends at once.
        tls.session.writer().write_all(bytes)?;
        while tls.session.wants_write() {
            match tls.session.write_tls(&mut self.tcp) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

impl Tls {
    /// Decrypts `records`, and appends the plaintext of all complete records.
    fn decrypt(&mut self, buffer: &mut BytesMut) -> io::Result<()> {
        let mut records = &self.records[..];
        while !records.is_empty() && !self.is_closed {
            self.session.read_tls(&mut records)?;
            let state = self.session.process_new_packets();
            let state = state.map_err(|error| explained(&error))?;
            let len = buffer.len();
            buffer.resize(len + state.plaintext_bytes_to_read(), 0);
            self.session.reader().read_exact(&mut buffer[len..])?;
            self.is_closed = state.peer_has_closed();
        }
        Ok(())
    }
}

/// Drops the kind of a TLS error: `InvalidData` would mean that this node is out of step with its primary.
fn of_tls(error: io::Error) -> io::Error {
    io::Error::other(format!("{error} (tls-replication is on)"))
}
