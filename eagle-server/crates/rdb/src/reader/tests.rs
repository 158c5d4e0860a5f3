use super::super::writer::RdbWriter;
use super::super::{Compression, value};
use super::*;
use proptest::prelude::*;
use std::io;

/// Database, key, expiry, value.
type Entry = (u8, Vec<u8>, Option<u64>, Vec<u8>);

fn file(values: &[Entry]) -> Vec<u8> {
    let mut writer = RdbWriter::begin(Vec::new(), Compression::Lzf, true).unwrap();
    writer.note("redis-ver", b"7.0.15").unwrap();
    writer.sizes(0, values.len() as u64, 0).unwrap();
    for (db, key, expires_at_ms, bytes) in values {
        let mut spelled = Vec::new();
        value::write_string(&mut spelled, bytes, Compression::Lzf);
        let last_use = if key.len().is_multiple_of(2) {
            Use::Idle(300)
        } else {
            Use::Frequency(7)
        };
        writer
            .key(*db, key, *expires_at_ms, last_use, &spelled)
            .unwrap();
    }
    writer.finish().unwrap()
}

/// Reads all strings of a file that arrives a few bytes at a time.
fn read(bytes: &[u8]) -> Result<Vec<Entry>, ReadError> {
    let mut found = Vec::new();
    let mut reader = Reader::begin(bytes, bytes.len() as u64, true)?;
    while reader
        .next(|record| {
            if let Record::Key(key) = record {
                let Value::String(value) = key.value else {
                    panic!("only strings were written")
                };
                let key_bytes = key.key.into_owned();
                found.push((
                    key.db as u8,
                    key_bytes,
                    key.expires_at_ms,
                    value.into_owned(),
                ));
            }
        })?
        .is_some()
    {}
    Ok(found)
}

proptest! {
    #[test]
    fn what_was_written_is_read(
        values in proptest::collection::vec((
            0..3u8,
            proptest::collection::vec(any::<u8>(), 1..30),
            proptest::option::of(1..u64::MAX / 2),
            prop_oneof![
                proptest::collection::vec(any::<u8>(), 0..200),
                (0..700_000usize).prop_map(|len| vec![b'x'; len]),
                Just(b"12345".to_vec()),
            ],
        ), 0..6),
        cut: proptest::sample::Index,
    ) {
        let bytes = file(&values);
        prop_assert_eq!(read(&bytes).unwrap(), values);
        let cut = cut.index(bytes.len());
        prop_assert!(read(&bytes[..cut]).is_err(), "a file cut at {} is not whole", cut);
    }

    #[test]
    fn any_bytes_are_survived(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let forged = [b"REDIS0010", &bytes[..]].concat();
        let _ = read(&bytes);
        if let Ok(mut reader) = Reader::begin(&forged[..], forged.len() as u64, true) {
            while let Ok(Some(())) = reader.next(|_| ()) {}
        }
    }
}

/// Returns a few bytes at a time, and fails at one of the calls.
struct Failing<'b> {
    bytes: &'b [u8],
    calls_left: usize,
}

impl Read for Failing<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        const EIO: i32 = 5;
        if self.calls_left == 0 {
            return Err(io::Error::from_raw_os_error(EIO));
        }
        self.calls_left -= 1;
        let count = into.len().min(7_000);
        self.bytes.read(&mut into[..count])
    }
}

#[test]
fn a_file_that_cannot_be_read_is_not_taken_for_whole() {
    let value = |number: u64| -> Vec<u8> {
        let mix = |n: u64| (n * number).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56;
        (0..90_000).map(|n| mix(n) as u8).collect()
    };
    let values = [1, 3, 5].map(|number| (0, b"key".to_vec(), None, value(number)));
    let bytes = file(&values);
    let mut failures = 0;
    for calls_left in 0.. {
        let failing = Failing {
            bytes: &bytes,
            calls_left,
        };
        let read = || {
            let mut reader = Reader::begin(failing, bytes.len() as u64, true)?;
            let mut count = 0;
            while reader
                .next(|record| count += usize::from(matches!(record, Record::Key(_))))?
                .is_some()
            {}
            Ok(count)
        };
        match read() {
            Ok(count) => {
                assert_eq!(count, 3);
                break;
            }
            Err(ReadError::Io(error)) => assert_eq!(error.raw_os_error(), Some(5)),
            Err(error) => panic!("{error}"),
        }
        failures += 1;
    }
    assert!(failures > 10, "{failures}");
}

#[test]
fn heads_and_checksums_are_checked() {
    let good = file(&[(0, b"key".to_vec(), None, b"value".to_vec())]);
    assert!(matches!(
        read(b"RUBIS0010\xff"),
        Err(ReadError::Signature(None))
    ));
    assert!(matches!(read(b"REDIS"), Err(ReadError::Signature(None))));
    assert!(matches!(
        read(b"REDIS0099\xff"),
        Err(ReadError::Version { version: 99, .. })
    ));
    // Versions before 5 have no checksum.
    assert!(read(b"REDIS0004\xff").unwrap().is_empty());
    let mut wrong = good.clone();
    let at = wrong.len() - 12;
    wrong[at] ^= 1;
    assert!(matches!(read(&wrong), Err(ReadError::Checksum { .. })));
    let end = wrong.len();
    wrong[end - 8..].fill(0);
    assert!(read(&wrong).is_ok(), "a checksum of zero was not computed");
}
