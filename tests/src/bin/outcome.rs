//! Reads the output of a failed `cargo test` from its input, for `tests/run.sh`.
//!
//! - `outcome repeat` prints the tests that may run once more, and fails if the failure is final.
//! - `outcome summary` prints each failure with its own message.
#![forbid(unsafe_code)]

use std::io::Read;
use std::process::ExitCode;

use eagledb_tests::outcome::Outcome;

fn main() -> ExitCode {
    let mut log = Vec::new();
    let mut input = std::io::stdin();
    input.read_to_end(&mut log).expect("the input is readable");
    let log = String::from_utf8_lossy(&log);
    let outcome = Outcome::read(&log);
    match std::env::args().nth(1).as_deref() {
        Some("repeat") => match outcome.to_repeat() {
            Some(names) => println!("{}", names.join("\n")),
            None => return ExitCode::FAILURE,
        },
        Some("summary") => print!("{}", outcome.summary()),
        _ => {
            eprintln!("usage: outcome repeat|summary <LOG");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
