//! Communicates with backups through the lock file of the data directory. From its heartbeats a backup learns whether
//! the server is current, and a backup locks the file to request a snapshot.
//!
//! A dedicated thread does this, because a write to a stalled disk blocks.

use crate::executor::{AdminCommand, Executors, ServerContext};
use parking_lot::Mutex;
use ringkeeper_monitoring::Needs;
use ringkeeper_offline::backup::Checkpoint;
use ringkeeper_offline::backup::heartbeat::{Heartbeat, INTERVAL, record_shutdown};
use ringkeeper_offline::backup::is_snapshot_requested;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{io, thread};
use tracing::{debug, warn};

/// Interval while the server is not serving, so that a backup notices promptly when it is.
const NOT_SERVING_INTERVAL: Duration = Duration::from_millis(200);
/// Interval of checks for the end of startup. It is short, because a backup cannot recognize a crash before the first
/// heartbeat.
const START_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Longest wait for the executors.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait of a shutdown for a heartbeat that is being written.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Handle of the heartbeat thread.
pub(crate) struct HeartbeatThread {
    data_dir: PathBuf,
    /// True after the shutdown. It is locked during each write, so that no heartbeat overwrites the shutdown record.
    is_finished: Arc<Mutex<bool>>,
}

impl HeartbeatThread {
    /// Ends the heartbeats after a graceful shutdown. If that fails, a backup takes the shutdown for a crash.
    pub(crate) fn stop_and_record_shutdown(self) {
        let Some(mut is_finished) = self.is_finished.try_lock_for(WRITE_TIMEOUT) else {
            return warn!("cannot record the shutdown in the lock file: a write to it is blocked");
        };
        *is_finished = true;
        if let Err(error) = Heartbeat::open(&self.data_dir).and_then(|file| record_shutdown(&file)) {
            debug!(%error, "cannot record the shutdown in the lock file");
        }
    }
}

/// Starts the heartbeat thread. `defers_fsync` is true if writes may be acknowledged before they are durable.
pub(crate) fn start(
    context: Arc<ServerContext>,
    executors: Executors,
    defers_fsync: bool,
) -> io::Result<HeartbeatThread> {
    let is_finished = Arc::<Mutex<bool>>::default();
    let handle = HeartbeatThread { data_dir: context.data.dir.clone(), is_finished: Arc::clone(&is_finished) };
    thread::Builder::new().name("lock-file".to_owned()).spawn(move || {
        // Until startup is complete, the directory may belong to another process.
        while !context.progress.is_started() {
            thread::sleep(START_POLL_INTERVAL);
        }
        match Heartbeat::open(&context.data.dir) {
            Ok(file) => heartbeat_loop(&file, &executors, &is_finished, defers_fsync),
            Err(error) => warn!(%error, "cannot open the lock file: a backup cannot tell if this server is current"),
        }
    })?;
    Ok(handle)
}

/// Writes heartbeats until the shutdown. Each round also passes on a snapshot request, if a backup has made a new one.
fn heartbeat_loop(file: &File, executors: &Executors, is_finished: &Mutex<bool>, defers_fsync: bool) {
    let mut was_requested = false;
    loop {
        let at = SystemTime::now();
        let is_requested = is_snapshot_requested(file);
        let is_new_request = is_requested && !was_requested;
        was_requested = is_requested;
        if is_new_request {
            warn!("a backup has found corruption in the transaction log: taking a snapshot; check the disk");
        }
        let is_synced = executors.sync();
        let status =
            executors.query(Needs::default(), is_new_request.then_some(AdminCommand::TakeSnapshot)).wait(QUERY_TIMEOUT);
        let serving = is_synced && status.as_ref().is_some_and(|status| status.serving);
        if let Some(&(zxid, digest)) = status.as_ref().and_then(|status| status.tree.digests.last()) {
            let is_finished = is_finished.lock();
            if *is_finished {
                return;
            }
            let heartbeat = Heartbeat { at, serving, applied: Checkpoint { zxid, digest }, defers_fsync };
            // After a failed write, the backup reports that the heartbeat is old.
            if let Err(error) = heartbeat.write(file) {
                debug!(%error, "cannot write a heartbeat to the lock file");
            }
        }
        thread::sleep(if serving { INTERVAL } else { NOT_SERVING_INTERVAL });
    }
}
