//! `--check-system` and `--test-memory`: run the checks and print the results.

use super::diagnose;
use std::io::{self, Write};
use std::process::ExitCode;

/// Checks the machine for settings that harm a server.
pub fn check_system() -> ExitCode {
    let (report, is_good) = diagnose::system_report(&diagnose::check_system());
    print!("{report}");
    if is_good {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Tests `megabytes` of memory.
pub fn test_memory(megabytes: usize) -> ExitCode {
    const PASSES: u32 = 50;
    let tested = diagnose::test_memory(megabytes, PASSES, |pass| {
        print!("\rTested {megabytes} MB, pass {pass} of {PASSES}");
        // Progress is only for a human who watches, so errors do not matter.
        let _ = io::stdout().flush();
    });
    match tested {
        Ok(()) => {
            println!("\nYour memory passed this test.");
            ExitCode::SUCCESS
        }
        Err(error) => {
            println!("\n{error}");
            ExitCode::FAILURE
        }
    }
}
