//! The form of every object of an archive: a header, and frames that are compressed one by one.
//!
//! Each frame ends with a tag over its bytes, its number, whether it is the last, and the object's header and name. So a frame that
//! is altered, moved or missing is noticed before its bytes are used. With a key the tag is that of AES-256-GCM, else it is XXH3.

use crate::damaged;
use eagle_core::text::plain::plain;
use ring::{aead, hkdf};
use std::io::{self, ErrorKind, Read, Write};
use std::ops::Range;
use xxhash_rust::xxh3::Xxh3;
use zeroize::Zeroizing;

const MAGIC: &[u8; 8] = b"EAGLEARC";
/// Readers of format 1 would overlook timelines, so they must refuse these objects.
const VERSION: u8 = 2;
const SALT_BYTES: usize = 32;
/// The magic, the version, whether the object is encrypted, and the salt.
const HEADER_BYTES: usize = MAGIC.len() + 2 + SALT_BYTES;
const TAG_BYTES: usize = 16;
/// The most bytes of content in a frame.
const FRAME_BYTES: usize = 1 << 20;
/// Zstandard adds far less to bytes that it cannot compress.
const STORED_BYTES_MAX: usize = FRAME_BYTES + (64 << 10);
/// In the word with a frame's length.
const IS_LAST: u32 = 1 << 31;
const LEVEL: i32 = 1;

/// The user's key.
#[derive(Clone)]
pub struct Key(Zeroizing<Vec<u8>>);

impl Key {
    /// Reads a key file: at least 32 characters, such as the output of `openssl rand -hex 32`. Blanks around them do not count.
    pub fn parse(file: &[u8]) -> Result<Key, &'static str> {
        const NO_TEXT: &str = "it is not a line of text; make it with `openssl rand -hex 32`";
        let text = plain(file).ok_or(NO_TEXT)?;
        match text.trim_ascii() {
            text if !text.iter().all(u8::is_ascii_graphic) => Err(NO_TEXT),
            text if text.len() < 32 => {
                Err("it has fewer than 32 characters; make it with `openssl rand -hex 32`")
            }
            text => Ok(Key(Zeroizing::new(text.to_vec()))),
        }
    }
}

/// Makes and checks the tags of one object's frames, in their order.
struct Tags {
    /// The header and the name.
    context: Vec<u8>,
    cipher: Option<aead::LessSafeKey>,
    frames: u64,
}

impl Tags {
    fn new(header: &[u8; HEADER_BYTES], name: &str, key: Option<&Key>) -> Tags {
        // Each object has a key of its own, so the frame's number is a safe nonce.
        let cipher = key.map(|key| {
            let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, &header[HEADER_BYTES - SALT_BYTES..]);
            let secret = salt.extract(&key.0);
            let own = secret.expand(&[b"eagledb archive 1"], &aead::AES_256_GCM);
            aead::LessSafeKey::new(own.expect("the length is that of a key").into())
        });
        Tags {
            context: [header, name.as_bytes()].concat(),
            cipher,
            frames: 0,
        }
    }

    fn next_nonce(&mut self, is_last: bool) -> [u8; aead::NONCE_LEN] {
        let mut nonce = [0; aead::NONCE_LEN];
        nonce[..8].copy_from_slice(&self.frames.to_le_bytes());
        nonce[8] = is_last.into();
        self.frames += 1;
        nonce
    }

    fn checksum(&self, nonce: &[u8], bytes: &[u8]) -> [u8; TAG_BYTES] {
        let mut hash = Xxh3::new();
        for part in [&self.context[..], nonce, bytes] {
            hash.update(part);
        }
        hash.digest128().to_le_bytes()
    }

    fn seal(&mut self, frame: &mut Vec<u8>, is_last: bool) {
        let nonce = self.next_nonce(is_last);
        match &self.cipher {
            None => frame.extend_from_slice(&self.checksum(&nonce, frame)),
            Some(cipher) => {
                let nonce = aead::Nonce::assume_unique_for_key(nonce);
                let sealed =
                    cipher.seal_in_place_append_tag(nonce, aead::Aad::from(&self.context), frame);
                sealed.expect("a frame is short");
            }
        }
    }

    /// The compressed bytes, if the tag is right.
    fn open<'f>(&mut self, frame: &'f mut [u8], is_last: bool) -> Option<&'f [u8]> {
        let nonce = self.next_nonce(is_last);
        let Some(cipher) = &self.cipher else {
            let (bytes, tag) = frame.split_last_chunk()?;
            return (self.checksum(&nonce, bytes) == *tag).then_some(bytes);
        };
        let nonce = aead::Nonce::assume_unique_for_key(nonce);
        let opened = cipher.open_in_place(nonce, aead::Aad::from(&self.context), frame);
        opened.ok().map(|bytes| &*bytes)
    }
}

/// Writes an object.
pub struct Sealer<W> {
    out: W,
    tags: Tags,
    compressor: zstd::bulk::Compressor<'static>,
    content: Vec<u8>,
}

impl<W: Write> Sealer<W> {
    pub fn begin(mut out: W, name: &str, key: Option<&Key>) -> io::Result<Sealer<W>> {
        let mut header = [0; HEADER_BYTES];
        let salt: [u8; SALT_BYTES] = rand::random();
        header.copy_from_slice(&[&MAGIC[..], &[VERSION, key.is_some().into()], &salt].concat());
        out.write_all(&header)?;
        Ok(Sealer {
            out,
            tags: Tags::new(&header, name, key),
            compressor: zstd::bulk::Compressor::new(LEVEL)?,
            content: Vec::new(),
        })
    }

    fn write_frame(&mut self, is_last: bool) -> io::Result<()> {
        let mut frame = self.compressor.compress(&self.content)?;
        self.content.clear();
        self.tags.seal(&mut frame, is_last);
        let word = frame.len() as u32 | if is_last { IS_LAST } else { 0 };
        self.out.write_all(&word.to_le_bytes())?;
        self.out.write_all(&frame)
    }

    pub fn finish(mut self) -> io::Result<W> {
        self.write_frame(true)?;
        Ok(self.out)
    }
}

impl<W: Write> Write for Sealer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.content.len() == FRAME_BYTES {
            self.write_frame(false)?;
        }
        let count = bytes.len().min(FRAME_BYTES - self.content.len());
        self.content.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads the content of an object.
pub struct Opener<R> {
    input: R,
    tags: Tags,
    content: io::Cursor<Vec<u8>>,
    has_ended: bool,
}

impl<R: Read> Opener<R> {
    pub fn begin(mut input: R, name: &str, key: Option<&Key>) -> io::Result<Opener<R>> {
        let mut header = [0; HEADER_BYTES];
        fill(&mut input, &mut header)?;
        let why = match (header.strip_prefix(MAGIC), key) {
            (Some([1..=VERSION, 0, ..]), None) | (Some([1..=VERSION, 1, ..]), Some(_)) => {
                return Ok(Opener {
                    input,
                    tags: Tags::new(&header, name, key),
                    content: io::Cursor::default(),
                    has_ended: false,
                });
            }
            (Some([1..=VERSION, 1, ..]), None) => "it is encrypted; give --key-file",
            (Some([1..=VERSION, 0, ..]), Some(_)) => "it is not encrypted, but a key was given",
            (Some([version, 0 | 1, ..]), _) if *version > VERSION => {
                let why = "it is damaged, or a later version has written it";
                return Err(io::Error::new(ErrorKind::Unsupported, why));
            }
            _ => "it is damaged, or no object of an archive",
        };
        Err(damaged(why))
    }

    /// Reads and checks the next frame, and returns its compressed bytes.
    fn read_frame(&mut self) -> io::Result<Vec<u8>> {
        let mut word = [0; 4];
        fill(&mut self.input, &mut word)?;
        let word = u32::from_le_bytes(word);
        let (len, is_last) = ((word & !IS_LAST) as usize, word & IS_LAST != 0);
        let why = match (&self.tags.cipher, self.tags.frames) {
            (Some(_), 0) => "it is damaged, or encrypted with another key",
            _ => "it is damaged: a checksum differs",
        };
        if len > STORED_BYTES_MAX {
            return Err(damaged(why));
        }
        let mut frame = vec![0; len];
        fill(&mut self.input, &mut frame)?;
        let compressed = self.tags.open(&mut frame, is_last);
        let len = compressed.ok_or_else(|| damaged(why))?.len();
        frame.truncate(len);
        if is_last && self.input.read(&mut [0])? > 0 {
            return Err(damaged("it is damaged: bytes follow its end"));
        }
        self.has_ended = is_last;
        Ok(frame)
    }

    /// Reads and checks all frames. It fails if their content is longer than `bytes_max`.
    pub(crate) fn into_frames(mut self, bytes_max: usize) -> io::Result<Frames> {
        let mut frames = Frames(Vec::new());
        while !self.has_ended {
            let (start, frame) = (frames.content_bytes(), self.read_frame()?);
            let len = match zstd::zstd_safe::get_frame_content_size(&frame) {
                Ok(Some(len)) if len <= FRAME_BYTES as u64 => len as usize,
                _ => decompress(&frame)?.len(),
            };
            if start + len > bytes_max {
                return Err(damaged("it is too long"));
            }
            frames.0.push((start..start + len, frame));
        }
        Ok(frames)
    }
}

impl<R: Read> Read for Opener<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.content.read(into)? {
                0 if !self.has_ended && !into.is_empty() => {
                    self.content = io::Cursor::new(decompress(&self.read_frame()?)?);
                }
                count => return Ok(count),
            }
        }
    }
}

/// The checked frames of an object, still compressed. Each has its range of the content.
pub(crate) struct Frames(Vec<(Range<usize>, Vec<u8>)>);

impl Frames {
    pub fn content_bytes(&self) -> usize {
        self.0.last().map_or(0, |(range, _)| range.end)
    }

    pub fn compressed_bytes(&self) -> usize {
        self.0.iter().map(|(_, frame)| frame.len()).sum()
    }

    /// The content of the frame that has this position, and the position of its first byte.
    pub fn around(&self, position: usize) -> io::Result<(usize, Vec<u8>)> {
        let index = self.0.partition_point(|(range, _)| range.end <= position);
        let (range, frame) = self.0.get(index).ok_or_else(wrong_lengths)?;
        let content = zstd::bulk::decompress(frame, range.len()).map_err(damaged)?;
        Ok((range.start, content))
    }
}

pub(crate) fn wrong_lengths() -> io::Error {
    damaged("it is damaged: its lengths do not add up")
}

fn decompress(frame: &[u8]) -> io::Result<Vec<u8>> {
    zstd::bulk::decompress(frame, FRAME_BYTES).map_err(damaged)
}

fn fill(input: &mut impl Read, into: &mut [u8]) -> io::Result<()> {
    input.read_exact(into).map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof => damaged("it is cut short"),
        _ => error,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(content: &[u8], key: Option<&Key>) -> Vec<u8> {
        let mut sealer = Sealer::begin(Vec::new(), "name", key).unwrap();
        sealer.write_all(content).unwrap();
        sealer.finish().unwrap()
    }

    fn opened(object: &[u8], name: &str, key: Option<&Key>) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        Opener::begin(object, name, key)?.read_to_end(&mut content)?;
        Ok(content)
    }

    #[test]
    fn every_change_of_an_object_is_noticed() {
        let key = Key::parse(&[b'k'; 32]).unwrap();
        let content = b"two frames ".repeat(FRAME_BYTES / 10);
        for key in [None, Some(&key)] {
            let object = sealed(&content, key);
            assert!(opened(&object, "name", key).unwrap() == content);
            assert!(opened(&object, "other", key).is_err());
            assert!(opened(&[&object[..], b"x"].concat(), "name", key).is_err());
            for at in 0..object.len() {
                assert!(opened(&object[..at], "name", key).is_err(), "cut at {at}");
                let mut altered = object.clone();
                altered[at] ^= 0x80;
                assert!(opened(&altered, "name", key).is_err(), "altered at {at}");
            }
            assert_eq!(opened(&sealed(b"", key), "name", key).unwrap(), b"");
        }
    }

    #[test]
    fn only_the_same_key_opens_an_object() {
        let text = "0123456789abcdef".repeat(4);
        let key = Key::parse(text.as_bytes()).unwrap();
        let object = sealed(b"a secret", Some(&key));
        assert!(!object.windows(6).any(|bytes| bytes == b"secret"));
        let saved_again = Key::parse(format!("\u{feff}{text}\r\n").as_bytes()).unwrap();
        assert!(opened(&object, "name", Some(&saved_again)).is_ok());
        let refusal = |object, key| opened(object, "name", key).unwrap_err().to_string();
        let other = Key::parse(&[b'k'; 32]).unwrap();
        assert!(refusal(&object, Some(&other)).contains("another key"));
        assert!(refusal(&object, None).contains("--key-file"));
        let unencrypted = sealed(b"forged", None);
        assert!(refusal(&unencrypted, Some(&key)).contains("not encrypted"));
        assert!(Key::parse(b"short").is_err());
    }
}
