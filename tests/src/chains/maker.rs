//! Makes a certificate from a description: changes to a good certificate, with ` & ` between them.
//!
//! | change | meaning |
//! |---|---|
//! | `keyUsage=critical,cRLSign` | an extension as in `openssl.cnf`, instead of one of that name; with `+` before it, besides |
//! | `-keyUsage` | no such extension |
//! | `version=1` | version 1, without extensions |
//! | `subject=O=Good/CN=alice` | the subject |
//! | `issuer=upper` | another spelling of the issuer's name: `printable`, `bmp`, `upper`, `spaces`, or the wrong one, `other` |
//! | `valid=past`, `valid=future` | not valid now |
//! | `key=P-384`, `digest=SHA1` | the kind of its key; the digest of its signature |
//! | `signature=wrong` | not signed by the issuer's key |

use std::collections::HashMap;
use std::time::UNIX_EPOCH;

use openssl::asn1::{Asn1Time, Asn1Type};
use openssl::bn::BigNum;
use openssl::conf::{Conf, ConfMethod};
use openssl::ec::{EcGroup, EcKey};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{Id, PKey, Private};
use openssl::pkey_ctx::PkeyCtx;
use openssl::x509::{X509, X509Extension, X509Name};

const DAY_S: i64 = 24 * 3600;

/// A certificate with its key.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub x509: X509,
    pub key: PKey<Private>,
    /// As the change `subject` gives it.
    pub subject: String,
}

/// Makes certificates.
#[derive(Debug, Default)]
pub struct Maker {
    serial: u32,
    /// Keys by their kind. Only P-256 is cheap enough to give each certificate its own.
    keys: HashMap<String, PKey<Private>>,
}

impl Maker {
    /// An authority with a name of its own. Without an issuer it is self-signed.
    pub fn authority(&mut self, issuer: Option<&Certificate>, changes: &str) -> Certificate {
        let good = format!(
            "subject=O=Good/CN=authority {} & basicConstraints=critical,CA:TRUE & keyUsage=keyCertSign,cRLSign",
            self.serial
        );
        self.make(issuer, None, &format!("{good} & {changes}"))
    }

    /// Another certificate for the name and the key of the authority `like`.
    pub fn twin(
        &mut self,
        like: &Certificate,
        issuer: Option<&Certificate>,
        changes: &str,
    ) -> Certificate {
        let subject = &like.subject;
        let description = format!("subject={subject} & basicConstraints=CA:TRUE & {changes}");
        self.make(issuer, Some(like.key.clone()), &description)
    }

    /// A peer's own certificate, for the user `alice`.
    pub fn leaf(&mut self, issuer: Option<&Certificate>, changes: &str) -> Certificate {
        let description =
            format!("subject=O=Good/CN=alice & basicConstraints=CA:FALSE & {changes}");
        self.make(issuer, None, &description)
    }

    fn make(
        &mut self,
        issuer: Option<&Certificate>,
        key: Option<PKey<Private>>,
        description: &str,
    ) -> Certificate {
        self.serial += 1;
        let made = self.build(issuer, key, description);
        made.unwrap_or_else(|error| panic!("{description}: {error}"))
    }

    #[expect(
        deprecated,
        reason = "only this function takes extensions in the notation of openssl.cnf"
    )]
    fn build(
        &mut self,
        issuer: Option<&Certificate>,
        key: Option<PKey<Private>>,
        description: &str,
    ) -> Result<Certificate, ErrorStack> {
        let mut changes: Vec<(&str, &str)> = Vec::new();
        for change in description.split(" & ").filter(|c| !c.is_empty()) {
            let (name, value) = change.split_once('=').unwrap_or((change, ""));
            changes.retain(|(earlier, _)| *earlier != name.trim_start_matches('-'));
            if !name.starts_with('-') {
                changes.push((name, value));
            }
        }
        let mut take = |name: &str, default: &'static str| {
            let at = changes.iter().position(|(given, _)| *given == name);
            at.map_or(default, |at| changes.remove(at).1)
        };
        let (subject, spelling) = (take("subject", ""), take("issuer", ""));
        let (version, valid) = (take("version", "3"), take("valid", "now"));
        let (kind, digest) = (take("key", "P-256"), take("digest", "SHA256"));
        let is_forged = take("signature", "") == "wrong";
        let key = key.map_or_else(|| self.key(kind), Ok)?;

        let mut builder = X509::builder()?;
        builder.set_version(if version == "1" { 0 } else { 2 })?;
        builder.set_serial_number(&*BigNum::from_u32(self.serial)?.to_asn1_integer()?)?;
        builder.set_subject_name(&*name(subject, "")?)?;
        let issuer_name = issuer.map_or(subject, |issuer| &issuer.subject);
        builder.set_issuer_name(&*name(issuer_name, spelling)?)?;
        builder.set_pubkey(&key)?;
        let now_s = UNIX_EPOCH.elapsed().expect("a clock").as_secs() as i64;
        let (first_day, last_day) = match valid {
            "past" => (-20, -10),
            "future" => (10, 20),
            _ => (-1, 365),
        };
        builder.set_not_before(&*Asn1Time::from_unix(now_s + first_day * DAY_S)?)?;
        builder.set_not_after(&*Asn1Time::from_unix(now_s + last_day * DAY_S)?)?;
        let conf = Conf::new(ConfMethod::default())?;
        for (name, value) in changes.into_iter().filter(|_| version != "1") {
            let context = builder.x509v3_context(issuer.map(|c| &*c.x509), Some(&conf));
            let name = name.trim_start_matches('+');
            let extension = X509Extension::new(Some(&conf), Some(&context), name, value)?;
            builder.append_extension(extension)?;
        }
        let signer = match is_forged {
            true => self.key("P-256")?,
            false => issuer.map_or(&key, |issuer| &issuer.key).clone(),
        };
        let digest = match signer.id() {
            Id::ED25519 | Id::ED448 => MessageDigest::null(),
            _ => MessageDigest::from_name(digest).expect("a digest"),
        };
        builder.sign(&signer, digest)?;
        Ok(Certificate {
            x509: builder.build(),
            key,
            subject: subject.to_owned(),
        })
    }

    fn key(&mut self, kind: &str) -> Result<PKey<Private>, ErrorStack> {
        if let Some(key) = self.keys.get(kind) {
            return Ok(key.clone());
        }
        let on_curve =
            |curve| PKey::from_ec_key(EcKey::generate(&*EcGroup::from_curve_name(curve)?)?);
        let rsa = |id, bits| {
            let mut context = PkeyCtx::new_id(id)?;
            context.keygen_init()?;
            context.set_rsa_keygen_bits(bits)?;
            context.keygen()
        };
        let key = match kind {
            "P-256" => return on_curve(Nid::X9_62_PRIME256V1),
            "P-384" => on_curve(Nid::SECP384R1),
            "P-521" => on_curve(Nid::SECP521R1),
            "Ed25519" => PKey::generate_ed25519(),
            "Ed448" => PKey::generate_ed448(),
            "RSA-1024" => rsa(Id::RSA, 1024),
            "RSA-2048" => rsa(Id::RSA, 2048),
            "RSA-PSS" => rsa(Id::RSA_PSS, 2048),
            _ => panic!("no kind of key: {kind}"),
        }?;
        self.keys.insert(kind.to_owned(), key.clone());
        Ok(key)
    }
}

/// A name like `O=Good/CN=alice`, in one of the spellings of the change `issuer`.
fn name(text: &str, spelling: &str) -> Result<X509Name, ErrorStack> {
    let mut name = X509Name::builder()?;
    for (field, value) in text.split('/').filter_map(|part| part.split_once('=')) {
        let (value, encoding) = match spelling {
            _ if field == "emailAddress" => (value.to_owned(), Asn1Type::IA5STRING),
            "printable" => (value.to_owned(), Asn1Type::PRINTABLESTRING),
            "bmp" => {
                let wide = value.chars().flat_map(|c| ['\0', c]);
                (wide.collect(), Asn1Type::BMPSTRING)
            }
            "upper" => (value.to_uppercase(), Asn1Type::UTF8STRING),
            "spaces" => (value.replace(' ', "  ") + " ", Asn1Type::UTF8STRING),
            "other" => (value.to_owned() + "x", Asn1Type::UTF8STRING),
            _ => (value.to_owned(), Asn1Type::UTF8STRING),
        };
        name.append_entry_by_text_with_type(field, &value, encoding)?;
    }
    Ok(name.build())
}

/// The change for a name constraint on the subject. `openssl.cnf` needs a section for that, so it is given as DER.
pub(super) fn directory_constraint(is_permitted: bool, subject: &str) -> String {
    let mut der = name(subject, "").and_then(|n| n.to_der()).expect("a name");
    // From the inside: directoryName, GeneralSubtree, permittedSubtrees or excludedSubtrees, NameConstraints.
    for tag in [0xa4, 0x30, if is_permitted { 0xa0 } else { 0xa1 }, 0x30] {
        der.splice(..0, [tag, der.len() as u8]);
    }
    format!("nameConstraints=critical,DER:{}", hex::encode(der))
}
