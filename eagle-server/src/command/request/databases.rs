//! The databases that a request uses, for ACL and for slots that move.

use super::spec::{Categories, KeyFlags};
use super::table::Entry;
use eagle_acl::DatabaseUse;
use eagle_core::text::integer::parse_i64;
use smallvec::SmallVec;

/// Commands that delete or move the keys of all databases.
const OF_ALL: [&str; 6] = [
    "flushall",
    "cluster|cancelslotmigrations",
    "cluster|flushslot",
    "cluster|migrateslots",
    "cluster|migration",
    "trimslots",
];

/// The databases of `argv`, which names `entry`, if the client has `selected` one of `count`. A number that names no
/// database is left out: the command itself refuses it.
pub(super) fn find(
    entry: &Entry,
    argv: &[&[u8]],
    selected: usize,
    count: usize,
) -> SmallVec<DatabaseUse, 2> {
    let unnamed = |number| DatabaseUse {
        position: 0,
        number,
    };
    let named = |position: usize| {
        let number = usize::try_from(parse_i64(argv.get(position)?)?).ok()?;
        (number < count).then_some(DatabaseUse { position, number })
    };
    let mut found = match entry.full_name.as_str() {
        name if OF_ALL.contains(&name) => return (0..count).map(unnamed).collect(),
        "select" | "swapdb" => return (1..argv.len()).filter_map(named).collect(),
        "move" => named(2).into_iter().collect(),
        "copy" => {
            let follows_db = |position: &usize| argv[position - 1].eq_ignore_ascii_case(b"db");
            (4..argv.len())
                .filter(follows_db)
                .filter_map(named)
                .collect()
        }
        _ => SmallVec::new(),
    };
    if uses_selected(entry) {
        found.push(unnamed(selected));
    }
    found
}

/// The words of MOVE or COPY that name the database of the destination. The last one counts. Other commands have none.
pub(in crate::command) fn destinations<'a>(
    entry: &Entry,
    argv: &'a [&'a [u8]],
) -> impl Iterator<Item = &'a [u8]> {
    let positions = match entry.command.name {
        "move" => 2..argv.len(),
        "copy" => 4..argv.len(),
        _ => 0..0,
    };
    let names_one = |at: &usize| *at == 2 || argv[at - 1].eq_ignore_ascii_case(b"db");
    positions.filter(names_one).map(|at| argv[at])
}

/// The database that `word` names, if there are `count` databases.
pub(in crate::command) fn parse(word: &[u8], count: usize) -> Option<u8> {
    let db = u8::try_from(parse_i64(word)?).ok()?;
    (usize::from(db) < count).then_some(db)
}

fn uses_selected(entry: &Entry) -> bool {
    const OF_DATA: [Categories; 3] = [Categories::KEYSPACE, Categories::READ, Categories::WRITE];
    let categories = entry.command.categories();
    OF_DATA.iter().any(|category| categories.has(*category))
        || entry
            .command
            .keys
            .iter()
            .any(|spec| !spec.flags.has(KeyFlags::NOT_KEY))
}
