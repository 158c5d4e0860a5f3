//! The reasons for rejecting a peer's certificate.

use super::certificate::name_text;
use crate::context::Summary;
use crate::failure::{UNKNOWN_AUTHORITY, VERIFY_FAILED, WRONG_PURPOSE, date};
use openssl::error::ErrorStack;
use openssl::x509::X509StoreContextRef;
use rustls::{CertificateError, Error, OtherError};
use std::fmt;
use std::sync::Arc;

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
        f.write_str(VERIFY_FAILED)?;
        match self {
            Distrust::Damaged => f.write_str("the certificate is damaged"),
            Distrust::UnknownAuthority => f.write_str(UNKNOWN_AUTHORITY),
            Distrust::OutOfDate(summary) => write!(
                f,
                "the certificate of '{}' is valid only from {} to {}",
                summary.subject,
                date(summary.begins_at_s),
                date(summary.ends_at_s)
            ),
            Distrust::BadSignature => f.write_str("the peer's signature does not fit its key"),
            Distrust::Purpose => f.write_str(WRONG_PURPOSE),
            Distrust::Other(cause) => f.write_str(cause),
        }
    }
}

impl std::error::Error for Distrust {}

impl Distrust {
    /// Returns the reason why OpenSSL has rejected a certificate chain.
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

/// Converts the reason into an error of rustls. The chosen variant decides which TLS alert rustls sends to the peer.
impl From<Distrust> for Error {
    fn from(distrust: Distrust) -> Error {
        Error::InvalidCertificate(match distrust {
            Distrust::UnknownAuthority => CertificateError::UnknownIssuer,
            Distrust::Purpose => CertificateError::InvalidPurpose,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })
    }
}
