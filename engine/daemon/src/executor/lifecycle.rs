//! Start and stop of service: signals, and notifications to the process manager (systemd with `Type=notify`, or any
//! other that sets `NOTIFY_SOCKET`).

use super::TICK;
use super::worker::Worker;
use crate::reload::STATUS_AT_START;
use ringkeeper_config::exit::Status;
use ringkeeper_runtime::sleep;
use sd_notify::NotifyState;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Pause between checks whether the replica has established its epoch.
const EPOCH_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Time that requests in flight have to end once the server is asked to stop.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Flag that SIGTERM and SIGINT raise. It is read at every tick, so the handlers need not wake an executor.
#[derive(Clone, Debug)]
pub(crate) struct StopRequest(Arc<AtomicBool>);

impl StopRequest {
    /// Installs the signal handlers. A second signal ends the process at once.
    pub(crate) fn install() -> io::Result<StopRequest> {
        let is_requested = Arc::new(AtomicBool::new(false));
        for signal in [SIGTERM, SIGINT] {
            // The order matters: the first signal must find the flag unset.
            flag::register_conditional_shutdown(signal, Status::ForcedStop.number().into(), Arc::clone(&is_requested))?;
            flag::register(signal, Arc::clone(&is_requested))?;
        }
        // SIGXFSZ must not end the process: a write beyond the limit on file sizes fails, and is handled like a full
        // disk.
        flag::register(libc::SIGXFSZ, Arc::default())?;
        Ok(StopRequest(is_requested))
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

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

/// Waits until the replica takes requests: its epoch must be durable first. Returns false if the server is asked to
/// stop before.
///
/// Clients of a standalone server wait in the listening socket. A server of an ensemble accepts clients at once: it
/// holds them until there is a leader, and disconnects them after a timeout.
pub(super) async fn wait_until_established(stop: &StopRequest, in_ensemble: bool, worker: &Worker) -> bool {
    let mut last_tick_at = Instant::now();
    while !in_ensemble && !worker.is_serving() {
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

/// Ticks until the server was asked to stop, and has stopped or used up [`SHUTDOWN_GRACE_PERIOD`].
pub(super) async fn tick_until_stopped(stop: StopRequest, worker: &Worker) {
    let mut deadline = None;
    loop {
        sleep(TICK).await;
        worker.tick();
        match deadline {
            None if stop.is_raised() => {
                info!("stopping");
                notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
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
