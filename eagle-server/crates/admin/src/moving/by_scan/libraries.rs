//! Collects the function libraries of all old primaries, so that every new primary can be given all of them.

use crate::outcome::{Failure, fail};
use crate::peer::{Peer, field_of, items_of, text_of};
use eagle_core::resp::Reply;
use eagle_rdb::{Compression, Versions, dump, function};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Libraries {
    /// Maps the name of a library to its code and to the address of the first primary on which it was found.
    found: BTreeMap<Vec<u8>, (Vec<u8>, String)>,
    /// Maps the lower-case name of a function to the name of its library and to the address of the first primary on which it was found.
    functions: BTreeMap<String, (String, String)>,
    /// One warning for each primary that has refused FUNCTION DUMP.
    pub warnings: Vec<String>,
}

impl Libraries {
    /// Adds the function libraries of the server `old`. Fails if another primary has a library with the same name but different code.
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
        for (function, library) in functions_of(old)? {
            self.check_name(&function, &library, &address)?;
            self.functions
                .entry(function)
                .or_insert((library, address.clone()));
        }
        Ok(())
    }

    /// Checks that the collected libraries can be loaded into the server `new`. Fails if a function name conflicts with a library of `new`.
    /// Unless `may_replace` is true, also fails if a library of `new` would be replaced by different code.
    pub fn check_target(&self, new: &mut Peer<'_>, may_replace: bool) -> Result<(), Failure> {
        if self.found.is_empty() {
            return Ok(());
        }
        let mut present = Libraries::default();
        present.add(new)?;
        for (function, (library, address)) in &present.functions {
            if !self.found.contains_key(library.as_bytes()) {
                self.check_name(function, library, address)?;
            }
        }
        if may_replace {
            return Ok(());
        }
        if !present.warnings.is_empty() {
            return fail(format!(
                "{} refuses FUNCTION DUMP, so its libraries cannot be compared. --replace replaces those of the same names",
                new.address
            ));
        }
        for (name, (code, address)) in &present.found {
            if self.found.get(name).is_some_and(|(other, _)| other != code) {
                return fail(format!(
                    "{address} has another function library named {}. --replace replaces it",
                    name.escape_ascii()
                ));
            }
        }
        Ok(())
    }

    /// Fails if a collected library other than `library` also defines a function with the name `function`.
    fn check_name(&self, function: &str, library: &str, address: &str) -> Result<(), Failure> {
        match self.functions.get(function) {
            Some((other, owner)) if other != library => fail(format!(
                "the function {function} is in the library {other} of {owner}, and in {library} of {address}. Rename or delete one"
            )),
            _ => Ok(()),
        }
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

/// Lists the functions of a server as pairs of the lower-case function name and the library name. The list is empty if the server refuses
/// FUNCTION LIST.
fn functions_of(peer: &mut Peer<'_>) -> Result<Vec<(String, String)>, Failure> {
    let text = |reply, name| field_of(reply, name).map(text_of).unwrap_or_default();
    let (listed, mut found) = (peer.try_call(&["FUNCTION", "LIST"])?, Vec::new());
    for library in listed.iter().flat_map(items_of) {
        for function in field_of(library, "functions")
            .into_iter()
            .flat_map(items_of)
        {
            let name = text(function, "name").to_ascii_lowercase();
            found.push((name, text(library, "library_name")));
        }
    }
    Ok(found)
}

/// Extracts the name of a library from the first line of its code. That line is `#!ENGINE name=NAME`, and the name may be in quotes.
fn name_in(code: &[u8]) -> Vec<u8> {
    let line = code.iter().take_while(|byte| **byte != b'\n');
    let value = line.skip_while(|byte| **byte != b'=').copied();
    value
        .filter(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
        .collect()
}
