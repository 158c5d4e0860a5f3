//! EagleDB trusts the chains of certificates that redis-server trusts, and logs in the users that Valkey logs in.

use std::fmt::Debug;
use std::fs;
use std::sync::{Arc, LazyLock};

use eagledb_tests::chains::{self, Chain, ChainPeer, Maker, USERS, pem};
use eagledb_tests::replicas::wait_linked;
use eagledb_tests::{Certificates, Client, Kind, Launch, Peer, Server, wants_all};
use openssl::ssl::SslVersion;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

static CHAINS: LazyLock<Vec<Chain>> = LazyLock::new(|| chains::generate(wants_all()));

/// Starts a server that has the authorities of all these chains.
fn start(launch: Launch, files: &Certificates, chains: &[&Chain]) -> Server {
    let file = files.path("trusted.crt");
    let mut trusted: Vec<_> = chains.iter().map(|chain| &chain.trusted).collect();
    trusted.dedup();
    fs::write(&file, pem(trusted.into_iter().flatten())).unwrap();
    let launch = launch.tls_beside_plain(files);
    launch.option("tls-ca-cert-file", &file).start()
}

fn chosen(is_wanted: impl Fn(&str) -> bool) -> Vec<&'static Chain> {
    CHAINS.iter().filter(|c| is_wanted(&c.name)).collect()
}

/// Fails if the verdicts of a chain differ: `[reference, EagleDB]`, where `None` is a refusal.
#[track_caller]
fn assert_agree<T: PartialEq + Debug>(
    topic: &str,
    chains: &[&Chain],
    mut verdicts: impl FnMut(&Chain) -> [Option<T>; 2],
) {
    let (mut admitted, mut too_lax, mut too_strict, mut differences) = (0, 0, 0, Vec::new());
    for chain in chains {
        let [theirs, ours] = verdicts(chain);
        admitted += usize::from(theirs.is_some());
        too_lax += usize::from(theirs.is_none() && ours.is_some());
        too_strict += usize::from(theirs.is_some() && ours.is_none());
        if theirs != ours {
            differences.push(format!("{:?}: {ours:?}, not {theirs:?}", chain.name));
        }
    }
    let counts = format!(
        "{topic}: the reference admits {admitted} of {} chains; EagleDB admits {too_lax} others and refuses {too_strict}",
        chains.len()
    );
    println!("{counts}");
    assert!(0 < admitted && admitted < chains.len(), "{counts}");
    assert!(
        differences.is_empty(),
        "{}\n{counts}",
        differences.join("\n")
    );
}

/// Compares which clients the two servers admit, both started with these options.
fn compare_clients(version: SslVersion, options: &[(&str, &str)], chains: &[&Chain]) {
    let (files, peer) = (Certificates::make(), ChainPeer::new(version));
    let servers = [Kind::Redis, Kind::EagleDb].map(|kind| {
        let add = |launch: Launch, (name, value): &(&str, &str)| launch.option(name, value);
        start(options.iter().fold(Launch::of(kind), add), &files, chains)
    });
    assert_agree(&format!("clients {options:?}"), chains, |chain| {
        servers
            .each_ref()
            .map(|s| peer.user_at(s.tls_port(), chain))
    });
}

#[test]
fn clients_are_admitted_as_by_redis() {
    compare_clients(SslVersion::TLS1_3, &[], &chosen(|_| true));
}

/// Only the peer's signature is checked in another way than in TLS 1.3.
#[test]
fn clients_of_tls_1_2_are_admitted_as_by_redis() {
    // In TLS 1.2 rustls offers no scheme for a key that is only for RSA-PSS.
    let is_offered = |name: &str| !name.contains("leaf [key=RSA-PSS");
    let chains = chosen(|name| is_offered(name) && (wants_all() || name.contains("leaf [key")));
    compare_clients(SslVersion::TLS1_2, &[("tls-protocols", "TLSv1.2")], &chains);
}

#[test]
fn the_cipher_list_sets_the_security_level() {
    let is_about_strength = |name: &str| name.contains("key=") || name.contains("digest=");
    let chains = chosen(|name| {
        name.starts_with("OnlyRoot") && (is_about_strength(name) || name.contains("valid=past"))
    });
    for level in [0, 1, 3] {
        let list = format!("DEFAULT:@SECLEVEL={level}");
        compare_clients(SslVersion::TLS1_3, &[("tls-ciphers", &list)], &chains);
    }
}

#[test]
fn primaries_are_trusted_as_by_redis() {
    let chains =
        chosen(|name| wants_all() || !name.contains("nameConstraints") || name.starts_with("Sent"));
    let (files, peer) = (Certificates::make(), ChainPeer::new(SslVersion::TLS1_3));
    let servers = [Kind::Redis, Kind::EagleDb].map(|kind| {
        let launch = Launch::of(kind).option("tls-replication", "yes");
        start(launch, &files, &chains)
    });
    let mut controls = servers.each_ref().map(Server::client);
    assert_agree("primaries", &chains, |chain| {
        let controls = controls.each_mut();
        controls.map(|control| peer.is_followed_by(control, chain).then_some(()))
    });
}

#[test]
fn clients_are_logged_in_as_by_valkey() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let (files, peer) = (Certificates::make(), ChainPeer::new(SslVersion::TLS1_3));
    let has_names = |name: &str| name.contains("subject") && !name.contains("Identifier");
    let chains = chosen(has_names);
    let servers = [valkey, Launch::eagledb()].map(|launch| start(launch, &files, &chains));
    for (field, word) in [("CN", "CN="), ("URI", "URI:")] {
        for mut control in servers.iter().map(Server::client) {
            let set = ["CONFIG", "SET", "tls-auth-clients-user", field];
            control.call(&set).assert_ok();
            for user in USERS {
                control
                    .call(&["ACL", "SETUSER", user, "on", "+@all"])
                    .assert_ok();
            }
        }
        let chains = chosen(|name| has_names(name) && name.contains(word));
        let mut users = Vec::new();
        assert_agree(&format!("users by {field}"), &chains, |chain| {
            let found = servers
                .each_ref()
                .map(|s| peer.user_at(s.tls_port(), chain));
            users.extend(found[0].clone());
            found
        });
        assert!(users.iter().any(|user| user.contains("good.example")));
    }
}

#[test]
fn a_client_without_the_key_of_its_certificate_is_refused() {
    let (files, maker) = (Certificates::make(), &mut Maker::default());
    let root = maker.authority(None, "");
    let (own, other) = (maker.leaf(Some(&root), ""), maker.leaf(Some(&root), ""));
    let chain = Chain::new("good", &[&own], &[&root]);
    for version in ["TLSv1.2", "TLSv1.3"] {
        let launch = Launch::eagledb().option("tls-protocols", version);
        let server = start(launch, &files, &[&chain]);
        let is_served = [&own, &other].map(|signer| {
            let key = PrivateKeyDer::Pkcs8(signer.key.private_key_to_pkcs8().unwrap().into());
            let key = rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
            let shown = CertifiedKey::new(vec![own.x509.to_der().unwrap().into()], key);
            let mut config = (*files.client_config(None)).clone();
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(shown));
            let client = Client::connect_tls_with(server.tls_port(), Arc::new(config));
            let reply = client.and_then(|mut client| {
                client.send(&["PING"])?;
                client.flush()?;
                client.receive()
            });
            reply.is_ok()
        });
        assert_eq!(is_served, [true, false], "{version}");
    }
}

#[test]
fn intermediates_are_sent_from_the_file_of_authorities() {
    let (files, maker) = (Certificates::make(), &mut Maker::default());
    let root = maker.authority(None, "");
    let upper = maker.authority(Some(&root), "");
    let lower = maker.authority(Some(&upper), "");
    let own = maker.leaf(Some(&lower), "");
    let whole = Chain::new("whole", &[&own, &lower, &upper], &[&root]);
    let alone = Chain::new("alone", &[&own], &[&root, &lower, &upper]);
    let with_identity = |kind, chain: &Chain| {
        let key = chain.key.private_key_to_pem_pkcs8().unwrap();
        fs::write(files.path("server.key"), key).unwrap();
        fs::write(files.path("server.crt"), pem(&chain.shown)).unwrap();
        let launch = Launch::of(kind).option("tls-replication", "yes");
        let launch = launch.option("repl-diskless-sync-delay", "0");
        start(launch, &files, &[chain])
    };
    // It knows only the root.
    let primary = with_identity(Kind::Redis, &whole);
    for kind in [Kind::Redis, Kind::EagleDb] {
        let server = with_identity(kind, &alone);
        let shown = ChainPeer::new(SslVersion::TLS1_3).shown_at(server.tls_port(), &whole);
        assert!(shown.starts_with(&whole.shown), "{kind:?}: {shown:?}");
        let port = primary.tls_port().to_string();
        let mut control = server.client();
        control.call(&["REPLICAOF", "127.0.0.1", &port]).assert_ok();
        wait_linked(&server);
    }
}

#[test]
fn the_log_names_an_authority_that_lacks_its_root() {
    let (files, maker) = (Certificates::make(), &mut Maker::default());
    let root = maker.authority(None, "subject=CN=root");
    let middle = maker.authority(Some(&root), "subject=CN=middle");
    let chain = Chain::new("rootless", &[&maker.leaf(Some(&middle), "")], &[&middle]);
    let log = start(Launch::eagledb(), &files, &[&chain]).log();
    let note = "the authority 'CN=middle', because its issuer 'CN=root' is not among";
    assert!(log.contains(note), "{log}");
}
