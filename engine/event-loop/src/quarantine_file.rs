//! The file by which a server stays quarantined after a restart. Without it, a leader that has purged its log could
//! replace the server's data by a snapshot. Only the file's existence counts: a full disk may take no content.

use ringkeeper_core::replica::Replica;
use ringkeeper_core::text::DIVERGENCE_ADVICE;
use ringkeeper_txnlog::Log;
use ringkeeper_txnlog::disk::Disk;
use ringkeeper_txnlog::format::BLOCK;
use std::io::ErrorKind;

const FILE_NAME: &str = "diverged";

/// Quarantines a replica whose directory has the file, or removes a file that no longer applies.
pub(crate) fn resume(disk: &dyn Disk, replica: &mut Replica) {
    if !exists(disk) {
        return;
    }
    if !replica.resume_quarantine(read_reason(disk))
        && let Err(error) = disk.remove(FILE_NAME).and_then(|()| disk.sync_dir())
    {
        let file = disk.describe(FILE_NAME);
        tracing::warn!(file, %error, "cannot remove the file: the next start will be quarantined");
    }
}

/// Returns true if the directory lists the file or, if it cannot be listed, the file can be opened. If both fail, the
/// error is logged and counts as no file: a quarantine needs the operator, so an I/O error alone must not cause one.
fn exists(disk: &dyn Disk) -> bool {
    if let Ok(entries) = disk.list() {
        return entries.iter().any(|entry| entry.name == FILE_NAME);
    }
    match disk.open(FILE_NAME) {
        Ok(_) => true,
        Err(error) if error.kind() == ErrorKind::NotFound => false,
        Err(error) => {
            let file = disk.describe(FILE_NAME);
            tracing::warn!(file, %error, "cannot check for the quarantine file: assuming that there is none");
            false
        }
    }
}

/// Returns the first line of the file, or a general reason if it has none.
fn read_reason(disk: &dyn Disk) -> String {
    let mut block = [0; BLOCK];
    // The content is only the reason, so an unreadable file still quarantines the server.
    let len = disk.open(FILE_NAME).and_then(|file| file.read_at(0, &mut block)).unwrap_or(0);
    let text = String::from_utf8_lossy(&block[..len]);
    let reason = text.split_once('\n').map_or("this server's data differs from that of a quorum", |(line, _)| line);
    reason.to_owned()
}

/// Logs the divergence and writes the file. That happens in the background, unless the process `halts` and would not
/// wait for it, or no thread can be started.
pub(crate) fn record(log: &Log, reason: &str, halts: bool) {
    if halts || !start_background_write(log, reason.to_owned()) {
        log_and_write(&*log.data_dir(), reason);
    }
}

/// Returns false if the job could not be started, which is known at once. A running job logs its own errors.
fn start_background_write(log: &Log, reason: String) -> bool {
    let disk = log.data_dir();
    let job = log.run_job("diverged", move || log_and_write(&*disk, &reason));
    !matches!(job.take(), Some(Err(_)))
}

fn log_and_write(disk: &dyn Disk, reason: &str) {
    let file = disk.describe(FILE_NAME);
    tracing::error!(
        reason,
        file,
        "this server has diverged from its ensemble, and neither serves nor votes: {DIVERGENCE_ADVICE}"
    );
    let mut block = format!("{reason}\n").into_bytes();
    block.resize(BLOCK, b' ');
    let written = disk.create(FILE_NAME).and_then(|file| {
        // The name is made durable first: it quarantines the server even if the content cannot be written.
        disk.sync_dir()?;
        file.write_at(0, &block).and_then(|()| file.sync_data())
    });
    if let Err(error) = written {
        tracing::error!(file, %error,
            "cannot record the divergence: copy this server's directories before you restart it");
    }
}
