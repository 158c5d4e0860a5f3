//! Reads the lines that `tests/run.sh` passes to the runner, and builds the ordered list of jobs from them.

use std::path::PathBuf;

use regex::Regex;

use crate::costs::Costs;
use crate::job::{Job, Kind, Priority};
use crate::long::{self, LongTests};
use crate::modules::{self, Modules};
use crate::program::Program;
use crate::report::Report;

/// The jobs of these phases start servers and have deadlines. The jobs of all other phases only compute.
pub const WAITING_PHASES: [&str; 2] = ["integration", "redis"];

/// Selects which tests a run includes.
pub enum Set {
    Quick,
    All,
    Repeat { times: usize, pattern: Regex },
}

impl Set {
    pub fn parse(name: &str, arguments: &[String]) -> Set {
        match (name, arguments) {
            ("quick", []) => Set::Quick,
            ("all", []) => Set::All,
            ("repeat", [times, pattern]) => Set::Repeat {
                times: times.parse().expect("a number of runs"),
                pattern: Regex::new(pattern).unwrap_or_else(|error| {
                    eprintln!("The pattern is no regular expression: {error}");
                    std::process::exit(2)
                }),
            },
            _ => panic!("no set of tests: {name} {arguments:?}"),
        }
    }
}

pub struct Plan {
    /// The jobs to run, with the longest job first.
    pub jobs: Vec<Job>,
    /// The files that the server under test is made of.
    pub server_files: Vec<PathBuf>,
}

/// The lists in `tests/cases` that describe the tests.
struct Lists {
    long: LongTests,
    repeatable: Modules,
    computing: Modules,
    costs: Costs,
}

impl Plan {
    pub fn read(lines: &str, set: &Set, report: &Report) -> Plan {
        let lists = Lists {
            long: LongTests::read(),
            repeatable: Modules::read(modules::REPEATABLE),
            computing: Modules::read(modules::COMPUTING),
            costs: Costs::read(),
        };
        let (mut jobs, mut server_files) = (Vec::new(), Vec::new());
        for line in lines.lines() {
            let (phase, text) = line.split_once('\t').expect("a line has two fields");
            if phase == "server" {
                server_files.push(text.into());
            } else if !text.starts_with('{') {
                jobs.push(lists.script(phase, text));
            } else if let Some(program) = Program::of_message(text) {
                lists.check(&program, report);
                jobs.extend(lists.tests(phase, &program, set, report));
            }
        }
        jobs.sort_by(|a, b| b.cost.wall_s.total_cmp(&a.cost.wall_s));
        if let Set::Repeat { times, pattern } = set {
            jobs.retain(|job| matches!(&job.kind, Kind::Test(name) if pattern.is_match(name)));
            jobs.iter_mut().for_each(|job| job.is_repeatable = false);
            jobs = std::iter::repeat_n(jobs, *times).flatten().collect();
        }
        Plan { jobs, server_files }
    }
}

impl Lists {
    fn script(&self, phase: &str, command: &str) -> Job {
        Job {
            phase: phase.to_owned(),
            title: command.to_owned(),
            kind: Kind::Script,
            words: command.split(' ').map(Into::into).collect(),
            folder: ".".into(),
            digest: 0,
            priority: priority(WAITING_PHASES.contains(&phase)),
            cost: self.costs.of(command),
            // Every script may be run again after a timeout. A script reports a timeout with a special exit code, so other failures are not
            // repeated.
            is_repeatable: true,
        }
    }

    fn tests(&self, phase: &str, program: &Program, set: &Set, report: &Report) -> Vec<Job> {
        let mut names: Vec<&str> = program.tests.iter().map(String::as_str).collect();
        if matches!(set, Set::Quick) && phase == "integration" {
            names = Vec::from_iter(self.long.quick_set(&program.name, &program.tests));
            report.count_left_out(program.tests.len() - names.len());
        }
        let job = |name: &str| {
            let title = format!("{} {name}", program.name);
            let computes = self.computing.contains(&program.name, name);
            Job {
                phase: phase.to_owned(),
                kind: Kind::Test(name.to_owned()),
                words: program.command(name),
                folder: program.package.clone(),
                digest: program.digest,
                priority: priority(WAITING_PHASES.contains(&phase) && !computes),
                cost: self.costs.of(&title),
                is_repeatable: self.repeatable.contains(&program.name, name),
                title,
            }
        };
        names.into_iter().map(job).collect()
    }

    /// Fails the run if a list names a test that the program does not have.
    fn check(&self, program: &Program, report: &Report) {
        // Skip the check in a build without OpenSSL, because such a build lacks some of the listed tests.
        if cfg!(not(feature = "openssl")) {
            return;
        }
        let (name, tests) = (&program.name, &program.tests);
        for (list, faults) in [
            (long::PATH, self.long.faults(name, tests)),
            (modules::REPEATABLE, self.repeatable.faults(name, tests)),
            (modules::COMPUTING, self.computing.faults(name, tests)),
        ] {
            for fault in faults {
                report.fail(&format!("{list}: {fault}"));
            }
        }
    }
}

fn priority(waits: bool) -> Priority {
    if waits {
        Priority::Normal
    } else {
        Priority::Low
    }
}
