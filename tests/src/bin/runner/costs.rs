//! The recorded running times of the jobs. The queue uses them to start the longest jobs first, and to estimate how much of a core each job
//! needs.

use std::collections::HashMap;
use std::fmt;

/// The file with the recorded times. `tests/run.sh record` writes it.
const PATH: &str = "tests/cases/times";

/// The time that is assumed for a job that has no recorded time, because it is short or new. The value fits a typical short job, which
/// starts a server and spends little time waiting.
const UNLISTED: Cost = Cost {
    wall_s: 1.0,
    cpu_s: 0.5,
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cost {
    pub wall_s: f64,
    pub cpu_s: f64,
}

impl Cost {
    /// Returns the fraction of a core that the job uses on average.
    pub fn share(self) -> f64 {
        self.cpu_s / self.wall_s
    }
}

/// Formats the elapsed seconds and the processor seconds. Each line of the file of times, and of a run's report, begins with these two
/// columns.
impl fmt::Display for Cost {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:7.1} {:7.1}", self.wall_s, self.cpu_s)
    }
}

/// The recorded cost of each job. The key is the job's title.
pub struct Costs(HashMap<String, Cost>);

impl Costs {
    pub fn read() -> Costs {
        let text = std::fs::read_to_string(PATH).expect("the list is readable");
        Costs::parse(text.trim_start_matches('\u{feff}'))
    }

    fn parse(text: &str) -> Costs {
        let parse_line = |line: &str| {
            let (wall_s, rest) = line.trim_start().split_once(' ')?;
            let (cpu_s, title) = rest.trim_start().split_once(' ')?;
            let (wall_s, cpu_s) = (wall_s.parse().ok()?, cpu_s.parse().ok()?);
            (wall_s > 0.0).then(|| (title.trim().to_owned(), Cost { wall_s, cpu_s }))
        };
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let costs = lines.map(|line| {
            parse_line(line).unwrap_or_else(|| panic!("{PATH} has a wrong line: {line}"))
        });
        Costs(costs.collect())
    }

    pub fn of(&self, title: &str) -> Cost {
        self.0.get(title).copied().unwrap_or(UNLISTED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_a_report_is_a_line_of_the_list() {
        let cost = Cost {
            wall_s: 20.0,
            cpu_s: 5.0,
        };
        let costs = Costs::parse(&format!("# head\n{cost}  p a::b\n"));
        assert_eq!(costs.of("p a::b").share(), 0.25);
        assert_eq!(costs.of("p a::new"), UNLISTED);
    }
}
