//! The admin command snapshot: takes a snapshot and sends the file, which has this server's own format (docs/internals/formats.md).

use super::answer;
use super::context::{AdminContext, Call, Refusal, alone};
use super::http::{Body, Response, Status, Upload};
use crate::executor::AdminCommand;
use ringkeeper_core::ids::Zxid;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup;
use ringkeeper_status::{Needs, ServerStatus};
use ringkeeper_txnlog::snapshot::snapshot_name;
use serde_json::Value;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Interval between checks for the new snapshot.
const PAUSE: Duration = Duration::from_millis(50);
/// Maximum time to wait for a snapshot.
const TIMEOUT: Duration = Duration::from_secs(3600);

pub(super) fn answer(name: &str, call: Call<'_>, upload: &Upload<'_>) -> Result<Response, Refusal> {
    let context = call.context;
    if !context.settings.snapshots {
        let why = "snapshots over HTTP are disabled (admin.snapshot.enabled=false)";
        return Err(Refusal::new(Status::SERVICE_UNAVAILABLE, why));
    }
    call.admit("the server has no leader, so it does not know yet which state is committed")?;
    upload.protect_connection();
    if !context.snapshots.take(Instant::now()) {
        context.status.live.count_admin(|measures| measures.snapshots_too_soon += 1);
        return Err(context.too_often("one snapshot"));
    }
    let (zxid, file, size) =
        take_now(context).inspect_err(|_| context.status.live.count_admin(|measures| measures.snapshot_errors += 1))?;
    let streams = call.request.argument("streaming").is_none_or(|text| !text.eq_ignore_ascii_case("false"));
    info!(peer = %call.caller.addr, %zxid, size, streams, "snapshot taken for the admin server");
    let headers = vec![("last_zxid", zxid.to_string()), ("snapshot_size", size.to_string())];
    if streams {
        return Ok(Response::download(headers, Body::File(file, size)));
    }
    Ok(Response { headers, ..answer::response(name, Status::OK, None, Value::Null) })
}

/// Takes a snapshot that includes all transactions applied so far. Returns the open file and its length.
pub(super) fn take_now(context: &AdminContext) -> Result<(Zxid, File, u64), Refusal> {
    let zxid = wait(context)?;
    // An open file can be read to its end, even if it is removed because of a newer snapshot.
    let file = File::open(context.status.data.dir.join(snapshot_name(zxid)));
    let opened = file.and_then(|file| file.metadata().map(|metadata| (zxid, file, metadata.len())));
    opened.map_err(|error| Refusal::new(Status::INTERNAL_SERVER_ERROR, format!("cannot read the snapshot: {error}")))
}

/// Takes a snapshot that includes all transactions applied so far, and waits for it.
fn wait(context: &AdminContext) -> Result<Zxid, Refusal> {
    let asked = context.query(Needs::default(), Some(AdminCommand::TakeSnapshot))?;
    let began = Instant::now();
    let mut now = asked.clone();
    loop {
        if let Some(zxid) = there(&asked, &now) {
            return Ok(zxid);
        }
        if now.storage.snapshot_failures > asked.storage.snapshot_failures || began.elapsed() > TIMEOUT {
            let why = "cannot take a snapshot: see the server log for the cause";
            return Err(Refusal::new(Status::INTERNAL_SERVER_ERROR, why));
        }
        std::thread::sleep(PAUSE);
        now = context.query(Needs::default(), None)?;
    }
}

/// Returns the newest snapshot if it includes everything that was applied at the time of the request.
fn there(asked: &ServerStatus, now: &ServerStatus) -> Option<Zxid> {
    now.storage.newest_snapshot.filter(|newest| *newest >= asked.tree.zxid)
}

// Folder in the data directory for files that are needed only while a request is answered.

/// Path of the folder, which is removed when the value is dropped.
pub(super) struct TempDirectory(PathBuf);

impl TempDirectory {
    /// Creates an empty folder. Remains of a server that was killed are removed first.
    pub(super) fn new(data_dir: &Path, name: &str) -> io::Result<TempDirectory> {
        let path = data_dir.join(name);
        let _ = fs::remove_dir_all(&path);
        fs::create_dir(&path)?;
        Ok(TempDirectory(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDirectory {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            warn!(folder = %self.0.display(), %error, "cannot remove a temporary directory");
        }
    }
}

// The admin command transactions: sends the committed transactions after a zxid, as a piece of a backup (docs/internals/formats.md). With
// snapshots this allows incremental backups over the network, which contain every state in between.

/// Folder in the data directory; it exists only while a piece is made.
const FOLDER: &str = "transactions.tmp";

/// Sends the piece; the body is empty if there are no transactions.
pub(super) fn transactions(call: Call<'_>, upload: &Upload<'_>) -> Result<Response, Refusal> {
    let context = call.context;
    if !context.settings.snapshots {
        let why = "transaction downloads and snapshots over HTTP are disabled (admin.snapshot.enabled=false)";
        return Err(Refusal::new(Status::SERVICE_UNAVAILABLE, why));
    }
    call.admit("the server has no leader, so it does not know which transactions are committed")?;
    upload.protect_connection();
    let after = call.request.argument("after").and_then(zxid).ok_or_else(|| {
        Refusal::new(
            Status::BAD_REQUEST,
            "missing or invalid parameter `after`: use a zxid such as after=0x100000005, or 0 for all transactions",
        )
    })?;
    // Each request reads the log, so they are served one at a time.
    let _alone = alone(&context.sending, "another transaction download is in progress: try again")?;
    let failed = |error: anyhow::Error| {
        Refusal::new(Status::INTERNAL_SERVER_ERROR, format!("cannot read the transaction log: {error:#}"))
    };
    let data = &context.status.data;
    let folder = TempDirectory::new(&data.dir, FOLDER).map_err(|error| failed(error.into()))?;
    let (ensemble, head) = backup::take_after(&Directories::new(&data.dir, Some(&data.log_dir)), folder.path(), after);
    // With the ensemble's ID, the caller can tell a backup of another ensemble from a server that is behind.
    let with_ensemble = |refusal| Refusal { header: ensemble.map(|id| ("ensemble", format!("{id:016x}"))), ..refusal };
    let head = head.map_err(failed).map_err(with_ensemble)?.ok_or_else(|| {
        let why = format!("the transaction log does not go back to zxid {after}: download a snapshot first");
        with_ensemble(Refusal::new(Status::GONE, why))
    })?;
    // An open file can be read to its end, even after it is removed.
    let open = || File::open(folder.path().join(backup::file_name(head))).map_err(|error| failed(error.into()));
    let body = if head.frames > 0 { Body::File(open()?, head.file_length()) } else { Body::Bytes(Vec::new()) };
    info!(peer = %call.caller.addr, after = %head.prev, through = %head.last, "transactions sent by the admin server");
    let headers = vec![("last_zxid", head.last.to_string()), ("ensemble", format!("{:016x}", head.ensemble))];
    Ok(Response::download(headers, body))
}

/// Parses a zxid: `0x100000005`, or a decimal number.
fn zxid(text: &str) -> Option<Zxid> {
    let parsed = match text.strip_prefix("0x") {
        Some(hex) => u64::from_str_radix(hex, 16),
        None => text.parse(),
    };
    parsed.ok().map(Zxid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_status::{StorageStatus, TreeStatus};

    #[test]
    fn snapshot_older_than_the_request_is_not_accepted() {
        let at = |zxid, newest: Option<u64>| ServerStatus {
            tree: TreeStatus { zxid: Zxid(zxid), ..TreeStatus::default() },
            storage: StorageStatus { newest_snapshot: newest.map(Zxid), ..StorageStatus::default() },
            ..ServerStatus::default()
        };
        let asked = at(7, Some(3));
        assert_eq!(there(&asked, &at(9, Some(3))), None);
        assert_eq!(there(&asked, &at(9, Some(8))), Some(Zxid(8)));
        assert_eq!(there(&at(7, Some(7)), &at(7, Some(7))), Some(Zxid(7)));
    }

    #[test]
    fn zxids_are_parsed_as_hex_or_decimal() {
        assert_eq!(["0x100000005", "17", "0"].map(zxid), [Some(Zxid(0x1_0000_0005)), Some(Zxid(17)), Some(Zxid::ZERO)]);
        assert_eq!(["", "0x", "-1", "newest"].map(zxid), [None; 4]);
    }
}
