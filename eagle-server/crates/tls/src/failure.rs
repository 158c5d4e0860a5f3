//! Log messages that explain why a peer was rejected or a TLS connection failed.

use super::certificate::{Summary, name_text};
use openssl::error::ErrorStack;
use openssl::x509::X509StoreContextRef;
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
    /// The peer's certificate, or one in its chain, has expired or is not yet valid.
    OutOfDate(Summary),
    /// The peer has not shown that it has the key of its certificate.
    BadSignature,
    /// A server presents a certificate that is only for clients, or the other way round.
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
            Distrust::BadSignature => f.write_str("the peer's signature does not fit its key"),
            Distrust::Purpose => f.write_str("its key usage does not allow this side of TLS"),
            Distrust::Other(cause) => f.write_str(cause),
        }
    }
}

impl std::error::Error for Distrust {}

impl Distrust {
    /// Why OpenSSL has refused a chain.
    pub fn found_by(context: &X509StoreContextRef) -> Distrust {
        use openssl_sys::{
            X509_V_ERR_CERT_HAS_EXPIRED, X509_V_ERR_CERT_NOT_YET_VALID,
            X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT, X509_V_ERR_INVALID_PURPOSE,
            X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT,
            X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
            X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE,
        };
        let cause = context.error();
        let Some(certificate) = context.current_cert() else {
            return Distrust::Other(cause.to_string());
        };
        let subject = name_text(certificate.subject_name());
        match cause.as_raw() {
            X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
            | X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN
            | X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
            | X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE => Distrust::UnknownAuthority,
            X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT => Distrust::Other(format!(
                "the issuer of the authority '{subject}' is not among the authorities"
            )),
            X509_V_ERR_CERT_HAS_EXPIRED | X509_V_ERR_CERT_NOT_YET_VALID => {
                Distrust::OutOfDate(Summary::of(certificate))
            }
            X509_V_ERR_INVALID_PURPOSE if context.error_depth() == 0 => Distrust::Purpose,
            _ => Distrust::Other(format!("{cause}, in the certificate of '{subject}'")),
        }
    }
}

impl From<ErrorStack> for Distrust {
    fn from(error: ErrorStack) -> Distrust {
        Distrust::Other(error.to_string())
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

/// Converts a rustls error to an I/O error whose text names the likely cause.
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

/// Like `explained`, for an I/O error that may wrap a rustls error.
pub(super) fn explained_io(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => explained(inner),
        None => error,
    }
}
