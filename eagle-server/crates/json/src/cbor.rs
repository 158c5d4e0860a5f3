//! Reads the CBOR in which Redis 8.8 saves a document. Arrays of numbers have the little-endian tags of RFC 8746.

use crate::number::{Width, write_float};
use crate::parse::{self, Parsed};
use crate::value::{self, ARRAY, FALSE, NULL, OBJECT, TRUE, UNSIGNED, Value};

impl Parsed {
    /// Decodes a document; `None` if the bytes are not one.
    pub fn cbor(mut input: &[u8]) -> Option<Parsed> {
        let mut parsed = Parsed {
            bytes: Vec::new(),
            depth: 0,
        };
        item(&mut input, &mut parsed, 0)?;
        (input.is_empty() && parsed.depth <= crate::DEPTH_MAX).then_some(parsed)
    }
}

/// Takes the major type, the additional information and the argument of an item.
fn head(input: &mut &[u8]) -> Option<(u8, u8, u64)> {
    let first = *input.split_off_first()?;
    let argument = match first & 31 {
        small @ 0..24 => small.into(),
        size @ 24..28 => input
            .split_off(..1 << (size - 24))?
            .iter()
            .fold(0, |number, byte| number << 8 | u64::from(*byte)),
        _ => return None,
    };
    Some((first >> 5, first & 31, argument))
}

fn item(input: &mut &[u8], parsed: &mut Parsed, depth: usize) -> Option<()> {
    let out = &mut parsed.bytes;
    match head(input)? {
        (0, _, number) => unsigned(out, number),
        (1, _, number) => value::write_integer(out, !i64::try_from(number).ok()?),
        (3, _, len) => value::string(input.split_off(..len as usize)?).write(out),
        (major @ (4 | 5), _, count) if depth < crate::DEPTH_MAX => {
            let start = parse::begin(out);
            parsed.depth = parsed.depth.max(depth + 1);
            for _ in 0..count {
                if major == 5 {
                    input.first().filter(|first| **first >> 5 == 3)?;
                    item(input, parsed, depth + 1)?;
                }
                item(input, parsed, depth + 1)?;
            }
            parse::end(
                &mut parsed.bytes,
                start,
                if major == 4 { ARRAY } else { OBJECT },
                count as usize,
            );
        }
        (6, _, tag) => {
            let (_, _, len) = head(input).filter(|head| head.0 == 2)?;
            parsed.depth = parsed.depth.max(depth + 1);
            typed(out, tag, input.split_off(..len as usize)?)?;
        }
        (7, 20, _) => out.push(FALSE),
        (7, 21, _) => out.push(TRUE),
        (7, 22, _) => out.push(NULL),
        (7, 25, bits) => float(out, half(bits), Width::Double)?,
        (7, 26, bits) => float(out, f32::from_bits(bits as u32).into(), Width::Double)?,
        (7, 27, bits) => float(out, f64::from_bits(bits), Width::Double)?,
        _ => return None,
    }
    Some(())
}

fn typed(out: &mut Vec<u8>, tag: u64, bytes: &[u8]) -> Option<()> {
    const BRAIN: u64 = 0x10000;
    let size = match tag {
        64 | 72 => 1,
        69 | 77 | 84 | BRAIN => 2,
        70 | 78 | 85 => 4,
        71 | 79 | 86 => 8,
        _ => return None,
    };
    let (start, unused) = (parse::begin(out), 64 - 8 * size);
    for element in bytes
        .len()
        .is_multiple_of(size)
        .then(|| bytes.chunks(size))?
    {
        let bits = element
            .iter()
            .rev()
            .fold(0, |number, byte| number << 8 | u64::from(*byte));
        match tag {
            ..72 => unsigned(out, bits),
            72..80 => value::write_integer(out, (bits << unused) as i64 >> unused),
            84 => float(out, half(bits), Width::Half)?,
            85 => float(out, f32::from_bits(bits as u32).into(), Width::Single)?,
            86 => float(out, f64::from_bits(bits), Width::Double)?,
            _ => float(
                out,
                f32::from_bits((bits as u32) << 16).into(),
                Width::Brain,
            )?,
        }
    }
    parse::end(out, start, ARRAY, bytes.len() / size);
    Some(())
}

fn unsigned(out: &mut Vec<u8>, number: u64) {
    match i64::try_from(number) {
        Ok(number) => value::write_integer(out, number),
        Err(_) => Value {
            tag: UNSIGNED,
            body: &number.to_le_bytes(),
        }
        .write(out),
    }
}

fn float(out: &mut Vec<u8>, number: f64, width: Width) -> Option<()> {
    width.round(number).map(|number| write_float(out, number))
}

fn half(bits: u64) -> f64 {
    let fraction = (bits & 0x3ff) as f64;
    let size = match (bits >> 10 & 31) as i32 {
        0 => fraction * 2f64.powi(-24),
        31 => f64::INFINITY,
        exponent => (fraction + 1024.0) * 2f64.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}
