//! The memory limit that cgroups impose on this process, in a container or a systemd unit.

use eagle_core::process::cgroup::{Membership, counter};
use std::path::Path;

/// The file and field names of one cgroup version.
struct Version {
    limits: &'static [&'static str],
    /// The field of `memory.stat` that has the lowest limit of all ancestor cgroups. A container has no other way to see that limit.
    inherited_limit: Option<&'static str>,
    /// The lines of `memory.stat` for memory that counts toward the limit and, unlike the page cache, cannot be
    /// reclaimed.
    held: &'static [&'static str],
    /// A file with the kernel memory that counts too.
    held_by_kernel: Option<&'static str>,
}

const FIRST: Version = Version {
    limits: &["memory.limit_in_bytes"],
    inherited_limit: Some("hierarchical_memory_limit"),
    held: &["total_rss", "total_shmem"],
    held_by_kernel: Some("memory.kmem.usage_in_bytes"),
};

const SECOND: Version = Version {
    limits: &["memory.max", "memory.high"],
    inherited_limit: None,
    held: &["anon", "shmem", "kernel", "sock"],
    held_by_kernel: None,
};

/// Without a limit, cgroup v1 shows about 2^63, and v2 the word `max`.
const LIMIT_MAX: u64 = 1 << 62;

/// The smallest amount of memory left in any cgroup of this process, in bytes; `None` if none has a limit.
pub fn available_bytes() -> Option<u64> {
    least(&Membership::own()?, left_in)
}

/// The lowest memory limit among the cgroups of this process, in bytes.
pub(crate) fn limit_bytes() -> Option<u64> {
    least(&Membership::own()?, limit_of)
}

/// The lowest figure among the cgroups and their ancestors.
fn least(membership: &Membership, figure: fn(&Path, &Version) -> Option<u64>) -> Option<u64> {
    let figures = membership.groups("memory").filter_map(|group| {
        let version = if group.is_first_version {
            &FIRST
        } else {
            &SECOND
        };
        group
            .folders()
            .filter_map(|folder| figure(&folder, version))
            .min()
    });
    figures.min()
}

fn number_in(file: &Path) -> Option<u64> {
    std::fs::read_to_string(file).ok()?.trim().parse().ok()
}

fn limit_of(folder: &Path, version: &Version) -> Option<u64> {
    let limits = version
        .limits
        .iter()
        .filter_map(|name| number_in(&folder.join(name)));
    let inherited = version.inherited_limit.and_then(|name| {
        counter(
            &std::fs::read_to_string(folder.join("memory.stat")).ok()?,
            name,
        )
    });
    limits
        .chain(inherited)
        .min()
        .filter(|limit| *limit < LIMIT_MAX)
}

fn left_in(folder: &Path, version: &Version) -> Option<u64> {
    let number = |name: &str| number_in(&folder.join(name));
    let limit = limit_of(folder, version)?;
    let stat = std::fs::read_to_string(folder.join("memory.stat")).ok()?;
    let held = version.held.iter().map(|name| counter(&stat, name));
    let held: u64 = held
        .chain([version.held_by_kernel.and_then(number)])
        .flatten()
        .sum();
    Some(limit.saturating_sub(held))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn available(membership: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        least(&Membership::below(root.path(), membership)?, left_in)
    }

    #[test]
    fn the_tightest_group_above_a_unit_counts() {
        let stat = "anon_thp 9\nanon 100\nfile 5000\nkernel 20\nshmem 3\n";
        let files = [
            ("a.slice/memory.max", "1000\n"),
            ("a.slice/memory.stat", stat),
            ("a.slice/b.service/memory.max", "max\n"),
            ("a.slice/b.service/memory.high", "2000\n"),
            ("a.slice/b.service/memory.stat", stat),
        ];
        assert_eq!(available("0::/a.slice/b.service\n", &files), Some(877));
        assert_eq!(
            available("0::/a.slice/b.service\n", &files[2..]),
            Some(1877)
        );
        assert_eq!(available("0::/other\n", &files), None);
    }

    #[test]
    fn a_container_of_the_first_version_has_its_group_at_the_root() {
        let membership = "5:cpu:/docker/1\n4:memory:/docker/1\n0::/\n";
        let files = |limit| {
            [
                ("memory/memory.limit_in_bytes", limit),
                ("memory/memory.kmem.usage_in_bytes", "7\n"),
                (
                    "memory/memory.stat",
                    "rss 1\ntotal_rss 100\ntotal_cache 800\n",
                ),
            ]
        };
        assert_eq!(available(membership, &files("1000\n")), Some(893));
        assert_eq!(available(membership, &files("9223372036854771712\n")), None);
    }

    #[test]
    fn the_limit_of_a_hidden_parent_counts() {
        let files = [
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            (
                "memory/memory.stat",
                "hierarchical_memory_limit 1000\ntotal_rss 100\n",
            ),
        ];
        assert_eq!(available("4:memory:/ecs/task/1\n", &files), Some(900));
    }
}
