//! The interface from a running script to the server. Scripts need no knowledge of commands.

use eagle_core::resp::Protocol;
use scoped_tls_hkt::scoped_thread_local;

/// Why a command called by a script did not run.
#[derive(Debug)]
pub enum Refusal {
    /// An error for the script: `-CODE text`, or a text without code.
    Told(Vec<u8>),
    /// The script must end: it was killed, or must be started again with more slots locked.
    Stop,
}

/// The server, as seen by the running script.
pub trait Host {
    /// Runs a command for the script and writes its reply to `reply`.
    fn call(&mut self, argv: &[&[u8]], reply: &mut Vec<u8>) -> Result<(), Refusal>;

    /// Sets the protocol version of replies to the script.
    fn set_protocol(&mut self, protocol: Protocol);

    /// Sets where the effects of further commands are sent (`redis.set_repl`).
    fn set_replication(&mut self, flags: u8);

    /// Whether the client's user may run this command; `None` if it does not exist.
    fn may_run(&self, argv: &[&[u8]]) -> Option<bool>;

    /// Called regularly while the script runs, so that the server can do other work. Returns an error to end the
    /// script.
    fn interrupt(&mut self) -> Option<Vec<u8>>;
}

scoped_thread_local! {
    /// The host of the script that is running on this thread.
    static mut HOST: for<'a> &'a mut (dyn Host + 'a)
}

/// Runs `body`. Scripts inside it use `host`.
pub(super) fn enter<T>(host: &mut (dyn Host + '_), body: impl FnOnce() -> T) -> T {
    HOST.set(host, body)
}

/// Whether a script is running.
pub(super) fn is_set() -> bool {
    HOST.is_set()
}

/// Calls the host, if a script is running.
pub(super) fn with<T>(call: impl FnOnce(&mut (dyn Host + '_)) -> T) -> Option<T> {
    if HOST.is_set() {
        Some(HOST.with(call))
    } else {
        None
    }
}
