//! The admin command `transactions`: sends the committed transactions after a zxid, as a file of a backup
//! (docs/internals/formats.md). Together with snapshots, this allows incremental backups over the network.

use super::call::Call;
use super::http::{Body, Response, Status, Upload};
use super::rejection::Rejection;
use super::snapshot::admit_download;
use super::temp_directory::TempDirectory;
use crate::storage::Download;
use ringkeeper_core::frontend::AuditOutcome;
use ringkeeper_core::ids::Zxid;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{self, FramesHeader, LogExport};
use ringkeeper_txnlog::disk::open_without_read_ahead;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

/// Subdirectory of the data directory that exists only while the response is prepared.
const TEMP_DIR: &str = "transactions.tmp";
/// Longest wait for another download to finish reading the log.
const TURN_TIMEOUT: Duration = Duration::from_secs(20);

/// Sends the transactions after the zxid in the parameter `after`. The body is empty if there are none. If disk space
/// is short, only the first ones are sent; the header `last_zxid` says how far they go.
pub(super) fn handle(call: Call<'_>, upload: &Upload<'_>) -> Result<Response, Rejection> {
    let context = call.context;
    admit_download(call, upload)?;
    let after = call.request.argument("after").and_then(parse_zxid).ok_or_else(|| {
        Rejection::new(
            Status::BAD_REQUEST,
            "missing or invalid parameter `after`: use a zxid such as after=0x100000005, or 0 for all transactions",
        )
    })?;
    // Each request reads the log, so they take turns. An undo must not fail because a backup is running.
    let _guard = (context.sending_transactions.try_lock_for(TURN_TIMEOUT))
        .ok_or_else(|| Rejection::new(Status::CONFLICT, "another transaction download is in progress: try again"))?;
    let data = &context.server.data;
    let server_dirs = Directories::new(&data.dir, Some(&data.log_dir));
    // The export reports unreadable files. If the snapshot would be rejected, the whole log is better than no backup.
    if call.request.argument("prefer_snapshot") == Some("true")
        && after == Zxid::ZERO
        && context.snapshot_limit.allows(Instant::now())
        && let Ok((ensemble, snapshots)) = backup::stored_snapshots(&server_dirs)
        && !snapshots.is_empty()
    {
        let rejection = Rejection::new(Status::GONE, "the server has a snapshot: download one first");
        return Err(Rejection { header: Some(ensemble_header(ensemble)), ..rejection });
    }
    let _download = Download::begin();
    let temp_dir = TempDirectory::create(&data.dir, TEMP_DIR)
        .map_err(|error| file_error("cannot create", &data.dir.join(TEMP_DIR), error))?;
    let file_header = export_transactions(&server_dirs, temp_dir.path(), after)?;
    let body = if file_header.frames == 0 {
        Body::Bytes(Vec::new())
    } else {
        let path = temp_dir.path().join(backup::file_name(file_header));
        // An open file can be read to its end, even after it is removed.
        let file = open_without_read_ahead(&path).map_err(|error| file_error("cannot open", &path, error))?;
        call.audit_download("/", AuditOutcome::Success);
        Body::File(file, file_header.file_length())
    };
    tracing::info!(
        peer = %call.caller.addr, user = call.user_name(), after = %file_header.prev, through = %file_header.last,
        "transactions sent by the admin server"
    );
    let headers = vec![("last_zxid", file_header.last.to_string()), ensemble_header(file_header.ensemble)];
    Ok(Response::download(headers, body))
}

/// Copies the transactions after `after` to a file in `temp_dir`, and returns the header of that file. Stops early at
/// half of the available disk space. A corrupt log gets status 410, like a purged one, because the caller must
/// continue from a snapshot in both cases.
fn export_transactions(server_dirs: &Directories, temp_dir: &Path, after: Zxid) -> Result<FramesHeader, Rejection> {
    let LogExport { ensemble, header } = backup::export_log_after(server_dirs, temp_dir, after);
    let rejection = match header {
        Ok(Some(header)) => return Ok(header),
        Ok(None) => {
            let reason = format!("the transaction log does not go back to zxid {after}: download a snapshot first");
            Rejection::new(Status::GONE, reason)
        }
        Err(error) => {
            let reason = format!("cannot read the transaction log or write its temporary copy: {error:#}");
            Rejection::new(Status::INTERNAL_SERVER_ERROR, reason)
        }
    };
    // With the ensemble's ID, the caller can distinguish a backup of another ensemble from a server that is behind.
    Err(Rejection { header: ensemble.map(ensemble_header), ..rejection })
}

fn ensemble_header(id: u64) -> (&'static str, String) {
    ("ensemble", format!("{id:016x}"))
}

fn file_error(failure: &str, path: &Path, cause: io::Error) -> Rejection {
    Rejection::new(Status::INTERNAL_SERVER_ERROR, format!("{failure} {}: {cause}", path.display()))
}

/// Parses a zxid: `0x100000005`, or a decimal number.
pub(super) fn parse_zxid(text: &str) -> Option<Zxid> {
    let parsed = match text.strip_prefix("0x") {
        Some(hex) => u64::from_str_radix(hex, 16),
        None => text.parse(),
    };
    parsed.ok().map(Zxid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zxids_are_parsed_as_hex_or_decimal() {
        assert_eq!(
            ["0x100000005", "17", "0"].map(parse_zxid),
            [Some(Zxid(0x1_0000_0005)), Some(Zxid(17)), Some(Zxid::ZERO)]
        );
        assert_eq!(["", "0x", "-1", "newest"].map(parse_zxid), [None; 4]);
    }
}
