//! The last resort when the system cannot store a page of the pool: the system kills the server with SIGBUS,
//! and the log names the file, the offset and the likely cause.

use crate::exposition::Observed;
use crate::opening::failure_note;
use eagle_core::pmem::DiskState;
use eagle_core::process::report_bus_errors;
use procfs::FromRead;
use procfs::process::{MMapPath, MemoryMaps};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Weak;

/// A disk with less free space than this counts as full.
const FULL_BYTES: u64 = 8 << 20;

const DISK_IS_FULL: &str = "its disk is full, and the change needs a new block: the file shares blocks with a copy, or has \
                            holes, or the file system copies on write";

/// Installs a handler that logs a SIGBUS. If the log is a file (`is_file`), the line also goes to standard error,
/// because the file may be on the pool's disk.
pub fn report(observed: &Observed, is_file: bool) {
    let observed = observed.clone();
    let reporting = report_bus_errors(move |address| {
        let place = address.and_then(|address| place_of(address as u64));
        let cause = place.as_ref().map(|(path, offset)| cause(path, *offset));
        let line = match (place.zip(cause.as_ref()), address) {
            (Some(((path, offset), cause)), _) => format!(
                "SIGBUS: the system cannot provide the page at offset {offset} of {}. The likely cause: {cause}. Exiting.",
                path.display()
            ),
            (None, Some(address)) => format!("SIGBUS at the address {address:#x}. Exiting."),
            (None, None) => "SIGBUS was sent by a process. Exiting.".to_owned(),
        };
        if is_file {
            let _ = writeln!(io::stderr(), "{line}");
        }
        tracing::error!("{line}");
        let node = observed.get().and_then(Weak::upgrade);
        let Some(node) = node.filter(|_| cause.is_some_and(|cause| cause != DISK_IS_FULL)) else {
            return;
        };
        // A file system that has shut down discards the changed pages. A full one keeps them.
        if node.keyspace.disk().probe() != DiskState::Sound {
            failure_note(&node).leave();
            tracing::error!("The disk has failed to write: the next start sets the pool aside");
        } else if node.is_damaged() {
            // The next start then refuses writes, instead of repeating this store.
            let _ = node.keyspace.seals().record_damage();
        }
    });
    if let Err(error) = reporting {
        tracing::warn!("Cannot install the SIGBUS handler: {error}");
    }
}

/// The file that is mapped at an address, and the offset in it.
fn place_of(address: u64) -> Option<(PathBuf, u64)> {
    let mut maps = MemoryMaps::from_file("/proc/self/maps").ok()?.into_iter();
    let map = maps.find(|map| (map.address.0..map.address.1).contains(&address))?;
    match map.pathname {
        MMapPath::Path(path) => Some((path, map.offset + (address - map.address.0))),
        _ => None,
    }
}

fn cause(path: &Path, offset: u64) -> String {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) => return format!("its file system has failed or is full ({error})"),
    };
    let is_full = rustix::fs::fstatvfs(&file)
        .is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < FULL_BYTES);
    match file.read_at(&mut [0], offset) {
        Err(error) => format!("the disk cannot read it ({error})"),
        Ok(0) => "the file has been truncated".to_owned(),
        Ok(_) if is_full => DISK_IS_FULL.to_owned(),
        Ok(_) => "its file system has failed or become read-only, or a quota is used up".to_owned(),
    }
}
