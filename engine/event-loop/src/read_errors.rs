//! Counts the starts that fail with a read error. Such an error does not prove corruption, since the storage may only
//! be unreachable for a while. A server with peers eventually treats data that stays unreadable as corrupt.

use ringkeeper_txnlog::disk::Disk;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::format::BLOCK;
use std::io;

/// A file of one block, whose first byte is the number of consecutive starts that have failed.
const FILE_NAME: &str = "read-errors";
/// Number of starts that may fail before the data counts as corrupt. A service manager uses them up in about a
/// minute.
pub(crate) const MAX_FAILED_STARTS: u8 = 20;

/// Counts a failed start. Returns the number of consecutive ones, including this one. The count is not synced, and does
/// not rise if its file cannot be read or written.
pub(crate) fn record_failure(disk: &dyn Disk) -> u8 {
    let mut block = [0; BLOCK];
    // A missing or unreadable file counts as no failed starts, which errs towards keeping the data.
    if let Err(error) = disk.open(FILE_NAME).and_then(|file| file.read_at(0, &mut block))
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(file = disk.describe(FILE_NAME), %error, "cannot read the count of failed starts");
    }
    block[0] = block[0].saturating_add(1);
    if let Err(error) = disk.create(FILE_NAME).and_then(|file| file.write_at(0, &block)) {
        tracing::warn!(file = disk.describe(FILE_NAME), %error, "cannot count this failed start");
    }
    block[0]
}

/// Resets the count, after the stored data could be read.
pub(crate) fn reset(disk: &dyn Disk) {
    // The file usually does not exist. If it stays, the next successful start tries again.
    if let Err(error) = disk.remove(FILE_NAME)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(file = disk.describe(FILE_NAME), %error, "cannot reset the count of failed starts");
    }
}

/// Converts the error into an I/O error, which is not treated as corruption.
pub(crate) fn to_transient(error: &OpenError) -> OpenError {
    let source = io::Error::other("no data was discarded, because the error may be transient");
    OpenError::Io { operation: format!("cannot read stored data: {error}"), source }
}
