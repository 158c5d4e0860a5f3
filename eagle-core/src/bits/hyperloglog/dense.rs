//! Dense registers: six bits each, the first one in the low bits of the first byte.

use super::{REGISTERS, Registers};
use crate::sync::six_bits;

const REGISTER_BITS: usize = 6;
const REGISTER_MAX: u16 = (1 << REGISTER_BITS) - 1;

/// Bytes of all registers.
pub(super) const BYTES: usize = REGISTERS * REGISTER_BITS / 8;

/// For a register: the byte in which it starts, the two bytes from there on, and the number of bits before it.
fn window(body: &[u8], register: usize) -> (usize, u16, usize) {
    let bit = REGISTER_BITS * register;
    let at = bit / 8;
    let high = body.get(at + 1).copied().unwrap_or(0);
    (at, u16::from_le_bytes([body[at], high]), bit % 8)
}

/// The value of a register.
pub(super) fn get(body: &[u8], register: usize) -> u8 {
    let (_, word, shift) = window(body, register);
    (word >> shift & REGISTER_MAX) as u8
}

/// Sets a register.
pub(super) fn set(body: &mut [u8], register: usize, value: u8) {
    let (at, word, shift) = window(body, register);
    let word = word & !(REGISTER_MAX << shift) | (u16::from(value) & REGISTER_MAX) << shift;
    let [low, high] = word.to_le_bytes();
    body[at] = low;
    // The last register ends at the end of its byte.
    if let Some(byte) = body.get_mut(at + 1) {
        *byte = high;
    }
}

/// Raises each of `registers` to the value of the same register in `body`.
pub(super) fn merge_into(body: &[u8], registers: &mut Registers) {
    if !six_bits::raise(registers.as_chunks_mut().0, body.as_chunks().0) {
        merge_by_fours(body, registers);
    }
}

/// Three bytes hold four registers.
fn merge_by_fours(body: &[u8], registers: &mut Registers) {
    let fours = registers.as_chunks_mut::<4>().0.iter_mut();
    for (four, &[a, b, c]) in fours.zip(body.as_chunks().0) {
        let values = [
            a & 63,
            (a >> 6 | b << 2) & 63,
            (b >> 4 | c << 4) & 63,
            c >> 2,
        ];
        for (register, value) in four.iter_mut().zip(values) {
            *register = value.max(*register);
        }
    }
}

/// Sets all registers.
pub(super) fn set_all(body: &mut [u8], registers: &Registers) {
    if !six_bits::pack(body.as_chunks_mut().0, registers.as_chunks().0) {
        set_by_fours(body, registers);
    }
}

fn set_by_fours(body: &mut [u8], registers: &Registers) {
    let threes = body.as_chunks_mut().0.iter_mut();
    for (three, &[a, b, c, d]) in threes.zip(registers.as_chunks().0) {
        *three = [
            a & 63 | b << 6,
            (b & 63) >> 2 | c << 4,
            (c & 63) >> 4 | d << 2,
        ];
    }
}

/// The byte in which a register starts.
pub(super) fn position(register: usize) -> usize {
    REGISTER_BITS * register / 8
}

/// Raises a register, given the bytes from its [`position`] on. Returns how many of them have changed; `None` if it
/// was not lower.
pub(super) fn raise_at(window: &mut [u8], register: usize, value: u8) -> Option<usize> {
    let shift = REGISTER_BITS * register % 8;
    let word = u16::from_le_bytes([window[0], window[1]]);
    if (word >> shift & REGISTER_MAX) as u8 >= value {
        return None;
    }
    let word = word & !(REGISTER_MAX << shift) | (u16::from(value) & REGISTER_MAX) << shift;
    window[..2].copy_from_slice(&word.to_le_bytes());
    Some((shift + REGISTER_BITS).div_ceil(8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registers_do_not_touch_each_other() {
        let mut body = vec![0; BYTES];
        let value = |at: usize| (at * 37 % 64) as u8;
        (0..REGISTERS).for_each(|at| set(&mut body, at, value(at)));
        assert!((0..REGISTERS).all(|at| get(&body, at) == value(at)));
        (0..REGISTERS)
            .rev()
            .for_each(|at| set(&mut body, at, 63 - value(at)));
        assert!((0..REGISTERS).all(|at| get(&body, at) == 63 - value(at)));
    }

    #[test]
    fn all_registers_are_merged_and_set_as_single_ones_are() {
        let byte = |at: usize| ((at * 2_654_435_761) >> 13) as u8;
        let body = Vec::from_iter((0..BYTES).map(byte));
        let before: Registers = std::array::from_fn(|at| byte(BYTES + at) % 70);
        for merge in [merge_into, merge_by_fours] {
            let mut merged = before;
            merge(&body, &mut merged);
            assert!((0..REGISTERS).all(|at| merged[at] == before[at].max(get(&body, at))));
        }
        for set_all in [set_all, set_by_fours] {
            let mut packed = body.clone();
            set_all(&mut packed, &before);
            assert!((0..REGISTERS).all(|at| get(&packed, at) == before[at] % 64));
        }
    }

    #[test]
    fn a_register_is_raised_in_its_own_bytes() {
        let mut body = vec![0; BYTES];
        for register in (0..REGISTERS).step_by(3).chain([REGISTERS - 1]) {
            let mut expected = body.clone();
            let value = (register * 31 % 63 + 1) as u8;
            let at = position(register);
            let mut window = [0; 2];
            let have = (body.len() - at).min(2);
            window[..have].copy_from_slice(&body[at..at + have]);
            let changed = raise_at(&mut window, register, value);
            if get(&body, register) >= value {
                assert_eq!(changed, None);
                continue;
            }
            set(&mut expected, register, value);
            let len = changed.unwrap();
            body[at..at + len].copy_from_slice(&window[..len]);
            assert!(body == expected, "register {register}");
            assert_eq!(raise_at(&mut window, register, value), None);
        }
    }
}
