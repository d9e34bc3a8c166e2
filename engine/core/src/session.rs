//! Sessions of the ensemble, as the leader tracks them: their deadlines, and the connection that speaks for each. Data that must
//! survive a restart (timeout, password) is part of the tree; this is the volatile rest.

use crate::histogram::nanos;
use crate::ids::{Instant, ServerId, SessionId, Tag, WallMs};
use core::fmt::{self, Debug, Formatter};
use core::time::Duration;
use hmac::{Hmac, KeyInit as _, Mac as _};
use ringkeeper_base::sharded_map::ShardedMap;
use ringkeeper_protocol::sasl::constant_time_eq;
use sha2::Sha256;
use std::collections::{BTreeMap, BTreeSet};

/// Time for which a member that cannot serve keeps clients waiting for a session, although other servers can. A client
/// tries one server at a time, but most libraries pause before the next, so a short wait is cheaper than a close.
pub const HANDSHAKE_HOLD: Duration = Duration::from_millis(100);
/// A starting member with no more than this to load keeps them waiting as in an election. Such a start is slow only on
/// a busy host, where the other members are often starting, too, and a closed handshake fails a program's first request.
pub const SHORT_START_BYTES: u64 = 8 << 20;

/// Time that a session's server has to report a ping that the earlier leaders did not list.
const TIME_TO_CONTRADICT: Duration = Duration::from_millis(500);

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

    /// Returns bucket, deadline and id of the sessions, in this order, from the given bucket and id on.
    pub(crate) fn deadlines_from(&self, from: (u64, SessionId)) -> impl Iterator<Item = (u64, Instant, SessionId)> {
        self.buckets.range(from.0..).flat_map(move |(bucket, members)| {
            let first = if *bucket == from.0 { from.1 } else { SessionId(i64::MIN) };
            members.range(first..).map(move |id| (*bucket, Instant(*bucket).plus(self.absent), *id))
        })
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

impl Live {
    fn silence(&self, counted: Instant) -> Duration {
        counted.since(self.heard) + self.earlier_silence.unwrap_or_default()
    }
}

/// Carries the silence of clients from one leader to the next. If each restarted every timeout, frequent elections
/// would keep a dead client's locks for ever.
///
/// Clients ping after a third of their timeout. So much silence is forgiven, and a healthy client has its whole timeout
/// after every election.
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
        let bucket = bucket_of(now, self.absent, left, self.tick_ns);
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

/// The secret with which a client resumes its session. It cannot be printed, or compared with `==`.
#[derive(Clone, Copy)]
pub(crate) struct Password(pub(crate) [u8; 16]);

impl Password {
    /// Returns the password that ZooKeeper expects, and that anyone can compute from the ID.
    pub(crate) fn derived(id: SessionId) -> Password {
        Password(password(id))
    }

    /// Compares in constant time.
    pub(crate) fn matches(&self, given: &[u8]) -> bool {
        constant_time_eq(&self.0, given)
    }
}

impl Debug for Password {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}

/// The key from which one process makes passwords, without a system call for each. It is never stored or sent: other servers
/// learn each password from the transaction that creates its session.
#[derive(Clone)]
pub struct PasswordKey(Hmac<Sha256>);

impl PasswordKey {
    /// `secret` must come from a cryptographic random number generator, except in simulations.
    pub fn new(secret: &[u8]) -> PasswordKey {
        PasswordKey(Hmac::new_from_slice(secret).expect("HMAC takes a key of any length"))
    }

    pub(crate) fn password(&self, id: SessionId) -> Password {
        let hash = self.0.clone().chain_update(id.0.to_le_bytes()).finalize().into_bytes();
        Password(*hash.first_chunk().expect("a hash has 32 bytes"))
    }
}

impl Debug for PasswordKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordKey(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::Kind;

    const TICK: Duration = Duration::from_millis(1000);
    const S: SessionId = SessionId(7);

    const FIRST: Tag = Tag(1);
    const SECOND: Tag = Tag(2);

    const SESSION: SessionId = SessionId(7);

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    fn table() -> SessionTable {
        let mut table = SessionTable::new(TICK);
        table.track(at(0), S, Duration::from_millis(4000), FIRST);
        table
    }

    fn at_second(seconds: u64) -> Instant {
        Instant(seconds * 1_000_000_000)
    }

    /// Returns a new leader's table with one session, whose timeout is 30 s.
    fn inherited(silence: u64) -> SessionTable {
        let mut table = SessionTable::new(Duration::from_secs(1));
        table.track(at_second(0), SESSION, Duration::from_secs(30), Tag::NONE);
        table.inherit(SESSION, Duration::from_secs(silence));
        table.shorten(at_second(0), SESSION, |_, _| true);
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

    #[test]
    fn only_silence_beyond_a_ping_interval_shortens_the_timeout() {
        let expiry = |silence| (0..).find(|now| !inherited(silence).expired(at_second(*now), 1).is_empty());
        assert_eq!([0, 10, 25, 99].map(expiry), [31, 31, 16, 1].map(Some));
    }

    #[test]
    fn uncertain_silence_is_limited_to_two_timeouts() {
        let mut table = inherited(0);
        table.inherit(SESSION, Duration::from_secs(50));
        table.shorten(at_second(0), SESSION, |_, _| false);
        assert_eq!((0..).find(|now| !table.expired(at_second(*now), 1).is_empty()), Some(11));
    }

    #[test]
    fn silence_adds_up_until_the_client_is_heard() {
        let mut table = inherited(3);
        let silence =
            |table: &SessionTable, now| table.silent(at_second(now), 1).next().map(|(_, time)| time.as_secs());
        table.excuse(Duration::from_secs(4));
        assert_eq!(silence(&table, 6), Some(5));
        table.touch(at_second(6), SESSION);
        assert_eq!([silence(&table, 16), silence(&table, 19)], [None, Some(13)]);
    }
}
