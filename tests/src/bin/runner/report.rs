//! The results of a run. It prints each job as it ends, and writes the files that `tests/run.sh` summarises:
//!
//! | file | contents |
//! |---|---|
//! | `times` | the elapsed seconds and the processor seconds of each job |
//! | `passing-times` | the same for the jobs that have passed |
//! | `phases` | one row of totals for each phase of the run |
//! | `counts` | the numbers of passed, failed, skipped, unchanged and left-out jobs |
//! | `notes`, `failures` | lines to print in the summary at the end of the run |

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use crate::job::{Ended, Job, Judged};
use crate::outcome::Verdict;

pub struct Report {
    folder: PathBuf,
    totals: Mutex<Totals>,
}

#[derive(Default)]
struct Totals {
    phases: BTreeMap<String, Phase>,
    /// The number of tests that were not run because a quick run does not include them.
    left_out: usize,
    has_failed: bool,
}

#[derive(Default)]
struct Phase {
    passed: usize,
    failed: usize,
    skipped: usize,
    unchanged: usize,
    cpu_s: f64,
    /// When the first job of this phase started, and when its last job ended.
    span: Option<(Moment, Moment)>,
}

#[derive(Clone, Copy)]
pub struct Moment {
    time: Instant,
    /// The idle time of all cores together since the machine booted, in seconds.
    idle_s: f64,
}

impl Report {
    pub fn new(folder: PathBuf) -> Report {
        Report {
            folder,
            totals: Mutex::default(),
        }
    }

    /// Reports a job that has run from `start` until now.
    pub fn add(&self, job: &Job, start: Moment, ended: &Ended, judged: &Judged) {
        let (title, cost) = (&job.title, ended.cost);
        append(&self.folder.join("times"), &format!("{cost}  {title}"));
        if judged.verdict == Verdict::Passed {
            append(
                &self.folder.join("passing-times"),
                &format!("{cost}  {title}"),
            );
        }
        judged.notes.iter().for_each(|note| self.note(note));
        let output = || Vec::from_iter(ended.lines()).join("\n");
        match judged.verdict {
            Verdict::Passed => println!("ok {:5.1} s  {title}", cost.wall_s),
            Verdict::Skipped => {}
            Verdict::OtherPatch => {
                println!("DIFFERS    {title}\n{}", output());
                self.note(&format!("[differs from another patch release] {title}"));
            }
            Verdict::TimedOut => println!("TIMED OUT  {title}\n{}", output()),
            Verdict::Failed => {
                println!("FAILED     {title}\n{}", output());
                self.fail(&format!("{title}{}", judged.summary));
            }
        }
        self.change_phase(job, |phase| {
            phase.cpu_s += cost.cpu_s;
            let first = phase.span.map(|(first, _)| first);
            let first = first.filter(|first| first.time < start.time);
            phase.span = Some((first.unwrap_or(start), Moment::now()));
            match judged.verdict {
                Verdict::Passed => phase.passed += 1,
                Verdict::Skipped | Verdict::OtherPatch => phase.skipped += 1,
                Verdict::Failed => phase.failed += 1,
                // A job that timed out is not counted yet. The result of its second attempt is counted instead.
                Verdict::TimedOut => {}
            }
        });
    }

    pub fn count_unchanged(&self, job: &Job) {
        self.change_phase(job, |phase| phase.unchanged += 1);
    }

    pub fn count_failed(&self, job: &Job) {
        self.change_phase(job, |phase| phase.failed += 1);
    }

    pub fn count_left_out(&self, tests: usize) {
        self.totals().left_out += tests;
    }

    pub fn note(&self, line: &str) {
        append(&self.folder.join("notes"), line);
    }

    pub fn fail(&self, cause: &str) {
        append(&self.folder.join("failures"), &format!("FAILED: {cause}"));
        self.totals().has_failed = true;
    }

    pub fn has_failed(&self) -> bool {
        self.totals().has_failed
    }

    /// Writes the files `phases` and `counts`.
    pub fn finish(&self) {
        let totals = self.totals();
        for (name, phase) in &totals.phases {
            append(&self.folder.join("phases"), &phase.row(name));
        }
        let sum = |count: fn(&Phase) -> usize| totals.phases.values().map(count).sum();
        let counts: [usize; 5] = [
            sum(|phase| phase.passed),
            sum(|phase| phase.failed),
            sum(|phase| phase.skipped),
            sum(|phase| phase.unchanged),
            totals.left_out,
        ];
        let line = counts.map(|count| count.to_string()).join(" ");
        append(&self.folder.join("counts"), &line);
    }

    fn change_phase(&self, job: &Job, change: impl FnOnce(&mut Phase)) {
        change(self.totals().phases.entry(job.phase.clone()).or_default());
    }

    fn totals(&self) -> MutexGuard<'_, Totals> {
        self.totals.lock().expect("no lane panics")
    }
}

impl Phase {
    /// Formats this phase as one row of the table of phases. `tests/run.sh` prints the table's header.
    fn row(&self, name: &str) -> String {
        let (wall_s, idle_s) = self.span.map_or((0.0, 0.0), |(first, last)| {
            let wall = last.time - first.time;
            (wall.as_secs_f64(), last.idle_s - first.idle_s)
        });
        let counts = [
            (self.passed, "passed"),
            (self.failed, "FAILED"),
            (self.skipped, "skipped"),
            (self.unchanged, "unchanged"),
        ];
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let counts = Vec::from_iter(counts.map(|(count, word)| format!("{word}: {count}")));
        let (cpu_s, counts) = (self.cpu_s, counts.join(", "));
        format!("  {name:<14} {wall_s:6.0} {cpu_s:10.0} {idle_s:6.0}  {counts}")
    }
}

impl Moment {
    pub fn now() -> Moment {
        let stat = fs::read_to_string("/proc/stat").expect("/proc is mounted");
        // Add the fields `idle` and `iowait` of the first line. See proc_stat(5).
        let fields = stat.split_whitespace().skip(4).take(2);
        let ticks: f64 = fields.filter_map(|field| field.parse::<f64>().ok()).sum();
        Moment {
            time: Instant::now(),
            idle_s: ticks / rustix::param::clock_ticks_per_second() as f64,
        }
    }
}

/// Appends a line to a file. It uses a single write, so that the line is not mixed with the lines of other threads.
pub fn append(path: &Path, line: &str) {
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
        .unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
}
