//! Reports the result of each reload in the service's status text, since a signal has no reply. `ExecReload` in
//! deploy/systemd/ringkeeper.service waits for that text to change, and matches these words.

use sd_notify::NotifyState;
use tracing::warn;

pub(crate) const STATUS_AT_START: &str = "serving; no reload yet";

/// Sends systemd the result of the reload with this sequence number.
///
/// Every local user can read the text, so the reason of a failure is only in the log.
pub(super) fn report(number: u64, succeeded: bool) {
    let result = if succeeded { "succeeded" } else { "failed: see the server log" };
    if let Err(error) = sd_notify::notify(&[NotifyState::Status(&format!("serving; reload {number} {result}"))]) {
        warn!(%error, "cannot report the result of the reload to systemd");
    }
}
