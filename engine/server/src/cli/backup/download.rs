//! Downloads snapshots and transactions from an admin server.

use crate::cli::admin_client::{Address, HttpResponse};
use crate::cli::progress::{Progress, StatusLine};
use anyhow::Context as _;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::Zxid;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{
    BackupDir, Checkpoint, Fetched, NoNewerSnapshot, Reach, ServerState, Source, read_frames,
};
use std::io::Write;
use std::path::Path;

pub(super) const MIB: u64 = 1 << 20;
/// HTTP status of a server that no longer has the requested transactions or snapshot.
pub(super) const GONE: u16 = 410;
/// HTTP status of a server that has sent a snapshot too recently.
pub(super) const TOO_MANY_REQUESTS: u16 = 429;

/// A backup source that reads from a running server.
pub(super) struct RemoteSource<'a>(pub(super) &'a Address);

impl Source for RemoteSource<'_> {
    fn state(&mut self) -> anyhow::Result<ServerState> {
        let response = self.0.get("hash?sync=true")?;
        // A proxy may allow only the commands that download data.
        let is_denied = (400..500).contains(&response.status);
        // The checkpoint is optional, so a response that is not JSON does not fail the backup.
        let body = response.json().unwrap_or_default();
        if body["error"].is_string() && !is_denied {
            return Ok(ServerState::Stale("was not serving when the run began".to_owned()));
        }
        let number = |name| body["digests"][0][name].as_u64();
        let reported = number("zxid").zip(number("digest"));
        Ok(ServerState::Serving(reported.map(|(zxid, digest)| Checkpoint { zxid: Zxid(zxid), digest })))
    }

    fn directories(&self) -> Option<Directories> {
        // The directories matter only if the server runs on this host, so the backup continues without them.
        let configuration = self.0.get("configuration").ok()?.json().ok()?;
        let path = |name| configuration[name].as_str().map(Path::new);
        Some(Directories::new(path("data_dir")?, path("data_log_dir")))
    }

    fn transactions(&mut self, after: Zxid, on_frame: &mut dyn FnMut(&Frame<'_>) -> bool) -> anyhow::Result<Fetched> {
        receive_transactions(self.0.get(&format!("transactions?after={after}"))?, after, on_frame)
    }

    fn first_transactions(&mut self, on_frame: &mut dyn FnMut(&Frame<'_>) -> bool) -> anyhow::Result<Fetched> {
        receive_transactions(self.0.get("transactions?after=0&prefer_snapshot=true")?, Zxid::ZERO, on_frame)
    }

    fn snapshot(&mut self, after: Zxid, to: &BackupDir) -> anyhow::Result<Zxid> {
        let response = self.0.get("snapshot")?;
        let is_too_soon = response.status == TOO_MANY_REQUESTS;
        let classify =
            |error: anyhow::Error| if is_too_soon { NoNewerSnapshot(error.to_string()).into() } else { error };
        let mut response = response.error_for_status().map_err(classify)?;
        let zxid = response.last_zxid()?;
        if zxid <= after {
            let reason = format!(
                "the server is at {zxid}, behind the backup: use another server, or wait until it has caught up"
            );
            return Err(NoNewerSnapshot(reason).into());
        }
        to.add_snapshot(zxid, |file| receive(&mut response, file).map(drop))?;
        Ok(zxid)
    }
}

/// Passes the transactions in the response to a request for those after `after` to `on_frame`.
fn receive_transactions(
    response: HttpResponse,
    after: Zxid,
    on_frame: &mut dyn FnMut(&Frame<'_>) -> bool,
) -> anyhow::Result<Fetched> {
    // The header has the ensemble ID, in hexadecimal.
    let ensemble = response.header("ensemble").and_then(|text| u64::from_str_radix(text, 16).ok());
    if response.status == GONE {
        return Ok(Fetched { ensemble, reach: Reach::Gone });
    }
    let response = match response.error_for_status() {
        Ok(response) => response,
        Err(error) => {
            return Ok(Fetched { ensemble, reach: Reach::from_error_text(&error.to_string()).ok_or(error)? });
        }
    };
    anyhow::ensure!(ensemble.is_some(), "the response has no valid ensemble header");
    // There is nothing to read if the server has no newer transaction.
    if response.last_zxid()? != after {
        let mut progress = Progress::new("transactions:");
        let mut visit = |frame: &Frame<'_>| {
            progress.step();
            Ok(on_frame(frame))
        };
        read_frames(response.into_body(), &mut visit).context("receiving transactions")?;
    }
    Ok(Fetched { ensemble, reach: Reach::Continues })
}

/// Writes the body of a response to a file, and shows the progress. Returns its length.
pub(super) fn receive(response: &mut HttpResponse, mut file: &mut dyn Write) -> anyhow::Result<u64> {
    let mut progress = StatusLine::new();
    response.save(&mut file, &mut |done| progress.show(&format!("received {} MiB", done / MIB)))
}
