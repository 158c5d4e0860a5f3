//! `math.random`: the same generator as `drand48`, so that a seed gives the same numbers everywhere.

use super::super::host;
use super::super::raise;
use super::super::stack::{Native, Result, Stack};
use std::cell::Cell;

pub(super) const FUNCTIONS: &[(&str, Native)] = &[
    ("random", |stack| stack.state().random.random(stack)),
    ("randomseed", |stack| stack.state().random.randomseed(stack)),
];

/// The generator of one interpreter.
pub(crate) struct Random(Cell<u64>);

const MASK: u64 = (1 << 48) - 1;
const NUMBER_MAX: u64 = i32::MAX as u64;

impl Random {
    /// A generator with a random seed.
    pub(crate) fn new() -> Random {
        Random(Cell::new(rand::random::<u64>() & MASK))
    }

    fn seed(&self, seed: i32) {
        self.0.set(u64::from(seed as u32) << 16 | 0x330e);
    }

    /// The next 31 random bits.
    fn next(&self) -> u64 {
        let state = self.0.get().wrapping_mul(0x5_deec_e66d).wrapping_add(0xb) & MASK;
        self.0.set(state);
        state >> 17
    }

    /// `math.random([[low,] high])`.
    fn random(&self, stack: &mut Stack<'_>) -> Result<usize> {
        if !host::is_set() {
            return Err(raise::text(
                stack,
                "math.random can only be called inside a script invocation",
            ));
        }
        let fraction = (self.next() % NUMBER_MAX) as f64 / NUMBER_MAX as f64;
        let number = match stack.arguments() {
            0 => fraction,
            1 => {
                let high = stack.integer(1)? as i32;
                if high < 1 {
                    return Err(stack.bad(1, "interval is empty"));
                }
                (fraction * f64::from(high)).floor() + 1.0
            }
            2 => {
                let (low, high) = (stack.integer(1)? as i32, stack.integer(2)? as i32);
                if low > high {
                    return Err(stack.bad(2, "interval is empty"));
                }
                let width = f64::from(high.wrapping_sub(low).wrapping_add(1));
                (fraction * width).floor() + f64::from(low)
            }
            _ => return Err(raise::text(stack, "wrong number of arguments")),
        };
        stack.return_number(number)
    }

    /// `math.randomseed(seed)`.
    fn randomseed(&self, stack: &mut Stack<'_>) -> Result<usize> {
        if !host::is_set() {
            return Err(raise::text(
                stack,
                "math.randomseed can only be called inside a script invocation",
            ));
        }
        self.seed(stack.integer(1)? as i32);
        Ok(0)
    }
}
