//! A client of the TLS port that spoils its greeting, its certificates or its records, or sends records of any type.
//!
//! The first three bytes choose which of these, the cipher suite, and the pieces in which bytes arrive. The records are
//! well encrypted where that is needed to reach the code behind the cipher.
#![no_main]

use eagle_base::config::{Config, Live};
use eagle_tls::{Accepted, Acceptor, Handshake, LiveTls, Records};
use eagle_tls::{Issued, Purpose};
use libfuzzer_sys::fuzz_target;

#[path = "../../crates/tls/src/port/trial.rs"]
mod trial;

fuzz_target!(|input: &[u8]| trial::misbehave(input));
