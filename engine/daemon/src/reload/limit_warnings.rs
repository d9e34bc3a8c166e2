//! Warns about clients that hit a limit. Each limit gets one log line per interval and executor, with a count.

use ringkeeper_core::frontend::{ClientAhead, LimitCounts};
use std::cell::Cell;
use std::time::{Duration, Instant};

/// Minimum time between two rounds of warnings.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Counts that one executor has already logged.
#[derive(Debug, Default)]
pub(crate) struct LimitWarnings {
    logged: Cell<LimitCounts>,
    logged_at: Cell<Option<Instant>>,
}

impl LimitWarnings {
    /// Logs how often each limit was hit since the last warnings, at most once per [`LOG_INTERVAL`]. Called at every
    /// tick.
    pub(crate) fn log(&self, now: Instant, counts: LimitCounts) {
        self.take_due(now, counts).iter().for_each(|line| tracing::warn!("{line}"));
    }

    fn take_due(&self, now: Instant, counts: LimitCounts) -> Vec<String> {
        if counts == self.logged.get()
            || self.logged_at.get().is_some_and(|last| now.duration_since(last) < LOG_INTERVAL)
        {
            return Vec::new();
        }
        self.logged_at.set(Some(now));
        let before = self.logged.replace(counts);
        limit_lines(&before, &counts)
    }
}

/// Returns a line for each counter that has risen between two counts.
pub(crate) fn limit_lines(before: &LimitCounts, after: &LimitCounts) -> Vec<String> {
    let line = |count: fn(&LimitCounts) -> u64, message: &str| match count(after) - count(before) {
        0 => None,
        times => Some(format!("{times} {message}")),
    };
    [
        line(
            |counts| counts.connects_throttled,
            "connections closed: session handshakes exceeded the rate limit (connection_throttle_tokens)",
        ),
        line(
            |counts| counts.sessions_refused,
            "connections closed: the ensemble has reached its session limit (sessions.max)",
        ),
        line(
            |counts| counts.sessions_refused_for_memory,
            "connections closed: new sessions are rejected under memory pressure (memory.refuse.percent)",
        ),
        line(
            |counts| counts.sessionless_expired,
            "connections closed: they did not request a session within nio.sessionlessCnxnTimeout",
        ),
        line(
            |counts| counts.large_requests_rejected,
            "connections closed: their large requests would have exceeded largeRequestMaxBytes",
        ),
        line(
            |counts| counts.watches_refused,
            "requests rejected: they would have set more watches than watches.max, connection.watches.max or \
             memory.limit.bytes allows",
        ),
        line(
            |counts| counts.writes_refused_for_memory,
            "writes rejected: they would have added data while this server or the leader is under memory pressure \
             (memory.refuse.percent), or were multis with too many operations for the remaining memory",
        ),
        line(
            |counts| counts.replies_refused,
            "reads rejected with error -1: their responses would have exceeded 32 times connection.unsent.bytes, or \
             were too large for the remaining memory (memory.limit.bytes)",
        ),
        line(
            |counts| counts.slow_readers_closed,
            "connections closed: their undelivered watch events or responses exceeded connection.unsent.bytes, or used too \
             much memory (memory.limit.bytes)",
        ),
        line(
            |counts| counts.writes_too_long,
            "writes rejected with error -5: they are within jute.maxbuffer, but exceed the maximum transaction size of \
             32 MiB",
        ),
    ]
    .into_iter()
    .chain([clients_ahead_line(before, after)])
    .flatten()
    .collect()
}

/// Reports clients that have seen later transactions than this server. That is harmless while it catches up, and
/// otherwise a sign of lost data.
fn clients_ahead_line(before: &LimitCounts, after: &LimitCounts) -> Option<String> {
    let times = after.clients_ahead - before.clients_ahead;
    if times == 0 {
        return None;
    }
    let ClientAhead { peer, seen, applied } = after.last_ahead?;
    Some(format!(
        "{times} connections closed: their clients have seen newer data than this server has; the last client ({peer}) \
         has seen zxid {seen}, but {applied} is the latest here; such clients came from a server that is ahead of this \
         one, and will reconnect to an up-to-date server; if all servers reject them, the data has been rolled back: \
         check whether a data directory was replaced or restored from a backup"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::Zxid;

    #[test]
    fn each_limit_that_was_hit_gets_a_log_line() {
        let before = LimitCounts { watches_refused: 5, ..LimitCounts::default() };
        let after = LimitCounts { watches_refused: 7, sessions_refused: 1, ..LimitCounts::default() };
        let lines = limit_lines(&before, &after);
        assert_eq!(lines.len(), 2, "{lines:?}");
        assert!(lines[0].starts_with("1 connections closed: the ensemble has"), "{lines:?}");
        assert!(lines[1].starts_with("2 requests rejected"), "{lines:?}");
    }

    #[test]
    fn client_ahead_warning_has_its_address_and_zxids() {
        let last = ClientAhead { peer: "10.0.0.7:4711".parse().unwrap(), seen: Zxid(0x2_0000_0009), applied: Zxid(7) };
        let after = LimitCounts { clients_ahead: 3, last_ahead: Some(last), ..LimitCounts::default() };
        let lines = limit_lines(&LimitCounts::default(), &after);
        let names = ["3 connections", "10.0.0.7:4711", "0x200000009", "0x7 "];
        assert!(lines.len() == 1 && names.iter().all(|name| lines[0].contains(name)), "{lines:?}");
        assert!(limit_lines(&after, &after).is_empty());
    }

    #[test]
    fn limit_warnings_are_rate_limited_and_accumulated() {
        let (warnings, start) = (LimitWarnings::default(), Instant::now());
        let counts = |n| LimitCounts { watches_refused: n, ..LimitCounts::default() };
        let due = |after, n| warnings.take_due(start + after, counts(n)).first().map(|line| line[..1].to_owned());
        assert_eq!(due(Duration::ZERO, 1).as_deref(), Some("1"));
        assert_eq!(due(Duration::from_secs(1), 2), None);
        assert_eq!(due(LOG_INTERVAL, 4).as_deref(), Some("3"), "all that were not logged");
        assert_eq!(due(LOG_INTERVAL * 3, 4), None, "nothing new");
    }
}
