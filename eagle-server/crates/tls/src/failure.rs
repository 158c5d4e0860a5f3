//! Log messages that explain why a peer was rejected or a TLS connection failed.

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};
use std::io;

pub(super) const VERIFY_FAILED: &str = "certificate verify failed: ";
pub(super) const UNKNOWN_AUTHORITY: &str = "no trusted authority has issued it";
pub(super) const WRONG_PURPOSE: &str = "its key usage does not allow this side of TLS";

/// A time in Unix seconds, for people.
pub(super) fn date(at_s: i64) -> String {
    let time = chrono::DateTime::from_timestamp(at_s, 0).unwrap_or_default();
    time.format("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// Converts a rustls error to an I/O error whose text names the likely cause.
pub fn explained(error: &Error) -> io::Error {
    let text = match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            [VERIFY_FAILED, UNKNOWN_AUTHORITY].concat()
        }
        Error::InvalidCertificate(CertificateError::InvalidPurpose) => {
            [VERIFY_FAILED, WRONG_PURPOSE].concat()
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
