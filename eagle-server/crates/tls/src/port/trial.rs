//! An in-memory client that sends arbitrary input, and the invariants that must hold for any input. The property tests
//! and the fuzz target `tls_client` share this file, so it uses only public items.

use super::{Accepted, Acceptor, Config, Handshake, Issued, Live, LiveTls, Purpose, Records};
use rustls::crypto::cipher::OutboundPlainMessage;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, ClientConnection, ConnectionTrafficSecrets, ContentType, ProtocolVersion,
    RootCertStore, SupportedCipherSuite,
};
use std::io;
use std::sync::{Arc, LazyLock};

/// A server that requires certificates, and what a good client needs.
struct World {
    acceptor: Acceptor,
    root: Vec<u8>,
    /// The client's certificate, which calls itself an authority, and that of its issuer.
    chain: [Vec<u8>; 2],
    key: Vec<u8>,
}

static WORLD: LazyLock<World> = LazyLock::new(|| {
    let authority = Purpose::Authority { depth: 2 };
    let root = Issued::new("root", authority, None).unwrap();
    let middle = Issued::new("middle", authority, Some(&root)).unwrap();
    let client = Issued::new("client", authority, Some(&middle)).unwrap();
    let server = Issued::new("localhost", Purpose::LocalNode, Some(&root)).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &[u8]| {
        std::fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).display().to_string()
    };
    let mut config = Config::default();
    config.tls.tls_port = 1;
    config.tls.tls_cert_file = file("cert", &server.certificate.to_pem().unwrap());
    config.tls.tls_key_file = file("key", &server.key_pem().unwrap());
    config.tls.tls_ca_cert_file = file("ca", &root.certificate.to_pem().unwrap());
    World {
        acceptor: LiveTls::start(&Live::new(config))
            .unwrap()
            .client_acceptor()
            .unwrap(),
        root: root.certificate.to_der().unwrap(),
        chain: [&client, &middle].map(|issued| issued.certificate.to_der().unwrap()),
        key: client.key.private_key_to_pkcs8().unwrap(),
    }
});

/// A client with one of the suites that fit the server's key, chosen by `suite`.
#[expect(deprecated, reason = "ring has no post-quantum key exchange")]
fn client(suite: u8, chain: [Vec<u8>; 2]) -> ClientConnection {
    let mut provider = rustls::crypto::ring::default_provider();
    let fits = |suite: &SupportedCipherSuite| {
        suite.usable_for_signature_algorithm(rustls::SignatureAlgorithm::ECDSA)
    };
    provider.cipher_suites.retain(fits);
    let suite = provider.cipher_suites[usize::from(suite) % provider.cipher_suites.len()];
    provider.cipher_suites = vec![suite];
    let key = PrivateKeyDer::Pkcs8(WORLD.key.clone().into());
    let key = provider.key_provider.load_private_key(key).unwrap();
    let identity = CertifiedKey::new(chain.map(Into::into).to_vec(), key);
    let mut roots = RootCertStore::empty();
    roots.add(WORLD.root.clone().into()).unwrap();
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[suite.version()])
        .unwrap()
        .with_root_certificates(roots)
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    config.enable_secret_extraction = true;
    let mut client =
        ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    client.set_buffer_limit(None);
    client
}

/// The server's side of a new handshake.
pub(super) fn new_handshake() -> Handshake {
    Handshake::new(&WORLD.acceptor).unwrap()
}

/// A good client that has not yet said anything.
pub(super) fn good_client(suite: u8) -> ClientConnection {
    client(suite, WORLD.chain.clone())
}

/// What the client has to send.
pub(super) fn sent_by(client: &mut ClientConnection) -> Vec<u8> {
    let mut bytes = Vec::new();
    while client.wants_write() {
        client.write_tls(&mut bytes).unwrap();
    }
    bytes
}

/// Feeds the server's bytes to the client. Returns the decrypted application data.
pub(super) fn hear(client: &mut ClientConnection, mut bytes: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    while !bytes.is_empty() {
        client.read_tls(&mut bytes).unwrap();
        client.process_new_packets().unwrap();
        // The read fails when no more data is available.
        let _ = io::Read::read_to_end(&mut client.reader(), &mut plain);
    }
    plain
}

/// Runs a handshake whose bytes arrive in pieces of `cut`. Also returns the bytes that the client sent after the
/// handshake.
pub(super) fn shake_hands(
    client: &mut ClientConnection,
    cut: usize,
) -> io::Result<(Accepted, Vec<u8>)> {
    let mut handshake = new_handshake();
    loop {
        let mut bytes = sent_by(client);
        assert!(!bytes.is_empty(), "both sides wait");
        while !bytes.is_empty() {
            let piece: Vec<u8> = bytes.drain(..cut.min(bytes.len())).collect();
            let is_complete = handshake.receive(&piece)?;
            hear(client, &std::mem::take(&mut handshake.outgoing));
            if is_complete {
                return Ok((handshake.finish()?, bytes));
            }
        }
    }
}

/// Decrypts all of `bytes`, which arrive in pieces of `cut`, into buffers of `room`. Also returns whether the stream is
/// still open.
pub(super) fn read_all(
    records: &Records,
    mut bytes: &[u8],
    cut: usize,
    room: usize,
) -> (Vec<u8>, bool) {
    let mut plain = Vec::new();
    loop {
        let socket = |into: &mut [u8]| match cut.min(into.len()).min(bytes.len()) {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            count => io::Read::read(&mut bytes, &mut into[..count]),
        };
        let before = plain.len();
        match records.read(socket, room, |more| plain.extend_from_slice(more)) {
            Ok(0) => return (plain, false),
            Ok(count) => assert!(count <= room && plain.len() == before + count),
            Err(error) => return (plain, error.kind() == io::ErrorKind::WouldBlock),
        }
    }
}

/// Lets a client misbehave as `input` says. Panics if the server gets that wrong.
pub(super) fn misbehave(input: &[u8]) {
    let [how, suite, cut, rest @ ..] = input else {
        return;
    };
    let cut = 1 + usize::from(*cut).pow(2);
    match how % 4 {
        0 => spoil_greeting(*suite, cut, rest),
        1 => spoil_chain(*suite, rest),
        2 => spoil_records(*suite, cut, rest),
        _ => send_any_records(*suite, cut, rest),
    }
}

/// Corrupts one byte for every three bytes of `changes`: two give the position, and one the bits to flip.
fn spoil(bytes: &mut [u8], changes: &[u8]) {
    for change in changes.as_chunks::<3>().0 {
        let at = usize::from(u16::from_le_bytes([change[0], change[1]])) % bytes.len();
        bytes[at] ^= change[2];
    }
}

/// No handshake is complete without the client's keys.
fn spoil_greeting(suite: u8, cut: usize, rest: &[u8]) {
    let (changes, more) = rest.split_at(rest.len().min(6));
    let mut bytes = sent_by(&mut good_client(suite));
    spoil(&mut bytes, changes);
    bytes.extend_from_slice(more);
    let mut handshake = new_handshake();
    let mut outcomes = bytes
        .chunks(cut)
        .map_while(|piece| handshake.receive(piece).ok());
    assert!(!outcomes.any(|is_complete| is_complete));
}

/// A client is accepted only if the signed parts of its certificates are intact.
fn spoil_chain(suite: u8, changes: &[u8]) {
    /// The end of a certificate, which has the signature and is not signed.
    const UNSIGNED_BYTES_MAX: usize = 90;
    let mut chain = WORLD.chain.clone();
    spoil(&mut chain[usize::from(suite >> 7)], changes);
    let is_accepted = shake_hands(&mut client(suite, chain.clone()), usize::MAX).is_ok();
    let is_signed = |(shown, made): (&Vec<u8>, &Vec<u8>)| {
        let signed = 4..made.len() - UNSIGNED_BYTES_MAX;
        shown[signed.clone()] == made[signed]
    };
    assert!(!is_accepted || chain.iter().zip(&WORLD.chain).all(is_signed));
    assert!(is_accepted || chain != WORLD.chain);
}

/// However records are corrupted in transit, the reader gets only a prefix of the data that was sent.
fn spoil_records(suite: u8, cut: usize, changes: &[u8]) {
    let mut client = good_client(suite);
    let (accepted, _) = shake_hands(&mut client, usize::MAX).unwrap();
    let plain: Vec<u8> = (0..=255).collect();
    for part in plain.chunks(50) {
        io::Write::write_all(&mut client.writer(), part).unwrap();
    }
    let mut bytes = sent_by(&mut client);
    spoil(&mut bytes, changes);
    assert!(plain.starts_with(&read_all(&accepted.records, &bytes, cut, 64).0));
}

/// Sends correctly encrypted records of any type and content: each is a type, a length and that many bytes of `rest`.
/// The reader gets only application data, and at least all data before the first record that has none.
fn send_any_records(suite: u8, cut: usize, mut rest: &[u8]) {
    let mut client = good_client(suite);
    let (accepted, _) = shake_hands(&mut client, usize::MAX).unwrap();
    let suite = client.negotiated_cipher_suite().unwrap();
    let (first, secrets) = client.dangerous_extract_secrets().unwrap().tx;
    let (ConnectionTrafficSecrets::Aes128Gcm { key, iv }
    | ConnectionTrafficSecrets::Aes256Gcm { key, iv }
    | ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv }) = secrets
    else {
        unreachable!("ring has no other cipher")
    };
    let mut cipher = match suite {
        SupportedCipherSuite::Tls13(suite) => suite.aead_alg.encrypter(key, iv),
        SupportedCipherSuite::Tls12(suite) => {
            let (fixed, explicit) = iv
                .as_ref()
                .split_at(suite.aead_alg.key_block_shape().fixed_iv_len);
            suite.aead_alg.encrypter(key, fixed, explicit)
        }
    };
    let (mut bytes, mut data, mut certain) = (Vec::new(), Vec::new(), None);
    for number in first.. {
        let [kind, len, more @ ..] = rest else { break };
        let payload;
        (payload, rest) = more.split_at(more.len().min(usize::from(len % 16)));
        let typ = ContentType::from((20 + kind % 8).min(23));
        if typ == ContentType::ApplicationData && !payload.is_empty() {
            data.extend_from_slice(payload);
        } else {
            certain.get_or_insert(data.len());
        }
        let message = OutboundPlainMessage {
            typ,
            version: ProtocolVersion::TLSv1_2,
            payload: payload.into(),
        };
        bytes.extend(cipher.encrypt(message, number).unwrap().encode());
    }
    let (read, is_open) = read_all(&accepted.records, &bytes, cut, 7);
    assert!(data.starts_with(&read) && read.len() >= certain.unwrap_or(data.len()));
    assert!(!is_open || read == data);
    assert!(is_open || certain.is_some());
}
