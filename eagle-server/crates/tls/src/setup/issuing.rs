//! Makes certificates with new P-256 keys, for a local cluster and for tests.

use chrono::{Days, Utc};
use openssl::asn1::Asn1Time;
use openssl::bn::{BigNum, MsbOption};
use openssl::ec::{EcGroup, EcKey};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::x509::extension::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAlternativeName,
    SubjectKeyIdentifier,
};
use openssl::x509::{X509, X509Builder, X509Extension, X509Name};
use zeroize::Zeroizing;

const VALID_DAYS: u32 = 3650;
/// X.509 counts its versions from 0.
const VERSION_3: i32 = 2;
const SERIAL_BITS: i32 = 127;

/// The use of a certificate.
#[derive(Clone, Copy)]
pub enum Purpose {
    /// Signs certificates, with at most `depth` further authorities below it.
    Authority {
        depth: u32,
    },
    /// A server on the loopback interface, which is also the client of other nodes.
    LocalNode,
    Client,
}

/// A certificate with its private key.
pub struct Issued {
    pub certificate: X509,
    pub key: PKey<Private>,
}

impl Issued {
    /// A certificate with the common name `name`, valid from yesterday on. Without an issuer it is self-signed.
    pub fn new(
        name: &str,
        purpose: Purpose,
        issuer: Option<&Issued>,
    ) -> Result<Issued, ErrorStack> {
        let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?;
        let key = PKey::from_ec_key(EcKey::generate(&curve)?)?;
        let mut subject = X509Name::builder()?;
        subject.append_entry_by_nid(Nid::COMMONNAME, name)?;
        let subject = subject.build();
        let mut serial = BigNum::new()?;
        serial.rand(SERIAL_BITS, MsbOption::ONE, false)?;
        let yesterday = Utc::now() - Days::new(1);
        let above = issuer.map(|issuer| &*issuer.certificate);

        let mut draft = X509::builder()?;
        draft.set_version(VERSION_3)?;
        draft.set_serial_number(&*serial.to_asn1_integer()?)?;
        draft.set_subject_name(&subject)?;
        draft.set_issuer_name(above.map_or(&subject, |above| above.subject_name()))?;
        draft.set_not_before(&*Asn1Time::from_unix(yesterday.timestamp())?)?;
        draft.set_not_after(&*Asn1Time::days_from_now(VALID_DAYS)?)?;
        draft.set_pubkey(&key)?;
        let mut extensions = purpose.extensions(&draft)?;
        // Strict verifiers, such as that of Python 3.13, require both identifiers.
        let context = draft.x509v3_context(above, None);
        extensions.push(SubjectKeyIdentifier::new().build(&context)?);
        if above.is_some() {
            extensions.push(AuthorityKeyIdentifier::new().keyid(true).build(&context)?);
        }
        for extension in extensions {
            draft.append_extension(extension)?;
        }
        draft.sign(
            issuer.map_or(&key, |issuer| &issuer.key),
            MessageDigest::sha256(),
        )?;
        let certificate = draft.build();
        Ok(Issued { certificate, key })
    }

    /// The content of a key file: PKCS#8 in PEM, without a pass phrase.
    pub fn key_pem(&self) -> Result<Zeroizing<Vec<u8>>, ErrorStack> {
        self.key.private_key_to_pem_pkcs8().map(Zeroizing::new)
    }
}

impl Purpose {
    fn extensions(self, draft: &X509Builder) -> Result<Vec<X509Extension>, ErrorStack> {
        let mut constraints = BasicConstraints::new();
        let mut usage = KeyUsage::new();
        let mut extensions = Vec::new();
        match self {
            Purpose::Authority { depth } => {
                constraints.ca().pathlen(depth);
                usage.key_cert_sign().crl_sign();
            }
            Purpose::LocalNode => {
                let mut hosts = SubjectAlternativeName::new();
                hosts.dns("localhost").ip("127.0.0.1").ip("::1");
                extensions.push(hosts.build(&draft.x509v3_context(None, None))?);
                extensions.push(
                    ExtendedKeyUsage::new()
                        .server_auth()
                        .client_auth()
                        .build()?,
                );
            }
            Purpose::Client => extensions.push(ExtendedKeyUsage::new().client_auth().build()?),
        }
        extensions.push(constraints.critical().build()?);
        extensions.push(usage.critical().digital_signature().build()?);
        Ok(extensions)
    }
}
