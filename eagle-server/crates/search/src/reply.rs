//! The bytes of a reply, which a search thread hands to the client's thread.

use crate::Reply;
use eagle_core::resp::{Protocol, Writer};

pub fn written(reply: Reply, resp3: bool) -> Vec<u8> {
    let mut out = Writer::default();
    if resp3 {
        out.set_protocol(Protocol::Resp3);
    }
    let double = |out: &mut Writer, number| out.double_text(double_text(number).as_bytes());
    reply.write(&mut out, &double);
    out.take().into()
}

/// The shortest text that reads back as the same number.
fn double_text(number: f64) -> String {
    match number.abs() {
        size if size.is_nan() => "nan".into(),
        0.0 | 1e-6..1e21 => format!("{number}"),
        _ => format!("{number:e}"),
    }
}
