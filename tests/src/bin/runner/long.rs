//! Reads the list of long tests, which decides which tests a quick run includes. The comment at the top of the list describes its format.

use std::collections::{BTreeMap, BTreeSet};

pub const PATH: &str = "tests/cases/long-tests";

/// Says for each listed test whether a quick run includes it. The outer key is the test program. The inner key is the name of a test, or
/// the name of a module followed by `::`.
pub struct LongTests(BTreeMap<String, BTreeMap<String, bool>>);

impl LongTests {
    pub fn read() -> LongTests {
        let text = std::fs::read_to_string(PATH).expect("the list is readable");
        LongTests::parse(text.trim_start_matches('\u{feff}'))
    }

    fn parse(text: &str) -> LongTests {
        let mut list = LongTests(BTreeMap::new());
        for line in text
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            let words: Vec<&str> = line.split_whitespace().collect();
            let [mark @ ("+" | "-"), program, name] = words[..] else {
                panic!("{PATH} has a wrong line: {line}");
            };
            let of_program = list.0.entry(program.to_owned()).or_default();
            of_program.insert(name.to_owned(), mark == "+");
        }
        list
    }

    fn find(&self, program: &str, test: &str) -> Option<bool> {
        let listed = self.0.get(program)?;
        listed
            .get(test)
            .or_else(|| listed.get(module_of(test)))
            .copied()
    }

    /// Returns the tests of a quick run. These are all tests that the list marks with `+`. From each module that has no marked test, it
    /// adds the first test that is not listed as long.
    pub fn quick_set<'t>(&self, program: &str, tests: &'t [String]) -> BTreeSet<&'t str> {
        let names = tests.iter().map(String::as_str);
        let (mut chosen, short): (BTreeSet<_>, _) = names
            .filter(|test| self.is_quick(program, test))
            .partition(|test| self.find(program, test).is_some());
        let mut modules: BTreeSet<_> = chosen.iter().map(|test| module_of(test)).collect();
        chosen.extend(
            short
                .into_iter()
                .filter(|test| modules.insert(module_of(test))),
        );
        chosen
    }

    /// Returns whether a quick run may include the test: either it is not listed as long, or it is marked with `+`.
    fn is_quick(&self, program: &str, test: &str) -> bool {
        self.find(program, test).unwrap_or(true)
    }

    /// The lines that name no test, and the modules that have lost their last quick test without a line of their own.
    pub fn faults(&self, program: &str, tests: &[String]) -> Vec<String> {
        let Some(listed) = self.0.get(program) else {
            return Vec::new();
        };
        let mut modules: BTreeSet<&str> = tests.iter().map(|test| module_of(test)).collect();
        let is_stale = |name: &&String| !tests.contains(name) && !modules.contains(name.as_str());
        let stale = listed.keys().filter(is_stale);
        let mut faults: Vec<_> = stale
            .map(|name| format!("{program} has no {name}"))
            .collect();
        for test in tests.iter().filter(|test| self.is_quick(program, test)) {
            modules.remove(module_of(test));
        }
        modules.retain(|module| !listed.contains_key(*module));
        faults.extend(
            modules
                .iter()
                .map(|module| format!("{program} {module} has no quick test")),
        );
        faults
    }
}

fn module_of(test: &str) -> &str {
    test.find("::").map_or("", |at| &test[..at + 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quick_set_has_one_test_of_each_module() {
        let list = LongTests::parse("- p a::1\n+ p b::2\n- p c::\n");
        let tests = ["a::1", "a::2", "a::3", "b::1", "b::2", "c::1"].map(str::to_owned);
        assert_eq!(list.quick_set("p", &tests), ["a::2", "b::2"].into());
    }

    #[test]
    fn a_test_is_quick_unless_it_or_its_module_is_left_out() {
        let list = LongTests::parse("# head\n- p a::slow\n\n- p b::\n+ p b::kept\n");
        let tests = ["a::slow", "a::slower", "b::any", "b::kept"];
        assert_eq!(
            tests.map(|test| list.is_quick("p", test)),
            [false, true, false, true]
        );
        assert!(list.is_quick("other", "a::slow"));
    }

    #[test]
    fn stale_lines_and_modules_without_a_quick_test_are_faults() {
        let list = LongTests::parse("- p a::only\n- p b::\n- p c::gone\n");
        let tests = ["a::only", "b::only", "c::new"].map(str::to_owned);
        assert_eq!(
            list.faults("p", &tests),
            ["p has no c::gone", "p a:: has no quick test"]
        );
    }
}
