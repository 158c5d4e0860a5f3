//! A timer that measures the processor time of one thread.

use std::io;
use std::os::unix::thread::JoinHandleExt;
use std::ptr::null_mut;
use std::thread::JoinHandle;
use std::time::Duration;

/// A timer that sends [`ProcessorTimer::SIGNAL`] periodically, until the timer is dropped.
pub struct ProcessorTimer(libc::timer_t);

// SAFETY: the field is an ID, which is valid in all threads of the process.
unsafe impl Send for ProcessorTimer {}
// SAFETY: no method takes `&self`, so a thread can do nothing with a shared reference to the timer.
unsafe impl Sync for ProcessorTimer {}

impl ProcessorTimer {
    /// The signal that the timer sends. SIGURG is used because a thread ignores it unless the thread [takes](super::Signals::take) it, and
    /// because debuggers do not stop for it.
    pub const SIGNAL: i32 = libc::SIGURG;

    /// Starts a timer that signals the thread with the ID `receiver` each time that the thread `watched` has used another `period` of
    /// processor time. The kernel checks the timer only at its ticks, 100 to 1,000 times a second. Each timer counts against the user's
    /// limit of pending signals.
    pub fn start(watched: &JoinHandle<()>, period: Duration, receiver: i32) -> io::Result<Self> {
        let period = libc::timespec {
            tv_sec: period.as_secs() as _,
            tv_nsec: period.subsec_nanos().into(),
        };
        let times = libc::itimerspec {
            it_interval: period,
            it_value: period,
        };
        let check = |result| match result {
            0 => Ok(()),
            -1 => Err(io::Error::last_os_error()),
            number => Err(io::Error::from_raw_os_error(number)),
        };
        let (thread, mut clock, mut id) = (watched.as_pthread_t(), 0, null_mut());
        // SAFETY: the handle keeps the thread's ID valid, zeros are a valid `sigevent`, and no call keeps a pointer.
        unsafe {
            check(libc::pthread_getcpuclockid(thread as _, &mut clock))?;
            let mut event: libc::sigevent = std::mem::zeroed();
            event.sigev_notify = libc::SIGEV_THREAD_ID;
            event.sigev_signo = Self::SIGNAL;
            event.sigev_notify_thread_id = receiver;
            check(libc::timer_create(clock, &mut event, &mut id))?;
            let timer = ProcessorTimer(id);
            check(libc::timer_settime(id, 0, &times, null_mut()))?;
            Ok(timer)
        }
    }
}

impl Drop for ProcessorTimer {
    fn drop(&mut self) {
        // SAFETY: the timer exists, and is deleted once.
        unsafe { libc::timer_delete(self.0) };
    }
}

#[test]
fn a_running_thread_causes_signals() {
    use rustix::event::{PollFd, PollFlags, poll};
    use std::sync::mpsc::{TryRecvError, channel};

    let signals = super::Signals::take(&[ProcessorTimer::SIGNAL]).unwrap();
    let (_running, end) = channel::<()>();
    let busy = std::thread::spawn(move || while end.try_recv() == Err(TryRecvError::Empty) {});
    let receiver = rustix::thread::gettid().as_raw_pid();
    let _timer = ProcessorTimer::start(&busy, Duration::from_millis(1), receiver).unwrap();
    let patience = Duration::from_secs(120).try_into().unwrap();
    for _ in 0..3 {
        poll(&mut [PollFd::new(&signals, PollFlags::IN)], Some(&patience)).unwrap();
        assert_eq!(signals.next(), Some(ProcessorTimer::SIGNAL));
    }
}
