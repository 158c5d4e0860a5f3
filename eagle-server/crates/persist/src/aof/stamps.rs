//! Notices append-only files that another program has changed in place, by their lengths and times of modification.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The length and the time of each file, as first seen; `None` once it has changed.
#[derive(Default)]
pub(super) struct Stamps(BTreeMap<PathBuf, Option<(u64, SystemTime)>>);

impl Stamps {
    /// Whether the file has changed. `written` is its length, if this process still appends to it. Then the time shows a change only
    /// if nothing was appended since the last call.
    pub fn has_changed(&mut self, path: &Path, written: Option<u64>) -> bool {
        let Ok(now) = path
            .metadata()
            .and_then(|it| Ok((it.len(), it.modified()?)))
        else {
            return false;
        };
        let known = self.0.entry(path.to_owned()).or_insert(Some(now));
        let has_grown = |old: u64| written.is_some_and(|bytes| bytes != old);
        let is_same = written.is_none_or(|bytes| bytes == now.0)
            && known.is_some_and(|old| old == now || has_grown(old.0));
        *known = is_same.then_some(now);
        !is_same
    }

    /// Forgets the stamps, but not the changes, of the files for which `is_outdated` holds.
    pub fn forget(&mut self, is_outdated: impl Fn(&Path) -> bool) {
        self.0
            .retain(|path, known| known.is_none() || !is_outdated(path));
    }
}
