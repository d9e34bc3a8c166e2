//! Checks that the server has the resources for a restore.

use crate::admin::context::AdminContext;
use crate::admin::http::Status;
use crate::admin::rejection::Rejection;
use crate::reports::STALE_AFTER;
use ringkeeper_monitoring::MemoryUse;
use ringkeeper_offline::Directories;
use ringkeeper_offline::reserve::Reserve;

/// Bytes of a znode in a snapshot, without its name and data.
const STORED_ZNODE_BYTES: u64 = 85;
/// Bytes of a znode in a tree, and how many bytes of name and data fit into those.
const ZNODE_BYTES: u64 = 80;
const INLINE_BYTES: u64 = 30;
/// Approximate bytes of the watch event, with its path, that a restore builds for each znode it creates or deletes.
const EVENT_BYTES: u64 = 128;
/// Bytes by which a znode with a common ACL may exceed the lower bound, which knows no stat fields or allocations.
const ZNODE_MARGIN_BYTES: u64 = 128;
/// Memory that is advised for buffers and for what changes until the next attempt.
const SPARE_MIB: u64 = 32;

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

/// The numbers that decide how much memory a restore takes.
#[derive(Clone, Copy, Debug)]
pub(super) struct RestoreSize {
    /// Znodes and uncompressed bytes of the snapshot.
    pub(super) nodes: u64,
    pub(super) state_bytes: u64,
    /// Znodes of the tree that is replaced.
    pub(super) current_nodes: u64,
}

impl RestoreSize {
    /// Returns a lower bound of the bytes that a server needs at the peak: for the new tree, the staged snapshot and
    /// the watch events. `loaded`: bytes that loading the tree has taken so far.
    fn needed(self, loaded: u64) -> u64 {
        let contents = self.state_bytes.saturating_sub(self.nodes.saturating_mul(STORED_ZNODE_BYTES + INLINE_BYTES));
        let tree = self.nodes.saturating_mul(ZNODE_BYTES).saturating_add(contents).max(loaded);
        let events = self.nodes.abs_diff(self.current_nodes).saturating_mul(EVENT_BYTES);
        tree.saturating_add(self.state_bytes).saturating_add(events)
    }

    /// Checks that the restore causes no memory pressure. A percentage of 0, or an unknown limit, disables the check.
    fn check(self, loaded: u64, server: &ServerMemory, percent: u8) -> Result<(), Rejection> {
        let ServerMemory { name, used, limit } = server;
        let (needed, free) = (self.needed(loaded), (limit / 100 * u64::from(percent)).saturating_sub(*used));
        if percent == 0 || *limit == 0 || needed <= free {
            return Ok(());
        }
        // The advice exceeds the lower bound, so that the next attempt is not rejected halfway through its load.
        let enough = needed.saturating_add(self.nodes.saturating_mul(ZNODE_MARGIN_BYTES)).saturating_add(*used);
        let advised_mib = ((enough >> 20) + SPARE_MIB) * 100 / u64::from(percent);
        let reason = format!(
            "about {needed} bytes of memory are needed for the restore, but only {free} are free on {name}: give every \
             server {advised_mib} MiB (its container's limit, and memory.limit.bytes if that is set), restore only a \
             subtree with `ringkeeper restore --path`, or stop the servers and restore into new data directories with \
             `ringkeeper restore SOURCE DIRECTORY`"
        );
        Err(Rejection::new(Status::PAYLOAD_TOO_LARGE, reason))
    }
}

/// The memory of a server before the restore.
struct ServerMemory {
    name: String,
    used: u64,
    limit: u64,
}

/// Returns the memory of this server, and then of the others.
fn list_servers(context: &AdminContext, MemoryUse { used, limit, .. }: MemoryUse) -> Vec<ServerMemory> {
    let mut servers = vec![ServerMemory { name: "this server".to_owned(), used, limit }];
    let local_id = context.server.ensemble.as_ref().map_or(0, |ensemble| ensemble.id);
    for (id, (age, report)) in context.reports.latest() {
        if id != local_id && age < STALE_AFTER {
            // It has the same data, so what it uses beyond this server may be free for reuse.
            let (used, limit) = (report.memory.used.min(used), report.memory.limit);
            servers.push(ServerMemory { name: format!("server {id}"), used, limit });
        }
    }
    servers
}

/// The numbers that decide whether the restore of a subtree fits into memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct SubtreeGrowth {
    /// Znodes that the restore adds, and bytes of names and data.
    pub(super) znodes: u64,
    pub(super) bytes: u64,
    /// Bytes that the tree takes, and that it has freed. The process may still hold those for reuse.
    pub(super) tree_bytes: u64,
    pub(super) freed_bytes: u64,
}

impl SubtreeGrowth {
    /// Checks that the restore causes no memory pressure on any server.
    pub(super) fn check(self, context: &AdminContext) -> Result<(), Rejection> {
        let (live, percent) = (&context.server.live, context.server.live.current().limits.memory.percent);
        let check = |memory| list_servers(context, memory).iter().try_for_each(|server| self.check_on(server, percent));
        // Trimming can stall the executors.
        check(live.memory()).or_else(|_| check(live.trim_memory()))
    }

    fn check_on(self, server: &ServerMemory, percent: u8) -> Result<(), Rejection> {
        let ServerMemory { name, used, limit } = server;
        let contents = self.bytes.saturating_sub(self.znodes.saturating_mul(INLINE_BYTES));
        let needed = self.znodes.saturating_mul(ZNODE_BYTES).saturating_add(contents);
        let taken = used.saturating_sub(self.freed_bytes).max(self.tree_bytes).min(*used);
        let free = (limit / 100 * u64::from(percent)).saturating_sub(taken);
        if percent == 0 || *limit == 0 || needed <= free {
            return Ok(());
        }
        let margin = self.znodes.saturating_mul(ZNODE_MARGIN_BYTES);
        let enough_mib = (needed.saturating_add(margin).saturating_add(*used) >> 20) + SPARE_MIB;
        let reason = format!(
            "about {needed} bytes of memory are needed for the restore, but only {free} are free on {name}: give every \
             server {} MiB (its container's limit, and memory.limit.bytes if that is set), delete other znodes, or \
             restore a smaller subtree",
            enough_mib * 100 / u64::from(percent)
        );
        Err(Rejection::new(Status::PAYLOAD_TOO_LARGE, reason))
    }
}

/// Checks that a restore fits into the memory of all servers, before and while this one loads the snapshot.
pub(super) struct MemoryCheck {
    size: RestoreSize,
    percent: u8,
    /// This server is the first.
    servers: Vec<ServerMemory>,
}

impl MemoryCheck {
    pub(super) fn new(size: RestoreSize, context: &AdminContext) -> MemoryCheck {
        // A server with traffic keeps the memory that it has freed.
        let servers = list_servers(context, context.server.live.trim_memory());
        MemoryCheck { size, percent: context.server.live.current().limits.memory.percent, servers }
    }

    /// `used`: bytes that this server uses now. Their growth is the loaded tree, which is freed before the real one is
    /// built, and therefore counts once.
    pub(super) fn check(&self, used: u64) -> Result<(), Rejection> {
        let loaded = used.saturating_sub(self.servers[0].used);
        self.servers.iter().try_for_each(|server| self.size.check(loaded, server, self.percent))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Needs 1,650 bytes for the tree, and 2,000 for the staged snapshot.
    const SIZE: RestoreSize = RestoreSize { nodes: 10, state_bytes: 2_000, current_nodes: 10 };

    fn check(percent: u8, servers: &[(u64, u64)], used_now: u64) -> Result<(), Rejection> {
        let server = |(id, &(used, limit))| ServerMemory { name: format!("server {id}"), used, limit };
        MemoryCheck { size: SIZE, percent, servers: (1..).zip(servers).map(server).collect() }.check(used_now)
    }

    #[test]
    fn the_estimate_has_the_tree_the_staged_snapshot_and_the_events() {
        assert_eq!([SIZE.needed(0), SIZE.needed(3_000)], [3_650, 5_000]);
        assert_eq!(RestoreSize { current_nodes: 0, ..SIZE }.needed(0), 3_650 + 10 * EVENT_BYTES);
        assert_eq!(RestoreSize { nodes: u64::MAX, ..SIZE }.needed(0), u64::MAX);
    }

    #[test]
    fn restore_is_rejected_without_enough_free_memory() {
        assert!(check(90, &[(5_350, 10_000)], 5_350).is_ok());
        let Rejection { status, reason, .. } = check(90, &[(5_351, 10_000)], 5_351).unwrap_err();
        assert!(reason.starts_with("about 3650 bytes") && reason.contains("3649 are free"), "{reason}");
        assert_eq!(status, Status::PAYLOAD_TOO_LARGE);
        assert!(check(0, &[(9_999, 10_000)], 0).is_ok(), "0% disables the check");
        assert!(check(90, &[(9_999, 0)], 0).is_ok(), "an unknown limit disables the check");
    }

    #[test]
    fn the_loaded_tree_counts_once() {
        assert!(check(90, &[(5_350, 10_000)], 5_350 + 1_650).is_ok());
        assert!(check(90, &[(5_350, 10_000)], 5_350 + 1_651).is_err(), "it is larger than its lower bound");
    }

    #[test]
    fn a_subtree_may_reuse_the_memory_of_its_deleted_znodes() {
        let fits = |used, tree_bytes, freed_bytes| {
            let server = ServerMemory { name: String::new(), used, limit: 10_000 };
            SubtreeGrowth { znodes: 10, bytes: 3_500, tree_bytes, freed_bytes }.check_on(&server, 90).is_ok()
        };
        assert!(fits(5_000, 4_000, 0) && !fits(5_001, 4_000, 0));
        assert!(fits(8_900, 4_000, 4_000));
        assert!(!fits(6_000, 5_500, 4_000), "the freed memory was returned to the system");
    }

    #[test]
    fn a_smaller_server_is_named() {
        let rejection = check(90, &[(1_000, 10_000), (1_000, 5_000)], 1_000).unwrap_err();
        assert!(rejection.reason.contains("3500 are free on server 2"), "{rejection:?}");
    }
}
