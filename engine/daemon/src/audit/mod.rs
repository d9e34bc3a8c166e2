//! The audit log: records each change with its user, address and result. Executors hand the records to a thread that
//! writes them.

mod file;
mod limits;
mod line;
mod recent;
mod space;
mod writer;

use file::AuditFile;
use limits::FailureLimit;
use line::LineFormat;
use parking_lot::Mutex;
use recent::RecentRecords;
use ringkeeper_config::Audit;
use ringkeeper_core::frontend::{AuditOutcome, AuditRecord};
use ringkeeper_core::ids::{SessionId, WallMs};
use ringkeeper_offline::Directories;
use serde_json::Value;
use space::SpaceCheck;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;
use writer::{Sink, Writer};

/// While more than this many records (some tens of megabytes) wait for a slow disk, new ones are dropped and counted.
const MAX_WAITING_RECORDS: usize = 200_000;
/// Waiting records may take the remaining memory divided by this, and at least [`MIN_WAITING_BYTES`]. Limiting their
/// number is not enough, because a path or an ACL can have a megabyte.
const HEADROOM_DIVISOR: usize = 16;
const MIN_WAITING_BYTES: usize = 4 << 20;

/// Records, and the time at which they were made.
type Batch = (WallMs, Vec<AuditRecord>);

#[derive(Debug)]
pub(crate) struct AuditLog {
    shared: Arc<Shared>,
    /// `None` once the log is closed.
    writer: Mutex<Option<(Sender<Batch>, JoinHandle<()>)>>,
    is_stderr: bool,
}

/// State of the executors and the writer thread. The atomics are counters that guard no other data, so `Relaxed`
/// suffices.
#[derive(Debug, Default)]
struct Shared {
    waiting_records: AtomicUsize,
    waiting_bytes: AtomicUsize,
    /// Memory that the server has left.
    headroom_bytes: AtomicUsize,
    /// Records dropped since the last report.
    lost_records: AtomicU64,
    failure_limit: FailureLimit,
    recent: RecentRecords,
}

impl AuditLog {
    /// Opens the log and records the start of the server. `user` is the user that the server runs as.
    pub(crate) fn open(config: &Audit, server_dirs: Directories, user: &str, now: WallMs) -> io::Result<AuditLog> {
        let sink = match &config.file {
            Some(path) => Sink::File(
                AuditFile::open(path, config.max_bytes, config.files)?,
                Box::new(SpaceCheck::new(server_dirs, path)),
            ),
            None => Sink::Stderr,
        };
        let shared = Arc::<Shared>::default();
        let format = LineFormat { json: config.json, user: user.to_owned() };
        let (sender, receiver) = channel();
        let writer = Writer::new(sink, format, Arc::clone(&shared));
        let thread = std::thread::Builder::new().name("audit".to_owned()).spawn(move || writer.run(&receiver))?;
        let log = AuditLog { shared, writer: Mutex::new(Some((sender, thread))), is_stderr: config.file.is_none() };
        log.write(now, vec![server_record("serverStart", AuditOutcome::Success)]);
        Ok(log)
    }

    /// Sets the memory that the server has left, which limits the records that wait.
    pub(crate) fn set_headroom(&self, bytes: usize) {
        self.shared.headroom_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Queues records for the writer thread. They are dropped and counted if the queue is full, as are failures beyond
    /// their rate limit. After `close`, all records are dropped silently.
    pub(crate) fn write(&self, now: WallMs, mut records: Vec<AuditRecord>) {
        self.shared.failure_limit.apply(&mut records);
        if records.is_empty() {
            return;
        }
        let (count, bytes) = (records.len(), memory_bytes(&records));
        let limit = (self.shared.headroom_bytes.load(Ordering::Relaxed) / HEADROOM_DIVISOR).max(MIN_WAITING_BYTES);
        let waiting_records = self.shared.waiting_records.fetch_add(count, Ordering::Relaxed);
        let waiting_bytes = self.shared.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
        if waiting_records > MAX_WAITING_RECORDS || waiting_bytes > limit {
            self.shared.waiting_records.fetch_sub(count, Ordering::Relaxed);
            self.shared.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
            self.shared.lost_records.fetch_add(count as u64, Ordering::Relaxed);
            return;
        }
        if let Some((sender, _)) = &*self.writer.lock() {
            // The thread receives until this sender is dropped.
            let _ = sender.send((now, records));
        }
    }

    /// Returns the last records as JSON, oldest first.
    pub(crate) fn recent(&self) -> Vec<Value> {
        self.shared.recent.to_json()
    }

    /// Records that the server stops, and waits until all records are written. The wait for standard error is bounded,
    /// because its reader may be stuck.
    pub(crate) fn close(&self, now: WallMs) {
        self.write(now, vec![server_record("serverStop", AuditOutcome::Invoked)]);
        let writer = self.writer.lock().take();
        if let Some((sender, thread)) = writer {
            drop(sender);
            if self.is_stderr {
                return crate::logging::join_writer(&thread);
            }
            // Joining fails only after a panic, which the thread has already printed.
            let _ = thread.join();
        }
    }
}

fn memory_bytes(records: &[AuditRecord]) -> usize {
    let length = |text: &Option<Box<str>>| text.as_deref().map_or(0, str::len);
    size_of_val(records) + records.iter().map(|record| length(&record.path) + length(&record.acl)).sum::<usize>()
}

/// Makes a record of an operation of the server itself.
fn server_record(operation: &'static str, outcome: AuditOutcome) -> AuditRecord {
    let session = SessionId::NONE;
    AuditRecord { session, client: None, operation, path: None, node_type: None, acl: None, outcome }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_records_wait_only_within_the_memory_that_is_left() {
        // Without a writer, every record waits.
        let log = AuditLog { shared: Arc::default(), writer: Mutex::new(None), is_stderr: false };
        let long =
            AuditRecord { path: Some("x".repeat(1 << 20).into()), ..server_record("delete", AuditOutcome::Success) };
        log.set_headroom(160 << 20);
        (0..30).for_each(|_| log.write(WallMs(0), vec![long.clone()]));
        assert_eq!(
            (log.shared.waiting_records.load(Ordering::Relaxed), log.shared.lost_records.load(Ordering::Relaxed)),
            (10, 20)
        );
        log.shared.recent.add(WallMs(0), vec![long]);
        assert!(log.recent()[0]["path"].as_str().unwrap().len() < 2 * recent::RECENT_PATH_BYTES);
    }
}
