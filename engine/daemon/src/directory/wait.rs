//! Waits for a disk that is mounted after the server has started. Nothing is written meanwhile.

use super::check_directories;
use crate::blocked_signals::{BlockedSignals, CONTROL_SIGNALS};
use ringkeeper_config::{Config, Problems, UnusablePath};
use sd_notify::NotifyState;
use std::time::{Duration, Instant};

/// Shortest pause between two checks. A check is quick unless it has to read a whole log.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A pause is at least this many times as long as the check before it.
const POLL_BACKOFF_FACTOR: u32 = 10;
/// Interval at which the unchanged problem is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Waits until the directories hold matching data and log. SIGHUP reads the configuration again, since the mistake
/// may be there. Returns `None` if the server is asked to stop.
///
/// # Errors
/// [`UnusablePath`], for a problem that mounting a disk does not solve.
pub(crate) fn wait_until_usable(
    mut config: Config,
    reload: &dyn Fn() -> Result<(Config, Problems), Vec<String>>,
) -> Result<Option<Config>, UnusablePath> {
    let Some(mut failure) = transient_failure(&config)? else { return Ok(Some(config)) };
    let signals = BlockedSignals::block(&CONTROL_SIGNALS);
    let mut last_logged: Option<(Instant, String)> = None;
    let mut poll_interval = MIN_POLL_INTERVAL;
    loop {
        let message = failure.to_string();
        if last_logged.as_ref().is_none_or(|(at, before)| *before != message || at.elapsed() >= LOG_INTERVAL) {
            tracing::error!("{message}. The server is waiting, and will start automatically once this is fixed");
            // The server keeps waiting even if the process manager cannot be notified.
            let _ = sd_notify::notify(&[NotifyState::Status(&format!("waiting: {message}"))]);
            last_logged = Some((Instant::now(), message));
        }
        match signals.wait(poll_interval) {
            Some(libc::SIGHUP) => match reload() {
                Ok((reloaded, _)) => config = reloaded,
                Err(errors) => errors.iter().for_each(|line| tracing::error!("{line}")),
            },
            Some(_) => {
                tracing::info!("stopping");
                return Ok(None);
            }
            None => {}
        }
        let started = Instant::now();
        let Some(remaining) = transient_failure(&config)? else {
            tracing::info!("transaction log and data found: continuing startup");
            return Ok(Some(config));
        };
        failure = remaining;
        poll_interval = MIN_POLL_INTERVAL.max(started.elapsed() * POLL_BACKOFF_FACTOR);
    }
}

/// Returns the problem with the directories if mounting a disk can solve it.
fn transient_failure(config: &Config) -> Result<Option<UnusablePath>, UnusablePath> {
    match check_directories(config) {
        Ok(()) => Ok(None),
        Err(failure) if failure.is_transient => Ok(Some(failure.unusable)),
        Err(failure) => Err(failure.unusable),
    }
}
