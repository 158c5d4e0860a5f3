//! Directives with which test suites slow things down or make faults visible.

use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, INT_MIN, OneOf, YesNo, choices, int};

choices! {
    /// What to do when a replicated or replayed command fails.
    pub enum PropagationError {
        Ignore = "ignore",
        Panic = "panic",
        PanicOnReplicas = "panic-on-replicas",
    }
}

topic! {
    /// Settings for tests.
    Debug at debug;

    /// Microseconds to wait after each key of a snapshot; if negative, wait once per this many keys.
    rdb_key_save_delay: i32 = 0, "rdb-key-save-delay", int(INT_MIN, INT_MAX), HIDDEN;
    /// Microseconds to wait after each loaded key; if negative, wait once per this many keys.
    key_load_delay: i32 = 0, "key-load-delay", int(INT_MIN, INT_MAX), HIDDEN;
    /// Bytes to load between two checks of the sockets.
    loading_process_events_interval_bytes: u32 = 2 << 20,
        "loading-process-events-interval-bytes", int(1024, INT_MAX), HIDDEN;
    /// End the process by exit instead of a signal after a failed assertion.
    use_exit_on_panic: bool = false, "use-exit-on-panic", YesNo, HIDDEN, INERT;
    /// What to do when a replicated or replayed command fails.
    propagation_error_behavior: PropagationError = PropagationError::Ignore,
        "propagation-error-behavior", OneOf, INERT;
}
