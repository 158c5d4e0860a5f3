//! The lowest floor of EagleDB's server: its configuration, log and clocks, safe writing of files, the settings of its
//! process, and the stream of writes that replicas and append-only files get.

#![forbid(unsafe_code)]

pub mod build;
pub mod cgroup;
pub mod clock;
pub mod config;
pub mod log;
pub mod ordered;
pub mod position;
pub mod process;
pub mod progress;
pub mod propagation;
pub mod shared;
pub mod ticks;
pub mod whole_file;
