//! Limits on the load of clients, and how often each has acted. Operators may change limits while the server runs.

use super::Frontend;
use super::connection::Pending;
use super::counters::{Merge, counters};
use crate::acl::{allows, perms};
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, Instant, Zxid};
use crate::jute::{MultiOp, OpCode, ReplyFrame, Request, SetData};
use crate::settings;
use crate::tree::Tree;
use core::net::SocketAddr;
use core::time::Duration;

settings! {
    /// Limits of one frontend. `usize::MAX` means no limit.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Limits {
        /// Pending requests of one connection; above this its socket is not read.
        pub connection_pending: usize = 4096,
        /// Pending requests of all connections together; above this only connections without pending requests are read
        /// (`globalOutstandingLimit`).
        pub pending: usize = usize::MAX,
        /// Bytes of pending requests of all connections together; above this as with `pending`.
        pub pending_bytes: usize = 64 << 20,
        /// Time that a connection has to establish its session (`nio.sessionlessCnxnTimeout`).
        pub sessionless_timeout: Duration = Duration::from_secs(10),
        /// Length in bytes above which a request is a large one (`largeRequestThreshold`).
        pub large_request: usize = usize::MAX,
        /// Bytes of pending large requests; a request that would exceed this closes its connection
        /// (`largeRequestMaxBytes`).
        pub large_bytes: usize = usize::MAX,
        pub watches: usize = usize::MAX,
        pub connection_watches: usize = usize::MAX,
        /// Sessions of the ensemble; above this no new one is opened.
        pub sessions: usize = usize::MAX,
        /// Rate at which clients may ask for sessions.
        pub connects: ConnectRate = ConnectRate::default(),
    }
}

impl Limits {
    /// Returns the limits of one of `frontends` frontends, among which connections are spread evenly.
    pub fn share(&self, frontends: usize) -> Limits {
        let part = |of_all: usize| if of_all == usize::MAX { of_all } else { of_all.div_ceil(frontends.max(1)) };
        Limits {
            pending: part(self.pending),
            pending_bytes: part(self.pending_bytes),
            large_bytes: part(self.large_bytes),
            watches: part(self.watches),
            connects: self.connects.share(frontends),
            ..self.clone()
        }
    }
}

/// Token bucket, from which each request for a session takes one token (ZooKeeper's `connection_throttle_*`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectRate {
    /// Capacity of the bucket; 0: connecting is not limited.
    pub tokens: u32,
    pub fill_time: Duration,
    /// Tokens added after each `fill_time`.
    pub fill_count: u32,
}

impl ConnectRate {
    fn share(self, frontends: usize) -> ConnectRate {
        let n = u32::try_from(frontends.max(1)).unwrap_or(u32::MAX);
        ConnectRate { tokens: self.tokens.div_ceil(n), fill_time: self.fill_time.saturating_mul(n), ..self }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bucket {
    taken: u32,
    filled: Instant,
}

impl Bucket {
    /// Takes a token; returns false if none is left.
    pub(super) fn take(&mut self, now: Instant, rate: &ConnectRate) -> bool {
        if rate.tokens == 0 {
            return true;
        }
        let fill_ns = rate.fill_time.as_nanos().max(1);
        let times = now.since(self.filled).as_nanos() / fill_ns;
        if times > 0 {
            // The part of the next interval that has already passed still counts.
            let rest = (now.since(self.filled).as_nanos() % fill_ns) as u64;
            self.filled = Instant(now.0 - rest);
            let added = u128::from(rate.fill_count).saturating_mul(times);
            self.taken = self.taken.saturating_sub(u32::try_from(added).unwrap_or(u32::MAX));
        }
        let there = self.taken < rate.tokens;
        self.taken += u32::from(there);
        there
    }
}

counters! {
    /// Number of times that each limit has acted since the start.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    pub struct LimitCounts {
        /// Connections closed because clients asked for sessions too fast.
        pub connects_throttled: u64,
        /// Connections closed because the limit of sessions was reached.
        pub sessions_refused: u64,
        /// Connections closed because memory is short.
        pub sessions_refused_for_memory: u64,
        /// Connections closed because they did not ask for a session in time.
        pub sessionless_expired: u64,
        pub large_requests_rejected: u64,
        /// Requests answered with an error because they would have exceeded a limit of watches.
        pub watches_refused: u64,
        pub writes_refused_for_memory: u64,
        /// Reads answered with an error because their replies would have been too long.
        pub replies_refused: u64,
        pub writes_too_long: u64,
        /// Connections closed because their clients had seen a newer state than this server has.
        pub clients_ahead: u64,
        pub last_ahead: Option<ClientAhead>,
    }
}

/// A client that had seen a newer state than the server that it came to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientAhead {
    pub peer: SocketAddr,
    pub seen: Zxid,
    pub applied: Zxid,
}

impl Merge for Option<ClientAhead> {
    fn merge(&mut self, other: &Option<ClientAhead>) {
        *self = self.or(*other);
    }
}

/// Sessions that operators may still open on each frontend while memory is short, to find the data that fills it and to
/// delete that.
const RESERVE: usize = 4;

impl Frontend {
    /// Replaces the limits. Existing connections, requests and watches may exceed them.
    pub fn set_limits(&mut self, limits: Limits) {
        self.config.limits = limits;
    }

    /// Sets whether memory is short. While it is, new clients get no session and writes that enlarge the tree are
    /// refused.
    pub fn set_memory_short(&mut self, short: bool) {
        self.memory_short = short;
    }

    pub fn limit_counts(&self) -> LimitCounts {
        self.limit_counts
    }

    /// Returns true if a large request fits beside the pending ones; otherwise counts it and closes the connection.
    /// Large requests are rare, so the pending ones are added up only when another arrives.
    pub(super) fn admits_large(&mut self, id: ConnId, bytes: usize) -> bool {
        let threshold = self.config.limits.large_request;
        let conns = self.conns.iter().filter_map(|slot| slot.conn.as_ref());
        let requests = conns.flat_map(|conn| &conn.pending).filter(|p| !matches!(p, Pending::Ready { .. }));
        let waiting: usize = requests.map(Pending::bytes).filter(|bytes| *bytes > threshold).sum();
        if waiting.saturating_add(bytes) <= self.config.limits.large_bytes {
            return true;
        }
        self.limit_counts.large_requests_rejected += 1;
        self.close(id);
        false
    }

    /// Returns true if a client may get a new session now; counts the refusal if not.
    pub(super) fn admits_session(&mut self, id: ConnId, tree: &Tree) -> bool {
        if self.memory_short && !self.takes_reserve(id) {
            self.limit_counts.sessions_refused_for_memory += 1;
            return false;
        }
        let room = tree.session_count() < self.config.limits.sessions;
        self.limit_counts.sessions_refused += u64::from(!room);
        room
    }

    /// Takes one of the sessions reserved for operators, if one is left and the client is on this machine or has the
    /// super user's certificate.
    fn takes_reserve(&mut self, id: ConnId) -> bool {
        let is_operator = self.peek(id).is_some_and(|conn| {
            conn.peer.ip().to_canonical().is_loopback() || conn.auth.iter().any(|who| &*who.scheme == "super")
        });
        let taken = || self.conns.iter().filter_map(|slot| slot.conn.as_ref()).filter(|conn| conn.in_reserve).count();
        let is_left = is_operator && taken() < RESERVE;
        if let Some(conn) = self.conn(id) {
            conn.in_reserve = is_left;
        }
        is_left
    }

    /// Returns an error if a reply has become too long, and counts it.
    pub(super) fn admits_reply(&mut self, reply: &ReplyFrame<'_>) -> Result<(), ErrorCode> {
        self.admits_length(reply.len())
    }

    /// Returns an error if a reply of so many bytes is too long, and counts it.
    pub(super) fn admits_length(&mut self, bytes: usize) -> Result<(), ErrorCode> {
        if bytes <= self.config.max_reply.min(self.buffer_limit.unwrap_or(usize::MAX)) {
            return Ok(());
        }
        self.limit_counts.replies_refused += 1;
        Err(ErrorCode::SystemError)
    }

    /// Closes the connection of a client that has seen a newer state than this server's. Its view would go backwards
    /// here, so it must find another server.
    pub(super) fn turn_away(&mut self, id: ConnId, seen: Zxid, applied: Zxid) {
        self.limit_counts.clients_ahead += 1;
        self.limit_counts.last_ahead = self.peek(id).map(|conn| ClientAhead { peer: conn.peer, seen, applied });
        self.close(id);
    }

    /// Returns true if the connection may set another watch; counts the refusal if not.
    pub(super) fn admits_watch(&mut self, id: ConnId) -> bool {
        let limits = &self.config.limits;
        let room = self.watches.summary().watches < limits.watches
            && (limits.connection_watches == usize::MAX || self.watches.paths_of(id.slot) < limits.connection_watches);
        self.limit_counts.watches_refused += u64::from(!room);
        room
    }

    /// Returns true if a write would make the tree larger, as far as this server's copy tells. A client that may not
    /// write a node is refused for that reason, and learns nothing about the length of data that it may not read.
    pub(super) fn grows(&self, id: ConnId, op: i32, body: &[u8], tree: &Tree) -> bool {
        let Some(conn) = self.peek(id) else { return false };
        let longer = |set: &SetData<'_>| {
            let Some(node) = tree.get(&set.path) else { return set.data.is_some_and(|data| !data.is_empty()) };
            let may = |perm| self.config.skip_acl || allows(node.acl(), perm, &conn.auth);
            let before = if may(perms::READ) { node.data().map_or(0, <[u8]>::len) } else { 0 };
            may(perms::WRITE) && set.data.map_or(0, <[u8]>::len) > before
        };
        match Request::decode(op, body) {
            Ok(Request::Create(create)) => {
                let exists = create.path.as_deref().is_some_and(|path| tree.get(path).is_some());
                create.op != OpCode::CreateIfNotExists || !exists
            }
            Ok(Request::SetData(set)) => longer(&set),
            Ok(Request::Multi(ops)) => ops.iter().any(|op| match op {
                MultiOp::Create(_) => true,
                MultiOp::SetData(set) => longer(&set),
                _ => false,
            }),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    #[test]
    fn tokens_run_out_and_come_back() {
        let rate = ConnectRate { tokens: 2, fill_time: Duration::from_millis(100), fill_count: 1 };
        let mut bucket = Bucket { filled: at(1000), ..Bucket::default() };
        let takes = |bucket: &mut Bucket, ms| bucket.take(at(ms), &rate);
        assert_eq!([1000, 1000, 1000].map(|ms| takes(&mut bucket, ms)), [true, true, false]);
        assert_eq!([1099, 1150, 1199, 1200].map(|ms| takes(&mut bucket, ms)), [false, true, false, true]);
        assert_eq!([9000, 9000, 9000].map(|ms| takes(&mut bucket, ms)), [true, true, false], "no more than it holds");
        assert!(Bucket::default().take(at(1), &ConnectRate::default()), "no bucket, no limit");
    }

    #[test]
    fn frontends_share_what_is_for_all() {
        let limits = Limits {
            pending: 10,
            pending_bytes: 100,
            large_bytes: 200,
            watches: 11,
            connection_watches: 10,
            sessions: 10,
            connects: ConnectRate { tokens: 3, fill_time: Duration::from_millis(1), fill_count: 1 },
            ..Limits::default()
        };
        let one = limits.share(3);
        assert_eq!((one.pending, one.pending_bytes, one.large_bytes, one.watches), (4, 34, 67, 4));
        assert_eq!((one.connection_watches, one.sessions), (10, 10), "of one connection, and of the ensemble");
        assert_eq!(one.connects, ConnectRate { tokens: 1, fill_time: Duration::from_millis(3), fill_count: 1 });
        assert_eq!(limits.share(1), limits);
        assert_eq!(limits.share(0), limits);
        assert_eq!(Limits::default().share(3).watches, usize::MAX, "no limit is none for each");
    }

    #[test]
    fn of_clients_that_had_seen_more_any_is_shown() {
        let peer = SocketAddr::from(([127, 0, 0, 1], 4711));
        let last_ahead = Some(ClientAhead { peer, seen: Zxid(9), applied: Zxid(8) });
        let mut all = LimitCounts::default();
        all.merge(&LimitCounts { last_ahead, clients_ahead: 2, ..LimitCounts::default() });
        all.merge(&LimitCounts { clients_ahead: 1, ..LimitCounts::default() });
        assert_eq!((all.last_ahead, all.clients_ahead), (last_ahead, 3));
    }
}
