//! JSON.SET, JSON.MSET, JSON.MERGE and JSON.DEL.

use super::editor::Editor;
use super::{Alone, Call, Change, Done, NO_PATH, OK, Outcome, Reply, is};
use crate::document::Document;
use crate::draft::Key;
use crate::number::Width;
use crate::parse::{Parsed, parse};
use crate::path::{Match, Miss, Path, Selection, Selector, Step};
use crate::requests::{SET, text_of};
use crate::value::{Kind, NULL, OBJECT, Value};
use crate::{Changes, Error};

/// JSON.MERGE repeats at most so many edits, and one more for each byte of the document.
const REPEATED_EDITS_MAX: usize = 1 << 16;

#[derive(Default)]
struct Options {
    only_new: bool,
    only_old: bool,
    width: Option<Width>,
    /// There are options that only some servers know.
    are_rare: bool,
}

fn options(call: &Call<'_>) -> Result<Options, Error> {
    let (mut options, mut words) = (Options::default(), call.args[2..].iter());
    while let Some(word) = words.next() {
        let is_free = !options.only_new && !options.only_old && call.name == "json.set";
        match word {
            _ if is(word, "NX") && is_free => options.only_new = true,
            _ if is(word, "XX") && is_free => options.only_old = true,
            _ if is(word, "FORMAT") && call.rules.has_format_option() => {
                match *words.next().ok_or_else(|| call.wrong_arity())? {
                    b"JSON" | b"STRING" => options.are_rare = true,
                    b"BSON" => return Err("ERR FORMAT BSON is not supported".into()),
                    _ => return Err("ERR wrong format".into()),
                }
            }
            _ if is(word, "FPHA") && call.name == "json.set" => {
                let name = words.next().ok_or_else(|| call.wrong_arity())?;
                let widths = [
                    ("BF16", Width::Brain),
                    ("FP16", Width::Half),
                    ("FP32", Width::Single),
                    ("FP64", Width::Double),
                ];
                options.width = Some(
                    widths
                        .iter()
                        .find(|(known, _)| is(name, known))
                        .ok_or("ERR invalid FPHA type")?
                        .1,
                );
                options.are_rare = true;
            }
            _ => return call.at_most(3).and(Err(call.rules.syntax_error().into())),
        }
    }
    Ok(options)
}

fn not_at_root(call: &Call<'_>) -> Error {
    if call.name == "json.mset" && call.rules.mset_below_missing_root_is_syntax_error() {
        return call.rules.syntax_error().into();
    }
    call.rules.not_at_root().into()
}

fn replace(call: &Call<'_>, new: Parsed, is_plain: bool) -> Outcome {
    let text = || text_of(Document(&Changes::new()), new.value(), call.rules.family);
    let instead =
        (call.is_replicated && !is_plain).then(|| vec![(SET, vec![b"$".to_vec(), text()])]);
    Ok(Done {
        reply: OK,
        change: Change::Replace(new.into_pieces()),
        instead,
    })
}

/// The values to replace, and the members to add.
fn select<'p>(
    call: &Call<'_>,
    document: Document<'p>,
    path: &'p Path<'p>,
    options: &Options,
) -> Result<Selection<'p>, Error> {
    let mut found = Selector::new(document, call.rules, true).select(&path.steps)?;
    call.check_miss(&found, path.is_legacy)?;
    match found.miss {
        _ if !call.rules.explains_misses() => {}
        Some(Miss::NoObject) => {
            return Err("ERROR Cannot insert a member into a non-object value".into());
        }
        Some(Miss::NoParent) => return Err(NO_PATH.into()),
        _ => return Ok(found),
    }
    if options.only_old || !options.only_new && !found.matches.is_empty() {
        found.vacant.clear();
    } else if !path.is_single() {
        return Err("Err wrong static path".into());
    } else if found.matches.is_empty() && matches!(path.steps.last(), Some(Step::Index(_))) {
        return Err("ERR array index out of range".into());
    }
    Ok(found)
}

fn admit(editor: &Editor<'_>, found: &Selection<'_>, new: &Parsed) -> Result<(), Error> {
    let places = found
        .matches
        .iter()
        .map(|found| &found.place[..])
        .chain(found.vacant.iter().map(|place| &place[..]));
    editor.admit(places, 0, std::slice::from_ref(new))
}

/// The distinct places that lie in no other one, the last one first.
fn outermost<'m, 'p>(matches: &'m [Match<'p>]) -> Vec<&'m [Key<'p>]> {
    let mut places: Vec<&[Key<'p>]> = matches.iter().map(|found| &found.place[..]).collect();
    places.sort_unstable();
    places.dedup_by(|inner, outer| inner.starts_with(outer));
    places.reverse();
    places
}

pub fn set(call: &Call<'_>) -> Outcome {
    let (options, is_root) = (options(call)?, Path::is_root(call.path_text()));
    if call.document.is_none() && !is_root && call.rules.set_checks_root_first() {
        return Err(not_at_root(call));
    }
    let new = parse(call.word(1)?, call.rules, options.width)?;
    let document = match call.document {
        None if options.only_old => return Reply::Null.alone(),
        Some(_) if is_root && options.only_new => return Reply::Null.alone(),
        _ if is_root => return replace(call, new, !options.are_rare),
        None => return Err(not_at_root(call)),
        Some(pieces) => Document(pieces),
    };
    let path = call.path()?;
    let found = select(call, document, &path, &options)?;
    let is_refused = options.only_new && !found.matches.is_empty()
        || options.only_old && !found.vacant.is_empty();
    let is_unmatched = found.matches.is_empty() && found.vacant.is_empty();
    if is_refused || is_unmatched && call.rules.set_without_match_is_null() {
        return Reply::Null.alone();
    }
    let mut editor = Editor::new(call, path.is_plain() && !options.are_rare);
    admit(&editor, &found, &new)?;
    for place in outermost(&found.matches) {
        editor.set(place, new.value());
    }
    found
        .vacant
        .iter()
        .for_each(|place| editor.add(place, new.value()));
    editor.finish(OK)
}

/// One key of JSON.MSET. Its requests for replicas are always listed, as other keys may need theirs.
pub fn set_of_many(call: &Call<'_>) -> Outcome {
    let mut done = set(call)?;
    if call.is_replicated && !matches!(done.change, Change::None) {
        done.instead.get_or_insert_with(|| {
            vec![(SET, call.args.iter().map(|word| word.to_vec()).collect())]
        });
    }
    Ok(done)
}

pub fn merge(call: &Call<'_>) -> Outcome {
    let (options, patch) = (options(call)?, parse(call.word(1)?, call.rules, None)?);
    let document = match call.document {
        None if Path::is_root(call.path_text()) => return replace(call, patch, false),
        None => return Err(not_at_root(call)),
        Some(pieces) => Document(pieces),
    };
    let path = call.path()?;
    let found = select(call, document, &path, &options)?;
    if found.matches.is_empty() && found.vacant.is_empty() {
        return Reply::Null.alone();
    }
    let mut editor = Editor::new(call, false);
    admit(&editor, &found, &patch)?;
    // Each member of the patch is an edit at each place.
    let members = document.measure(patch.value()).values - 1;
    let repeated = members.saturating_mul(found.matches.len().saturating_sub(1));
    if repeated > REPEATED_EDITS_MAX + document.0.bytes() as usize && !call.rules.is_trusted {
        return Err(crate::TOO_MUCH_WORK.into());
    }
    for Match { place, .. } in &found.matches {
        merge_at(&mut editor, &mut place.clone(), patch.value());
    }
    found
        .vacant
        .iter()
        .for_each(|place| editor.add(place, patch.value()));
    editor.finish(OK)
}

/// Applies a merge patch, as RFC 7396 defines it, to the value at a place.
fn merge_at<'p>(editor: &mut Editor<'_>, place: &mut Vec<Key<'p>>, patch: Value<'p>) {
    const EMPTY: Value<'static> = Value {
        tag: OBJECT,
        body: &[0],
    };
    let is_object = editor
        .value(place)
        .is_some_and(|old| old.kind() == Kind::Object);
    if patch.tag != OBJECT {
        editor.set(place, patch);
    } else if is_object || editor.set(place, EMPTY) {
        let mut members = patch.items();
        while let Some((name, patch)) = members.member() {
            place.push(Key::Name(name.body));
            match (editor.value(place).is_some(), patch.tag) {
                (true, NULL) => editor.remove(place),
                (false, NULL) => {}
                (true, _) => merge_at(editor, place, patch),
                (false, OBJECT) => {
                    editor.add(place, EMPTY);
                    merge_at(editor, place, patch);
                }
                (false, _) => editor.add(place, patch),
            }
            place.pop();
        }
    }
}

pub fn del(call: &Call<'_>) -> Outcome {
    delete(call, call.rules.del_removes_empty_document())
}

/// JSON.DEL as RedisJSON 2 runs it: a document stays when its last child is deleted.
pub fn del_keeping_empty(call: &Call<'_>) -> Outcome {
    delete(call, false)
}

fn delete(call: &Call<'_>, removes_empty: bool) -> Outcome {
    call.at_most(1)?;
    let remove_key = |count| {
        Ok(Done {
            reply: Reply::count(count),
            change: Change::RemoveKey,
            instead: Some(vec![("JSON.DEL", Vec::new())]),
        })
    };
    let Some(document) = call.document.map(Document) else {
        return Reply::Integer(0).alone();
    };
    let path = call.path()?;
    let mut found = Selector::new(document, call.rules, true).select(&path.steps)?;
    // In Valkey, `..` and filters may select the root. Only the root's own path deletes the key.
    (found.matches).retain(|found| path.steps.is_empty() || !found.place.is_empty());
    match found.miss.filter(|_| call.rules.explains_misses()) {
        Some(Miss::NoObject) => {
            return Err("ERROR Cannot insert a member into a non-object value".into());
        }
        Some(Miss::NoContainer) if path.is_legacy => {}
        _ => call.check_miss(&found, path.is_legacy)?,
    }
    let (places, mut editor) = (outermost(&found.matches), Editor::new(call, false));
    let count = call.rules.deleted_count(places.len(), found.matches.len());
    places.iter().for_each(|place| editor.remove(place));
    let is_emptied =
        count > 0 && removes_empty && editor.value(&[]).is_some_and(|root| root.count() == 0);
    if is_emptied || places.iter().any(|place| place.is_empty()) {
        remove_key(count)
    } else {
        editor.finish(Reply::count(count))
    }
}
