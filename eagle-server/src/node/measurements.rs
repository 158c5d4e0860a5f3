//! The measurements that background threads take for the health report.

use crate::node::lasting_slots::LastingSlots;
use eagle_metrics::health::{Finding, Refusals};
use parking_lot::{Mutex, MutexGuard};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};

#[derive(Default)]
pub(crate) struct Measurements {
    worker_ids: Mutex<Vec<i32>>,
    disk_waits: AtomicU32,
    cpu_shortage: Mutex<Option<&'static str>>,
    descriptor_shortage: Refusals,
    inode_shortage: Mutex<Option<(&'static str, u64)>>,
    sentinel_port_clients: AtomicU64,
    compares_data: AtomicBool,
    unclaimed_slots: Mutex<LastingSlots>,
    forecast: Mutex<Forecast>,
    differences: Mutex<String>,
}

/// The last prediction of what would happen if this primary failed: whether a replica could be elected, and whether clients would work
/// there.
#[derive(Clone, Default)]
pub(crate) struct Forecast {
    pub blocked: Option<Finding>,
    pub harmful: Option<Finding>,
    pub has_remote_copy: bool,
    /// True if the failover prediction was made while this node was a replica. A prediction is invalid after a change of role.
    pub is_of_replica: bool,
}

impl Measurements {
    /// The kernel's IDs of the worker threads. The first worker's ID comes first.
    pub fn worker_ids(&self) -> MutexGuard<'_, Vec<i32>> {
        self.worker_ids.lock()
    }

    /// The number of recent samples in which a worker was waiting for the disk.
    pub fn disk_waits(&self) -> u32 {
        self.disk_waits.load(Relaxed)
    }

    pub fn set_disk_waits(&self, samples: u32) {
        self.disk_waits.store(samples, Relaxed);
    }

    /// Why the server lacks processor time, if it does.
    pub fn cpu_shortage(&self) -> Option<&'static str> {
        *self.cpu_shortage.lock()
    }

    pub fn set_cpu_shortage(&self, cause: Option<&'static str>) {
        *self.cpu_shortage.lock() = cause;
    }

    /// Returns the record of when a connection or the health check last failed to get a file descriptor.
    pub fn descriptor_shortage(&self) -> &Refusals {
        &self.descriptor_shortage
    }

    /// If a disk is running out of inodes, returns the name of that disk and its number of free inodes.
    pub fn inode_shortage(&self) -> Option<(&'static str, u64)> {
        *self.inode_shortage.lock()
    }

    pub fn set_inode_shortage(&self, shortage: Option<(&'static str, u64)>) {
        *self.inode_shortage.lock() = shortage;
    }

    /// The number of connections to `cluster-sentinel-port`.
    pub fn sentinel_port_clients(&self) -> u64 {
        self.sentinel_port_clients.load(Relaxed)
    }

    pub fn set_sentinel_port_clients(&self, count: u64) {
        self.sentinel_port_clients.store(count, Relaxed);
    }

    /// Returns true if this primary refuses clients until it has compared its data with that of its replicas.
    pub fn compares_data(&self) -> bool {
        self.compares_data.load(Relaxed)
    }

    pub fn set_compares_data(&self, compares: bool) {
        self.compares_data.store(compares, Relaxed);
    }

    /// Locks and returns the slots that this node assigns to an owner which does not report them as its own.
    pub fn unclaimed_slots(&self) -> MutexGuard<'_, LastingSlots> {
        self.unclaimed_slots.lock()
    }

    pub fn forecast(&self) -> Forecast {
        self.forecast.lock().clone()
    }

    pub fn set_forecast(&self, forecast: Forecast) {
        *self.forecast.lock() = forecast;
    }

    /// Returns a text for the health report about the shared settings and passwords that differ between this node and others. It is empty
    /// if nothing differs.
    pub fn differences(&self) -> String {
        self.differences.lock().clone()
    }

    pub fn set_differences(&self, sentences: String) {
        *self.differences.lock() = sentences;
    }
}
