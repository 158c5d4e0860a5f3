//! HIMPORT SET with the names of its fields.

use super::errors::CommandError;
use crate::session::Session;

/// Turns `HIMPORT SET key fieldset value...` into `HIMPORT PAIRS key field value...`.
pub(in crate::command) fn with_names<'w>(
    session: &'w Session,
    argv: &[&'w [u8]],
) -> Result<Vec<&'w [u8]>, CommandError> {
    let fields = session.fieldsets.get(argv[3]);
    let (fields, values) = (
        fields.ok_or(CommandError::new("ERR no such fieldset"))?,
        &argv[4..],
    );
    if fields.len() != values.len() {
        return Err(CommandError::new(
            "ERR value count does not match fieldset field count",
        ));
    }
    let pairs = fields
        .iter()
        .zip(values)
        .flat_map(|(field, value)| [field, *value]);
    Ok([argv[0], b"PAIRS", argv[2]]
        .into_iter()
        .chain(pairs)
        .collect())
}
