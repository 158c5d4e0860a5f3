//! Reads, makes and verifies certificates, and builds contexts. Only this folder uses OpenSSL.

mod authorities;
mod certificate;
mod distrust;
mod issuing;
mod key;
mod load;
mod pem;
mod resumption;
mod signature;
mod suites;
mod verify;

pub(crate) use certificate::{check_dates, names};
pub use issuing::{Issued, Purpose};
