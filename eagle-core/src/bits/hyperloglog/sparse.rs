//! Sparse registers: run lengths, one after the other, that cover all registers.
//!
//! ```text
//!   00xxxxxx             x + 1 zeros
//!   01xxxxxx yyyyyyyy    xy + 1 zeros, high bits first
//!   1vvvvvxx             x + 1 registers of value v + 1
//! ```
//!
//! A change replaces one run by up to three, and then joins neighbours of the same value, but only near that place. So
//! the runs depend on the order of changes, and are the same as in Redis.

use super::{Corrupt, REGISTERS};
use std::ops::Range;

/// All registers zero.
pub(super) const EMPTY: [u8; 2] = [0x7f, 0xff];

const ZEROS_NARROW_MAX: usize = 64;
const VALUE_MAX: u8 = 32;
const VALUES_MAX: usize = 4;
/// How many runs are checked for neighbours to join, starting before the changed one.
const JOINED_MAX: usize = 5;

/// Adjacent registers with the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RegisterRun {
    /// In one byte.
    Zeros(usize),
    /// In two bytes.
    ManyZeros(usize),
    Values(u8, usize),
}

impl RegisterRun {
    /// Reads the run at the start of these bytes. If the second byte of a pair is missing, it counts as zero.
    fn read(bytes: &[u8]) -> Option<RegisterRun> {
        let first = *bytes.first()?;
        Some(match first >> 6 {
            0 => RegisterRun::Zeros(usize::from(first & 0x3f) + 1),
            1 => {
                let second = bytes.get(1).copied().unwrap_or(0);
                RegisterRun::ManyZeros((usize::from(first & 0x3f) << 8 | usize::from(second)) + 1)
            }
            _ => RegisterRun::Values((first >> 2 & 0x1f) + 1, usize::from(first & 3) + 1),
        })
    }

    /// A run of zeros in its shortest form.
    fn zeros(len: usize) -> RegisterRun {
        if len > ZEROS_NARROW_MAX {
            RegisterRun::ManyZeros(len)
        } else {
            RegisterRun::Zeros(len)
        }
    }

    fn bytes(self) -> usize {
        match self {
            RegisterRun::ManyZeros(_) => 2,
            _ => 1,
        }
    }

    fn len(self) -> usize {
        match self {
            RegisterRun::Zeros(len) | RegisterRun::ManyZeros(len) | RegisterRun::Values(_, len) => {
                len
            }
        }
    }

    fn value(self) -> u8 {
        match self {
            RegisterRun::Values(value, _) => value,
            _ => 0,
        }
    }

    fn with_len(self, len: usize) -> RegisterRun {
        match self {
            RegisterRun::Values(value, _) => RegisterRun::Values(value, len),
            _ => RegisterRun::zeros(len),
        }
    }

    fn write(self, out: &mut Vec<u8>) {
        match self {
            RegisterRun::Zeros(len) => out.push((len - 1) as u8),
            RegisterRun::ManyZeros(len) => {
                out.extend_from_slice(&(0x4000 | (len - 1) as u16).to_be_bytes())
            }
            RegisterRun::Values(value, len) => out.push(0x80 | (value - 1) << 2 | (len - 1) as u8),
        }
    }
}

/// Calls `visit` for each run that is not zero, with its registers and value. The runs must cover all registers.
pub(super) fn runs(body: &[u8], mut visit: impl FnMut(Range<usize>, u8)) -> Result<(), Corrupt> {
    let (mut at, mut register) = (0, 0);
    while let Some(run) = body.get(at..).and_then(RegisterRun::read) {
        let range = register..register + run.len();
        if range.end > REGISTERS {
            return Err(Corrupt);
        }
        register = range.end;
        at += run.bytes();
        if run.value() > 0 {
            visit(range, run.value());
        }
    }
    if register == REGISTERS {
        Ok(())
    } else {
        Err(Corrupt)
    }
}

/// The runs as text.
pub(super) fn describe(body: &[u8]) -> String {
    let (mut at, mut words) = (0, Vec::new());
    while let Some(run) = body.get(at..).and_then(RegisterRun::read) {
        words.push(match run {
            RegisterRun::Zeros(len) => format!("z:{len}"),
            RegisterRun::ManyZeros(len) => format!("Z:{len}"),
            RegisterRun::Values(value, len) => format!("v:{value},{len}"),
        });
        at += run.bytes();
    }
    words.join(" ")
}

/// The result of raising a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Raised {
    /// It was lower.
    Yes,
    /// It was not lower.
    No,
    /// The value is too large for a run, or the runs would take too many bytes. Nothing was changed.
    DoesNotFit,
}

/// Raises a register in the runs that start at `start` and may take `body_max` bytes.
pub(super) fn raise(
    bytes: &mut Vec<u8>,
    start: usize,
    register: usize,
    value: u8,
    body_max: usize,
) -> Result<Raised, Corrupt> {
    if value > VALUE_MAX {
        return Ok(Raised::DoesNotFit);
    }
    let (at, before, first) = seek(bytes, start, register).ok_or(Corrupt)?;
    let run = bytes.get(at..).and_then(RegisterRun::read).ok_or(Corrupt)?;
    if run.value() >= value {
        return Ok(Raised::No);
    }
    let mut runs = Vec::with_capacity(5);
    if register > first {
        run.with_len(register - first).write(&mut runs);
    }
    RegisterRun::Values(value, 1).write(&mut runs);
    let behind = first + run.len() - register - 1;
    if behind > 0 {
        run.with_len(behind).write(&mut runs);
    }
    let end = (at + run.bytes()).min(bytes.len());
    let body = bytes.len() - start + runs.len() - run.bytes();
    if runs.len() > run.bytes() && body > body_max {
        return Ok(Raised::DoesNotFit);
    }
    bytes.splice(at..end, runs);
    join(bytes, before);
    Ok(Raised::Yes)
}

/// The run that has a register: where it starts, where the previous one starts, and its first register.
///
/// Adding an element spends almost all its time here, so the runs are decoded only as far as necessary.
fn seek(bytes: &[u8], start: usize, register: usize) -> Option<(usize, usize, usize)> {
    let (mut at, mut before, mut first) = (start, start, 0);
    loop {
        let byte = *bytes.get(at)?;
        let (len, width) = match byte >> 6 {
            0 => (usize::from(byte) + 1, 1),
            1 => (RegisterRun::read(&bytes[at..])?.len(), 2),
            _ => (usize::from(byte & 3) + 1, 1),
        };
        if register < first + len {
            return Some((at, before, first));
        }
        before = at;
        at += width;
        first += len;
    }
}

/// Joins neighbouring runs of the same value, starting with the run at `at`.
fn join(bytes: &mut Vec<u8>, mut at: usize) {
    for _ in 0..JOINED_MAX {
        let Some(run) = bytes.get(at..).and_then(RegisterRun::read) else {
            return;
        };
        let next = at + run.bytes();
        if let (RegisterRun::Values(value, len), Some(RegisterRun::Values(other, more))) =
            (run, bytes.get(next..).and_then(RegisterRun::read))
            && value == other
            && len + more <= VALUES_MAX
        {
            let mut joined = Vec::with_capacity(1);
            RegisterRun::Values(value, len + more).write(&mut joined);
            bytes.splice(at..next + 1, joined);
        } else {
            at = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raised(changes: &[(usize, u8)]) -> String {
        let mut bytes = EMPTY.to_vec();
        for &(register, value) in changes {
            raise(&mut bytes, 0, register, value, 3000).unwrap();
        }
        describe(&bytes)
    }

    #[test]
    fn runs_are_split_and_joined() {
        assert_eq!(raised(&[(0, 3)]), "v:3,1 Z:16383");
        assert_eq!(raised(&[(16383, 32)]), "Z:16383 v:32,1");
        assert_eq!(raised(&[(10, 2), (12, 2)]), "z:10 v:2,1 z:1 v:2,1 Z:16371");
        assert_eq!(raised(&[(10, 2), (12, 2), (11, 2)]), "z:10 v:2,3 Z:16371");
        assert_eq!(
            raised(&[(10, 2), (11, 2), (12, 2), (11, 5)]),
            "z:10 v:2,1 v:5,1 v:2,1 Z:16371"
        );
        assert_eq!(
            raised(&[(0, 1), (1, 1), (2, 1), (3, 1), (4, 1)]),
            "v:1,4 v:1,1 Z:16379"
        );
        assert_eq!(raised(&[(7, 4), (7, 3), (7, 4)]), "z:7 v:4,1 Z:16376");
    }

    #[test]
    fn what_does_not_fit_changes_nothing() {
        let mut bytes = EMPTY.to_vec();
        assert_eq!(raise(&mut bytes, 0, 5, 33, 3000), Ok(Raised::DoesNotFit));
        assert_eq!(raise(&mut bytes, 0, 5, 1, 3), Ok(Raised::DoesNotFit));
        assert_eq!(bytes, EMPTY);
        assert_eq!(raise(&mut bytes, 0, 5, 1, 4), Ok(Raised::Yes));
        assert_eq!(
            raise(&mut bytes, 0, 5, 2, 0),
            Ok(Raised::Yes),
            "no longer than before"
        );
        assert_eq!(raise(&mut vec![0x00], 0, 5, 1, 9), Err(Corrupt));
    }
}
