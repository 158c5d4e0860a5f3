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

/// The effects that a failure of this primary would have, as last measured.
#[derive(Clone, Default)]
pub(crate) struct Forecast {
    pub blocked: Option<Finding>,
    pub harmful: Option<Finding>,
    pub has_synchronous_replica: bool,
    /// The role for which the forecast was made. The forecast is invalid after a change of role.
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

    /// The last time at which a connection or the health check got no file descriptor.
    pub fn descriptor_shortage(&self) -> &Refusals {
        &self.descriptor_shortage
    }

    /// The name of a disk that has few inodes left, and their number.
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

    /// Whether this primary serves nobody until it has compared its data with those of its replicas.
    pub fn compares_data(&self) -> bool {
        self.compares_data.load(Relaxed)
    }

    pub fn set_compares_data(&self, compares: bool) {
        self.compares_data.store(compares, Relaxed);
    }

    /// The slots that this node assigns to a node which does not claim them.
    pub fn unclaimed_slots(&self) -> MutexGuard<'_, LastingSlots> {
        self.unclaimed_slots.lock()
    }

    pub fn forecast(&self) -> Forecast {
        self.forecast.lock().clone()
    }

    pub fn set_forecast(&self, forecast: Forecast) {
        *self.forecast.lock() = forecast;
    }

    /// Sentences about the shared values and passwords that differ between this node and others; empty if none do.
    pub fn differences(&self) -> String {
        self.differences.lock().clone()
    }

    pub fn set_differences(&self, sentences: String) {
        *self.differences.lock() = sentences;
    }
}
