//! Inspects the mount table, which can explain why a directory is empty: its disk is not mounted, or is volatile.

use ringkeeper_host::mountinfo::{Mount, unescape};
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the mount point of the disk for `dir` if `/etc/fstab` names it and it is not mounted.
pub(super) fn unmounted_fstab_entry(dir: &Path) -> Option<PathBuf> {
    find_unmounted(
        &ringkeeper_config::user_file::read_to_string("/etc/fstab").ok()?,
        &mountinfo()?,
        &resolve_symlinks(dir),
    )
}

/// Returns true if `dir` is the mount point of a tmpfs or a Kubernetes emptyDir; false for a directory below one.
pub(super) fn is_volatile_mount_point(dir: &Path) -> bool {
    mountinfo().is_some_and(|mounts| is_volatile(&mounts, &resolve_symlinks(dir)))
}

/// Returns `None` if `/proc` is unavailable. The checks of mounts are then skipped, as they are without `/etc/fstab`.
fn mountinfo() -> Option<String> {
    fs::read_to_string("/proc/self/mountinfo").ok()
}

/// Resolves the symbolic links in the existing part of a path.
fn resolve_symlinks(dir: &Path) -> PathBuf {
    let absolute = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let existing = absolute.ancestors().find_map(|ancestor| Some((ancestor, ancestor.canonicalize().ok()?)));
    existing.map_or(absolute.clone(), |(ancestor, real)| match absolute.strip_prefix(ancestor) {
        Ok(rest) if !rest.as_os_str().is_empty() => real.join(rest),
        _ => real,
    })
}

fn find_unmounted(fstab: &str, mountinfo: &str, dir: &Path) -> Option<PathBuf> {
    let mounted: Vec<PathBuf> = Mount::parse_all(mountinfo).map(|mount| mount.point.into()).collect();
    let lines = fstab.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let points = lines.filter_map(|line| line.split_whitespace().nth(1)).map(|point| PathBuf::from(unescape(point)));
    let mut ancestors = points.filter(|point| point.is_absolute() && dir.starts_with(point));
    ancestors.find(|point| !mounted.contains(point))
}

fn is_volatile(mountinfo: &str, dir: &Path) -> bool {
    // The last mount at a mount point hides the others.
    let mount = Mount::parse_all(mountinfo).filter(|mount| Path::new(&mount.point) == dir).last();
    mount.is_some_and(|mount| mount.kind == "tmpfs" || mount.root.contains("/kubernetes.io~empty-dir/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTED: &str = "\
28 1 254:0 / / rw,relatime - ext4 /dev/vda rw
30 28 254:16 / /srv/my\\040data rw - ext4 /dev/vdb rw
31 28 0:30 / /scratch rw - tmpfs tmpfs rw
32 28 254:0 /var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/log /datalog rw - ext4 /dev/vda rw";

    #[test]
    fn unmounted_fstab_entry_is_detected() {
        let fstab = "# <file system> <mount point>\nUUID=1 / ext4 defaults 0 1\nUUID=2 none swap sw 0 0\n\
                     UUID=3 /srv/my\\040data ext4 nofail 0 2\n UUID=4\t/srv/log\text4 nofail 0 2\n";
        let missing = |dir: &str| find_unmounted(fstab, MOUNTED, Path::new(dir));
        assert_eq!(missing("/srv/log"), Some("/srv/log".into()));
        assert_eq!(missing("/srv/log/of/ringkeeper"), Some("/srv/log".into()));
        for existing in ["/srv/my data/ringkeeper", "/srv/logs", "/var/lib/ringkeeper"] {
            assert_eq!(missing(existing), None, "{existing}");
        }
    }

    #[test]
    fn volatile_container_volumes_are_detected() {
        for (dir, volatile) in
            [("/datalog", true), ("/scratch", true), ("/scratch/log", false), ("/srv/my data", false)]
        {
            assert_eq!(is_volatile(MOUNTED, Path::new(dir)), volatile, "{dir}");
        }
    }

    #[test]
    fn symlinks_are_resolved_in_the_existing_part_of_a_path() {
        let top = tempfile::tempdir().unwrap();
        let real = top.path().canonicalize().unwrap();
        std::os::unix::fs::symlink(&real, real.join("link")).unwrap();
        assert_eq!(resolve_symlinks(&real.join("link/not/there")), real.join("not/there"));
        assert_eq!(resolve_symlinks(&real), real);
    }
}
