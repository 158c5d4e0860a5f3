//! The outgoing direction: encrypts the bytes of replies into records.

use super::keys::{KEY_UPDATE, Keys, Numbered};
use rustls::crypto::cipher::{MessageEncrypter, OutboundPlainMessage};
use rustls::{AlertDescription, ContentType, Error, ProtocolVersion};

/// The most plain bytes in one record.
const FRAGMENT_BYTES_MAX: usize = 16 << 10;

/// The most plain bytes that are encrypted ahead of the socket.
const AHEAD_BYTES_MAX: usize = 4 * FRAGMENT_BYTES_MAX;

/// Encrypts the records of one connection.
pub(super) struct Sealer {
    key: Numbered<dyn MessageEncrypter>,
    /// How many more blocks of 16 bytes the key may encrypt.
    pub blocks_left: u64,
    /// Records that are not yet completely sent. The socket has taken the bytes before `sent`.
    records: Vec<u8>,
    sent: usize,
    /// How many plain bytes are encrypted in `records`.
    covered: usize,
    /// Nothing more may be sent.
    pub is_closed: bool,
}

impl Sealer {
    pub fn new(key: Numbered<dyn MessageEncrypter>, keys: &Keys) -> Sealer {
        Sealer {
            key,
            blocks_left: keys.blocks_max(),
            records: Vec::new(),
            sent: 0,
            covered: 0,
            is_closed: false,
        }
    }

    /// The bytes that the socket has yet to take.
    pub fn unsent(&self) -> &[u8] {
        &self.records[self.sent..]
    }

    /// Encrypts the start of `plain`, unless that was done before and the socket has not taken all of it. If
    /// `is_update_asked`, changes the key first and clears the flag.
    pub fn seal(
        &mut self,
        keys: &mut Keys,
        plain: &[u8],
        is_update_asked: &mut bool,
    ) -> Result<(), Error> {
        if plain.len() < self.covered {
            return Err(Error::General("a write was abandoned halfway".to_owned()));
        }
        if self.covered > 0 || plain.is_empty() {
            return Ok(());
        }
        if self.blocks_left == 0 && !keys.is_tls13() {
            let cause =
                "the key has encrypted all that it safely can, and TLS 1.2 cannot change it";
            return Err(Error::General(cause.to_owned()));
        }
        if std::mem::take(is_update_asked) || self.blocks_left == 0 {
            self.add(ContentType::Handshake, &[&KEY_UPDATE[..], &[0]].concat())?;
            self.key = keys.next_encrypter()?;
            self.blocks_left = keys.blocks_max();
        }
        self.covered = plain.len().min(AHEAD_BYTES_MAX);
        for fragment in plain[..self.covered].chunks(FRAGMENT_BYTES_MAX) {
            self.add(ContentType::ApplicationData, fragment)?;
        }
        Ok(())
    }

    /// Records that the socket has taken `count` of the unsent bytes. Returns how many plain bytes are now sent: none
    /// until all records are.
    pub fn note_sent(&mut self, count: usize) -> usize {
        self.sent += count;
        if self.sent < self.records.len() {
            return 0;
        }
        (self.records, self.sent) = (Vec::new(), 0);
        std::mem::take(&mut self.covered)
    }

    /// Ends the connection with an alert. Returns its record, unless earlier records are still unsent.
    pub fn close(&mut self, alert: AlertDescription) -> Option<Vec<u8>> {
        if std::mem::replace(&mut self.is_closed, true) || !self.records.is_empty() {
            return None;
        }
        let (warning, fatal) = (1, 2);
        let level = match alert {
            AlertDescription::CloseNotify | AlertDescription::NoRenegotiation => warning,
            _ => fatal,
        };
        self.add(ContentType::Alert, &[level, alert.into()]).ok()?;
        Some(std::mem::take(&mut self.records))
    }

    fn add(&mut self, typ: ContentType, payload: &[u8]) -> Result<(), Error> {
        let message = OutboundPlainMessage {
            typ,
            version: ProtocolVersion::TLSv1_2,
            payload: payload.into(),
        };
        let number = self.key.next;
        self.key.next += 1;
        let record = self.key.cipher.encrypt(message, number)?.encode();
        let blocks = record.len().div_ceil(16) as u64;
        self.blocks_left = self.blocks_left.saturating_sub(blocks);
        if self.records.is_empty() {
            self.records = record;
        } else {
            self.records.extend_from_slice(&record);
        }
        Ok(())
    }
}
