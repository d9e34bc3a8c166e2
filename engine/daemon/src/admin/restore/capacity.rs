//! Checks that the server has the resources for a restore.

use crate::admin::context::AdminContext;
use crate::admin::http::Status;
use crate::admin::rejection::Rejection;
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::Directories;
use ringkeeper_offline::reserve::Reserve;
use ringkeeper_status::MemoryUse;

/// Checks that the disk of the data directory has space for twice the upload, which is stored as received and again in
/// the transaction log. A separate log disk and the other servers need no check: they get the snapshot as ordinary
/// writes, and the tree is replaced only after all of those have been committed.
pub(super) fn check_disk_space(length: u64, server_dirs: &Directories) -> Result<(), Rejection> {
    let free = Reserve::minimum(server_dirs, &server_dirs.data).available();
    if length <= free / 2 {
        return Ok(());
    }
    let reason = format!(
        "the snapshot has {length} bytes and needs twice as much disk space, but only {free} are free beyond the \
         server's reserve"
    );
    Err(Rejection::new(Status::PAYLOAD_TOO_LARGE, reason))
}

/// Checks the free memory of this server only. During a restore there are two trees, and the old one also contains the
/// snapshot's bytes.
pub(super) fn check_memory(tree: &Tree, context: &AdminContext) -> Result<(), Rejection> {
    /// Approximate size of a znode without its path and data.
    const NODE_OVERHEAD_BYTES: u64 = 170;
    let size = tree.approximate_data_size() + NODE_OVERHEAD_BYTES * tree.node_count() as u64;
    // With client executors, the server keeps a second copy of the tree.
    let tree_count = if context.executors.client_executor_count() > 0 { 2 } else { 1 };
    let percent = context.server.live.current().limits.memory.percent;
    let check = |memory| check_headroom(2 * size * tree_count, memory, percent);
    // A server with traffic keeps the memory that it has freed.
    check(context.server.live.memory()).or_else(|_| check(context.server.live.trim_memory()))
}

/// Checks that this many more bytes may be used. With a percentage of 0, or an unknown memory limit, there is no bound.
fn check_headroom(needed: u64, memory: MemoryUse, percent: u8) -> Result<(), Rejection> {
    let free = (memory.limit / 100 * u64::from(percent)).saturating_sub(memory.used);
    if percent == 0 || memory.limit == 0 || needed <= free {
        return Ok(());
    }
    let reason = format!(
        "about {needed} bytes of memory are needed for the restore, but only {free} are free: give the server more \
         memory (memory.limit.bytes, memory.refuse.percent), or restore into a new ensemble with `ringkeeper restore`"
    );
    Err(Rejection::new(Status::PAYLOAD_TOO_LARGE, reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_is_rejected_without_enough_free_memory() {
        let memory = |used, limit| MemoryUse { used, limit, short: false };
        assert!(check_headroom(400, memory(500, 1000), 90).is_ok());
        let rejection = check_headroom(401, memory(500, 1000), 90).unwrap_err();
        assert!(
            rejection.reason.starts_with("about 401 bytes") && rejection.reason.contains("400 are free"),
            "{rejection:?}"
        );
        assert_eq!(rejection.status, Status::PAYLOAD_TOO_LARGE);
        assert!(check_headroom(1, memory(950, 1000), 90).is_err(), "usage is already above the threshold");
        assert!(check_headroom(u64::MAX, memory(500, 1000), 0).is_ok(), "0% disables the check");
        assert!(check_headroom(u64::MAX, memory(500, 0), 90).is_ok(), "an unknown limit disables the check");
    }
}
