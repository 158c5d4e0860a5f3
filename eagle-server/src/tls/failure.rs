//! Why a peer was refused, or a connection has failed, in words for the log.

use super::certificate::Summary;
use super::key::SUPPORTED;
use rustls::{
    AlertDescription, CertificateError, Error, InvalidMessage, OtherError, PeerIncompatible,
};
use std::sync::Arc;
use std::{fmt, io};

/// Why a peer's certificate is not trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Distrust {
    Damaged,
    UnknownAuthority,
    /// The certificate itself or one in its chain.
    OutOfDate(Summary),
    BadSignature,
    /// A key or a signature is of a kind that cannot be verified.
    Algorithm,
    /// It is for clients and a server shows it, or the other way round.
    Purpose,
    Other(String),
}

impl fmt::Display for Distrust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("certificate verify failed: ")?;
        match self {
            Distrust::Damaged => f.write_str("the certificate is damaged"),
            Distrust::UnknownAuthority => f.write_str("no trusted authority has issued it"),
            Distrust::OutOfDate(summary) => write!(
                f,
                "the certificate of '{}' is valid only from {} to {}",
                summary.subject,
                date(summary.begins_at_s),
                date(summary.ends_at_s)
            ),
            Distrust::BadSignature => {
                write!(f, "a signature is wrong, or its key is weak; {SUPPORTED}")
            }
            Distrust::Algorithm => write!(
                f,
                "it is signed with SHA-1 or another unsupported algorithm; {SUPPORTED}, with SHA-256 or SHA-384, and \
                 RSA also with SHA-512"
            ),
            Distrust::Purpose => f.write_str("its key usage does not allow this side of TLS"),
            Distrust::Other(cause) => f.write_str(cause),
        }
    }
}

impl std::error::Error for Distrust {}

impl From<webpki::Error> for Distrust {
    fn from(error: webpki::Error) -> Distrust {
        use webpki::Error::*;
        match error {
            UnknownIssuer => Distrust::UnknownAuthority,
            BadDer | BadDerTime | TrailingData(_) => Distrust::Damaged,
            InvalidSignatureForPublicKey => Distrust::BadSignature,
            UnsupportedSignatureAlgorithmContext(_)
            | UnsupportedSignatureAlgorithmForPublicKeyContext(_) => Distrust::Algorithm,
            RequiredEkuNotFoundContext(_) => Distrust::Purpose,
            EndEntityUsedAsCa | UnsupportedCertVersion => Distrust::Other(
                "an issuer in its chain is not marked as an authority (CA:TRUE)".to_owned(),
            ),
            other => Distrust::Other(format!("{other:?}")),
        }
    }
}

/// The variant decides which alert the peer is sent.
impl From<Distrust> for Error {
    fn from(distrust: Distrust) -> Error {
        Error::InvalidCertificate(match distrust {
            Distrust::UnknownAuthority => CertificateError::UnknownIssuer,
            Distrust::Purpose => CertificateError::InvalidPurpose,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })
    }
}

/// A time in Unix seconds, for people.
pub(super) fn date(at_s: i64) -> String {
    let time = chrono::DateTime::from_timestamp(at_s, 0).unwrap_or_default();
    time.format("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// An error of rustls, with a text that says what to look at.
pub(crate) fn explained(error: &Error) -> io::Error {
    let text = match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            Distrust::UnknownAuthority.to_string()
        }
        Error::InvalidCertificate(CertificateError::InvalidPurpose) => {
            Distrust::Purpose.to_string()
        }
        Error::InvalidCertificate(CertificateError::Other(cause)) => cause.to_string(),
        Error::NoCertificatesPresented => "the peer did not show a certificate".to_owned(),
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => "the peer does not speak TLS".to_owned(),
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired
            | PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
        ) => "the peer offers no version of TLS that is enabled here".to_owned(),
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "the peer offers no cipher suite that is enabled here and fits the key".to_owned()
        }
        Error::AlertReceived(
            alert @ (AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate),
        ) => format!("the peer does not accept our certificate ({alert:?})"),
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the peer requires a certificate".to_owned()
        }
        Error::General(cause) => cause.clone(),
        other => other.to_string(),
    };
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// The same for an error of a stream, which may have one of rustls inside.
pub(super) fn explained_io(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => explained(inner),
        None => error,
    }
}
