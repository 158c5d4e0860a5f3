//! Reporting SIGBUS before it ends the process.
//!
//! The kernel sends this signal to a thread that accesses a mapped page which it cannot read or allocate. On a full
//! btrfs that also happens now and then to a page that can be written a moment later. So the handler first asks for the page again,
//! and lets the access go on if it gets it.
//!
//! Otherwise the process must end. A signal handler may neither allocate nor lock, so this one only passes the address to a thread
//! that waits for it, waits until that thread has reported it, and then lets the signal end the process.

use std::io::{self, Read};
use std::os::fd::IntoRawFd;
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering::SeqCst};

/// How long the handler waits for the report. The log may be on a disk that hangs.
const REPORT_MS_MAX: libc::c_int = 10_000;

/// How often the handler asks for the page again, and its pause before each attempt.
const ATTEMPTS_MAX: usize = 5;
const PAUSE_MS: libc::c_int = 10;

/// The size of the system's pages. The handler may not ask the C library for it.
static PAGE_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The handler writes the address to the first pipe. The reporting thread closes the second when it is done.
static ADDRESS_PIPE: AtomicI32 = AtomicI32::new(-1);
static DONE_PIPE: AtomicI32 = AtomicI32::new(-1);

/// Starts a thread that calls `report` at the first SIGBUS that lasts, with the address that was accessed; with `None` if a
/// process has sent the signal. The signal then ends the process as usual. Call it once.
pub fn report_bus_errors(report: impl FnOnce(Option<usize>) + Send + 'static) -> io::Result<()> {
    let (mut addresses, address_pipe) = io::pipe()?;
    let (done_pipe, done) = io::pipe()?;
    let reporter = std::thread::Builder::new().name("bus-error".to_owned());
    reporter.spawn(move || {
        let mut address = [0; size_of::<usize>()];
        if addresses.read_exact(&mut address).is_ok() {
            report(Some(usize::from_ne_bytes(address)).filter(|address| *address != 0));
        }
        drop(done);
    })?;
    PAGE_BYTES.store(rustix::param::page_size(), SeqCst);
    ADDRESS_PIPE.store(address_pipe.into_raw_fd(), SeqCst);
    DONE_PIPE.store(done_pipe.into_raw_fd(), SeqCst);
    // SAFETY: zeros are a valid `sigaction` with an empty mask, and the handler has the signature that SA_SIGINFO asks for.
    let outcome = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handle as *const () as libc::sighandler_t;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigaction(libc::SIGBUS, &action, std::ptr::null_mut())
    };
    match outcome {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Has the kernel make the page at `address` writable, as a store would. Returns whether it has done so.
fn regain_page(address: usize) -> bool {
    let page = address & !(PAGE_BYTES.load(SeqCst) - 1);
    // SAFETY: `poll` without descriptors only sleeps. This advice changes no byte and no mapping, and fails for an address that is not
    // mapped writable. Both are plain system calls. `errno` is this thread's, and is restored for the interrupted code.
    unsafe {
        let errno = *libc::__errno_location();
        let is_regained = (0..ATTEMPTS_MAX).any(|_| {
            libc::poll(std::ptr::null_mut(), 0, PAUSE_MS);
            libc::madvise(page as *mut libc::c_void, 1, libc::MADV_POPULATE_WRITE) == 0
        });
        *libc::__errno_location() = errno;
        is_regained
    }
}

extern "C" fn handle(signal: libc::c_int, info: *mut libc::siginfo_t, _: *mut libc::c_void) {
    const UNREPORTED: &[u8] = b"SIGBUS: a page of a mapped file cannot be read or stored\n";
    // SAFETY: the kernel passes a valid `info`, which has an address if the kernel has raised the signal. All calls are
    // async-signal-safe (signal-safety(7)), and get buffers of the lengths that they are told.
    unsafe {
        let address = match (*info).si_code {
            1.. => (*info).si_addr() as usize,
            _ => 0,
        };
        if (*info).si_code == libc::BUS_ADRERR && regain_page(address) {
            return;
        }
        let bytes = address.to_ne_bytes();
        libc::write(
            ADDRESS_PIPE.load(SeqCst),
            bytes.as_ptr().cast(),
            bytes.len(),
        );
        let mut done = libc::pollfd {
            fd: DONE_PIPE.load(SeqCst),
            events: libc::POLLIN,
            revents: 0,
        };
        if libc::poll(&mut done, 1, REPORT_MS_MAX) <= 0 {
            let text = UNREPORTED.as_ptr().cast();
            libc::write(libc::STDERR_FILENO, text, UNREPORTED.len());
        }
        // The signal is blocked until this handler returns. Then it has its default effect.
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}
