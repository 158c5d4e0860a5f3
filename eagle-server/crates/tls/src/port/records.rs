//! Both directions of a client's connection after its handshake. It owns no socket: each call is given one.
//!
//! One rule for writers: bytes that a write has not reported as sent may be encrypted already, so the next write must
//! begin with them again.

use super::keys::Keys;
use super::open::{End, Opener};
use super::seal::Sealer;
use crate::failure::explained;
use parking_lot::Mutex;
use rustls::{AlertDescription, Error, ExtractedSecrets};
use socket2::Socket;
use std::io::{self, Read, Write};

/// The records of one connection. Any thread may use it.
pub struct Records(pub(super) Mutex<Directions>);

pub(super) struct Directions {
    keys: Keys,
    opener: Opener,
    pub sealer: Sealer,
    says_goodbye: bool,
}

impl Directions {
    fn seal(&mut self, plain: &[u8]) -> io::Result<&[u8]> {
        if self.sealer.is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let is_update_asked = &mut self.opener.is_update_asked;
        if let Err(error) = self.sealer.seal(&mut self.keys, plain, is_update_asked) {
            self.sealer.is_closed = true;
            self.opener.end = Some(End::Failed(error, None));
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(self.sealer.unsent())
    }
}

impl Records {
    /// `early` has the bytes that arrived right after the handshake.
    pub(super) fn new(
        mut keys: Keys,
        secrets: ExtractedSecrets,
        early: &mut [u8],
    ) -> Result<Records, Error> {
        Ok(Records(Mutex::new(Directions {
            sealer: Sealer::new(keys.encrypter(secrets.tx)?, &keys),
            opener: Opener::new(keys.decrypter(secrets.rx)?, &mut keys, early),
            keys,
            says_goodbye: true,
        })))
    }

    /// Reads from `socket` until there are bytes for the reader, and gives `sink` up to `room` of them. Returns their
    /// number, which is 0 at the end of the stream, or the error of the socket. With room for
    /// [`RECORD_BYTES_MAX`](super::RECORD_BYTES_MAX) or more, no decrypted bytes are kept.
    pub fn read(
        &self,
        socket: impl FnMut(&mut [u8]) -> io::Result<usize>,
        room: usize,
        sink: impl FnMut(&[u8]),
    ) -> io::Result<usize> {
        let Directions { keys, opener, .. } = &mut *self.0.lock();
        opener.read(keys, socket, room, sink)
    }

    /// Takes bytes that the caller has read from the socket, and gives `sink` the plain text of all whole records. Returns false if
    /// the stream has ended.
    pub fn decrypt(&self, mut received: &[u8], mut sink: impl FnMut(&[u8])) -> bool {
        let Directions { keys, opener, .. } = &mut *self.0.lock();
        let mut source = |into: &mut [u8]| match received {
            [] => Err(io::ErrorKind::WouldBlock.into()),
            _ => received.read(into),
        };
        while let Ok(1..) = opener.read(keys, &mut source, usize::MAX, &mut sink) {}
        opener.end.is_none()
    }

    /// Whether a read would return without reading from the socket. If so, the caller must not wait for the socket.
    pub fn has_unread(&self) -> bool {
        self.0.lock().opener.has_unread()
    }

    /// Whether the last read has returned all that had arrived.
    pub fn is_drained(&self) -> bool {
        self.0.lock().opener.is_drained()
    }

    /// Encrypts the start of `plain` and writes it to `socket`. Returns how many plain bytes this call has completely
    /// sent, or the socket's error.
    pub fn write(
        &self,
        mut socket: impl FnMut(&[u8]) -> io::Result<usize>,
        plain: &[u8],
    ) -> io::Result<usize> {
        let mut directions = self.0.lock();
        loop {
            let count = match directions.seal(plain)? {
                [] => return Ok(0),
                records => socket(records)?,
            };
            match directions.sealer.note_sent(count) {
                0 if count > 0 => {}
                sent => return Ok(sent),
            }
        }
    }

    /// The first half of a write: calls `send` with the encrypted bytes to send next. They are empty if a write would
    /// fail.
    pub fn with_sealed<T>(&self, plain: &[u8], send: impl FnOnce(&[u8]) -> T) -> T {
        send(self.0.lock().seal(plain).unwrap_or_default())
    }

    /// The second half of a write: the socket has taken `count` encrypted bytes. Returns how many plain bytes are now
    /// completely sent.
    pub fn note_sent(&self, count: usize) -> usize {
        self.0.lock().sealer.note_sent(count)
    }

    /// Ends the connection. Returns the alert record that tells the client why, if there is one to send.
    pub fn close(&self) -> Option<Vec<u8>> {
        let mut directions = self.0.lock();
        let alert = match directions.opener.end {
            Some(End::Failed(_, alert)) => alert?,
            _ if !directions.says_goodbye => return None,
            _ => AlertDescription::CloseNotify,
        };
        directions.sealer.close(alert)
    }

    /// Suppresses `close_notify`, so that the client sees only the socket close.
    pub fn omit_goodbye(&self) {
        self.0.lock().says_goodbye = false;
    }

    /// What has gone wrong with TLS on this connection, if anything.
    pub fn failure(&self) -> Option<io::Error> {
        match &self.0.lock().opener.end {
            Some(End::Failed(error, _)) => Some(explained(error)),
            _ => None,
        }
    }
}

/// A non-blocking socket, read and written through TLS records if the connection has TLS.
pub struct Wire<'a> {
    pub socket: &'a Socket,
    pub records: Option<&'a Records>,
}

impl Read for Wire<'_> {
    fn read(&mut self, mut into: &mut [u8]) -> io::Result<usize> {
        let Some(records) = self.records else {
            return self.socket.read(into);
        };
        let room = into.len();
        let sink = |plain: &[u8]| {
            into.write_all(plain)
                .expect("no more than there is room for")
        };
        records.read(|bytes| self.socket.read(bytes), room, sink)
    }
}

impl Write for Wire<'_> {
    #[inline]
    fn write(&mut self, plain: &[u8]) -> io::Result<usize> {
        match self.records {
            None => self.socket.send(plain),
            Some(records) => records.write(|bytes| self.socket.send(bytes), plain),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
