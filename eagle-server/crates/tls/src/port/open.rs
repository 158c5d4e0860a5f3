//! The incoming direction: decrypts a client's records into the bytes of requests.

use super::keys::{KEY_UPDATE, Keys, Numbered};
use rustls::crypto::cipher::{InboundOpaqueMessage, MessageDecrypter};
use rustls::{AlertDescription, ContentType, Error, InvalidMessage, ProtocolVersion};
use std::cell::RefCell;
use std::io;
use zeroize::Zeroizing;

/// Type, version and length.
const HEADER_BYTES: usize = 5;

/// The longest record, with its header (RFC 5246, section 6.2.3).
pub const RECORD_BYTES_MAX: usize = HEADER_BYTES + (16 << 10) + 2048;

/// The most bytes of one read from the socket.
const READ_BYTES_MAX: usize = 64 << 10;

/// The most consecutive records without application data. Without a limit, a client could keep its thread busy with
/// them.
const EMPTY_RECORDS_MAX: u32 = 32;

thread_local! {
    /// Where records are read into and decrypted. Between reads it has no plain text.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES_MAX]);
}

/// The length of the record at the start of `bytes`, if all of it is there.
pub(super) fn record_len(bytes: &[u8]) -> Result<Option<usize>, Error> {
    match *bytes {
        [kind, ..] if !(20..=23).contains(&kind) => Err(InvalidMessage::InvalidContentType.into()),
        [_, major, ..] if major != 3 => Err(InvalidMessage::UnknownProtocolVersion.into()),
        [_, _, _, high, low, ..] => {
            match HEADER_BYTES + usize::from(u16::from_be_bytes([high, low])) {
                len if len > RECORD_BYTES_MAX => Err(Error::PeerSentOversizedRecord),
                len => Ok((len <= bytes.len()).then_some(len)),
            }
        }
        _ => Ok(None),
    }
}

/// Why nothing more will be read.
pub(super) enum End {
    /// The client has sent `close_notify` or closed its socket.
    Closed,
    /// The client has violated the protocol and must be sent this alert; or, with `None`, no alert is due, as when the
    /// client sent one itself.
    Failed(Error, Option<AlertDescription>),
}

impl From<Error> for End {
    fn from(error: Error) -> End {
        let alert = match error {
            Error::DecryptError => AlertDescription::BadRecordMac,
            Error::PeerSentOversizedRecord => AlertDescription::RecordOverflow,
            _ => AlertDescription::UnexpectedMessage,
        };
        End::Failed(error, Some(alert))
    }
}

/// Decrypts the records of one connection.
pub(super) struct Opener {
    key: Numbered<dyn MessageDecrypter>,
    /// The start of a record whose end has not arrived.
    partial: Vec<u8>,
    /// Decrypted bytes that did not fit into the reader's buffer. The reader has taken those before `taken`.
    unread: Zeroizing<Vec<u8>>,
    taken: usize,
    empty_records: u32,
    /// The last read from the socket got less than it had room for.
    is_socket_empty: bool,
    /// The client wants us to change our key before we send more.
    pub is_update_asked: bool,
    /// The end of the stream, which is reported only after `unread` is consumed.
    pub end: Option<End>,
}

impl Opener {
    /// `early` has the bytes that arrived right after the handshake.
    pub fn new(key: Numbered<dyn MessageDecrypter>, keys: &mut Keys, early: &mut [u8]) -> Opener {
        let mut opener = Opener {
            key,
            partial: Vec::new(),
            unread: Zeroizing::default(),
            taken: 0,
            empty_records: 0,
            is_socket_empty: false,
            is_update_asked: false,
            end: None,
        };
        opener.open_all(keys, early, 0, |_| ());
        opener
    }

    /// Whether a read would return without asking the socket.
    pub fn has_unread(&self) -> bool {
        !self.unread.is_empty() || self.end.is_some()
    }

    /// Whether the last read has returned all that had arrived.
    pub fn is_drained(&self) -> bool {
        self.is_socket_empty && !self.has_unread()
    }

    /// See [`Records::read`](super::Records::read).
    pub fn read(
        &mut self,
        keys: &mut Keys,
        mut socket: impl FnMut(&mut [u8]) -> io::Result<usize>,
        room: usize,
        mut sink: impl FnMut(&[u8]),
    ) -> io::Result<usize> {
        if room == 0 {
            return Ok(0);
        }
        if !self.unread.is_empty() {
            return Ok(self.give_unread(room, sink));
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let scratch = &mut scratch[..room.clamp(RECORD_BYTES_MAX, READ_BYTES_MAX)];
            loop {
                match &self.end {
                    Some(End::Closed) => return Ok(0),
                    Some(End::Failed(..)) => return Err(io::ErrorKind::InvalidData.into()),
                    None => {}
                }
                let kept = self.partial.len();
                let len = kept + socket(&mut scratch[kept..])?;
                if len == kept {
                    self.end = Some(End::Closed);
                    continue;
                }
                self.is_socket_empty = len < scratch.len();
                scratch[..kept].copy_from_slice(&self.partial);
                if let given @ 1.. = self.open_all(keys, &mut scratch[..len], room, &mut sink) {
                    return Ok(given);
                }
            }
        })
    }

    fn give_unread(&mut self, room: usize, mut sink: impl FnMut(&[u8])) -> usize {
        let count = room.min(self.unread.len() - self.taken);
        sink(&self.unread[self.taken..][..count]);
        self.taken += count;
        if self.taken == self.unread.len() {
            (self.unread, self.taken) = (Zeroizing::default(), 0);
        }
        count
    }

    /// Decrypts the whole records in `bytes`, wipes them, and keeps the rest. `sink` gets up to `room` bytes, and
    /// `unread` the others. Returns how many `sink` got.
    fn open_all(
        &mut self,
        keys: &mut Keys,
        bytes: &mut [u8],
        room: usize,
        mut sink: impl FnMut(&[u8]),
    ) -> usize {
        let (mut done, mut given) = (0, 0);
        while self.end.is_none() {
            let left = bytes.len() - done;
            let opened = match record_len(&bytes[done..]) {
                Ok(None) => break,
                Ok(Some(len)) => {
                    done += len;
                    self.open(keys, &mut bytes[done - len..done])
                }
                Err(error) => Err(error.into()),
            };
            match opened {
                Ok(plain) => {
                    let (now, later) = plain.split_at(plain.len().min(room - given));
                    sink(now);
                    given += now.len();
                    if !later.is_empty() && self.unread.is_empty() {
                        // Reserve for all remaining records at once: a buffer that grew would leave unwiped copies
                        // behind.
                        self.unread.reserve_exact(left);
                    }
                    self.unread.extend_from_slice(later);
                }
                Err(end) => self.end = Some(end),
            }
        }
        self.partial = bytes[done..].to_vec();
        // `zeroize` goes byte by byte, which would take longer than decrypting.
        bytes[..done].fill(0);
        std::hint::black_box(bytes);
        given
    }

    /// Decrypts one record in place. Returns its application data, if any.
    fn open<'a>(&mut self, keys: &mut Keys, record: &'a mut [u8]) -> Result<&'a [u8], End> {
        let (header, payload) = record.split_at_mut(HEADER_BYTES);
        let kind = ContentType::from(header[0]);
        if keys.is_tls13() && kind != ContentType::ApplicationData {
            return Err(unexpected("a record that is not encrypted"));
        }
        let version = ProtocolVersion::from(u16::from_be_bytes([header[1], header[2]]));
        let sealed = InboundOpaqueMessage::new(kind, version, payload);
        let message = self.key.cipher.decrypt(sealed, self.key.next)?;
        self.key.next += 1;
        if message.typ == ContentType::ApplicationData && !message.payload.is_empty() {
            self.empty_records = 0;
            return Ok(message.payload);
        }
        self.obey(keys, message.typ, message.payload)?;
        self.empty_records += 1;
        if self.empty_records > EMPTY_RECORDS_MAX {
            return Err(unexpected("too many records without data"));
        }
        Ok(&[])
    }

    /// Handles a record without application data.
    fn obey(&mut self, keys: &mut Keys, kind: ContentType, payload: &[u8]) -> Result<(), End> {
        const WARNING: u8 = 1;
        match (kind, payload) {
            (ContentType::ApplicationData, _) => Ok(()),
            (ContentType::Alert, &[level, alert]) => match AlertDescription::from(alert) {
                AlertDescription::CloseNotify => Err(End::Closed),
                AlertDescription::UserCanceled => Ok(()),
                _ if level == WARNING && !keys.is_tls13() => Ok(()),
                alert => Err(End::Failed(Error::AlertReceived(alert), None)),
            },
            (ContentType::Handshake, _) if !keys.is_tls13() => Err(End::Failed(
                Error::General("the peer asks to renegotiate, which is not offered".to_owned()),
                Some(AlertDescription::NoRenegotiation),
            )),
            (ContentType::Handshake, [start @ .., asks @ (0 | 1)]) if start == KEY_UPDATE => {
                self.key = keys.next_decrypter()?;
                self.is_update_asked |= *asks == 1;
                Ok(())
            }
            _ => Err(unexpected(
                "a message that has no place after the handshake",
            )),
        }
    }
}

fn unexpected(what: &str) -> End {
    Error::General(format!("the peer has sent {what}")).into()
}
