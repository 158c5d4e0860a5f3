//! The process as the operating system sees it, and the directives that change it.

pub mod affinity;
mod boot;
pub mod descriptors;
pub mod oom_score;
pub mod proc_title;
pub mod reconfigure;
pub mod socket;
pub mod threads;

pub use boot::boot_id;
