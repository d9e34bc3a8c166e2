//! The last evidence that the leader heard this server, and with it the pings of this server's clients.
//!
//! A leader that does not hear a server reports that ([`Message::Unheard`]), so any other message of the leader counts
//! as evidence. Acknowledgements would not do: a busy leader sends none, but expires no session either.

use crate::histogram::nanos;
use crate::ids::Instant;
use crate::zab::Message;
use core::time::Duration;

/// Interval at which a server without contact looks for sessions that it can no longer serve.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Time for the leader to withdraw a report. After a pause, a server reads reports that its next message outdates.
const WITHDRAWAL_TIME: Duration = Duration::from_millis(500);
/// Time within which the leader would report that a new link has failed like the last one. A path that drops only large
/// packets lets a server join again and again.
const PROBATION: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct LeaderContact {
    heard_at: Instant,
    /// Arrival of the first of the reports that the leader has not withdrawn.
    reported_at: Option<Instant>,
    /// Arrival of the last report, and the time without evidence according to it.
    last_report: (Instant, Duration),
    /// Time without evidence before the silence that is reported began, as on an earlier link.
    earlier_silence: Duration,
    probation_until: Instant,
    sessions_checked_at: Instant,
}

impl LeaderContact {
    /// Notes that nothing is at stake any more: this server leads, or has disconnected its clients.
    pub fn reset(&mut self, now: Instant) {
        *self = LeaderContact { heard_at: now, ..LeaderContact::default() };
    }

    pub fn on_leader_message(&mut self, now: Instant, message: &Message, is_interrupted: bool) {
        match *message {
            Message::Unheard { silence } if silence.is_zero() => self.reported_at = None,
            Message::Unheard { silence } => {
                let began = Instant(now.0.saturating_sub(nanos(silence)));
                self.heard_at = self.heard_at.min(began);
                if self.reported_at.is_none() {
                    (self.reported_at, self.earlier_silence) = (Some(now), began.since(self.heard_at));
                }
                self.last_report = (now, self.earlier_silence + silence);
            }
            _ => {}
        }
        if !is_interrupted && self.reported_at.is_none() && now >= self.probation_until {
            self.heard_at = now;
        }
    }

    /// Notes a new role. If the last one has ended unheard, returns the time since which pings may have been lost.
    pub fn begin_role(&mut self, now: Instant) -> Option<Instant> {
        self.reported_at.take()?;
        self.probation_until = now.plus(PROBATION);
        Some(Instant(self.heard_at.0.saturating_sub(nanos(CHECK_INTERVAL))))
    }

    pub fn is_unheard(&self, now: Instant) -> bool {
        self.reported_at.is_some_and(|at| now.since(at) >= WITHDRAWAL_TIME)
    }

    /// If a check of the sessions is due, returns the time without evidence by the next one.
    ///
    /// A leader repeats its report with every heartbeat. So while `hears_leader`, the silence does not grow beyond the
    /// last report: the withdrawal may be waiting behind proposals on a slow link.
    pub fn check_sessions(&mut self, now: Instant, hears_leader: bool) -> Option<Duration> {
        let may_be_outdated = self.reported_at.is_some() && !self.is_unheard(now);
        (!may_be_outdated && now.since(self.sessions_checked_at) >= CHECK_INTERVAL).then(|| {
            self.sessions_checked_at = now;
            let (arrived_at, reported) = self.last_report;
            let silence = match hears_leader {
                true => reported + now.since(arrived_at).min(CHECK_INTERVAL),
                false => now.since(self.heard_at),
            };
            silence + CHECK_INTERVAL
        })
    }
}
