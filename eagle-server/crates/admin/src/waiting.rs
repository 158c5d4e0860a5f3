//! Waiting, and Ctrl-C.
//!
//! A signal only sets a flag. Every wait checks the flag and fails, so that each command ends through its normal error
//! path, which cleans up and reports the resulting state. Steps that must not be interrupted defer the signal.

use super::outcome::{Failure, Progress, fail};
use procfs::FromRead;
use procfs::process::Status;
use std::io::{self, BufRead, Read, Write};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};

/// Time between two checks while waiting.
pub const POLL: Duration = Duration::from_millis(50);

/// How long a node that should be running may refuse connections. A service manager restarts a crashed node sooner.
const DOWN_MAX: Duration = Duration::from_secs(5);

static IS_SIGNALLED: AtomicBool = AtomicBool::new(false);
static HOLDS: AtomicUsize = AtomicUsize::new(0);

/// From now on SIGINT, SIGTERM and SIGHUP interrupt the command instead of ending the process.
pub fn watch_signals() -> Result<(), Failure> {
    watch().or_else(|error| fail(format!("can't watch for signals: {error}")))
}

fn watch() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
    if !ignores_hangup() {
        kinds.push(SignalKind::hangup());
    }
    for kind in kinds {
        let _inside = runtime.enter();
        let mut signals = signal(kind)?;
        runtime.spawn(async move {
            signals.recv().await;
            IS_SIGNALLED.store(true, SeqCst);
        });
    }
    std::thread::Builder::new()
        .name("signals".to_owned())
        .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(())
}

/// Whether SIGHUP is ignored, as under nohup(1). Then this process continues without a terminal.
fn ignores_hangup() -> bool {
    const HANGUP: u64 = 1;
    Status::from_file("/proc/self/status").is_ok_and(|status| status.sigign & HANGUP != 0)
}

/// Ends the waits of all threads, as a signal does.
pub(crate) fn interrupt() {
    IS_SIGNALLED.store(true, SeqCst);
}

/// Whether a signal has come, even if a step defers it.
pub(crate) fn is_signalled() -> bool {
    IS_SIGNALLED.load(SeqCst)
}

pub fn is_interrupted() -> bool {
    IS_SIGNALLED.load(SeqCst) && HOLDS.load(SeqCst) == 0
}

/// Fails if the command is interrupted.
pub fn go_on() -> Result<(), Failure> {
    match is_interrupted() {
        true => Err(Failure::interrupted()),
        false => Ok(()),
    }
}

/// Runs a step to its end, whatever signal comes. The step must have a time limit.
pub fn uninterrupted<T>(step: impl FnOnce() -> T) -> T {
    HOLDS.fetch_add(1, SeqCst);
    let outcome = step();
    HOLDS.fetch_sub(1, SeqCst);
    outcome
}

/// Waits until the next check is due.
pub fn pause() -> Result<(), Failure> {
    std::thread::sleep(POLL);
    go_on()
}

/// Waits for about this long.
pub(crate) fn sleep(time: Duration) -> Result<(), Failure> {
    (0..time.as_millis().div_ceil(POLL.as_millis())).try_for_each(|_| pause())
}

/// Calls `probe` until it succeeds. Its failures say why the wait goes on; they are shown if that takes long.
pub fn wait_for<T>(
    what: &str,
    limit: Duration,
    mut probe: impl FnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let (begun, mut progress) = (Instant::now(), Progress::begin());
    loop {
        let is_last = begun.elapsed() >= limit;
        match probe() {
            Ok(found) => return Ok(found),
            Err(reason) if reason.is_interrupted() => return Err(reason),
            Err(reason) if is_last => {
                let seconds = limit.as_secs();
                return fail(format!("waited {seconds} s in vain for {what}: {reason}"));
            }
            Err(reason) => progress.show(|| {
                let reason = reason.to_string();
                let first = reason.lines().next().unwrap_or_default();
                format!("Waiting for {what}: {first}")
            }),
        }
        pause()?;
    }
}

/// Like [`wait_for`], for a probe of nodes that should be running. It gives up early on a node that stays down.
pub(crate) fn wait_for_running<T>(
    what: &str,
    limit: Duration,
    mut probe: impl FnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut down_since = None;
    wait_for(what, limit, || match probe() {
        Err(reason) if reason.is_down() => {
            match down_since.get_or_insert_with(Instant::now).elapsed() < DOWN_MAX {
                true => Err(reason),
                false => Ok(Err(
                    reason.and("This node is down. Start it again, or remove or replace it.")
                )),
            }
        }
        outcome => {
            down_since = None;
            outcome.map(Ok)
        }
    })?
}

/// Runs `work`, and shows `line` meanwhile.
pub fn showing<T>(line: impl Fn() -> String + Send, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        let (_working, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            let mut progress = Progress::begin();
            while ended.recv_timeout(POLL) == Err(RecvTimeoutError::Timeout) {
                progress.show(&line);
            }
        });
        work()
    })
}

/// Asks on standard input. Only `yes` agrees; the end of the input does not.
pub fn agrees(question: &str) -> Result<bool, Failure> {
    const ANSWER_BYTES_MAX: u64 = 1024;
    let _ = write!(io::stdout(), "{question} Type yes: ");
    let _ = io::stdout().flush();
    let (answered, answer) = mpsc::channel();
    std::thread::spawn(move || {
        let mut line = String::new();
        let mut input = io::stdin().lock().take(ANSWER_BYTES_MAX);
        let _ = input.read_line(&mut line);
        let _ = answered.send(line);
    });
    let line = loop {
        match answer.recv_timeout(POLL) {
            Err(RecvTimeoutError::Timeout) if !is_interrupted() => {}
            line => break line.unwrap_or_default(),
        }
    };
    if !line.ends_with('\n') || !io::IsTerminal::is_terminal(&io::stdin()) {
        let _ = writeln!(io::stdout());
    }
    go_on()?;
    Ok(line.trim().eq_ignore_ascii_case("yes"))
}
