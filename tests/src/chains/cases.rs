//! The chains: each way in which a certificate can differ from a good one, at each place in a chain.

use super::Chain;
use super::maker::{Maker, directory_constraint};

/// The names in the certificates that are to be names of users too.
pub const USERS: [&str; 5] = [
    "alice",
    "db.good.example",
    "db.evil.example",
    "spiffe://good.example/db",
    "spiffe://evil.example/db",
];

/// Changes for any certificate of a chain.
const OF_ANY: &[&str] = &[
    "",
    "version=1",
    "valid=past",
    "valid=future",
    "signature=wrong",
    "issuer=printable",
    "issuer=bmp",
    "issuer=upper",
    "issuer=spaces",
    "issuer=other",
    "digest=SHA1",
    "digest=SHA224",
    "digest=SHA512",
    "key=P-384",
    "key=P-521",
    "key=Ed25519",
    "key=Ed448",
    "key=RSA-1024",
    "key=RSA-2048",
    "key=RSA-PSS",
    "-basicConstraints",
    "+basicConstraints=CA:TRUE",
    "basicConstraints=DER:05:00",
    "keyUsage=digitalSignature",
    "keyUsage=critical,keyCertSign",
    "extendedKeyUsage=serverAuth",
    "extendedKeyUsage=clientAuth",
    "extendedKeyUsage=critical,serverAuth,clientAuth",
    "extendedKeyUsage=emailProtection",
    "extendedKeyUsage=anyExtendedKeyUsage",
    "extendedKeyUsage=msSGC",
    "nsCertType=client",
    "nsCertType=server",
    "1.2.3.4=DER:05:00",
    "1.2.3.4=critical,DER:05:00",
    "subjectKeyIdentifier=critical,hash",
    "authorityInfoAccess=critical,OCSP;URI:http://ocsp.example",
    "crlDistributionPoints=critical,URI:http://crl.example",
    "certificatePolicies=critical,1.2.3.4",
    "policyConstraints=critical,requireExplicitPolicy:0",
    "inhibitAnyPolicy=critical,0",
];

/// Changes for authorities.
const OF_AUTHORITIES: &[&str] = &[
    "basicConstraints=CA:FALSE",
    "basicConstraints=CA:TRUE,pathlen:0",
    "basicConstraints=CA:TRUE,pathlen:1",
    "-keyUsage",
    "keyUsage=critical,cRLSign",
    "-basicConstraints & -keyUsage",
    "-basicConstraints & -keyUsage & nsCertType=sslCA",
    "-basicConstraints & -keyUsage & nsCertType=emailCA",
    "policyMappings=critical,1.2.3.4:1.2.3.5",
];

/// Changes for a peer's own certificate.
const OF_LEAVES: &[&str] = &[
    "basicConstraints=CA:TRUE",
    "basicConstraints=CA:FALSE,pathlen:1",
    "keyUsage=keyAgreement",
    "keyUsage=keyEncipherment",
    "nsCertType=email",
    "subject=O=Good",
    "subject=CN=nobody",
    "subject=CN=alice/CN=db.good.example",
    "subject=CN=nobody/CN=alice",
    "subject=CN=alice\0.evil.example",
    "subject= & subjectAltName=critical,DNS:db.good.example",
    "subjectAltName=URI:urn:nobody,URI:spiffe://good.example/db",
    "authorityKeyIdentifier=issuer:always",
    "proxyCertInfo=critical,language:id-ppl-anyLanguage",
];

/// Name constraints, each with names that it bears on.
fn constraints() -> Vec<(String, &'static [&'static str])> {
    const HOSTS: &[&str] = &[
        "subject=CN=db.good.example",
        "subject=CN=db.evil.example",
        "subject=CN=db.evil.example & version=1",
        "subjectAltName=DNS:db.good.example",
        "subjectAltName=DNS:db.good.example,DNS:db.evil.example",
        "subject=CN=db.evil.example & subjectAltName=DNS:db.good.example",
        "subject=CN=db.evil.example & subjectAltName=IP:10.0.0.1",
    ];
    const MAILBOXES: &[&str] = &[
        "subject=CN=alice/emailAddress=a@good.example",
        "subject=CN=alice/emailAddress=a@evil.example",
        "subjectAltName=email:a@good.example",
        "subjectAltName=email:a@evil.example",
    ];
    const URIS: &[&str] = &[
        "subjectAltName=URI:spiffe://good.example/db",
        "subjectAltName=URI:spiffe://evil.example/db",
        "subjectAltName=URI:urn:nobody",
    ];
    const ADDRESSES: &[&str] = &["subjectAltName=IP:10.0.0.1", "subjectAltName=IP:11.0.0.1"];
    const SUBJECTS: &[&str] = &["", "subject=O=Evil/CN=alice", "version=1"];
    let written = [
        ("permitted;DNS:good.example", HOSTS),
        ("excluded;DNS:evil.example", HOSTS),
        ("permitted;email:good.example", MAILBOXES),
        ("excluded;email:a@evil.example", MAILBOXES),
        ("permitted;URI:good.example", URIS),
        ("excluded;URI:evil.example", URIS),
        ("permitted;IP:10.0.0.0/255.0.0.0", ADDRESSES),
    ];
    let written = written.map(|(text, names)| (format!("nameConstraints=critical,{text}"), names));
    let mut all = Vec::from(written);
    all.push((directory_constraint(true, "O=Good"), SUBJECTS));
    all.push((directory_constraint(false, "O=Evil"), SUBJECTS));
    all
}

/// Which authority of a chain is changed, and where the server gets the intermediate from.
#[derive(Clone, Copy, Debug)]
enum Place {
    OnlyRoot,
    SentIntermediate,
    RootAboveTrusted,
    TrustedIntermediate,
    RootAboveSent,
}

const PLACES: [Place; 5] = [
    Place::OnlyRoot,
    Place::SentIntermediate,
    Place::RootAboveTrusted,
    Place::TrustedIntermediate,
    Place::RootAboveSent,
];

/// Makes the chains. `wants_all` takes five places instead of three, and three forms of the peer's certificate.
pub fn generate(wants_all: bool) -> Vec<Chain> {
    let maker = &mut Maker::default();
    let (places, forms): (&[Place], &[&str]) = match wants_all {
        true => (&PLACES, &["", "version=1", "basicConstraints=CA:TRUE"]),
        false => (&PLACES[..3], &[""]),
    };
    let mut chains = Vec::new();
    for leaf in OF_ANY.iter().chain(OF_LEAVES) {
        chains.extend(at(maker, Place::OnlyRoot, "", &[*leaf]));
    }
    for place in places {
        for authority in OF_ANY[1..].iter().chain(OF_AUTHORITIES) {
            chains.extend(at(maker, *place, authority, forms));
        }
        for (constraint, names) in constraints() {
            chains.extend(at(maker, *place, &constraint, names));
        }
    }
    chains.extend(arrangements(maker));
    chains.extend(several_ways(maker));
    chains
}

/// A chain for each of `leaves`, below authorities of which one has these changes.
fn at(maker: &mut Maker, place: Place, changes: &str, leaves: &[&str]) -> Vec<Chain> {
    let (of_root, of_middle) = match place {
        Place::OnlyRoot => (changes, None),
        Place::RootAboveSent | Place::RootAboveTrusted => (changes, Some("")),
        Place::SentIntermediate | Place::TrustedIntermediate => ("", Some(changes)),
    };
    let root = maker.authority(None, of_root);
    let middle = of_middle.map(|changes| maker.authority(Some(&root), changes));
    let chains = leaves.iter().map(|of_leaf| {
        let leaf = maker.leaf(middle.as_ref().or(Some(&root)), of_leaf);
        let (mut shown, mut trusted) = (vec![&leaf], vec![&root]);
        match place {
            Place::SentIntermediate | Place::RootAboveSent => shown.extend(&middle),
            _ => trusted.extend(&middle),
        }
        let name = format!("{place:?} [{changes}] leaf [{of_leaf}]");
        Chain::new(&name, &shown, &trusted)
    });
    chains.collect()
}

/// Good certificates, of which some are missing, repeated or out of order. 0 is the peer's own, and the last is the root.
fn arrangements(maker: &mut Maker) -> Vec<Chain> {
    const LONG: &[usize] = &[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12];
    let all: [(usize, &[usize], &[usize]); 15] = [
        (2, &[0], &[2]),
        (2, &[0], &[1]),
        (2, &[0], &[0]),
        (2, &[0, 1], &[1]),
        (2, &[0, 1, 2], &[1]),
        (2, &[0, 1, 2], &[]),
        (2, &[0, 1, 2], &[2]),
        (2, &[0, 2, 1], &[2]),
        (2, &[0, 0, 1, 1], &[1, 2]),
        (3, &[0, 2, 1], &[3]),
        (3, &[0, 1], &[2, 3]),
        (3, &[0, 2], &[1, 3]),
        (13, LONG, &[13]),
        (0, &[0], &[0]),
        (0, &[0], &[]),
    ];
    let chains = all.map(|(authorities, shown, trusted)| {
        let mut line = Vec::new();
        for _ in 0..authorities {
            line.push(maker.authority(line.last(), ""));
        }
        let own_name = format!("subject=O=Alone {}/CN=alice", trusted.len());
        line.push(maker.leaf(line.last(), if authorities == 0 { &own_name } else { "" }));
        line.reverse();
        let name = format!("of 0 to {authorities}: {shown:?} shown, {trusted:?} trusted");
        let pick = |places: &[usize]| places.iter().map(|at| &line[*at]).collect::<Vec<_>>();
        Chain::new(&name, &pick(shown), &pick(trusted))
    });
    chains.into()
}

/// Authorities that have two certificates, and authorities that share a name.
fn several_ways(maker: &mut Maker) -> Vec<Chain> {
    let mut chains = Vec::new();
    for changes in ["valid=past", "valid=future", "extendedKeyUsage=codeSigning"] {
        let root = maker.authority(None, "");
        let middle = maker.authority(Some(&root), "");
        let leaf = maker.leaf(Some(&middle), "");
        let other = maker.twin(&middle, Some(&root), changes);
        let name = format!("a second intermediate [{changes}]");
        chains.push(Chain::new(&name, &[&leaf, &other, &middle], &[&root]));

        let root = maker.authority(None, "");
        let (other, leaf) = (
            maker.twin(&root, None, changes),
            maker.leaf(Some(&root), ""),
        );
        let name = format!("a second root [{changes}]");
        chains.push(Chain::new(&name, &[&leaf], &[&other, &root]));
    }
    for (changes, is_new_trusted) in [("", false), ("valid=past", false), ("valid=past", true)] {
        let (old, new) = (maker.authority(None, changes), maker.authority(None, ""));
        let (cross, leaf) = (maker.twin(&new, Some(&old), ""), maker.leaf(Some(&new), ""));
        let name =
            format!("cross-signed by a root [{changes}], own root trusted: {is_new_trusted}");
        let trusted = [&old, &new];
        let trusted = &trusted[..1 + usize::from(is_new_trusted)];
        chains.push(Chain::new(&name, &[&leaf, &cross], trusted));
    }
    for changes in ["", "authorityKeyIdentifier=keyid:always"] {
        let old = maker.authority(None, "subjectKeyIdentifier=hash");
        let same_name = format!("subjectKeyIdentifier=hash & subject={}", old.subject);
        let new = maker.authority(None, &same_name);
        let leaf = maker.leaf(Some(&new), changes);
        let name = format!("two roots of one name, leaf [{changes}]");
        chains.push(Chain::new(&name, &[&leaf], &[&old, &new]));
    }
    chains
}
