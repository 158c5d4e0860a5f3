//! Decides which workers have parked connections. It reads no clock and touches no connection.
//!
//! One thread that finds many clients ready at once takes less processor time for each than several threads that find
//! few. So at first one group has all parked connections. A worker reports its [`Load`] after each window in which it
//! has served a client, and one of three things may follow:
//!
//! | condition | step |
//! |---|---|
//! | the worker is saturated and not hindered, another has time, and a core is idle | *split*: some clients move to the other |
//! | two workers are so lightly loaded that one is enough | *merge*: one gets the clients of both |
//! | two workers wait for locks or cores, and repeatedly do little more than one would, or did | merge, and pause splits |
//! | two workers are busier than one can be, and repeatedly run fewer commands than one did | merge, and pause splits |
//!
//! So a split is a trial. It is undone if the clients want the same slot, if there is no core for the second thread, or if
//! the second thread takes its processor time from the clients.
//!
//! A merge needs its condition in three consecutive windows. A pause in the requests that lasts as long counts as three light windows. One
//! window is enough if a split has just cut the rate by a third or more.

/// How long a worker measures before it reports.
pub(in crate::net) const WINDOW_NS: u64 = 20_000_000;

/// After a step, reports of the two workers are ignored for this long: connections are still moving.
const SETTLE_NS: u64 = WINDOW_NS * 3 / 2;

/// A worker that has not reported for this long is idle, unless it is stalled.
const STALE_NS: u64 = 4 * WINDOW_NS;

/// A worker that is busy for this share of the time is saturated.
pub(in crate::net) const SATURATED: f32 = 0.85;

/// A worker that is busy for less than this share takes clients from a saturated worker. Two workers merge if the sum
/// of their shares is less.
const HAS_TIME: f32 = 0.6;

/// Waiting for locks or cores for this share of the time counts as being hindered.
pub(in crate::net) const HINDERED: f32 = 0.2;

/// Two workers that wait for each other's locks merge if together they do less work than this many threads. The value
/// is well above 1, since the same requests take more time when their data move between cores.
const WORTH_TWO_WITH_LOCKS: f32 = 1.4;

/// The same threshold for two workers that only wait for cores. A single worker would wait too, so any processor time
/// beyond one core is a gain.
const WORTH_TWO: f32 = 1.0;

/// Two workers that wait also merge if they run fewer commands than this many times those before their split.
const GAIN_MIN: f32 = 1.05;

/// The same threshold for two busy workers that do not wait. They may undo each other's work, as scripts do that begin again
/// with all slots locked. It is below 1, since a steady demand that has just saturated one worker is served sooner by two.
const GAIN_MIN_UNHINDERED: f32 = 0.9;

/// A worker merges after it has found a reason to in this many consecutive windows. A single window may have been
/// disturbed by other processes, or be a short pause between bursts.
const MERGE_WINDOWS: u32 = 3;

/// A split is undone at once if the two workers run fewer commands than this many times those before it. The rule holds only until
/// `TRIAL_NS` after the workers have settled, since a later fall may be due to other commands.
const HARMFUL: f32 = 0.67;
const TRIAL_NS: u64 = 2 * WINDOW_NS;

/// How long splits pause after a useless split. The pause doubles each time, up to the maximum.
const PAUSE_NS_MIN: u64 = 200_000_000;
const PAUSE_NS_MAX: u64 = 3_200_000_000;

/// A worker's load in one window. Times are shares of the window's duration.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::net) struct Load {
    /// The worker had work to do.
    pub(in crate::net) busy: f32,
    /// The worker ran on a core, and did not wait for a lock.
    pub(in crate::net) worked: f32,
    /// The worker waited for a lock or a core.
    pub(in crate::net) hindered: f32,
    /// The part of `hindered` that was spent waiting for a lock.
    pub(in crate::net) locked_out: f32,
    /// The commands that the worker ran, per second.
    pub(in crate::net) rate: f32,
    /// The worker served more than one client.
    pub(in crate::net) has_several: bool,
    /// The machine has [room for another worker](crate::net::workers::cores). Only a saturated worker finds out.
    pub(in crate::net) has_idle_core: bool,
}

/// The load assumed for a worker that must not be given more clients.
const FULL: Load = Load {
    busy: 1.0,
    worked: 1.0,
    hindered: 0.0,
    locked_out: 0.0,
    rate: 0.0,
    has_several: false,
    has_idle_core: true,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net) enum Step {
    /// The reporting worker gives one in `one_in` of its clients to worker `to`.
    Split { to: usize, one_in: u32 },
    /// Worker `from` gives all its clients to worker `to`.
    Merge { from: usize, to: usize },
}

/// The last reports of all workers.
pub(in crate::net) struct Balance(Vec<Report>);

#[derive(Clone, Default)]
struct Report {
    load: Load,
    at_ns: u64,
    /// The worker's group is in use.
    is_open: bool,
    settles_at_ns: u64,
    /// The worker does not split before this time, which ends a pause of `pause_ns`.
    splits_at_ns: u64,
    pause_ns: u64,
    /// The number of consecutive windows in which the worker has found a reason to merge.
    merge_windows: u32,
    /// If the worker's last step was a split: the other worker, and the rate of both before it.
    split_with: Option<(usize, f32)>,
}

impl Balance {
    /// For `count` workers, of which the first has all connections.
    pub(in crate::net) fn new(count: usize) -> Balance {
        let mut reports = vec![Report::default(); count];
        reports[0].is_open = true;
        Balance(reports)
    }

    /// Records the report of worker `own`. A returned step is assumed to be carried out.
    pub(in crate::net) fn report(
        &mut self,
        own: usize,
        load: Load,
        now_ns: u64,
        is_stalled: impl Fn(usize) -> bool,
    ) -> Option<Step> {
        let report = &mut self.0[own];
        if now_ns < report.settles_at_ns {
            return None;
        }
        let began_ns = report.at_ns.max(report.settles_at_ns);
        let windows = (now_ns - began_ns) / WINDOW_NS;
        (report.load, report.at_ns) = (load, now_ns);
        if !report.is_open {
            return None;
        }
        let others: Vec<(usize, Load)> = (0..self.0.len())
            .filter(|other| *other != own && !is_stalled(*other))
            .map(|other| (other, self.0[other].load_at(now_ns)))
            .collect();
        self.merge(own, &others, windows, now_ns)
            .or_else(|| self.split(own, &others, now_ns))
    }

    /// The worker's report covers the time of so many `windows`. That is more than one if the worker has had no request for a while.
    fn merge(
        &mut self,
        own: usize,
        others: &[(usize, Load)],
        windows: u64,
        now_ns: u64,
    ) -> Option<Step> {
        let load = self.0[own].load;
        let is_light = |other: &Load| load.busy + other.busy < HAS_TIME;
        let gains_less = |index: usize, other: &Load, gain: f32| {
            let before = self.rate_before_split(own, index);
            before.is_some_and(|rate| load.rate + other.rate < gain * rate)
        };
        let is_futile = |index: usize, other: &Load| {
            let worth = match load.locked_out + other.locked_out >= HINDERED / 2.0 {
                true => WORTH_TWO_WITH_LOCKS,
                false => WORTH_TWO,
            };
            match load.hindered + other.hindered >= HINDERED {
                true => load.worked + other.worked < worth || gains_less(index, other, GAIN_MIN),
                false => {
                    load.busy + other.busy > 1.0 && gains_less(index, other, GAIN_MIN_UNHINDERED)
                }
            }
        };
        let mut open = others.iter().filter(|(other, _)| {
            let report = &self.0[*other];
            report.is_open && report.has_settled(now_ns)
        });
        let light = open.clone().find(|(_, other)| is_light(other));
        let found = light.or_else(|| open.find(|(index, other)| is_futile(*index, other)));
        let is_trial = now_ns < self.0[own].settles_at_ns + TRIAL_NS;
        let is_certain = match light {
            Some(_) => windows >= MERGE_WINDOWS.into(),
            None => {
                is_trial && found.is_some_and(|(index, other)| gains_less(*index, other, HARMFUL))
            }
        };
        let count = &mut self.0[own].merge_windows;
        *count = found.map_or(0, |_| *count + 1);
        let (other, _) = *found.filter(|_| is_certain || *count >= MERGE_WINDOWS)?;
        // Merge into the lower index, so that the first group is never closed.
        let (from, to) = (own.max(other), own.min(other));
        self.0[from].is_open = false;
        if light.is_none() {
            self.0[to].pause(now_ns);
        }
        self.settle([from, to], now_ns);
        Some(Step::Merge { from, to })
    }

    fn split(&mut self, own: usize, others: &[(usize, Load)], now_ns: u64) -> Option<Step> {
        let Report {
            load, splits_at_ns, ..
        } = self.0[own];
        let wants_help = load.busy >= SATURATED && load.has_several && load.hindered < HINDERED;
        if !wants_help || !load.has_idle_core || now_ns < splits_at_ns {
            return None;
        }
        // Groups that are in use are filled first.
        let rank =
            |(other, load): &&(usize, Load)| (!self.0[*other].is_open, (load.busy * 10.0) as u32);
        let with_time = others.iter().filter(|(_, load)| load.busy < HAS_TIME);
        let (to, other) = *with_time.min_by_key(rank)?;
        self.0[to].is_open = true;
        self.settle([own, to], now_ns);
        let rate = load.rate + other.rate;
        self.0[own].split_with = Some((to, rate));
        self.0[to].split_with = Some((own, rate));
        // Move half of the difference between the two loads.
        let one_in = (2.0 * load.busy / (load.busy - other.busy)).round() as u32;
        Some(Step::Split { to, one_in })
    }

    /// The rate that two workers had together before a split, if that was the last step of both.
    fn rate_before_split(&self, one: usize, other: usize) -> Option<f32> {
        let ((of_one, rate), (of_other, _)) = (self.0[one].split_with?, self.0[other].split_with?);
        (of_one == other && of_other == one).then_some(rate)
    }

    /// Keeps two workers out of other steps until they have reported their load after this step.
    fn settle(&mut self, workers: [usize; 2], now_ns: u64) {
        for worker in workers {
            let report = &mut self.0[worker];
            (report.load, report.at_ns) = (FULL, now_ns);
            report.settles_at_ns = now_ns + SETTLE_NS;
            (report.merge_windows, report.split_with) = (0, None);
        }
    }
}

impl Report {
    /// Whether the worker's load after its last step is known: it has reported that load, or is idle.
    fn has_settled(&self, now_ns: u64) -> bool {
        self.at_ns >= self.settles_at_ns || now_ns >= self.at_ns + STALE_NS
    }

    fn load_at(&self, now_ns: u64) -> Load {
        match now_ns.saturating_sub(self.at_ns) < STALE_NS {
            true => self.load,
            false => Load::default(),
        }
    }

    /// Begins a pause without splits. It is longer than the previous pause, unless that one ended long ago.
    fn pause(&mut self, now_ns: u64) {
        let is_again = now_ns < self.splits_at_ns + PAUSE_NS_MAX;
        let longer = if is_again { 2 * self.pause_ns } else { 0 };
        self.pause_ns = longer.clamp(PAUSE_NS_MIN, PAUSE_NS_MAX);
        self.splits_at_ns = now_ns + self.pause_ns;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// A simulated machine. Its clients ask for the work of `demand` threads.
    struct Machine {
        balance: Balance,
        /// The share of the clients that each worker has.
        shares: Vec<f32>,
        now_ns: u64,
        demand: f32,
        /// The most work that all threads together can do, for lack of cores or because of one lock.
        capacity: f32,
        is_one_lock: bool,
        /// A command takes this many times longer if there are several threads.
        cost_of_several: f32,
    }

    impl Machine {
        fn new(workers: usize, demand: f32, capacity: f32) -> Machine {
            let mut shares = vec![0.0; workers];
            shares[0] = 1.0;
            Machine {
                balance: Balance::new(workers),
                shares,
                now_ns: 100 * SECOND,
                demand,
                capacity,
                is_one_lock: false,
                cost_of_several: 1.0,
            }
        }

        fn threads(&self) -> usize {
            self.shares.iter().filter(|share| **share > 0.0).count()
        }

        fn busy(&self) -> Vec<f32> {
            let busy = |share: &f32| (share * self.demand).min(1.0);
            self.shares.iter().map(busy).collect()
        }

        fn work(&self) -> f32 {
            self.busy().iter().sum::<f32>().min(self.capacity)
        }

        /// Returns the mean number of threads in use.
        fn run(&mut self, time_ns: u64) -> f32 {
            let (windows, mut threads) = (time_ns / WINDOW_NS, 0);
            for _ in 0..windows {
                self.now_ns += WINDOW_NS;
                let busy = self.busy();
                let speed = self.work() / busy.iter().sum::<f32>();
                let cost = match self.threads() {
                    1 => 1.0,
                    _ => self.cost_of_several,
                };
                for (own, busy) in busy.into_iter().enumerate().filter(|(_, busy)| *busy > 0.0) {
                    let hindered = busy * (1.0 - speed);
                    let load = Load {
                        busy,
                        worked: busy * speed,
                        hindered,
                        locked_out: if self.is_one_lock { hindered } else { 0.0 },
                        rate: 1e5 * busy * speed / cost,
                        has_several: true,
                        has_idle_core: true,
                    };
                    let step = self.balance.report(own, load, self.now_ns, |_| false);
                    step.into_iter().for_each(|step| self.make(own, step));
                }
                threads += self.threads();
            }
            threads as f32 / windows as f32
        }

        fn make(&mut self, own: usize, step: Step) {
            let (from, to, part) = match step {
                Step::Split { to, one_in } => (own, to, 1.0 / one_in as f32),
                Step::Merge { from, to } => (from, to, 1.0),
            };
            let moved = self.shares[from] * part;
            self.shares[from] -= moved;
            self.shares[to] += moved;
        }
    }

    #[test]
    fn one_thread_serves_while_it_keeps_up() {
        assert_eq!(Machine::new(64, 0.8, 64.0).run(10 * SECOND), 1.0);
    }

    #[test]
    fn threads_follow_the_demand_up_and_down() {
        for workers in [2, 16, 64] {
            let mut machine = Machine::new(workers, 1000.0, 1000.0);
            machine.run(SECOND / 2);
            assert_eq!(machine.threads(), workers);
            machine.demand = workers as f32 / 8.0;
            machine.run(2 * SECOND);
            assert!(machine.work() >= 0.99 * machine.demand, "{workers}");
            assert!(machine.threads() <= workers / 2, "{workers}");
            machine.demand = 0.3;
            machine.run(SECOND);
            assert_eq!(machine.threads(), 1);
        }
    }

    #[test]
    fn clients_of_one_lock_end_up_on_one_thread() {
        for workers in [2, 16, 64] {
            let mut machine = Machine::new(workers, 1000.0, 1000.0);
            machine.run(SECOND);
            (machine.capacity, machine.is_one_lock) = (1.2, true);
            machine.run(10 * SECOND);
            let threads = machine.run(60 * SECOND);
            assert!(threads < 1.07, "{threads} of {workers}");
            machine.capacity = 1000.0;
            machine.run(PAUSE_NS_MAX + SECOND);
            assert_eq!(machine.threads(), workers);
        }
    }

    #[test]
    fn the_cores_that_are_there_are_used() {
        let mut machine = Machine::new(64, 1000.0, 12.0);
        machine.run(10 * SECOND);
        let threads = machine.run(10 * SECOND);
        assert!((12.0..24.0).contains(&threads), "{threads}");
    }

    #[test]
    fn a_part_of_a_second_core_is_used_and_one_core_is_not_shared() {
        assert!(Machine::new(2, 1000.0, 1.3).run(10 * SECOND) > 1.95);
        let mut machine = Machine::new(2, 1000.0, 0.95);
        machine.run(10 * SECOND);
        assert!(machine.run(60 * SECOND) < 1.07);
    }

    #[test]
    fn a_second_thread_that_only_takes_more_processor_time_is_given_up() {
        let mut machine = Machine::new(2, 1000.0, 1.3);
        machine.cost_of_several = 1.3;
        machine.run(10 * SECOND);
        assert!(machine.run(60 * SECOND) < 1.07);
        machine.cost_of_several = 1.1;
        machine.run(PAUSE_NS_MAX);
        assert_eq!(machine.run(10 * SECOND), 2.0);
    }

    #[test]
    fn threads_that_undo_each_others_work_end_up_as_one_and_a_steady_demand_keeps_two() {
        let mut machine = Machine::new(2, 1000.0, 1000.0);
        machine.cost_of_several = 2.5;
        machine.run(10 * SECOND);
        assert!(machine.run(60 * SECOND) < 1.07);
        assert!(Machine::new(2, 1.02, 1000.0).run(10 * SECOND) > 1.99);
    }

    #[test]
    fn a_split_that_halves_the_rate_ends_with_the_first_reports_of_both_workers() {
        let mut machine = Machine::new(2, 1000.0, 1000.0);
        machine.cost_of_several = 4.0;
        assert_eq!(machine.run(WINDOW_NS), 2.0);
        machine.run(2 * WINDOW_NS);
        assert_eq!(machine.threads(), 1);
    }

    #[test]
    fn one_bad_window_does_not_end_a_split_that_has_helped() {
        let mut machine = Machine::new(2, 1000.0, 1000.0);
        machine.run(SECOND);
        machine.cost_of_several = 4.0;
        assert_eq!(machine.run(2 * WINDOW_NS), 2.0);
    }

    #[test]
    fn a_time_without_requests_merges_workers_as_a_light_load_does() {
        for (windows, merges) in [(2, false), (5, true)] {
            let mut machine = Machine::new(2, 1000.0, 1000.0);
            machine.run(SECOND);
            let now_ns = machine.now_ns + windows * WINDOW_NS;
            let idle = |own| (machine.balance).report(own, Load::default(), now_ns, |_| false);
            assert_eq!([0, 1].map(idle).iter().any(Option::is_some), merges);
        }
    }

    #[test]
    fn a_split_needs_several_clients_an_idle_core_and_a_worker_that_is_not_stalled() {
        let mut balance = Balance::new(3);
        assert_eq!(balance.report(0, FULL, SECOND, |_| false), None);
        let crowded = Load {
            has_several: true,
            ..FULL
        };
        let without_core = Load {
            has_idle_core: false,
            ..crowded
        };
        assert_eq!(balance.report(0, without_core, SECOND, |_| false), None);
        let step = balance.report(0, crowded, SECOND, |other| other == 1);
        assert_eq!(step, Some(Step::Split { to: 2, one_in: 2 }));
    }
}
