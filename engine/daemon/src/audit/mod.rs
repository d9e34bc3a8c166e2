//! The audit log: records each change with its user, address and result. Executors hand the records to a thread that
//! writes them.

mod file;
mod limits;
mod line;
mod space;

use crate::logging::REPORT_INTERVAL;
use file::AuditFile;
use limits::FailureLimit;
use line::LineFormat;
use parking_lot::Mutex;
use ringkeeper_config::Audit;
use ringkeeper_core::frontend::{AuditOutcome, AuditRecord};
use ringkeeper_core::ids::{SessionId, WallMs};
use ringkeeper_offline::Directories;
use serde_json::{Value, json};
use space::SpaceCheck;
use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Maximum number of records that wait for a slow disk, some tens of megabytes. Further ones are lost and counted.
const MAX_WAITING_RECORDS: usize = 200_000;
/// Waiting records may take this fraction of the memory that is left, and at least [`MIN_WAITING_BYTES`]: a path or an
/// ACL can have a megabyte.
const HEADROOM_FRACTION: usize = 16;
const MIN_WAITING_BYTES: usize = 4 << 20;
/// Records that arrive within this time are written together, because a wakeup and a write for each would cost more
/// than the record itself. A change is still in the file soon after its reply, and stays there if the server crashes.
const BATCH_DELAY: Duration = Duration::from_millis(2);
/// Buffered lines are written as soon as they exceed this size.
const FLUSH_BYTES: usize = 1 << 20;
/// Records that are kept for the console.
const RECENT_RECORDS: usize = 200;
/// Bytes of a path that are kept for the console.
const RECENT_PATH_BYTES: usize = 4 << 10;
/// Minimum time between messages about lost records.
const LOSS_REPORT_INTERVAL: Duration = Duration::from_secs(10);

type Batch = (WallMs, Vec<AuditRecord>);

#[derive(Debug)]
pub(crate) struct AuditLog {
    shared: Arc<Shared>,
    /// `None` once the log is closed.
    writer: Mutex<Option<(Sender<Batch>, JoinHandle<()>)>>,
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
    lost: AtomicU64,
    failures: FailureLimit,
    /// The last records, oldest first.
    recent: Mutex<VecDeque<(WallMs, AuditRecord)>>,
}

impl Shared {
    fn add_recent(&self, now: WallMs, records: Vec<AuditRecord>) {
        let mut recent = self.recent.lock();
        let shortened = |path: Box<str>| match path.len() > RECENT_PATH_BYTES {
            true => format!("{}…", &path[..path.floor_char_boundary(RECENT_PATH_BYTES)]).into(),
            false => path,
        };
        let for_console = |record: AuditRecord| AuditRecord { path: record.path.map(shortened), acl: None, ..record };
        recent.extend(records.into_iter().map(|record| (now, for_console(record))));
        let surplus = recent.len().saturating_sub(RECENT_RECORDS);
        recent.drain(..surplus);
    }
}

/// Destination of the lines.
enum Sink {
    /// Standard error, among the server's own messages.
    Log,
    File(AuditFile, SpaceCheck),
}

impl AuditLog {
    /// Opens the log and records the start of the server. `user` is the user that the server runs as.
    pub(crate) fn open(config: &Audit, server: Directories, user: &str, now: WallMs) -> io::Result<AuditLog> {
        let sink = match &config.file {
            Some(path) => {
                Sink::File(AuditFile::open(path, config.max_bytes, config.files)?, SpaceCheck::new(server, path))
            }
            None => Sink::Log,
        };
        let shared = Arc::<Shared>::default();
        let format = LineFormat { json: config.json, user: user.to_owned() };
        let (sender, receiver) = channel();
        let writer = Writer { sink, format, shared: Arc::clone(&shared), loss_reported_at: None, error: None };
        let thread = std::thread::Builder::new().name("audit".to_owned()).spawn(move || writer.run(&receiver))?;
        let log = AuditLog { shared, writer: Mutex::new(Some((sender, thread))) };
        log.write(now, vec![server_record("serverStart", AuditOutcome::Success)]);
        Ok(log)
    }

    /// Sets the memory that the server has left, which limits the records that wait.
    pub(crate) fn set_headroom(&self, bytes: usize) {
        self.shared.headroom_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Queues records for the writer thread. If the queue is full, they are dropped and counted.
    pub(crate) fn write(&self, now: WallMs, mut records: Vec<AuditRecord>) {
        self.shared.failures.apply(&mut records);
        if records.is_empty() {
            return;
        }
        let (count, bytes) = (records.len(), bytes_of(&records));
        let limit = (self.shared.headroom_bytes.load(Ordering::Relaxed) / HEADROOM_FRACTION).max(MIN_WAITING_BYTES);
        let waiting_records = self.shared.waiting_records.fetch_add(count, Ordering::Relaxed);
        let waiting_bytes = self.shared.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
        if waiting_records > MAX_WAITING_RECORDS || waiting_bytes > limit {
            self.shared.waiting_records.fetch_sub(count, Ordering::Relaxed);
            self.shared.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
            self.shared.lost.fetch_add(count as u64, Ordering::Relaxed);
            return;
        }
        if let Some((sender, _)) = &*self.writer.lock() {
            // The thread receives until this sender is dropped.
            let _ = sender.send((now, records));
        }
    }

    /// Returns the last records as JSON, oldest first.
    pub(crate) fn recent(&self) -> Vec<Value> {
        let recent = self.shared.recent.lock();
        let fields = |(at, record): &(WallMs, AuditRecord)| {
            json!({
                "at": at.0,
                "user": limits::users(record),
                "address": record.host(),
                "operation": record.operation,
                "path": record.path,
                "result": record.outcome.name(),
            })
        };
        recent.iter().map(fields).collect()
    }

    /// Records that the server stops, and waits until all records are written.
    pub(crate) fn close(&self, now: WallMs) {
        self.write(now, vec![server_record("serverStop", AuditOutcome::Invoked)]);
        let writer = self.writer.lock().take();
        if let Some((sender, thread)) = writer {
            drop(sender);
            // Joining fails only after a panic, which the thread has already printed.
            let _ = thread.join();
        }
    }
}

fn bytes_of(records: &[AuditRecord]) -> usize {
    let length = |text: &Option<Box<str>>| text.as_deref().map_or(0, str::len);
    size_of_val(records) + records.iter().map(|record| length(&record.path) + length(&record.acl)).sum::<usize>()
}

/// Makes a record of an operation of the server itself.
fn server_record(operation: &'static str, outcome: AuditOutcome) -> AuditRecord {
    let session = SessionId::NONE;
    AuditRecord { session, client: None, operation, path: None, node_type: None, acl: None, outcome }
}

struct Writer {
    sink: Sink,
    format: LineFormat,
    shared: Arc<Shared>,
    /// Time of the last message about lost records.
    loss_reported_at: Option<Instant>,
    /// The last error since then.
    error: Option<io::Error>,
}

impl Writer {
    fn run(mut self, batches: &Receiver<Batch>) {
        loop {
            self.shared.failures.report(Instant::now());
            let first = match batches.recv_timeout(REPORT_INTERVAL) {
                Ok(first) => first,
                Err(RecvTimeoutError::Timeout) => {
                    self.report_losses();
                    continue;
                }
                // The last report is due at once.
                Err(RecvTimeoutError::Disconnected) => {
                    return self.shared.failures.report(Instant::now() + REPORT_INTERVAL);
                }
            };
            std::thread::sleep(BATCH_DELAY);
            let (mut lines, mut count) = (String::new(), 0);
            for (now, mut records) in std::iter::once(first).chain(batches.try_iter()) {
                let time = self.format.time(now);
                for record in &records {
                    self.format.write(&mut lines, &time, record);
                    count += 1;
                    // Each line repeats the client's identities, so one multi can produce a lot of text.
                    if lines.len() > FLUSH_BYTES {
                        self.flush(&mut lines, &mut count);
                    }
                }
                self.shared.waiting_bytes.fetch_sub(bytes_of(&records), Ordering::Relaxed);
                self.shared.add_recent(now, records.split_off(records.len().saturating_sub(RECENT_RECORDS)));
            }
            self.flush(&mut lines, &mut count);
            self.report_losses();
        }
    }

    /// Writes the lines of `count` records, and clears both.
    fn flush(&mut self, lines: &mut String, count: &mut usize) {
        let result = match &mut self.sink {
            Sink::Log => io::stderr().lock().write_all(lines.as_bytes()),
            Sink::File(file, space) => space.check(lines.len()).and_then(|()| file.write(lines)),
        };
        if let Err(error) = result {
            self.shared.lost.fetch_add(*count as u64, Ordering::Relaxed);
            self.error = Some(error);
            self.report_losses();
        }
        self.shared.waiting_records.fetch_sub(std::mem::take(count), Ordering::Relaxed);
        lines.clear();
    }

    /// Logs how many records were lost, if any were, and the reason.
    fn report_losses(&mut self) {
        if self.loss_reported_at.is_some_and(|at| at.elapsed() < LOSS_REPORT_INTERVAL) {
            return;
        }
        let lost = self.shared.lost.swap(0, Ordering::Relaxed);
        if lost > 0 {
            self.loss_reported_at = Some(Instant::now());
            let reason = self.error.take().map_or_else(|| "the disk is too slow".to_owned(), |error| error.to_string());
            error!(lost, "audit log records were dropped: {reason}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_records_wait_only_within_the_memory_that_is_left() {
        // Without a writer, every record waits.
        let log = AuditLog { shared: Arc::default(), writer: Mutex::new(None) };
        let long =
            AuditRecord { path: Some("x".repeat(1 << 20).into()), ..server_record("delete", AuditOutcome::Success) };
        log.set_headroom(160 << 20);
        (0..30).for_each(|_| log.write(WallMs(0), vec![long.clone()]));
        assert_eq!(
            (log.shared.waiting_records.load(Ordering::Relaxed), log.shared.lost.load(Ordering::Relaxed)),
            (10, 20)
        );
        log.shared.add_recent(WallMs(0), vec![long]);
        assert!(log.recent()[0]["path"].as_str().unwrap().len() < 2 * RECENT_PATH_BYTES);
    }
}
