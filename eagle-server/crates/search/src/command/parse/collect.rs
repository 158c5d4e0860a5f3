//! The arguments of the reducer COLLECT.

use std::collections::HashSet;

use super::steps::sort_keys;
use crate::Error;
use crate::arguments::{Arguments, bad_arguments, keyword, unknown};
use crate::command::collect::Collection;
use crate::command::plan::{Page, Plan, Property};
use crate::command::row::Order;
use crate::schema::Schema;

/// The entries that SORTBY keeps without LIMIT.
const SORTED_COUNT: usize = 10;
const NAME_BYTES_MAX: usize = 1024;

/// `FIELDS <* | count @name ...> [DISTINCT] [SORTBY count @name [ASC | DESC] ...] [LIMIT offset count]`
pub(super) fn collection(
    words: &mut Arguments,
    plan: &mut Plan,
    schema: &Schema,
) -> Result<Collection, Error> {
    let (mut names, mut has_all, mut is_distinct) = (Vec::new(), false, false);
    let (mut keys, mut limit) = (Vec::new(), None);
    while let Some(word) = words.next() {
        match keyword(word).as_str() {
            "FIELDS" if words.accept("*") => has_all = true,
            "FIELDS" => {
                let named: Option<_> = words
                    .counted("FIELDS")?
                    .map(|word| word.strip_prefix(b"@").map(Vec::from))
                    .collect();
                names = named.ok_or_else(|| bad_arguments("FIELDS", "A name must begin with @"))?;
            }
            "DISTINCT" => is_distinct = true,
            "SORTBY" => keys = sort_keys(words.counted("SORTBY")?, plan, schema)?,
            "LIMIT" => limit = Some((words.number("LIMIT")?, words.within("LIMIT", 1..)?)),
            _ => return Err(unknown(word, "COLLECT")),
        }
    }
    if has_all != names.is_empty() {
        return Err(bad_arguments(
            "COLLECT",
            "FIELDS takes either * or some names",
        ));
    }
    if has_all {
        names.extend(plan.properties.iter().map(|property| property.name.clone()));
    }
    let (mut properties, mut seen) = (Vec::new(), HashSet::new());
    for name in &names {
        // Each `*` copies all names.
        if name.len() > NAME_BYTES_MAX {
            return Err(format!(
                "SEARCH_LIMIT_OVER A name in COLLECT may have {NAME_BYTES_MAX} bytes at most"
            )
            .into());
        }
        let column = plan.resolve(name, schema)?;
        properties.extend(seen.insert(name).then(|| Property {
            name: name.clone(),
            column,
        }));
    }
    let (offset, count) = limit.unwrap_or((
        0,
        if keys.is_empty() {
            usize::MAX
        } else {
            SORTED_COUNT
        },
    ));
    Ok(Collection {
        properties,
        has_fields: has_all && plan.loads_all && !plan.is_grouped(),
        is_distinct,
        page: Page {
            order: Order::by(keys),
            offset,
            count,
        },
    })
}
