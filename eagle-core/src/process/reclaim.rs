//! The kernel's counters of file pages that it has taken out of memory, and that were read again.

use super::cgroup::{Membership, counter};
use std::fs::read_to_string;

/// The counters at one time. Each is `None` if the kernel does not tell it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Reclaim {
    /// Pages that were reclaimed on the whole machine. A cached page may belong to any control group.
    reclaimed: Option<u64>,
    /// Reclaimed pages that were read again: by the control group of this process, or else on the whole machine.
    read_again: Option<u64>,
    /// How often somebody has written to `/proc/sys/vm/drop_caches`.
    cache_drops: Option<u64>,
}

impl Reclaim {
    pub(crate) fn now() -> Reclaim {
        let machine = read_to_string("/proc/vmstat").unwrap_or_default();
        let read_again = |text: &str| counter(text, "workingset_refault_file");
        let of_group = group_statistics().and_then(|group| read_again(&group));
        Reclaim {
            reclaimed: counter(&machine, "pgsteal_file"),
            read_again: of_group.or_else(|| read_again(&machine)),
            cache_drops: counter(&machine, "drop_pagecache"),
        }
    }

    /// Whether a page of a file may have left the memory since `earlier`. `has_reclaimed_pages` tells whether the file
    /// has pages that were reclaimed at any time and not read since; `None` if that is unknown.
    pub(crate) fn may_have_hit(
        &self,
        earlier: &Reclaim,
        has_reclaimed_pages: impl FnOnce() -> Option<bool>,
    ) -> bool {
        let may_differ = |now: Option<u64>, before| now.is_none() || now != before;
        self.cache_drops != earlier.cache_drops
            || may_differ(self.reclaimed, earlier.reclaimed)
                && (may_differ(self.read_again, earlier.read_again)
                    || has_reclaimed_pages().unwrap_or(true))
    }
}

/// The text of `memory.stat` of this process's control group, in either version of control groups.
fn group_statistics() -> Option<String> {
    let membership = Membership::own()?;
    let mut folders = membership
        .groups("memory")
        .filter_map(|group| group.folders().next());
    folders.find_map(|folder| read_to_string(folder.join("memory.stat")).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_whole_only_if_the_counters_prove_it() {
        let counters = |reclaimed, read_again, cache_drops| Reclaim {
            reclaimed: Some(reclaimed),
            read_again: Some(read_again),
            cache_drops: Some(cache_drops),
        };
        for (now, has_reclaimed_pages, is_hit) in [
            (counters(0, 9, 0), Some(true), false),
            (counters(9, 0, 0), Some(false), false),
            (counters(9, 0, 0), Some(true), true),
            (counters(9, 0, 0), None, true),
            (counters(9, 1, 0), Some(false), true),
            (counters(0, 0, 1), Some(false), true),
        ] {
            let found = now.may_have_hit(&counters(0, 0, 0), || has_reclaimed_pages);
            assert_eq!(found, is_hit, "{now:?} {has_reclaimed_pages:?}");
        }
        let unknown = Reclaim::default();
        assert!(unknown.may_have_hit(&unknown, || Some(false)));
    }
}
