//! The function libraries of all old primaries, which each new primary gets.

use crate::outcome::{Failure, fail};
use crate::peer::{Peer, text_of};
use eagle_core::resp::Reply;
use eagle_rdb::{Compression, Versions, dump, function};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Libraries {
    /// By name: the code, and the first primary that has it.
    found: BTreeMap<Vec<u8>, (Vec<u8>, String)>,
    /// One for each primary that does not show its libraries.
    pub warnings: Vec<String>,
}

impl Libraries {
    /// Adds those of `old`. Fails if another primary has other code under the same name.
    pub fn add(&mut self, old: &mut Peer<'_>) -> Result<(), Failure> {
        let address = old.address.to_string();
        let payload = match old.try_call(&["FUNCTION", "DUMP"])? {
            Ok(Reply::Bulk(payload)) => payload,
            other => {
                let cause = other.map_or_else(|refusal| refusal, |reply| text_of(&reply));
                self.warnings.push(format!(
                    "the functions of {address} are not copied, if there are any: {cause}"
                ));
                return Ok(());
            }
        };
        let encoded = dump::open_of(Versions::Any, &payload)
            .map_err(|error| format!("FUNCTION DUMP: {error}"))?;
        for code in function::each(encoded, 0) {
            let code = code.map_err(|error| format!("FUNCTION DUMP: {error}"))?;
            let name = name_in(&code);
            let entry = self.found.entry(name.clone());
            let (known, owner) = entry.or_insert_with(|| (code.to_vec(), address.clone()));
            if known[..] != code[..] {
                return fail(format!(
                    "the function library {} differs between {owner} and {address}. Give both the same code, with FUNCTION LOAD REPLACE",
                    name.escape_ascii()
                ));
            }
        }
        Ok(())
    }

    /// The payload for FUNCTION RESTORE; `None` if there is no library.
    pub fn payload(&self) -> Option<Vec<u8>> {
        let mut encoded = Vec::new();
        for (code, _) in self.found.values() {
            function::write(&mut encoded, code, Compression::Off);
        }
        (!encoded.is_empty()).then(|| dump::seal(encoded))
    }
}

/// The first line is `#!ENGINE name=NAME`, perhaps with quotes.
fn name_in(code: &[u8]) -> Vec<u8> {
    let line = code.iter().take_while(|byte| **byte != b'\n');
    let value = line.skip_while(|byte| **byte != b'=').copied();
    value
        .filter(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
        .collect()
}
