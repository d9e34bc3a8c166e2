//! Carries the silence of clients from one leader to the next. If each restarted every timeout, frequent elections would
//! keep a dead client's locks for ever.
//!
//! Clients ping after a third of their timeout. So much silence is forgiven, and a healthy client has its whole timeout
//! after every election.

use super::{Live, SessionTable};
use crate::ids::{Instant, ServerId, SessionId};
use core::time::Duration;

/// Time that a session's server has to report a ping that the earlier leaders did not list.
const TIME_TO_CONTRADICT: Duration = Duration::from_millis(500);

impl Live {
    fn silence(&self, counted: Instant) -> Duration {
        counted.since(self.heard) + self.earlier_silence.unwrap_or_default()
    }
}

impl SessionTable {
    /// Notes that a session which was just tracked comes from earlier leaders, which had not heard from its client for
    /// `silence`.
    pub(crate) fn inherit(&mut self, id: SessionId, silence: Duration) {
        if let Some(live) = self.live.get_mut(&id) {
            live.earlier_silence = Some(silence);
        }
    }

    /// Moves the deadline of an inherited session forward. Unless its silence `is_certain`, given its server and timeout,
    /// a ping may have been lost at the very end of its first timeout.
    pub(crate) fn shorten(&mut self, now: Instant, id: SessionId, is_certain: impl Fn(ServerId, Duration) -> bool) {
        let counted = self.counted(now);
        let Some(live) = self.live.get_mut(&id) else { return };
        let allowed =
            if is_certain(live.owner.server(), live.timeout) { live.timeout * 4 / 3 } else { live.timeout * 2 };
        let left = allowed.saturating_sub(live.silence(counted)).max(TIME_TO_CONTRADICT);
        let bucket = super::bucket_of(now, self.absent, left, self.tick_ns);
        if let Some(old) = live.expires.filter(|old| bucket < *old) {
            live.expires = Some(bucket);
            self.leave(old, id);
            self.enter(now, id, left);
        }
    }

    /// Returns the sessions whose clients have missed a ping, or were never heard by this leader, with their silence.
    /// Looks at the `most` that expire first.
    pub(crate) fn silent(&self, now: Instant, most: usize) -> impl Iterator<Item = (SessionId, Duration)> {
        self.buckets.values().flatten().take(most).filter_map(move |id| {
            let live = self.live.get(id).expect("a session in a bucket is live");
            let silence = live.silence(self.counted(now));
            (live.earlier_silence.is_some() || silence > live.timeout * 2 / 5).then_some((*id, silence))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Tag;

    const SESSION: SessionId = SessionId(7);

    fn at(seconds: u64) -> Instant {
        Instant(seconds * 1_000_000_000)
    }

    /// Returns a new leader's table with one session, whose timeout is 30 s.
    fn inherited(silence: u64) -> SessionTable {
        let mut table = SessionTable::new(Duration::from_secs(1));
        table.track(at(0), SESSION, Duration::from_secs(30), Tag::NONE);
        table.inherit(SESSION, Duration::from_secs(silence));
        table.shorten(at(0), SESSION, |_, _| true);
        table
    }

    #[test]
    fn only_silence_beyond_a_ping_interval_shortens_the_timeout() {
        let expiry = |silence| (0..).find(|now| !inherited(silence).expired(at(*now), 1).is_empty());
        assert_eq!([0, 10, 25, 99].map(expiry), [31, 31, 16, 1].map(Some));
    }

    #[test]
    fn uncertain_silence_is_limited_to_two_timeouts() {
        let mut table = inherited(0);
        table.inherit(SESSION, Duration::from_secs(50));
        table.shorten(at(0), SESSION, |_, _| false);
        assert_eq!((0..).find(|now| !table.expired(at(*now), 1).is_empty()), Some(11));
    }

    #[test]
    fn silence_adds_up_until_the_client_is_heard() {
        let mut table = inherited(3);
        let silence = |table: &SessionTable, now| table.silent(at(now), 1).next().map(|(_, time)| time.as_secs());
        table.excuse(Duration::from_secs(4));
        assert_eq!(silence(&table, 6), Some(5));
        table.touch(at(6), SESSION);
        assert_eq!([silence(&table, 16), silence(&table, 19)], [None, Some(13)]);
    }
}
