//! Sessions of the ensemble, as the leader tracks them: their deadlines, and the connection that speaks for each. Data that must
//! survive a restart (timeout, password) is part of the tree; this is the volatile rest.

mod listing;
mod passwords;
mod silence;

use crate::histogram::nanos;
use crate::ids::{Instant, ServerId, SessionId, Tag, WallMs};
use core::time::Duration;
pub(crate) use passwords::Password;
pub use passwords::PasswordKey;
use ringkeeper_base::sharded_map::ShardedMap;
use std::collections::{BTreeMap, BTreeSet};

/// Time for which a member that cannot serve keeps clients waiting for a session, although other servers can. A client
/// tries one server at a time, but most libraries pause before the next, so a short wait is cheaper than a close.
pub const HANDSHAKE_HOLD: Duration = Duration::from_millis(100);
/// A starting member with no more than this to load keeps them waiting as in an election. Such a start is slow only on
/// a busy host, where the other members are often starting, too, and a closed handshake fails a program's first request.
pub const SHORT_START_BYTES: u64 = 8 << 20;

/// Volatile state of a live session.
#[derive(Clone, Debug)]
struct Live {
    timeout: Duration,
    /// Tag of the request that made a connection speak for the session, also if it is only proposed yet.
    owner: Tag,
    /// Bucket of the session's deadline. `None`: its end has been proposed, and no more requests of it are accepted.
    expires: Option<u64>,
    /// Set for a session that was not in the tree when it was tracked: a local one, or one that was only proposed.
    password: Option<Password>,
    /// Time at which the client was last heard, or the session found in the tree, without the time that does not count.
    heard: Instant,
    /// The client's silence under earlier leaders, until this one hears from it.
    earlier_silence: Option<Duration>,
}

/// Reason for not accepting a request of a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// The session is unknown, or its end has been proposed.
    Expired,
    /// Another connection speaks for the session now.
    Moved,
}

/// All live sessions. Expiry is by the monotonic clock that the driver hands in, in buckets of one tick, so that touching a
/// session costs a change of buckets at most once per tick.
///
/// Source of the rounding: ZooKeeper's `ExpiryQueue`: a session expires at the first multiple of the tick that is later than
/// its timeout.
#[derive(Debug)]
pub struct SessionTable {
    live: ShardedMap<SessionId, Live>,
    tick_ns: u64,
    /// Sessions by their deadline.
    buckets: BTreeMap<u64, BTreeSet<SessionId>>,
    /// Total time that does not count, because the server could not hear the clients.
    absent: Duration,
}

impl SessionTable {
    /// `tick` is the granularity of expiry.
    pub fn new(tick: Duration) -> SessionTable {
        let tick_ns = nanos(tick);
        assert!(tick_ns > 0, "tickTime is positive");
        SessionTable { live: ShardedMap::default(), tick_ns, buckets: BTreeMap::new(), absent: Duration::ZERO }
    }

    /// Number of sessions, the closing ones included.
    pub fn len(&self) -> usize {
        self.live.len()
    }

    pub fn is_empty(&self) -> bool {
        self.live.is_empty()
    }

    /// Returns true if the session exists, closing or not.
    pub fn knows(&self, id: SessionId) -> bool {
        self.live.get(&id).is_some()
    }

    /// Returns true if the session exists, and its end has begun.
    pub fn is_closing(&self, id: SessionId) -> bool {
        self.live.get(&id).is_some_and(|live| live.expires.is_none())
    }

    /// Returns the session's timeout; `None` if it does not exist.
    pub fn timeout(&self, id: SessionId) -> Option<Duration> {
        self.live.get(&id).map(|live| live.timeout)
    }

    /// Tracks a session with a full fresh timeout: one just created, or one found in the tree by a new leader.
    pub fn track(&mut self, now: Instant, id: SessionId, timeout: Duration, owner: Tag) {
        self.track_with(now, id, timeout, owner, None);
    }

    /// Does [`SessionTable::track`], and remembers the session's password.
    pub(crate) fn track_with(
        &mut self,
        now: Instant,
        id: SessionId,
        timeout: Duration,
        owner: Tag,
        password: Option<Password>,
    ) {
        self.forget(id);
        let expires = self.enter(now, id, timeout);
        let heard = self.counted(now);
        self.live
            .insert_unique(id, Live { timeout, owner, expires: Some(expires), password, heard, earlier_silence: None });
    }

    pub(crate) fn password(&self, id: SessionId) -> Option<Password> {
        self.live.get(&id)?.password
    }

    pub fn forget(&mut self, id: SessionId) {
        if let Some(Live { expires: Some(bucket), .. }) = self.live.remove(&id) {
            self.leave(bucket, id);
        }
    }

    /// Extends the session's deadline after its client was heard from: it lives for its timeout from now, rounded up to the next
    /// tick. Closing sessions stay closing.
    pub fn touch(&mut self, now: Instant, id: SessionId) {
        self.extend(now, id);
    }

    /// Does [`SessionTable::touch`], and checks that the connection attached by `attached` may still execute requests
    /// for the session.
    pub fn touch_and_check(&mut self, now: Instant, id: SessionId, attached: Tag) -> Result<(), Rejection> {
        match self.extend(now, id) {
            None => Err(Rejection::Expired),
            Some(owner) if owner != attached => Err(Rejection::Moved),
            Some(_) => Ok(()),
        }
    }

    /// Extends the deadline of a session that is not closing, and returns its owner.
    fn extend(&mut self, now: Instant, id: SessionId) -> Option<Tag> {
        let heard = self.counted(now);
        let live = self.live.get_mut(&id)?;
        let (timeout, old, owner) = (live.timeout, live.expires?, live.owner);
        (live.heard, live.earlier_silence) = (heard, None);
        // Most requests leave the session in its bucket, which is found without a division.
        let deadline = heard.plus(timeout).0;
        if !(old.saturating_sub(self.tick_ns)..old).contains(&deadline) {
            live.expires = Some(bucket_of(now, self.absent, timeout, self.tick_ns));
            self.leave(old, id);
            self.enter(now, id, timeout);
        }
        Some(owner)
    }

    /// Returns `now` without the time that does not count.
    fn counted(&self, now: Instant) -> Instant {
        Instant(now.0 - nanos(self.absent))
    }

    fn enter(&mut self, now: Instant, id: SessionId, timeout: Duration) -> u64 {
        let bucket = bucket_of(now, self.absent, timeout, self.tick_ns);
        self.buckets.entry(bucket).or_default().insert(id);
        bucket
    }

    fn leave(&mut self, bucket: u64, id: SessionId) {
        if let Some(members) = self.buckets.get_mut(&bucket) {
            members.remove(&id);
            if members.is_empty() {
                self.buckets.remove(&bucket);
            }
        }
    }

    /// Extends all deadlines by `time`, during which the server was not running: it has not read yet what clients sent meanwhile.
    pub fn excuse(&mut self, time: Duration) {
        self.absent += time;
    }

    /// Gives the session to a client that comes back to it, with a newly negotiated timeout. `owner` is the tag of its request.
    pub fn take_over(&mut self, now: Instant, id: SessionId, timeout: Duration, owner: Tag) -> Result<(), Rejection> {
        let live = self.live.get_mut(&id).filter(|live| live.expires.is_some()).ok_or(Rejection::Expired)?;
        (live.timeout, live.owner) = (timeout, owner);
        self.touch(now, id);
        Ok(())
    }

    /// Notes that the session's end is being proposed. Returns false if that was done before, or the session does not exist.
    pub fn begin_close(&mut self, id: SessionId) -> bool {
        let Some(bucket) = self.live.get_mut(&id).and_then(|live| live.expires.take()) else { return false };
        self.leave(bucket, id);
        true
    }

    /// Returns at most `most` sessions whose time has run out, in order of bucket and id. Each is returned again until it is
    /// closed or touched.
    pub fn expired(&self, now: Instant, most: usize) -> Vec<SessionId> {
        self.buckets.range(..=self.counted(now).0).flat_map(|(_, members)| members.iter().copied()).take(most).collect()
    }
}

fn bucket_of(now: Instant, absent: Duration, timeout: Duration, tick_ns: u64) -> u64 {
    ((now.plus(timeout).0 - nanos(absent)) / tick_ns + 1).saturating_mul(tick_ns)
}

// Session ids and passwords as ZooKeeper makes them.

/// Hands out session ids.
///
/// Layout (`SessionTrackerImpl.initializeNextSessionId`): top byte the server, then 40 bits of milliseconds, then a
/// 16-bit counter from 0. ZooKeeper takes the milliseconds from its monotonic clock, which starts again when the
/// machine does; the wall clock used here does not, so ids of successive processes differ.
#[derive(Debug)]
pub struct SessionIds {
    next: i64,
}

impl SessionIds {
    /// Creates ids of `server`, starting from `wall`. Those of server 255 look like those of server 0, which is never in one
    /// ensemble with it: a top byte of 255 marks nodes that end after their time to live, and no session.
    pub fn new(server: ServerId, wall: WallMs) -> SessionIds {
        let millis = ((wall.0 as u64) << 24) >> 8;
        let top = if server.0 == u8::MAX { 0 } else { server.0 };
        SessionIds { next: (millis | (u64::from(top) << 56)) as i64 }
    }

    /// Returns the next id that is not `taken`. The marker of container nodes is skipped, as it may not own ephemerals.
    pub fn next(&mut self, taken: impl Fn(SessionId) -> bool) -> SessionId {
        loop {
            let id = SessionId(self.next);
            self.next = self.next.wrapping_add(1);
            if id != SessionId::NONE && id.0 != i64::MIN && !taken(id) {
                return id;
            }
        }
    }
}

/// Returns the password that every ZooKeeper server computes for a session: 16 bytes of `java.util.Random` seeded with the id.
///
/// Anyone who knows the id can compute it, so it is only for sessions that come from ZooKeeper or release 0.1, or may go there.
/// Others get theirs from a [`PasswordKey`].
pub fn password(id: SessionId) -> [u8; 16] {
    const MASK: u64 = (1 << 48) - 1;
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;
    let mut state = ((id.0 as u64) ^ 0xB341_5C00 ^ MULTIPLIER) & MASK;
    let mut bytes = [0; 16];
    for chunk in bytes.as_chunks_mut().0 {
        state = state.wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        *chunk = ((state >> 16) as u32).to_le_bytes();
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::Kind;

    const TICK: Duration = Duration::from_millis(1000);
    const S: SessionId = SessionId(7);

    const FIRST: Tag = Tag(1);
    const SECOND: Tag = Tag(2);

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    fn table() -> SessionTable {
        let mut table = SessionTable::new(TICK);
        table.track(at(0), S, Duration::from_millis(4000), FIRST);
        table
    }

    #[test]
    fn session_ids_parse_from_their_display_form() {
        let id = SessionId(-2);
        assert_eq!((SessionId::parse(&id.to_string()), SessionId::parse(" fffffffffffffffe\n")), (Some(id), Some(id)));
        assert_eq!((SessionId::parse("0x"), SessionId::parse("anna")), (None, None));
    }

    #[test]
    fn a_session_expires_between_its_timeout_and_one_tick_later() {
        let table = table();
        assert!(table.expired(at(4000), 9).is_empty());
        assert_eq!(table.expired(at(5000), 9), [S]);
    }

    #[test]
    fn local_pause_does_not_count_towards_session_expiry() {
        let mut table = table();
        table.excuse(Duration::from_secs(60));
        assert!(table.expired(at(64_000), 9).is_empty());
        assert_eq!(table.expired(at(65_000), 9), [S]);
        assert_eq!(table.deadlines_from((0, S)).next().map(|(_, expires, id)| (expires, id)), Some((at(65_000), S)));
        table.touch(at(64_500), S);
        assert!(table.expired(at(68_500), 9).is_empty());
        assert_eq!(table.expired(at(69_500), 9), [S]);
    }

    #[test]
    fn touch_postpones_session_expiry() {
        let mut table = table();
        table.touch(at(3000), S);
        assert!(table.expired(at(7000), 9).is_empty());
        assert_eq!(table.expired(at(8000), 9), [S]);
    }

    #[test]
    fn old_connection_is_rejected_after_the_session_moves() {
        let mut table = table();
        assert_eq!(table.touch_and_check(at(0), S, FIRST), Ok(()));
        assert_eq!(table.take_over(at(1), S, TICK, SECOND), Ok(()));
        assert_eq!(table.touch_and_check(at(2), S, FIRST), Err(Rejection::Moved));
        assert_eq!(table.touch_and_check(at(2), S, SECOND), Ok(()));
    }

    #[test]
    fn closing_session_rejects_requests_and_reconnects() {
        let mut table = table();
        assert!(!table.is_closing(S));
        assert!(table.begin_close(S));
        assert!(table.is_closing(S));
        assert!(!table.begin_close(S));
        assert_eq!(table.touch_and_check(at(0), S, FIRST), Err(Rejection::Expired));
        assert_eq!(table.take_over(at(1), S, TICK, SECOND), Err(Rejection::Expired));
        table.touch(at(1), S);
        assert!(table.expired(at(99_000), 9).is_empty(), "its end has been proposed already");
        table.forget(S);
        assert!(table.is_empty() && !table.is_closing(S));
    }

    #[test]
    fn passwords_are_those_of_zookeeper() {
        let hex = |id| password(SessionId(id)).iter().map(|b| format!("{b:02x}")).collect::<String>();
        assert_eq!(hex(1), "054cc74a37327db215e702e20c73f005");
        assert_eq!(hex(0x0100_0000_0000_0000), "f22acd4a97e69d6d20a49bb638eadb38");
        assert_eq!(hex(0x0123_4567_89ab_cdef), "f7cd1b8b3f946c477425d41be3f667c6");
    }

    #[test]
    fn session_ids_contain_the_server_id_and_increase() {
        let mut ids = SessionIds::new(ServerId(3), WallMs(0x12_3456_789a));
        let first = ids.next(|_| false);
        assert_eq!(first.0 as u64, 0x0312_3456_789a_0000);
        assert_eq!(ids.next(|id| id.0 == first.0 + 1).0, first.0 + 2);
    }
    #[test]
    fn sessions_of_every_server_can_own_ephemeral_nodes() {
        for server in 0..=u8::MAX {
            let id = SessionIds::new(ServerId(server), WallMs(1_700_000_000_000)).next(|_| false);
            assert_eq!(Kind::from_owner(id.0), Some(Kind::Ephemeral(id)), "{server}");
        }
    }
}
