//! The memory that this process can still take before the kernel kills or throttles it, or a server in its cgroup.

use crate::cgroup::{V2_CONTROLLER, cgroup_dirs, field};
use crate::procfs::{Files, field_bytes};

/// Returns the least that the machine, the process's cgroup or one above it has left; `None` if all are unknown. Caches
/// count as available.
pub fn available_memory(files: &dyn Files) -> Option<u64> {
    let sum = |group: &str, names: &[&str]| -> u64 {
        let stat = files.text(&format!("{group}/memory.stat")).unwrap_or_default();
        names.iter().filter_map(|name| field(&stat, name)).sum()
    };
    let v2 = cgroup_dirs(files, V2_CONTROLLER).into_iter().filter_map(|group| {
        let number = |name| files.number(&format!("{group}/memory.{name}"));
        let limit = ["max", "high"].into_iter().filter_map(number).min()?;
        let caches = sum(&group, &["active_file", "inactive_file", "slab_reclaimable"]);
        Some(limit.saturating_sub(number("current").unwrap_or(0).saturating_sub(caches)))
    });
    let v1 = cgroup_dirs(files, "memory").into_iter().filter_map(|group| {
        let limit = files.number(&format!("{group}/memory.limit_in_bytes"))?;
        Some(limit.saturating_sub(sum(&group, &["total_rss", "total_shmem"])))
    });
    v2.chain(v1).chain(of_machine(files)).min()
}

fn of_machine(files: &dyn Files) -> Option<u64> {
    let text = files.text("/proc/meminfo")?;
    // ZFS gives up its cache on demand, but `MemAvailable` omits it. The line is `size TYPE BYTES`.
    let zfs = files.text("/proc/spl/kstat/zfs/arcstats").unwrap_or_default();
    let zfs_cache = zfs.lines().find_map(|line| line.strip_prefix("size ")?.rsplit(' ').next()?.parse().ok());
    Some(field_bytes(&text, "MemAvailable")? + field_bytes(&text, "SwapFree").unwrap_or(0) + zfs_cache.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Recorded<'a>(&'a [(&'a str, &'a str)]);

    impl Files for Recorded<'_> {
        fn text(&self, path: &str) -> Option<String> {
            let path = path.trim_start_matches("/sys/fs/cgroup");
            self.0.iter().find(|(name, _)| *name == path).map(|(_, text)| (*text).to_owned())
        }

        fn names(&self, _: &str) -> Vec<String> {
            Vec::new()
        }

        fn resolve(&self, _: &str) -> Option<String> {
            None
        }
    }

    #[test]
    fn the_tightest_limit_counts_and_caches_are_available() {
        let machine = ("/proc/meminfo", "MemAvailable: 8 kB\nSwapFree: 2 kB");
        let available = |files: &[(&str, &str)]| available_memory(&Recorded(&[files, &[machine]].concat()));
        assert_eq!(available_memory(&Recorded(&[])), None);
        assert_eq!(available(&[]), Some(10_240));
        assert_eq!(available(&[("/proc/spl/kstat/zfs/arcstats", "c_max  4  9\nsize   4    60")]), Some(10_300));
        let pod = [
            ("/proc/self/cgroup", "0::/pod/shell"),
            ("/pod/shell/memory.max", "900"),
            ("/pod/memory.max", "1000"),
            ("/pod/memory.current", "990"),
            (
                "/pod/memory.stat",
                "anon 700\nfile 280\nshmem 80\ninactive_file 150\nactive_file 50\nslab_reclaimable 10",
            ),
        ];
        assert_eq!(available(&pod), Some(220));
        assert_eq!(available(&[&pod[..], &[("/pod/memory.high", "700")]].concat()), Some(0));
        let v1 = [
            ("/proc/self/cgroup", "4:memory:/"),
            ("/memory/memory.limit_in_bytes", "1000"),
            ("/memory/memory.stat", "total_cache 300\ntotal_rss 600\ntotal_rss_huge 5\ntotal_shmem 50"),
        ];
        assert_eq!(available(&v1), Some(350));
    }
}
