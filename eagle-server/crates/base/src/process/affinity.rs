//! The processors that threads may run on: `server_cpulist` and the like.
//!
//! A thread gets a set of processors, never one of its own: the kernel knows best which of them is free. New threads
//! inherit the set of the thread that starts them.

use crate::config::topic::Process;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::sync::OnceLock;

/// The sets for each kind of [`Work`], if any list is in force. The directives cannot be changed.
static SETS: OnceLock<[CpuSet; 3]> = OnceLock::new();

/// The kind of work of a thread that serves no clients.
#[derive(Clone, Copy)]
pub enum Work {
    /// `bio_cpulist`
    Background,
    /// `aof_rewrite_cpulist`
    Rewrite,
    /// `bgsave_cpulist`
    Snapshot,
}

impl Work {
    /// Moves the calling thread to the processors for this work.
    pub fn pin(self) {
        if let Some(sets) = SETS.get()
            && let Err(error) = sched_setaffinity(None, &sets[self as usize])
        {
            tracing::warn!("Can't move a thread to its processors: {error}");
        }
    }

    /// Wraps `work` in a thread body that first moves the thread to these processors.
    pub fn pinned<T>(self, work: impl FnOnce() -> T) -> impl FnOnce() -> T {
        move || {
            self.pin();
            work()
        }
    }
}

/// Applies the CPU lists and logs the result for each. Call it before other threads start.
pub fn start(process: &Process) {
    let Ok(inherited) = sched_getaffinity(None) else {
        return;
    };
    let server = granted("server_cpulist", &process.server_cpulist);
    let others = [
        granted("bio_cpulist", &process.bio_cpulist),
        granted("aof_rewrite_cpulist", &process.aof_rewrite_cpulist),
        granted("bgsave_cpulist", &process.bgsave_cpulist),
    ];
    let has_others = others.iter().any(Option::is_some);
    if has_others {
        let server = server.unwrap_or(inherited);
        let _ = SETS.set(others.map(|set| set.unwrap_or(server)));
        // Errors are ignored: the system accepted this set a moment ago.
        let _ = sched_setaffinity(None, &server);
    }
}

/// Moves the calling thread to the processors of `list`, and returns those that the system allows. `None` if the list
/// is empty or unusable; like Redis, the server starts anyway.
fn granted(directive: &str, list: &str) -> Option<CpuSet> {
    if list.is_empty() {
        return None;
    }
    let outcome = parse(list)
        .ok_or_else(|| "it is not a list of processors such as 0-3,8 or 0-7:2".to_owned())
        .and_then(|set| {
            sched_setaffinity(None, &set)
                .and_then(|()| sched_getaffinity(None))
                .map_err(|error| format!("the system allows none of these processors ({error})"))
        });
    match &outcome {
        Ok(set) => tracing::info!("{directive} {list}: {} processors", set.count()),
        Err(why) => tracing::warn!("The directive '{directive} {list}' has no effect: {why}"),
    }
    outcome.ok()
}

/// Reads numbers and ranges, with commas between them. A range may have a step behind a colon.
fn parse(list: &str) -> Option<CpuSet> {
    let mut set = CpuSet::new();
    let number = |text: &str| text.trim().parse::<usize>().ok();
    for item in list.split(',') {
        let (range, step) = item.split_once(':').unwrap_or((item, "1"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last, step) = (number(first)?, number(last)?, number(step)?);
        if first > last || step == 0 {
            return None;
        }
        let known = first..=last.min(CpuSet::MAX_CPU - 1);
        known.step_by(step).for_each(|cpu| set.set(cpu));
    }
    Some(set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_redis_conf_describes_them() {
        let read = |list| {
            let set = parse(list)?;
            let all = 0..CpuSet::MAX_CPU;
            Some(all.filter(|cpu| set.is_set(*cpu)).collect::<Vec<_>>())
        };
        assert_eq!(read("0-7:2"), Some(vec![0, 2, 4, 6]));
        assert_eq!(read("1,10-11"), Some(vec![1, 10, 11]));
        assert_eq!(read("3, 99999"), Some(vec![3]));
        for wrong in ["a", "1,", "3-1", "0-3:0", "-1", "1-2-3"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
