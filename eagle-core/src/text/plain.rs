//! Converting text files as editors save them to plain text: lines that end with a line feed, in an encoding that
//! includes ASCII.

use encoding_rs::{Encoding, UTF_8};
use std::borrow::Cow;

/// The text without the byte order mark with which some Windows programs start UTF-8 text.
pub fn unmarked(text: &[u8]) -> &[u8] {
    match Encoding::for_bom(text) {
        Some((encoding, mark_bytes)) if encoding == UTF_8 => &text[mark_bytes..],
        _ => text,
    }
}

/// Converts the text to UTF-8 without a byte order mark, and with a line feed at each line end: old Macintosh programs
/// write only a carriage return. `None` if it starts like UTF-16 but is not valid. Other bytes stay as they are, since a password may
/// be binary.
pub fn plain(text: &[u8]) -> Option<Cow<'_, [u8]>> {
    let text = match Encoding::for_bom(text) {
        Some((encoding, mark_bytes)) if encoding != UTF_8 => {
            let decoded =
                encoding.decode_without_bom_handling_and_without_replacement(&text[mark_bytes..]);
            Cow::Owned(decoded?.into_owned().into_bytes())
        }
        _ => Cow::Borrowed(unmarked(text)),
    };
    let ends_alone = |text: &[u8], at: usize| text[at] == b'\r' && text.get(at + 1) != Some(&b'\n');
    if !(0..text.len()).any(|at| ends_alone(&text, at)) {
        return Some(text);
    }
    let mut text = text.into_owned();
    for at in 0..text.len() {
        if ends_alone(&text, at) {
            text[at] = b'\n';
        }
    }
    Some(Cow::Owned(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_all_programs_is_read_alike() {
        let wanted = "# Füße\nport 1\n";
        let utf16 = |to_bytes: fn(u16) -> [u8; 2]| {
            let units = std::iter::once(0xfeff).chain(wanted.encode_utf16());
            units.flat_map(to_bytes).collect::<Vec<u8>>()
        };
        for text in [
            wanted.as_bytes().to_vec(),
            format!("\u{feff}{wanted}").into_bytes(),
            wanted.replace('\n', "\r").into_bytes(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(&*plain(&text).unwrap(), wanted.as_bytes(), "{text:?}");
        }
        // Windows line ends stay as they are, and other bytes do not matter.
        for text in [&b"a\r\nb\r\n"[..], b"\xe9\0", b""] {
            assert_eq!(plain(text).as_deref(), Some(text));
        }
        assert_eq!(plain(b"\xff\xfea"), None);
        assert_eq!(plain(b"\xff\xfe\0\xd8"), None, "half a pair");
    }
}
