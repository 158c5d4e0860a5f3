//! The digests of the texts from which this process has read its settings and users. They outlast a restart of the node within the process.

use crate::node::Node;
use eagle_acl::Acl;
use eagle_base::config::file::TEXT_BYTES_MAX;
use eagle_base::config::texts::{ROLE, Text, Texts};
use eagle_core::text::plain::plain;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;
use zeroize::Zeroizing;

#[derive(Default)]
pub(in crate::command) struct Known {
    pub configuration: Texts,
    pub acl_file: Texts,
    /// Digests of the rules that the users of included files and of the command line had at the start.
    other_users: BTreeMap<Vec<u8>, u64>,
}

impl Known {
    /// The file and the line that define a user.
    pub fn place_of_user(&self, name: &[u8]) -> Option<String> {
        let mut all = [&self.configuration, &self.acl_file].into_iter();
        all.find_map(|texts| texts.place_of_user(name))
    }
}

static KNOWN: Mutex<Option<Known>> = Mutex::new(None);

/// Lock the shared values before, and the configuration after.
pub(in crate::command) fn known() -> MappedMutexGuard<'static, Known> {
    MutexGuard::map(KNOWN.lock(), Option::get_or_insert_default)
}

pub(crate) fn note_configuration(texts: Texts) {
    known().configuration = texts;
}

/// Whether the configuration has a line for this directive.
pub(crate) fn is_configured(directive: &str) -> bool {
    known().configuration.names(directive)
}

/// Call this when the users of the configuration have been created.
pub(crate) fn note_declared(acl: &Acl) {
    let known = &mut *known();
    let names = known.configuration.others.iter();
    for name in names.flat_map(|text| text.users.keys()) {
        let rules = acl.rules_of(name).unwrap_or_default();
        known.other_users.insert(name.clone(), xxh3_64(&rules));
    }
}

/// Call this when the ACL file has been loaded or saved.
pub(crate) fn note_acl_file(path: &str) {
    let mut bytes = Zeroizing::new(Vec::new());
    let read = File::open(path).and_then(|file| file.take(TEXT_BYTES_MAX).read_to_end(&mut bytes));
    if read.is_err() {
        return;
    }
    let bytes = plain(&bytes).unwrap_or_default();
    known().acl_file.main = Text::of_acl_file(Path::new(path), &bytes);
}

/// Writes the present settings and users to `file`. A user can be defined only once, so it leaves out those that another text defines.
/// Returns the names of such users that have changed since, each with the name of its text.
pub(super) fn rewrite(
    node: &Node,
    file: &Path,
    forces_all: bool,
    keeps_options: bool,
) -> io::Result<Vec<(Vec<u8>, String)>> {
    let known = &mut *known();
    let texts = &mut known.configuration;
    if !keeps_options {
        (texts.others).retain(|text| text.name != Path::new(Text::OPTIONS));
    }
    // Users from an ACL file do not belong in the configuration file.
    let [mut roles, mut users] = match node.config.load().security.aclfile.is_empty() {
        true => [node.clients.acl.role_lines(), node.clients.acl.lines()],
        false => Default::default(),
    };
    for (start, lines) in [(ROLE, &mut roles), (b"", &mut users)] {
        lines.retain(|line| {
            let name = line.split(|byte| *byte == b' ').next().unwrap_or_default();
            texts.other_with_user(&[start, name].concat()).is_none()
        });
    }
    (node.config).rewrite(texts, file, [&roles, &users], forces_all)?;
    let changed = known.other_users.iter().filter_map(|(name, digest)| {
        let text = texts.other_with_user(name)?;
        let rules = node.clients.acl.rules_of(name).unwrap_or_default();
        (xxh3_64(&rules) != *digest).then(|| (name.clone(), text.name.display().to_string()))
    });
    Ok(changed.collect())
}
