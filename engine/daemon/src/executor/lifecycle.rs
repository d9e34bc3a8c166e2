//! Takes a worker through startup, service and graceful shutdown. The process manager learns of each transition
//! (systemd with `Type=notify`, or any other that sets `NOTIFY_SOCKET`).

use super::TICK;
use super::stop_request::StopRequest;
use super::worker::Worker;
use crate::reload::STATUS_AT_START;
use ringkeeper_runtime::sleep;
use sd_notify::NotifyState;
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Pause between checks whether the replica has established its epoch.
const EPOCH_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Time that requests in flight have to end once the server is asked to stop.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Notifies the process manager that clients are accepted. A server of an ensemble may still be without a leader: if
/// its start waited for the other servers, the first of them would never have started.
pub(super) fn notify_ready() {
    notify(&[NotifyState::Ready, NotifyState::Status(STATUS_AT_START)]);
}

fn notify(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        warn!(%error, "cannot send a systemd notification to NOTIFY_SOCKET");
    }
}

/// Waits until the replica has made its epoch durable. It may still reject clients, as after a rollback, but it must
/// then respond to operators. Returns false if the server is asked to stop before.
pub(super) async fn wait_until_established(stop: &StopRequest, worker: &Worker) -> bool {
    let mut last_tick_at = Instant::now();
    while !worker.is_established() {
        if stop.is_raised() {
            return false;
        }
        if last_tick_at.elapsed() >= TICK {
            last_tick_at = Instant::now();
            worker.tick();
        }
        sleep(EPOCH_POLL_INTERVAL).await;
    }
    true
}

/// Returns true if the server is asked to stop, and then reports that it does.
pub(super) fn confirm_stop(stop: &StopRequest) -> bool {
    let is_raised = stop.is_raised();
    if is_raised {
        info!("stopping");
        notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
    }
    is_raised
}

/// Ticks the worker, and begins its shutdown when `must_stop` first returns true. Returns once it has stopped, or has used up
/// [`SHUTDOWN_GRACE_PERIOD`].
pub(super) async fn tick_until_stopped(must_stop: impl Fn() -> bool, worker: &Worker) {
    let mut deadline = None;
    loop {
        worker.wait_for_tick().await;
        worker.tick();
        match deadline {
            None if must_stop() => {
                worker.begin_stop();
                deadline = Some(Instant::now() + SHUTDOWN_GRACE_PERIOD);
            }
            Some(_) if worker.has_stopped() => return,
            Some(deadline) if Instant::now() >= deadline => {
                warn!("shutdown grace period expired; stopping although some clients have not read their responses");
                return;
            }
            _ => {}
        }
    }
}
