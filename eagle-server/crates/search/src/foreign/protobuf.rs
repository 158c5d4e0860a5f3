//! Reading the fields of a Protocol Buffers message.

use super::DAMAGED;
use crate::Error;

/// A message whose fields are well-formed. A field that is absent reads as zero or as empty.
#[derive(Clone, Copy)]
pub(super) struct Message<'a>(&'a [u8]);

struct Field<'a> {
    id: u64,
    number: u64,
    /// A string, a message or a float.
    bytes: &'a [u8],
}

fn take_field<'a>(rest: &mut &'a [u8]) -> Option<Field<'a>> {
    let key = eagle_varint::take(rest)?;
    let (number, len) = match key & 7 {
        0 => (eagle_varint::take(rest)?, 0),
        1 => (0, 8),
        2 => (0, eagle_varint::take(rest)? as usize),
        5 => (0, 4),
        _ => return None,
    };
    Some(Field {
        id: key >> 3,
        number,
        bytes: rest.split_off(..len)?,
    })
}

impl<'a> Message<'a> {
    pub fn parse(bytes: &'a [u8]) -> Result<Message<'a>, Error> {
        let mut rest = bytes;
        while !rest.is_empty() {
            take_field(&mut rest).ok_or(DAMAGED)?;
        }
        Ok(Message(bytes))
    }

    fn fields(mut self) -> impl Iterator<Item = Field<'a>> {
        std::iter::from_fn(move || take_field(&mut self.0))
    }

    /// Fails if the message has a field after `last`: a later release has added an option.
    pub fn known_up_to(self, last: u64) -> Result<Message<'a>, Error> {
        match self.fields().find(|field| field.id > last) {
            Some(Field { id, .. }) => {
                Err(format!("option {id} of a later release is not supported").into())
            }
            None => Ok(self),
        }
    }

    pub fn number(self, id: u64) -> u64 {
        self.fields()
            .filter(|field| field.id == id)
            .last()
            .map_or(0, |field| field.number)
    }

    pub fn repeated(self, id: u64) -> impl Iterator<Item = &'a [u8]> {
        self.fields()
            .filter(move |field| field.id == id)
            .map(|field| field.bytes)
    }

    pub fn bytes(self, id: u64) -> &'a [u8] {
        self.repeated(id).last().unwrap_or_default()
    }

    pub fn message(self, id: u64) -> Result<Option<Message<'a>>, Error> {
        self.repeated(id).last().map(Message::parse).transpose()
    }
}
