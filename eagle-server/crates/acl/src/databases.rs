//! The databases that a selector allows: the rules `alldbs`, `resetdbs` and `db=0,1`.

use super::rule_error::RuleError;
use std::collections::BTreeSet;
use std::num::IntErrorKind;

/// All databases, which is the default, or those in a list.
#[derive(Clone, Default, Debug)]
pub struct Databases(Option<BTreeSet<usize>>);

impl Databases {
    /// Parses a database rule, which replaces earlier ones. `None` if `rule` is not a database rule.
    pub(super) fn parse(rule: &[u8]) -> Option<Result<Databases, RuleError>> {
        if rule.eq_ignore_ascii_case(b"alldbs") {
            return Some(Ok(Databases(None)));
        }
        if rule.eq_ignore_ascii_case(b"resetdbs") {
            return Some(Ok(Databases(Some(BTreeSet::new()))));
        }
        let (start, list) = rule.split_at_checked("db=".len())?;
        start.eq_ignore_ascii_case(b"db=").then(|| {
            let numbers = list.split(|byte| *byte == b',').map(parse_number);
            Ok(Databases(Some(numbers.collect::<Result<_, _>>()?)))
        })
    }

    pub fn are_all(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn has(&self, db: usize) -> bool {
        self.0.as_ref().is_none_or(|listed| listed.contains(&db))
    }

    /// The rule in the format of ACL GETUSER, which is empty for no database.
    pub fn rule(&self) -> String {
        match &self.0 {
            None => "alldbs".to_owned(),
            Some(listed) if listed.is_empty() => String::new(),
            Some(listed) => {
                let numbers: Vec<String> = listed.iter().map(usize::to_string).collect();
                format!("db={}", numbers.join(","))
            }
        }
    }
}

/// Parses a database number. The database need not exist on this server.
fn parse_number(word: &[u8]) -> Result<usize, RuleError> {
    let text = std::str::from_utf8(word).map_err(|_| RuleError::Syntax)?;
    match text.parse::<i32>() {
        Ok(number) => usize::try_from(number).map_err(|_| RuleError::DatabaseOutOfRange),
        Err(error) => Err(match error.kind() {
            IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => RuleError::DatabaseOutOfRange,
            _ => RuleError::Syntax,
        }),
    }
}
