//! Decides which jobs run at the same time.
//!
//! A job with normal priority has deadlines, such as the node timeout of its cluster, so it must not wait long for the processor. The queue
//! therefore starts such a job only while the recorded processor use of the running jobs fits the machine. Jobs with low priority use the
//! remaining processor time.

use std::num::NonZeroUsize;
use std::sync::{Condvar, Mutex};

use crate::job::{Job, Priority};

/// While jobs with low priority are running, the jobs with normal priority may use this fraction of the cores.
const LOAD_BESIDE_LOW: f64 = 0.8;
/// While no job with low priority is running, the jobs with normal priority may use this many times the number of cores. The value is above
/// 1 because the jobs do not all compute at the same moment.
const LOAD_ALONE: f64 = 1.3;

/// The properties of a job that decide when it may start.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Demand {
    priority: Priority,
    /// The fraction of a core that the job uses on average.
    share: f64,
}

struct Queue {
    cores: usize,
    /// The jobs that have not started yet, each with its index, in the order in which they should start.
    waiting: Vec<(usize, Demand)>,
    running: Vec<(usize, Demand)>,
}

/// Calls `run` for every job, on at most `lanes` threads at a time. Returns the jobs for which `run` returned true. `run` also gets a
/// number below `lanes` that no other running job has.
pub fn run<'j>(
    jobs: &[&'j Job],
    lanes: NonZeroUsize,
    run: impl Fn(&Job, usize) -> bool + Sync,
) -> Vec<&'j Job> {
    let demands = jobs.iter().map(|job| Demand {
        priority: job.priority,
        share: job.cost.share(),
    });
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let (queue, has_changed) = (Mutex::new(Queue::new(cores, demands)), Condvar::new());
    let take = || {
        let mut queue = queue.lock().expect("no lane panics");
        while !queue.waiting.is_empty() {
            if let Some(number) = queue.start() {
                return Some(number);
            }
            queue = has_changed.wait(queue).expect("no lane panics");
        }
        None
    };
    let lane = |lane: usize| -> Vec<&Job> {
        let chosen = std::iter::from_fn(take).filter(|&number| {
            let _running = Running(&queue, &has_changed, number);
            run(jobs[number], lane)
        });
        chosen.map(|number| jobs[number]).collect()
    };
    std::thread::scope(|scope| {
        let spawn = |number| scope.spawn(move || lane(number));
        let lanes: Vec<_> = (0..lanes.get()).map(spawn).collect();
        let ended = lanes.into_iter().map(|lane| lane.join());
        ended
            .flat_map(|jobs| jobs.expect("no lane panics"))
            .collect()
    })
}

/// A guard that removes a job from the list of running jobs when it is dropped. So the other threads continue even if this one panics.
struct Running<'a>(&'a Mutex<Queue>, &'a Condvar, usize);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.lock().expect("no lane panics").end(self.2);
        self.1.notify_all();
    }
}

impl Queue {
    fn new(cores: usize, demands: impl Iterator<Item = Demand>) -> Queue {
        Queue {
            cores,
            waiting: demands.enumerate().collect(),
            running: Vec::new(),
        }
    }

    /// Moves the first job that may start now to the running jobs, and returns its index.
    fn start(&mut self) -> Option<usize> {
        let of = |priority| (self.running.iter()).filter(move |(_, job)| job.priority == priority);
        let low = of(Priority::Low).count();
        let load: f64 = of(Priority::Normal).map(|(_, job)| job.share).sum();
        let load_max = self.cores as f64 * if low > 0 { LOAD_BESIDE_LOW } else { LOAD_ALONE };
        let first = |priority| (self.waiting.iter()).position(|(_, job)| job.priority == priority);
        // Allow one more job with low priority than there are cores, because these jobs also wait sometimes.
        let next_low = first(Priority::Low).filter(|_| low <= self.cores);
        // Start a job whenever the load is below the limit, even if that job takes it above the limit. Otherwise small jobs would overtake
        // a large job until the end of the run.
        let next_normal = first(Priority::Normal).filter(|_| load < load_max);
        let job = self.waiting.remove(next_low.or(next_normal)?);
        self.running.push(job);
        Some(job.0)
    }

    fn end(&mut self, number: usize) {
        self.running.retain(|(running, _)| *running != number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(jobs: &[(Priority, f64)]) -> Queue {
        let demands = jobs
            .iter()
            .map(|&(priority, share)| Demand { priority, share });
        Queue::new(2, demands)
    }

    fn start_all(queue: &mut Queue) -> Vec<usize> {
        std::iter::from_fn(|| queue.start()).collect()
    }

    #[test]
    fn many_waiting_jobs_run_together_but_few_busy_ones() {
        assert_eq!(
            start_all(&mut queue(&[(Priority::Normal, 0.1); 20])).len(),
            20
        );
        let mut busy = queue(&[(Priority::Normal, 1.0); 20]);
        assert_eq!(start_all(&mut busy), [0, 1, 2]);
        busy.end(1);
        assert_eq!(start_all(&mut busy), [3]);
    }

    #[test]
    fn jobs_with_low_priority_have_lanes_of_their_own_and_get_a_part_of_the_cores() {
        let jobs = [[(Priority::Normal, 1.0); 4], [(Priority::Low, 1.0); 4]].concat();
        let mut queue = queue(&jobs);
        assert_eq!(start_all(&mut queue), [4, 5, 6, 0, 1]);
        (4..7).for_each(|number| queue.end(number));
        assert_eq!(start_all(&mut queue), [7]);
        queue.end(7);
        assert_eq!(start_all(&mut queue), [2]);
    }

    #[test]
    fn a_job_that_needs_more_than_the_machine_still_runs() {
        let mut queue = queue(&[(Priority::Normal, 9.0); 2]);
        assert_eq!(start_all(&mut queue), [0]);
        queue.end(0);
        assert_eq!(start_all(&mut queue), [1]);
    }
}
