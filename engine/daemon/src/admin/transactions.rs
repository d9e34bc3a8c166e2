//! The admin command `transactions`: sends the committed transactions after a zxid, as a file of a backup
//! (docs/internals/formats.md). Together with snapshots, this allows incremental backups over the network.

use super::context::{Call, Rejection, lock_or_reject};
use super::http::{Body, Response, Status, Upload};
use super::temp_directory::TempDirectory;
use ringkeeper_core::ids::Zxid;
use ringkeeper_offline::{Directories, backup};
use std::fs::File;

/// Log filters name this target, so it does not follow the path of the module.
const LOG_TARGET: &str = "ringkeeper::admin::snapshot";

/// Subdirectory of the data directory that exists only while the response is prepared.
const TEMP_DIR: &str = "transactions.tmp";

/// Sends the transactions after the zxid in the parameter `after`. The body is empty if there are none.
pub(super) fn handle(call: Call<'_>, upload: &Upload<'_>) -> Result<Response, Rejection> {
    let context = call.context;
    if !context.settings.snapshots {
        let reason = "transaction downloads and snapshots over HTTP are disabled (admin.snapshot.enabled=false)";
        return Err(Rejection::new(Status::SERVICE_UNAVAILABLE, reason));
    }
    call.admit("the server has no leader, so it does not know which transactions are committed")?;
    upload.protect_connection();
    let after = call.request.argument("after").and_then(parse_zxid).ok_or_else(|| {
        Rejection::new(
            Status::BAD_REQUEST,
            "missing or invalid parameter `after`: use a zxid such as after=0x100000005, or 0 for all transactions",
        )
    })?;
    // Each request reads the log, so they are served one at a time.
    let _guard = lock_or_reject(&context.sending, "another transaction download is in progress: try again")?;
    let failed = |error: anyhow::Error| {
        Rejection::new(Status::INTERNAL_SERVER_ERROR, format!("cannot read the transaction log: {error:#}"))
    };
    let data = &context.server.data;
    let folder = TempDirectory::new(&data.dir, TEMP_DIR).map_err(|error| failed(error.into()))?;
    let (ensemble, head) = backup::take_after(&Directories::new(&data.dir, Some(&data.log_dir)), folder.path(), after);
    // With the ensemble's ID, the caller can tell a backup of another ensemble from a server that is behind.
    let with_ensemble =
        |rejection| Rejection { header: ensemble.map(|id| ("ensemble", format!("{id:016x}"))), ..rejection };
    let head = head.map_err(failed).map_err(with_ensemble)?.ok_or_else(|| {
        let reason = format!("the transaction log does not go back to zxid {after}: download a snapshot first");
        with_ensemble(Rejection::new(Status::GONE, reason))
    })?;
    // An open file can be read to its end, even after it is removed.
    let open = || File::open(folder.path().join(backup::file_name(head))).map_err(|error| failed(error.into()));
    let body = if head.frames > 0 { Body::File(open()?, head.file_length()) } else { Body::Bytes(Vec::new()) };
    tracing::info!(target: LOG_TARGET, peer = %call.caller.addr, after = %head.prev, through = %head.last, "transactions sent by the admin server");
    let headers = vec![("last_zxid", head.last.to_string()), ("ensemble", format!("{:016x}", head.ensemble))];
    Ok(Response::download(headers, body))
}

/// Parses a zxid: `0x100000005`, or a decimal number.
fn parse_zxid(text: &str) -> Option<Zxid> {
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
