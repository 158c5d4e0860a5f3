//! The entry points of the fuzz targets, which the property tests also call. Each panics if it finds a fault.

use crate::command::{self, Call, Change, Outcome, Reply};
use crate::{Changes, Error, Family, Parsed, Pieces, Rules, Text};

pub(crate) type Command = fn(&Call<'_>) -> Outcome;

/// The commands, each with the fewest arguments that the server gives it.
const COMMANDS: [(Command, usize); 20] = [
    (command::get, 0),
    (command::set, 2),
    (command::merge, 2),
    (command::del, 0),
    (command::clear, 0),
    (command::type_of, 0),
    (command::resp, 0),
    (command::numincrby, 2),
    (command::nummultby, 2),
    (command::numpowby, 2),
    (command::toggle, 0),
    (command::strappend, 1),
    (command::strlen, 0),
    (command::arrappend, 2),
    (command::arrinsert, 3),
    (command::arrindex, 2),
    (command::arrpop, 0),
    (command::arrtrim, 3),
    (command::objkeys, 0),
    (command::memory, 0),
];

/// Runs a command on a document in memory, which is empty if the key is missing. Returns the reply, and the bytes written.
pub(crate) fn run(
    pieces: &mut Changes,
    family: Family,
    command: Command,
    args: &[&[u8]],
) -> Result<(Reply, usize), Error> {
    let document = (!pieces.is_empty()).then_some(&*pieces as &dyn Pieces);
    let rules = Rules {
        family,
        is_trusted: false,
    };
    let done = command(&Call {
        rules,
        is_resp3: false,
        name: "json.set",
        args,
        document,
        is_replicated: true,
    })?;
    let (changes, is_new) = match done.change {
        Change::None => (Changes::new(), false),
        Change::Edit(changes) => (changes, false),
        Change::Replace(changes) => (changes, true),
        Change::RemoveKey => (Changes::new(), true),
    };
    let written = changes.bytes() as usize;
    if is_new {
        pieces.clear();
    }
    pieces.extend(changes);
    pieces.retain(|_, piece| piece.is_some());
    Ok((done.reply, written))
}

pub(crate) fn text(pieces: &Changes) -> Vec<u8> {
    let mut text = Text::default();
    std::iter::from_fn(|| text.next_part(pieces))
        .flatten()
        .collect()
}

/// A snapshot of a document must load, and give the same document.
fn assert_reloads(pieces: &Changes) {
    let saved = text(pieces);
    let loaded = Parsed::stored(&saved).expect("a saved document loads");
    assert!(text(&loaded.into_pieces()) == saved);
}

/// Takes the input for JSON text, and for CBOR.
pub fn document(input: &[u8]) {
    for parsed in [Parsed::stored(input).ok(), Parsed::cbor(input)] {
        if let Some(pieces) = parsed.map(Parsed::into_pieces) {
            assert_reloads(&pieces);
        }
    }
}

/// The first byte chooses a command and a family. The arguments follow, with zero bytes between them.
pub fn request(input: &[u8]) {
    const DOCUMENT: &[u8] =
        br#"{"a":[1,2.5,{"a":"a","b":[true,null]}],"b":{"a":{"a":-7}},"c":"x\ny"}"#;
    let Some((first, rest)) = input.split_first() else {
        return;
    };
    let (command, args_min) = COMMANDS[usize::from(first / 2) % COMMANDS.len()];
    let family = [Family::Redis, Family::Valkey][usize::from(first % 2)];
    let args: Vec<&[u8]> = rest.split(|byte| *byte == 0).collect();
    let mut pieces = Parsed::stored(DOCUMENT).expect("valid").into_pieces();
    if args.len() >= args_min
        && run(&mut pieces, family, command, &args).is_ok()
        && !pieces.is_empty()
    {
        assert_reloads(&pieces);
    }
}
