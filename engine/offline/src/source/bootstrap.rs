//! Creates directories from which a server starts with a given state, as if it had received a snapshot, run standalone
//! and stopped.
//!
//! The state gets a new ensemble ID. The server can run standalone, or seed empty servers (`ensemble.bootstrap`). Any
//! other ensemble rejects it, even the one that the state came from.

use crate::directories::{Directories, new_identity};
use crate::unfinished::Unfinished;
use anyhow::Context as _;
use ringkeeper_core::ids::{Epoch, Standing, WallMs};
use ringkeeper_core::tree::Tree;
use ringkeeper_event_loop::Clock as _;
use ringkeeper_host::clock::Clock;
use ringkeeper_txnlog::config::{DriverKind, LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::BackgroundDisk;
use ringkeeper_txnlog::epochs::Epochs;
use ringkeeper_txnlog::recovery::{Ignore, Recovery};
use ringkeeper_txnlog::snapshot::{Chunk, Origin, SnapshotHead, snapshot_name};
use ringkeeper_txnlog::{Log, LogEvent};
use std::path::PathBuf;
use std::sync::Arc;

/// Nodes that are written between two polls of the log.
const NODES_PER_POLL: usize = 4096;
/// Small, since the log gets no transactions: the server creates segments of its own size.
const SEGMENT_BYTES: u64 = 64 << 10;

/// Writes the state, after removing the membership of its former ensemble from `tree`. `epoch` is the highest one in its
/// history.
pub fn bootstrap(to: Unfinished, tree: &mut Tree, epoch: Epoch) -> anyhow::Result<()> {
    tree.forget_ensemble();
    let writing = format!("writing {}", to.directories().data.display());
    write(&to.staging, tree, epoch, Clock::start().wall(), true).and_then(|()| to.complete()).context(writing)
}

/// Writes a snapshot of the tree into empty temporary directories, and returns its path.
pub fn write_snapshot(scratch: &Directories, tree: &mut Tree, wall: WallMs) -> anyhow::Result<PathBuf> {
    write(scratch, tree, tree.last_zxid().epoch(), wall, false).with_context(|| scratch.data.display().to_string())?;
    Ok(scratch.data.join(snapshot_name(tree.last_zxid())))
}

/// Returns the epoch for a restored state, given the newest epoch that its source knows of. Clients may have seen later
/// ones, from elections after the last backup: their zxids, which also serve as fencing tokens, must stay in the past.
/// This allows for 1000 such elections, or fewer near the highest epoch.
pub fn epoch_after_restore(known: Epoch) -> Epoch {
    const UNKNOWN_ELECTIONS: u32 = 1000;
    // Clients treat zxids as signed. Half of the positive range is left for future elections.
    const MAX_EPOCH: u32 = i32::MAX.cast_unsigned() / 2;
    Epoch(known.0.saturating_add(UNKNOWN_ELECTIONS).min(MAX_EPOCH)).max(known)
}

/// Writes an epoch record with a new ensemble ID, a snapshot of the tree, and an empty log. Unless that `is_urgent`, it
/// does not delay the commits of a server on the same volume.
fn write(
    directories: &Directories,
    tree: &mut Tree,
    epoch: Epoch,
    wall: WallMs,
    is_urgent: bool,
) -> anyhow::Result<()> {
    let clock = Clock::start();
    let (mut dirs, log_disk) = directories.open_locked()?;
    dirs.data = BackgroundDisk::wrap(dirs.data, Arc::new(is_urgent.into()));
    let log_config = LogConfig { segment_bytes: SEGMENT_BYTES, ..LogConfig::default() };
    let unthrottled = SnapshotConfig { rate: 0, ..SnapshotConfig::default() };
    let mut recovery = Recovery::open(dirs, log_config, unthrottled)?;
    recovery.replay(&mut Ignore)?;
    let mut log = pollster::block_on(Log::repair_and_start(recovery, &log_disk, DriverKind::Thread, clock.now()))?;
    // Epoch 0 would tell a server that it has no history.
    let epoch = epoch.max(Epoch(1));
    let ensemble = new_identity();
    log.save_epochs(Epochs {
        accepted: epoch,
        current: epoch,
        ensemble,
        standing: Standing::Member,
        ..Epochs::default()
    });
    poll_until(&mut log, clock, |_| false, |event| matches!(event, LogEvent::EpochsSaved(_)))?;
    install_snapshot(&mut log, tree, wall, clock)?;
    pollster::block_on(log.close(|| clock.now())).context("closing the new transaction log")
}

fn install_snapshot(log: &mut Log, tree: &mut Tree, wall: WallMs, clock: Clock) -> anyhow::Result<()> {
    let head = tree.snapshot_begin();
    let (zxid, digest) = (head.zxid, head.digest);
    let head = SnapshotHead { zxid, digest, nodes: head.nodes, sessions: head.sessions, wall, version: head.version };
    log.begin_snapshot(head, Origin::Installed)?;
    let mut is_fully_submitted = false;
    let submit_work = |log: &mut Log| {
        let can_submit = !is_fully_submitted && log.poll_snapshot_ready();
        if can_submit {
            let mut bytes = log.take_snapshot_buffer();
            is_fully_submitted = tree.snapshot_slice(NODES_PER_POLL, &mut bytes);
            log.push_snapshot_chunk(Chunk::State(bytes), is_fully_submitted);
        }
        can_submit
    };
    poll_until(log, clock, submit_work, |event| matches!(event, LogEvent::SnapshotDone { .. }))
}

/// Runs the log until `is_done` accepts an event. `submit_work` gives the log work, and returns false if it takes no
/// more for now.
fn poll_until(
    log: &mut Log,
    clock: Clock,
    mut submit_work: impl FnMut(&mut Log) -> bool,
    is_done: impl Fn(&LogEvent) -> bool,
) -> anyhow::Result<()> {
    let mut events = Vec::new();
    loop {
        log.poll(clock.now(), &mut events);
        for event in events.drain(..) {
            match event {
                LogEvent::SnapshotFailed { reason, .. } => return Err(reason).context("writing the snapshot"),
                LogEvent::Failed(failure) => return Err(failure.into()),
                LogEvent::SpaceAvailable(false) => anyhow::bail!("the disk is full"),
                event if is_done(&event) => return Ok(()),
                _ => {}
            }
        }
        if !submit_work(log) {
            pollster::block_on(log.ready());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::create;
    use crate::source::read;
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_core::tree::{Builder, NodeState};
    use ringkeeper_txnlog::epochs::EPOCHS;
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn data_and_log_directory_must_both_be_empty() {
        let tmp = tempfile::tempdir().unwrap();
        let (data, log) = (tmp.path().join("data"), tmp.path().join("log"));
        let directories = Directories::new(&data, Some(&log));
        directories.must_be_empty().unwrap();
        fs::create_dir(&data).unwrap();
        fs::create_dir(&log).unwrap();
        fs::write(data.join("myid"), "1").unwrap();
        directories.must_be_empty().expect("myid does not count as data");
        fs::write(log.join("segment.1"), "").unwrap();
        let message = directories.must_be_empty().unwrap_err().to_string();
        assert!(message.contains("log is not empty (it contains segment.1)"), "{message}");
        fs::remove_file(log.join("segment.1")).unwrap();
        fs::write(data.join("notes.txt"), "").unwrap();
        assert!(directories.must_be_empty().unwrap_err().to_string().contains("notes.txt"));
    }

    #[test]
    fn swapped_data_and_log_directories_are_detected() {
        let tmp = tempfile::tempdir().unwrap();
        let (data, log) = (tmp.path().join("data"), tmp.path().join("log"));
        for (dir, file) in [(&data, EPOCHS), (&log, "segment.1")] {
            fs::create_dir(dir).unwrap();
            fs::write(dir.join(file), "something").unwrap();
        }
        Directories::new(&data, Some(&log)).must_exist().unwrap();
        let message = Directories::new(&log, Some(&data)).must_exist().unwrap_err().to_string();
        assert!(message.ends_with("swap the two directories"), "{message}");
        Directories::new(&log, None).must_exist().expect("a log can be inspected without its data");
    }

    #[test]
    fn files_are_created_with_mode_600() {
        let tmp = tempfile::tempdir().unwrap();
        let path = tmp.path().join("snapshot");
        let mode = create(&path).unwrap().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    fn tree(nodes: u32) -> Tree {
        let state =
            |name| NodeState { name, data: Some(b"data"), czxid: 1, mzxid: 1, pzxid: 1, ..NodeState::default() };
        let mut builder = Builder::default();
        let root = builder.node(0, &state("")).unwrap();
        for n in 0..nodes {
            builder.node(root, &NodeState { name: &format!("node-{n}"), ..state("") }).unwrap();
        }
        builder.finish(Zxid(0x5_0000_0007)).unwrap()
    }

    #[test]
    fn bootstrapped_directory_loads_as_a_new_ensemble() {
        let tmp = tempfile::tempdir().unwrap();
        let directories = Directories::new(&tmp.path().join("data"), Some(&tmp.path().join("log")));
        directories.must_be_empty().unwrap();
        let mut tree = tree(20_000);
        bootstrap(Unfinished::begin(&directories).unwrap(), &mut tree, Epoch(6)).unwrap();
        let found = read(directories.open_read_only().unwrap()).unwrap();
        assert_eq!((found.tree.last_zxid(), found.tree.digest()), (Zxid(0x5_0000_0007), tree.digest()));
        assert_eq!((found.epochs.accepted, found.epochs.current, found.uncommitted), (Epoch(6), Epoch(6), None));
        assert!(found.epochs.is_member() && !found.epochs.shared && found.epochs.ensemble != 0);
        assert!(directories.must_be_empty().is_err());
        let again = Directories::new(&tmp.path().join("again"), None);
        bootstrap(Unfinished::begin(&again).unwrap(), &mut tree, Epoch(6)).unwrap();
        let other = read(again.open_read_only().unwrap()).unwrap().epochs.ensemble;
        assert_ne!(found.epochs.ensemble, other, "two ensembles from one state have different IDs");
    }
}
