//! A tolerant parser of PEM files: with text between the sections, any line ends, a byte order mark, or in UTF-16.
//!
//! A file may hold a private key, so every copy of its bytes is wiped. The parser of rustls does not do that, and does
//! not know the headers of encrypted keys.

use base64ct::{Base64, Encoding};
use eagle_base::config::special::os_error_text;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use zeroize::Zeroizing;

/// The limit of a file's size. A bundle of all public authorities is far smaller.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The content between `-----BEGIN label-----` and `-----END label-----`.
pub(super) struct Section {
    pub label: String,
    /// The header `DEK-Info` of a key that is encrypted in OpenSSL's traditional way.
    pub encryption: Option<String>,
    pub der: Zeroizing<Vec<u8>>,
}

/// The sections of a file. There is at least one.
pub(super) fn read(path: &Path) -> Result<Vec<Section>, String> {
    let bytes = read_bytes(path).map_err(|error| os_error_text(&error))?;
    parse(bytes)
}

fn read_bytes(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    // Check the file type first, because opening a named pipe would wait for a writer.
    let metadata = path.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    if metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("the file is longer than 16 MiB"));
    }
    // Allocate the full size at once: a buffer that grew would leave unwiped copies behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(metadata.len() as usize + 1));
    File::open(path)?
        .take(metadata.len())
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The sections in the content of a file.
pub(super) fn parse(mut bytes: Zeroizing<Vec<u8>>) -> Result<Vec<Section>, String> {
    let is_der = matches!(bytes[..], [0x30, 0x81..=0x83, ..] | [0x30, _, 0x02, ..]);
    // PEM is ASCII. Removing zeros and bytes above 127 turns UTF-16 into ASCII and drops byte order marks, even in
    // concatenated files.
    bytes.retain(|byte| matches!(byte, 1..=127));
    let mut lines = bytes
        .split(|byte| matches!(byte, b'\n' | b'\r'))
        .map(<[u8]>::trim_ascii);
    let mut sections = Vec::new();
    while let Some(line) = lines.next() {
        if let Some(label) = label_of(line, b"-----BEGIN ") {
            sections.push(section(label, &mut lines)?);
        }
    }
    match sections.is_empty() {
        false => Ok(sections),
        true if is_der => Err("the file is binary (DER or PKCS#12); convert it to PEM".to_owned()),
        true if bytes.trim_ascii().is_empty() => Err("the file is empty".to_owned()),
        true => Err("the file is not PEM: it has no line '-----BEGIN ...-----'".to_owned()),
    }
}

fn label_of<'a>(line: &'a [u8], prefix: &[u8]) -> Option<&'a [u8]> {
    line.strip_prefix(prefix)?.strip_suffix(b"-----")
}

/// Reads a section up to its last line.
fn section<'a>(
    label: &[u8],
    lines: &mut impl Iterator<Item = &'a [u8]>,
) -> Result<Section, String> {
    let shown = label.escape_ascii().to_string();
    let (mut body, mut encryption) = (Vec::new(), None);
    loop {
        match lines.next() {
            Some(line) if label_of(line, b"-----END ") == Some(label) => break,
            Some(line) if !line.starts_with(b"-----") => match line.strip_prefix(b"DEK-Info:") {
                Some(value) => encryption = Some(value.trim_ascii().escape_ascii().to_string()),
                None if line.contains(&b':') => {}
                None => body.push(line),
            },
            _ => return Err(format!("the line '-----END {shown}-----' is missing")),
        }
    }
    let mut der = Zeroizing::new(body.concat());
    der.retain(|byte| !byte.is_ascii_whitespace());
    let len = Base64::decode_in_place(&mut der)
        .map_err(|_| format!("the section {shown} is damaged: it is not Base64"))?
        .len();
    der.truncate(len);
    Ok(Section {
        label: shown,
        encryption,
        der,
    })
}
