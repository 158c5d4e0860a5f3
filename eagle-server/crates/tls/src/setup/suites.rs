//! Versions of TLS and cipher suites, chosen by the names that OpenSSL gives them.
//!
//! rustls has TLS 1.2 and 1.3, and only suites with forward secrecy and authenticated encryption. If a configuration
//! also names others, the supported ones are used and the rest are logged. A suite that was not chosen is never
//! enabled.

use eagle_base::config::topic::Tls;
use rustls::crypto::ring::cipher_suite::*;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

/// The suites of TLS 1.2 in OpenSSL's order: name, the groups that it is in besides [`GROUPS_OF_ALL`], suite.
static TLS12_SUITES: [(&str, &str, &SupportedCipherSuite); 6] = [
    (
        "ECDHE-ECDSA-AES256-GCM-SHA384",
        "ECDSA aECDSA AES AES256 AESGCM FIPS",
        &TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "ECDHE-RSA-AES256-GCM-SHA384",
        "aRSA AES AES256 AESGCM FIPS",
        &TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "ECDHE-ECDSA-CHACHA20-POLY1305",
        "ECDSA aECDSA CHACHA20",
        &TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "ECDHE-RSA-CHACHA20-POLY1305",
        "aRSA CHACHA20",
        &TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "ECDHE-ECDSA-AES128-GCM-SHA256",
        "ECDSA aECDSA AES AES128 AESGCM FIPS",
        &TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    ),
    (
        "ECDHE-RSA-AES128-GCM-SHA256",
        "aRSA AES AES128 AESGCM FIPS",
        &TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    ),
];

const GROUPS_OF_ALL: &str =
    "ALL DEFAULT HIGH TLSv1.2 ECDH ECDHE EECDH kECDHE kEECDH PROFILE=SYSTEM";

static TLS13_SUITES: [(&str, &SupportedCipherSuite); 3] = [
    ("TLS_AES_256_GCM_SHA384", &TLS13_AES_256_GCM_SHA384),
    (
        "TLS_CHACHA20_POLY1305_SHA256",
        &TLS13_CHACHA20_POLY1305_SHA256,
    ),
    ("TLS_AES_128_GCM_SHA256", &TLS13_AES_128_GCM_SHA256),
];

/// The TLS versions and cipher suites that connections may use.
#[derive(Default)]
pub(super) struct Offer {
    pub versions: Vec<&'static SupportedProtocolVersion>,
    /// The preferred one first.
    pub suites: Vec<SupportedCipherSuite>,
    /// Log messages about requested versions and suites that are not supported.
    pub notes: Vec<String>,
}

impl Offer {
    /// The offer that `tls-protocols`, `tls-ciphers` and `tls-ciphersuites` select.
    pub fn of(settings: &Tls) -> Result<Offer, String> {
        let mut offer = Offer::default();
        let (mut has_tls12, mut has_tls13, mut missing) = (false, false, Vec::new());
        for word in or(&settings.tls_protocols, "TLSv1.2 TLSv1.3").split_whitespace() {
            match word.to_ascii_lowercase().as_str() {
                "tlsv1" | "tlsv1.1" => missing.push(word),
                "tlsv1.2" => has_tls12 = true,
                "tlsv1.3" => has_tls13 = true,
                _ => {
                    return Err(format!(
                        "Invalid tls-protocols specified: '{}'. Use a combination of 'TLSv1.2' and 'TLSv1.3'.",
                        word.escape_debug()
                    ));
                }
            }
        }
        offer.note_missing("tls-protocols", &missing);
        if has_tls13 {
            let (suites, missing) = tls13_suites(&settings.tls_ciphersuites);
            offer.note_missing("tls-ciphersuites", &missing);
            offer.add(&TLS13, "TLS 1.3", suites);
        }
        if has_tls12 {
            let (chosen, missing) = tls12_suites(or(&settings.tls_ciphers, "DEFAULT"));
            offer.note_missing("tls-ciphers", &missing);
            let suites = chosen.into_iter().map(|at| *TLS12_SUITES[at].2);
            offer.add(&TLS12, "TLS 1.2", suites.collect());
        }
        if offer.versions.is_empty() {
            let notes = offer.notes.join("; ");
            return Err(format!(
                "Failed to configure protocols and ciphers: nothing is left to offer: {notes}"
            ));
        }
        Ok(offer)
    }

    fn add(
        &mut self,
        version: &'static SupportedProtocolVersion,
        name: &str,
        suites: Vec<SupportedCipherSuite>,
    ) {
        if suites.is_empty() {
            let note = format!("{name} is off, as none of its cipher suites is chosen");
            self.notes.push(note);
        } else {
            self.versions.push(version);
            self.suites.extend(suites);
        }
    }

    fn note_missing(&mut self, directive: &str, names: &[&str]) {
        if !names.is_empty() {
            let names = names.join(", ");
            let names = names.escape_debug();
            let note = format!("'{directive}' names what EagleDB does not offer: {names}");
            self.notes.push(note);
        }
    }
}

fn or<'a>(text: &'a str, default: &'a str) -> &'a str {
    match text.trim() {
        "" => default,
        text => text,
    }
}

fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split([':', ',', ' ', ';']).filter(|w| !w.is_empty())
}

/// The suites in a list of names, and the names that match no supported suite.
fn tls13_suites(list: &str) -> (Vec<SupportedCipherSuite>, Vec<&str>) {
    let (mut suites, mut missing) = (Vec::new(), Vec::new());
    if words(list).next().is_none() {
        suites.extend(TLS13_SUITES.iter().map(|(_, suite)| **suite));
    }
    for word in words(list) {
        match TLS13_SUITES.iter().find(|(name, _)| *name == word) {
            Some((_, suite)) if suites.contains(*suite) => {}
            Some((_, suite)) => suites.push(**suite),
            None => missing.push(word),
        }
    }
    (suites, missing)
}

/// Evaluates an OpenSSL cipher list. Returns indexes into [`TLS12_SUITES`], and the words that should add a suite but
/// match none.
///
/// A word is a name, or groups joined by `+`, and adds the suites that it matches. The prefix `-` removes them, `!`
/// removes them permanently, and `+` moves them to the end.
fn tls12_suites(list: &str) -> (Vec<usize>, Vec<&str>) {
    // The suites that may still be chosen, and whether each is. OpenSSL also keeps the order of removed suites.
    let mut all: Vec<(usize, bool)> = (0..TLS12_SUITES.len()).map(|at| (at, false)).collect();
    let mut missing = Vec::new();
    for word in words(list) {
        let (word, command) = word.split_once('@').unwrap_or((word, ""));
        let pattern = word.trim_start_matches(['!', '-', '+']);
        let mut take = |is_chosen: bool| -> Vec<usize> {
            let taken = all.extract_if(.., |s| s.1 == is_chosen && is_meant(s.0, pattern));
            taken.map(|(at, _)| at).collect()
        };
        match word.chars().next() {
            None => {}
            Some('!') => all.retain(|(at, _)| !is_meant(*at, pattern)),
            Some('-') => {
                let removed = take(true);
                all.splice(..0, removed.into_iter().map(|at| (at, false)));
            }
            Some(first) => {
                let moved = take(first == '+');
                all.extend(moved.into_iter().map(|at| (at, true)));
                if first != '+' && !(0..TLS12_SUITES.len()).any(|at| is_meant(at, pattern)) {
                    missing.push(word);
                }
            }
        }
        match command {
            // The security level applies to certificates. Levels up to 3 forbid none of these suites.
            "" | "SECLEVEL=0" | "SECLEVEL=1" | "SECLEVEL=2" | "SECLEVEL=3" => {}
            "STRENGTH" => all.sort_by_key(|&(at, is_chosen)| is_chosen && is_meant(at, "AES128")),
            _ => missing.push(command),
        }
    }
    let chosen = all.into_iter().filter(|(_, is_chosen)| *is_chosen);
    (chosen.map(|(at, _)| at).collect(), missing)
}

fn is_meant(at: usize, pattern: &str) -> bool {
    let (name, groups, _) = TLS12_SUITES[at];
    let names = || groups.split(' ').chain(GROUPS_OF_ALL.split(' '));
    let is_in = |part: &str| part == name || names().any(|group| group == part);
    pattern.split('+').all(is_in)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::select;

    fn chosen(list: &str) -> Vec<&'static str> {
        let places = tls12_suites(list).0.into_iter();
        places.map(|at| TLS12_SUITES[at].0).collect()
    }

    /// Those of our suites that OpenSSL chooses, in its order.
    fn chosen_by_openssl(list: &str) -> Vec<String> {
        let mut openssl = std::process::Command::new("openssl");
        let output = openssl.args(["ciphers", "--", list]).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let is_ours = |name: &&str| TLS12_SUITES.iter().any(|suite| suite.0 == *name);
        text.trim()
            .split(':')
            .filter(is_ours)
            .map(str::to_owned)
            .collect()
    }

    fn word() -> impl Strategy<Value = String> {
        const PATTERNS: &str = "ALL HIGH MEDIUM ECDHE EECDH+AESGCM EECDH+aRSA+AES256 ECDSA aRSA RSA AES128 CHACHA20 \
            SHA256 SHA384 aNULL TLSv1.2 kEDH AES256-SHA ECDHE-RSA-AES128-GCM-SHA256 ECDHE-ECDSA-CHACHA20-POLY1305";
        let patterns: Vec<&str> = PATTERNS.split(' ').collect();
        let word = (select(&["", "", "", "!", "-", "+"][..]), select(patterns));
        prop_oneof![9 => word.prop_map(|(sign, pattern)| [sign, pattern].concat()), 1 => Just("@STRENGTH".to_owned())]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(100))]

        #[test]
        fn cipher_lists_mean_what_they_mean_to_openssl(words in proptest::collection::vec(word(), 1..7)) {
            let list = words.join(":");
            prop_assert_eq!(chosen(&list), chosen_by_openssl(&list), "{}", list);
        }
    }

    #[test]
    fn only_chosen_suites_are_sorted_by_strength() {
        let list = "aRSA:-ECDHE-RSA-AES128-GCM-SHA256:@STRENGTH:ECDHE";
        assert_eq!(chosen(list), chosen_by_openssl(list));
    }

    #[test]
    fn what_is_not_offered_is_named_and_nothing_takes_its_place() {
        let mut settings = Tls {
            tls_ciphers: "AES256-SHA:!MD5:kEDH".to_owned(),
            tls_ciphersuites: "TLS_AES_128_CCM_SHA256:TLS_AES_128_GCM_SHA256".to_owned(),
            ..Tls::default()
        };
        let offer = Offer::of(&settings).unwrap();
        assert_eq!(offer.suites, [TLS13_AES_128_GCM_SHA256]);
        assert_eq!(
            offer.notes,
            [
                "'tls-ciphersuites' names what EagleDB does not offer: TLS_AES_128_CCM_SHA256",
                "'tls-ciphers' names what EagleDB does not offer: AES256-SHA, kEDH",
                "TLS 1.2 is off, as none of its cipher suites is chosen"
            ]
        );
        for protocols in ["TLSv1.2", "TLSv1 TLSv1.1", "SSLv3"] {
            protocols.clone_into(&mut settings.tls_protocols);
            assert!(Offer::of(&settings).is_err(), "{protocols}");
        }
        assert_eq!(
            chosen("DEFAULT:-AES128-SHA256"),
            chosen_by_openssl("DEFAULT")
        );
    }
}
