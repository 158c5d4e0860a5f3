//! Reads the lists that mark whole modules of tests, for example as repeatable. The comment at the top of each list describes its format.

/// The file that lists the tests which may run a second time after a timeout.
pub const REPEATABLE: &str = "tests/cases/repeatable-tests";
/// The file that lists the integration tests which run with low priority.
pub const COMPUTING: &str = "tests/cases/computing-tests";

pub struct Modules(String);

impl Modules {
    pub fn read(path: &str) -> Modules {
        Modules(std::fs::read_to_string(path).expect("the list is readable"))
    }

    pub fn contains(&self, program: &str, test: &str) -> bool {
        self.modules(program).any(|module| is_in(module, test))
    }

    /// The listed modules that have no test.
    pub fn faults(&self, program: &str, tests: &[String]) -> Vec<String> {
        self.modules(program)
            .filter(|module| !tests.iter().any(|test| is_in(module, test)))
            .map(|module| format!("{program} has no {module}"))
            .collect()
    }

    fn modules(&self, program: &str) -> impl Iterator<Item = &str> {
        let lines = self.0.lines().filter_map(|line| line.split_once(' '));
        lines
            .filter(move |(first, _)| *first == program)
            .flat_map(|(_, modules)| modules.split_whitespace())
    }
}

fn is_in(module: &str, test: &str) -> bool {
    test.split("::").next() == Some(module)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_contains_only_the_named_modules_of_a_program() {
        let list = Modules("# p c\np a b\nq c\np d\n".to_owned());
        let tests = ["a::x", "b::y::x", "d::x", "c::x", "ab::x"];
        assert_eq!(
            tests.map(|test| list.contains("p", test)),
            [true, true, true, false, false]
        );
    }

    #[test]
    fn a_module_without_tests_is_a_fault() {
        let list = Modules("p a gone\n".to_owned());
        assert_eq!(list.faults("p", &["a::x".to_owned()]), ["p has no gone"]);
    }
}
