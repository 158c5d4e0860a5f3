//! The records of the client port against a client of rustls, with sockets that take and give any number of bytes.

use super::{Accepted, Handshake, RECORD_BYTES_MAX, Records};
use crate::{Acceptor, Issued, LiveTls, Purpose};
use eagle_base::config::{Config, Live};
use proptest::collection::vec;
use proptest::prelude::*;
use rustls::ClientConnection;
use std::io::{self, Write};
use trial::{good_client, hear, misbehave, read_all, sent_by, shake_hands};

#[path = "trial.rs"]
mod trial;
#[path = "turn_tests.rs"]
mod turns;

/// Indexes into the suites of [`good_client`].
const TLS13_AES: u8 = 0;
const TLS12_AES: u8 = 3;

fn connected(suite: u8) -> (ClientConnection, Records) {
    let mut client = good_client(suite);
    let (accepted, _) = shake_hands(&mut client, usize::MAX).unwrap();
    (client, accepted.records)
}

fn bytes_of(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251) as u8).collect()
}

/// Writes all of `plain` to a socket that takes `cut` bytes, and is then full for one call. Returns the bytes that the
/// socket received.
fn write_all(records: &Records, mut plain: &[u8], cut: usize) -> Vec<u8> {
    let (mut sent, mut is_full) = (Vec::new(), true);
    while !plain.is_empty() {
        let socket = |bytes: &[u8]| {
            is_full = !is_full;
            match is_full {
                true => Err(io::ErrorKind::WouldBlock.into()),
                false => sent.write(&bytes[..cut.min(bytes.len())]),
            }
        };
        match records.write(socket, plain) {
            Ok(count) => plain = &plain[count..],
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
        }
    }
    sent
}

fn length() -> impl Strategy<Value = usize> {
    prop_oneof![1..100usize, 16_000..19_000usize, 1..150_000usize]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn bytes_arrive_whole_however_they_are_cut(
        suite: u8,
        turns in vec((length(), length(), length(), any::<bool>()), 1..4),
    ) {
        let (mut client, records) = connected(suite);
        for (len, cut, room, updates_key) in turns {
            let plain = bytes_of(len);
            if updates_key {
                // Fails in TLS 1.2.
                let _ = client.refresh_traffic_keys();
            }
            client.writer().write_all(&plain).unwrap();
            prop_assert!(read_all(&records, &sent_by(&mut client), cut, room) == (plain.clone(), true));
            prop_assert!(!records.has_unread());
            prop_assert!(hear(&mut client, &write_all(&records, &plain, cut)) == plain);
        }
    }

    #[test]
    fn requests_right_behind_the_handshake_are_kept(suite: u8, cut in length(), len in length()) {
        let (mut client, plain) = (good_client(suite), bytes_of(len.min(50_000)));
        client.writer().write_all(&plain).unwrap();
        let (accepted, mut rest) = shake_hands(&mut client, cut).unwrap();
        rest.extend(sent_by(&mut client));
        prop_assert!(read_all(&accepted.records, &rest, cut, RECORD_BYTES_MAX) == (plain, true));
    }
}

proptest! {
    #[test]
    fn no_client_gets_more_than_its_due(input in vec(any::<u8>(), 3..40)) {
        misbehave(&input);
    }
}

#[test]
fn a_key_that_is_used_up_is_changed_or_ends_the_connection() {
    let (mut client, records) = connected(TLS13_AES);
    let fresh = records.0.lock().sealer.blocks_left;
    records.0.lock().sealer.blocks_left = 1;
    for _ in 0..2 {
        assert_eq!(hear(&mut client, &write_all(&records, b"+OK", 9)), b"+OK");
    }
    assert_eq!(records.0.lock().sealer.blocks_left, fresh - 2);

    let (mut client, records) = connected(TLS12_AES);
    records.0.lock().sealer.blocks_left = 1;
    assert_eq!(hear(&mut client, &write_all(&records, b"+OK", 9)), b"+OK");
    assert!(records.write(|bytes| Ok(bytes.len()), b"+OK").is_err());
    assert!(records.failure().unwrap().to_string().contains("TLS 1.2"));
}

#[test]
fn endless_records_without_data_end_the_connection() {
    let (mut client, records) = connected(TLS13_AES);
    let mut bytes = Vec::new();
    for _ in 0..100 {
        client.refresh_traffic_keys().unwrap();
        bytes.extend(sent_by(&mut client));
    }
    assert_eq!(read_all(&records, &bytes, 1000, 1000), (Vec::new(), false));
    client.read_tls(&mut &records.close().unwrap()[..]).unwrap();
    let alert = rustls::AlertDescription::UnexpectedMessage;
    assert_eq!(
        client.process_new_packets().err(),
        Some(rustls::Error::AlertReceived(alert))
    );
}
