//! The budget of a command.

use crate::config::directive::topic;
use crate::config::kind::{LONG_MAX, int, memory};

topic! {
    /// The limits for commands on JSON, filters, sketches, time series and vector sets.
    Budget at budget;

    /// Milliseconds of processor time for a command on JSON, a filter, a sketch, a time series or a vector set. 0 sets no limit.
    command_timeout: u64 = 10_000, "command-timeout", int(0, LONG_MAX), OWN;
    /// The most memory for all running commands that `command-timeout` applies to. 0 stands for 96 MiB, a quarter of `maxmemory`
    /// and the room below it, or for 4 GiB without `maxmemory`.
    command_max_memory: u64 = 0, "command-max-memory", memory(0, LONG_MAX), OWN;
}
