//! Bytes that take the place of others in the replication stream, so that all offsets stay valid.
//!
//! A *stand-in* replaces a request that this node has refused, or that a replica does not support. It changes nothing
//! when a replica runs it or when it is loaded from an append-only file. It must be a real command, as redis-server
//! does not load a file with an unknown one.
//!
//! *Padding* goes before a request that has become shorter. It consists of arrays with a negative length. Redis and
//! Valkey skip those, and count their bytes with the next request.
//!
//! Neither adds a request boundary at which a replica could stop. So the offset from which a replica resumes is the
//! start of a request at every other node too.

use super::request;

/// Commands without arguments that change nothing, by the length of their names, from [`SHORTEST`] on.
const PLAIN: [&[u8]; 6] = [
    b"PING",
    b"HELLO",
    b"DBSIZE",
    b"UNWATCH",
    b"LASTSAVE",
    b"RANDOMKEY",
];

const SHORTEST: usize = 4;

/// The bytes of a request without arguments, not counting its name, if the name has at most nine letters.
const FRAME_BYTES: usize = b"*1\r\n$4\r\n\r\n".len();

/// The shortest and the longest line of padding.
const LINE_MIN: &[u8] = b"*-9\r\n";
const LINE_MAX: &[u8] = b"*-999999999999999999\r\n";

/// One request of `len` bytes that changes nothing. `None` if no request is that short.
pub fn stand_in(len: usize) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(len);
    let plain = len.checked_sub(FRAME_BYTES + SHORTEST)?;
    if let Some(name) = PLAIN.get(plain) {
        request(&mut bytes, &[name]);
    } else if let Some(pad) = argument(len, b"*2\r\n$4\r\nPING\r\n") {
        request(&mut bytes, &[b"PING", &pad]);
    } else if let Some(pad) = argument(len, b"*3\r\n$6\r\nPUBSUB\r\n$6\r\nNUMSUB\r\n") {
        request(&mut bytes, &[b"PUBSUB", b"NUMSUB", &pad]);
    } else {
        // Only a `len` of 30 gets here.
        request(&mut bytes, &[b"PUBSUB", b"CHANNELS"]);
    }
    Some(bytes)
}

/// The last argument that makes a request beginning with `start` exactly `len` bytes long. `None` if there is none:
/// some lengths are skipped where one more byte also needs one more digit.
fn argument(len: usize, start: &[u8]) -> Option<Vec<u8>> {
    (1..=20).find_map(|digits| {
        let pad = len.checked_sub(start.len() + b"$\r\n\r\n".len() + digits)?;
        (pad.to_string().len() == digits).then(|| vec![b'.'; pad])
    })
}

/// Appends padding and then a request, `len` bytes in total. Appends nothing, and returns `false`, if the padding would
/// be shorter than a stand-in: an EagleDB replica stores a stand-in in place of the padding.
pub fn padded_request(out: &mut Vec<u8>, words: &[&[u8]], len: usize) -> bool {
    let mut bytes = Vec::new();
    request(&mut bytes, words);
    let left = len.checked_sub(bytes.len());
    let Some(mut left) = left.filter(|left| *left >= FRAME_BYTES + SHORTEST) else {
        return false;
    };
    while left > 0 {
        let line = match left <= LINE_MAX.len() {
            true => left,
            false => LINE_MAX.len().min(left - LINE_MIN.len()),
        };
        out.extend_from_slice(&LINE_MAX[..line - 2]);
        out.extend_from_slice(b"\r\n");
        left -= line;
    }
    out.extend_from_slice(&bytes);
    true
}

/// The length of the complete padding lines at the start of `input`, and whether more input is needed to tell if the
/// padding ends there.
#[inline]
pub fn padding(input: &[u8]) -> (usize, bool) {
    let mut rest = input;
    loop {
        let same = rest.iter().zip(&LINE_MAX[..LINE_MAX.len() - 2]);
        let same = same.take_while(|(one, other)| one == other).count();
        match &rest[same..] {
            [b'\r', b'\n', more @ ..] if same + 2 >= LINE_MIN.len() => rest = more,
            end => {
                return (
                    input.len() - rest.len(),
                    matches!(end, [] | [b'\r']) && (same > 0 || end.is_empty()),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::propagation::parse_request;

    #[test]
    fn every_length_can_be_filled_by_one_request() {
        for len in (0..3000).chain([10_023, 10_030, 100_024, 100_031, 1_000_032]) {
            let Some(bytes) = stand_in(len) else {
                assert!(len < FRAME_BYTES + SHORTEST, "{len}");
                continue;
            };
            let (words, parsed) = parse_request(&bytes).expect("it is a request");
            assert_eq!((bytes.len(), parsed), (len, len));
            assert!(PLAIN.contains(&words[0]) || words[0] == b"PUBSUB");
        }
    }

    #[test]
    fn padding_is_found_again() {
        const REQUEST: &[u8] = b"*1\r\n$4\r\nPING\r\n";
        for len in 0..200 {
            let mut out = Vec::new();
            assert_eq!(padded_request(&mut out, &[b"PING"], len), len >= 28);
            if let Some(pad) = out.strip_suffix(REQUEST) {
                assert_eq!(out.len(), len);
                assert_eq!(padding(&out), (pad.len(), false));
                assert!((0..=pad.len() + 1).all(|cut| padding(&out[..cut]).1));
            }
        }
    }
}
