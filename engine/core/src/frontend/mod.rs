//! Handles everything about client connections that the replica need not order; one frontend per client executor. It
//! decodes requests, answers reads from the tree, keeps each connection's requests in order, holds the watches and
//! writes the replies. Requests that only the replica can decide go into its inbox.
//!
//! A client is throttled in [`Frontend::accepts_input`], which stops reading its socket (backpressure).
//!
//! Pure: the driver passes in frames, takes the output, and lends the tree to read.

#[path = "monitoring/audit.rs"]
mod audit;
#[path = "steps/authentication.rs"]
mod authentication;
#[path = "connection/backlog.rs"]
mod backlog;
#[path = "scheduling/congestion.rs"]
mod congestion;
#[path = "connection/conn.rs"]
mod connection;
mod console_users;
#[path = "monitoring/counters.rs"]
mod counters;
#[path = "protocol/dialect.rs"]
mod dialect;
#[path = "events/backlog.rs"]
mod event_backlog;
#[path = "steps/events.rs"]
mod events;
#[path = "scheduling/held_reads.rs"]
mod held_reads;
mod interleaved_reads;
#[path = "protocol/operation.rs"]
mod keeper;
#[path = "reads/clickhouse.rs"]
mod keeper_nodes;
mod limits;
#[path = "steps/inspection.rs"]
mod listing;
#[path = "reads/listing_cache.rs"]
mod listing_cache;
#[path = "reads/long_reads.rs"]
mod long_reads;
#[path = "reads/reader.rs"]
mod reads;
#[path = "steps/replies.rs"]
mod replies;
#[path = "protocol/reply_size.rs"]
mod reply_size;
#[path = "steps/dispatch.rs"]
mod requests;
#[path = "steps/requests.rs"]
mod scheduler;
#[path = "monitoring/hot_paths.rs"]
mod stats;
#[path = "monitoring/usage.rs"]
mod usage;
#[path = "reads/walks.rs"]
mod walks;
#[path = "reads/watching.rs"]
mod watching;
#[path = "protocol/wide_xids.rs"]
mod wide_xids;
#[path = "scheduling/write_window.rs"]
mod write_window;

pub use audit::{AuditOutcome, AuditRecord};
pub use connection::Operation;
pub use console_users::VisibleNode;
pub use counters::{FrontendMeasures, Requests, SlowRequest};
pub use keeper::{Expected, KeeperConfig};
pub use limits::{ClientAhead, ConnectRate, LimitCounts, Limits};
pub use reads::Members;
pub use stats::{ConnInfo, FrontendStats, HotPath, HotPaths, Latency, ResponseSize, SAMPLE};
pub use usage::AddressUsage;

use crate::acl::{DigestAlgorithm, Id, host_address};
use crate::defect::Defects;
use crate::exchange::{FrontendRequest, Inbox};
use crate::fair_queue::FairQueue;
use crate::ids::{ConnId, Instant, SessionId};
use crate::memory::Budgets;
use crate::sasl::Sasl;
use crate::settings;
use crate::tree::Tree;
use crate::watch::{WatchSummary, WatchTable};
use crate::work::{self, Budget, Work};
use audit::Audit;
pub use authentication::{FinishedSaslStep, SaslStep};
use congestion::Congestion;
use connection::{Conn, Outgoing, Pending, Phase};
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use event_backlog::EventBacklog;
use limits::Admission;
use listing_cache::ListingCache;
use long_reads::LongReads;
use stats::Sampler;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use usage::Addresses;
use write_window::WriteWindow;

settings! {
    /// Settings of a frontend; the server fills them from its configuration.
    #[derive(Clone, Debug)]
    pub struct FrontendConfig {
        pub index: u8 = 0,
        /// True if the replica runs on the same executor and reports each transaction as it is applied. Writes may then
        /// be submitted ahead of waiting reads; otherwise that needs [`Frontend::with_outbox`].
        pub with_replica: bool = true,
        /// Limits on the load that clients cause.
        pub limits: Limits = Limits::default(),
        /// Bytes of replies that a client may leave unread; above this its socket is not read.
        pub max_unsent: usize = 1 << 20,
        /// Bytes of watch events by which a client may be behind; above this it is disconnected.
        pub max_event_backlog: usize = 32 << 20,
        /// Longest reply to a read, in bytes; a longer one is replaced by an error.
        pub max_reply: usize = usize::MAX,
        /// Work of one iteration, usually [`work::ITERATION`]. With a limit the driver must call [`Frontend::end_iteration`],
        /// and begin another iteration while [`Frontend::is_due`].
        pub iteration_work: Work = Work::MAX,
        /// `DigestAuthenticationProvider.superDigest`
        pub super_digest: Option<String> = None,
        /// Hash algorithm of the scheme `digest`; `None`: the scheme is disabled.
        pub digest: Option<DigestAlgorithm> = Some(DigestAlgorithm::default()),
        /// Names of this ensemble: a client that asks for another one is disconnected. Empty: every name is accepted.
        /// `None`: the scheme `ensemble` is disabled.
        pub ensemble_names: Option<Vec<String>> = None,
        /// No ACL is ever checked (`skipACL`).
        pub skip_acl: bool = false,
        /// Schemes of which a client must have passed one before other requests are accepted (`enforce.auth.schemes`);
        /// empty: none is required.
        pub required_schemes: Vec<String> = Vec::new(),
        /// Clients that lack a required scheme are reported, but served (`enforce.auth.dryRun`).
        pub only_report: bool = false,
        /// SASL mechanisms and users; `None`: clients cannot authenticate by SASL.
        pub sasl: Option<Arc<Sasl>> = None,
        /// Members shown as `/zookeeper/config`; `None`: clients see the node's data in the tree.
        pub members: Option<Members> = None,
        /// Latency from which a request is logged as slow (`slow.request.threshold.ms`); `None`: none is.
        pub slow_threshold: Option<Duration> = None,
        /// The first ephemeral node of a session that only this server knows makes it one of the ensemble
        /// (`localSessionsUpgradingEnabled`).
        pub upgrade_sessions: bool = false,
        /// Changes by clients are written to the audit log (`audit.enable`).
        pub audit: bool = false,
        /// ClickHouse Keeper's dialect; `None`: its requests are unknown, as in ZooKeeper.
        pub keeper: Option<KeeperConfig> = Some(KeeperConfig::default()),
        /// `/keeper/config` and the replies to Keeper's `reconfig` have Keeper's form (`keeper.compatibility`).
        pub keeper_compatibility: bool = false,
        pub defects: Defects = Defects::default(),
    }
}

/// Output that the driver must write to a connection.
#[derive(Debug)]
pub struct Output<'a> {
    pub conn: ConnId,
    /// Bytes to send; the driver empties the buffer.
    pub bytes: &'a mut Vec<u8>,
    /// Close when all is sent. The connection does not exist any more after this output.
    pub close: bool,
}

/// Failed authentication of a client, or a client that wants another ensemble.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthFailure {
    pub client: SocketAddr,
    /// `SASL` or `ensemble`; empty: the client lacks a required scheme, which is only reported so far.
    pub scheme: &'static str,
    pub why: String,
}

/// All connections of one client executor.
#[derive(Debug, Default)]
pub struct Frontend {
    config: FrontendConfig,
    has_outbox: bool,
    now: Instant,
    conns: Vec<Slot>,
    free: Vec<u32>,
    /// Slots of closed connections whose watches are not all removed yet.
    leaving: Vec<u32>,
    /// Connections with output or to be closed.
    dirty: VecDeque<u32>,
    /// Outputs that the driver has taken in this iteration.
    outputs: Work,
    /// Connections whose session was heard from since the last tick.
    heard: Vec<u32>,
    /// Connections whose session has moved to another server, and when their clients were heard from last.
    moved: BTreeMap<ConnId, Instant>,
    to_replica: Inbox,
    /// Connections that were answered by a replica on another executor, and wait for [`Frontend::catch_up`].
    unsettled: Vec<ConnId>,
    /// Connections that wait for their share of the work, by address and slot.
    queue: FairQueue<IpAddr, u32>,
    held_reads: held_reads::HeldReads,
    writes: WriteWindow,
    long_reads: LongReads,
    listings: ListingCache,
    event_backlog: EventBacklog,
    /// Approximate memory of undelivered events, without the backlog's own.
    event_bytes: usize,
    /// Work that committed transactions have caused here in this iteration.
    commit_work: Work,
    /// Work of encoding events in this iteration.
    event_work: Work,
    congestion: Congestion,
    watches: WatchTable,
    /// Requests that wait on all connections, and their bytes.
    pending: usize,
    pending_bytes: usize,
    admission: Admission,
    sessionless_checked: Instant,
    memory_short: bool,
    leader_lacks_keeper: bool,
    limit_counts: LimitCounts,
    /// Buffers of connections that have nothing to send: an idle connection holds none.
    spare: Vec<Vec<u8>>,
    /// The buffer lent out by the last [`Frontend::next_output`].
    lent: Vec<u8>,
    /// SASL tokens received. Numbers the exchanges, each of which begins with a token.
    exchanges: u64,
    auth_failures: Vec<AuthFailure>,
    sasl_steps: authentication::SaslSteps,
    /// Clients whose connections were closed because an answer did not match their requests.
    confused: Vec<SocketAddr>,
    stats: FrontendStats,
    measures: FrontendMeasures,
    sampler: Sampler,
    /// Slow requests that the driver has not taken yet.
    slow: Vec<SlowRequest>,
    audit: Audit,
    budget: Budget,
    addresses: Addresses,
    /// Bytes that responses may take, and again undelivered events; `None`: no limit.
    buffer_limit: Option<usize>,
    /// Length that one reply may have even if `buffer_limit` is lower.
    reply_floor: usize,
    /// Bytes of pending requests that memory allows; `None`: no limit.
    pending_limit: Option<usize>,
    /// Operations of the longest multi that memory allows; `None`: no limit.
    multi_limit: Option<usize>,
    /// Longest request that memory usually allows; `None`: no limit.
    usual_input: Option<usize>,
}

#[derive(Debug, Default)]
struct Slot {
    generation: u32,
    conn: Option<Box<Conn>>,
}

/// Bytes before each frame that state its length.
const LENGTH_PREFIX: usize = 4;
/// Time without an answer after which a client is taken to have no request on its way.
const IDLE: Duration = Duration::from_millis(100);
/// Bytes of a connection's backlog above which its socket is not read.
const BACKLOG_BYTES: usize = 256 << 10;
/// Pending requests that a connection may have while those of all connections exceed their memory.
const SHORT_PIPELINE: usize = 64;
/// Memory for events and long reads, however short the longest reply is.
const MIN_BUFFER_LIMIT: usize = 16 << 20;
/// Budget for each output of an iteration. Each costs a system call, and closing connections has no other bound.
const WORK_PER_OUTPUT: Work = work::SEND / 5;
/// Buffers kept for reuse, and the largest that is kept.
const SPARE_BUFFERS: usize = 256;
const SPARE_CAPACITY: usize = 256 << 10;

impl Frontend {
    pub fn new(config: FrontendConfig) -> Frontend {
        Frontend { budget: Budget::new(config.iteration_work), config, ..Frontend::default() }
    }

    /// Declares that the replica's sink is an [`Outbox`](crate::applied_batch::Outbox), which captures the znodes of reads
    /// that writes have overtaken.
    #[must_use]
    pub fn with_outbox(mut self) -> Frontend {
        self.has_outbox = true;
        self
    }

    /// Keeps the filter up to date with this frontend's watches.
    #[must_use]
    pub fn with_watch_filter(mut self, filter: Arc<crate::watch::WatchFilter>) -> Frontend {
        self.watches.set_filter(filter);
        self
    }

    pub fn index(&self) -> u8 {
        self.config.index
    }

    /// Returns true if this frontend needs to see the transactions of other frontends' connections: for its watches, its long
    /// reads or the audit log.
    pub fn follows_all_transactions(&self) -> bool {
        self.watches.summary().watches > 0 || self.is_woken_by_all_transactions()
    }

    /// Returns true if every transaction gives this frontend work, not only those that fire its watches.
    pub fn is_woken_by_all_transactions(&self) -> bool {
        self.long_reads.are_running() || self.config.audit && self.config.index == 0
    }

    /// Opens a connection that the server has made to itself on behalf of an authenticated operator. It has the super
    /// user's rights, is exempt from the limits on sessions and large requests, and may restore the tree.
    pub fn open_own(&mut self, now: Instant) -> ConnId {
        let id = self.open(now, SocketAddr::from((core::net::Ipv6Addr::UNSPECIFIED, 0)));
        let conn = self.conn(id).expect("it was opened just now");
        (conn.own, conn.auth) = (true, [Id::new("super", "")].into());
        id
    }

    pub fn open(&mut self, now: Instant, peer: SocketAddr) -> ConnId {
        self.now = now;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.conns.push(Slot::default());
            u32::try_from(self.conns.len() - 1).expect("fewer than 2^32 connections")
        });
        let entry = &mut self.conns[slot as usize];
        let id = ConnId { frontend: self.config.index, slot, generation: entry.generation };
        let host: Arc<[Id]> = [Id::new("ip", &host_address(peer))].into();
        entry.conn = Some(Box::new(Conn::new(now, peer, host)));
        self.addresses.opened(peer.ip().to_canonical());
        self.stats.connections += 1;
        self.measures.connections_opened += 1;
        id
    }

    /// Marks the connection as TLS, and adds the identities of its client's certificate.
    pub fn secured(&mut self, id: ConnId, identities: Vec<Id>) {
        if let Some(conn) = self.conn(id) {
            conn.secure = true;
            conn.add_identities(identities);
        }
    }

    /// Handles a whole frame, given without its length prefix. A read is answered at once if no request is pending
    /// before it and no other connection waits for its share.
    pub fn receive(&mut self, now: Instant, id: ConnId, frame: &[u8], tree: &Tree) {
        self.now = now;
        self.stats.packets_received += 1;
        self.measures.bytes_received += (frame.len() + LENGTH_PREFIX) as u64;
        let Some(conn) = self.conn(id) else { return };
        conn.traffic.received += 1;
        let (phase, own) = (conn.phase, conn.own);
        if !own && frame.len() > self.config.limits.large_request && !self.admits_large(id, frame.len()) {
            return;
        }
        let Some(conn) = self.conn(id) else { return };
        let Some(xids) = &mut conn.wide_xids else { return self.handle(id, frame, phase, tree) };
        let mut narrow = Vec::with_capacity(frame.len());
        xids.narrow(frame, &mut narrow);
        self.handle(id, &narrow, phase, tree);
    }

    fn handle(&mut self, id: ConnId, frame: &[u8], phase: Phase, tree: &Tree) {
        match phase {
            Phase::New => self.connect_request(id, frame, tree),
            Phase::Connecting | Phase::Open => self.admit(id, frame, tree),
            Phase::Ending | Phase::Closing => {}
        }
    }

    /// Forgets a connection whose socket is lost. Harmless if repeated, or if the frontend has closed the connection
    /// itself. Writes that were received are still executed: many clients close their session without awaiting the reply.
    pub fn gone(&mut self, now: Instant, id: ConnId) {
        self.now = now;
        self.congestion.socket_closed(id);
        let Some(conn) = self.conn(id).filter(|conn| conn.phase == Phase::Open && !conn.backlog.is_empty()) else {
            return self.drop_conn(id);
        };
        (conn.is_gone, conn.unsent) = (true, 0);
        self.cancel_long_read(id);
        self.discard_queued(id);
        self.schedule(id);
    }

    /// Runs periodic work; the driver calls it every few milliseconds. Reports sessions that were heard from to the
    /// replica, and closes connections that never asked for a session.
    pub fn tick(&mut self, now: Instant) {
        self.now = now;
        self.close_silent(now);
        for slot in core::mem::take(&mut self.heard) {
            if let Some(conn) = &mut self.conns[slot as usize].conn {
                conn.heard = false;
                let session = conn.session;
                if session != SessionId::NONE {
                    self.to_replica.push(FrontendRequest::Touch { session });
                }
            }
        }
        self.close_sessionless(now);
        self.writes.tick(now, self.config.iteration_work);
        self.long_reads.tick();
        self.listings.tick(now);
        self.give_up_undecided(now);
        self.sampler.tick(now);
        self.addresses.tick(now);
    }

    /// Notes that the connection's session has moved to another server.
    fn moved(&mut self, id: ConnId) {
        self.moved.insert(id, self.now);
    }

    /// Closes a connection so that its client goes to another server, unless something is or may be in flight on it.
    fn leave_if_idle(&mut self, id: ConnId) {
        let is_idle = |conn: &&Conn| {
            let has_all =
                conn.phase == Phase::Open && conn.outstanding() == 0 && conn.output() == 0 && !conn.has_queued();
            has_all && !conn.heard && self.now.since(conn.traffic.last_response) >= IDLE
        };
        if self.peek(id).filter(is_idle).is_some_and(|conn| !conn.own) {
            self.close(id);
        }
    }

    /// Closes connections whose session has moved once their clients have been silent for the session timeout. Most
    /// such clients have left without closing the connection.
    fn close_silent(&mut self, now: Instant) {
        let mut moved = core::mem::take(&mut self.moved);
        moved.retain(|id, heard| {
            let Some(conn) = self.peek(*id) else { return false };
            if conn.heard {
                *heard = now;
            }
            let is_silent = now.since(*heard) >= Duration::from_millis(u64::try_from(conn.timeout_ms).unwrap_or(0));
            if is_silent {
                self.close(*id);
            }
            !is_silent
        });
        self.moved = moved;
    }

    /// Notes that the replica, on another executor, has been stalled for this long, and so has told the leader of no session.
    /// Closes the connections whose sessions may expire meanwhile: replies to their pings would hide that from the clients, who
    /// can still reach another server in time.
    pub fn replica_stalled(&mut self, stall: Duration) {
        let is_at_risk = |conn: &Conn| {
            let timeout = Duration::from_millis(u64::try_from(conn.timeout_ms).unwrap_or(0));
            conn.phase == Phase::Open && !conn.own && !conn.local && stall >= timeout / 3
        };
        let at_risk: Vec<ConnId> = self.ids().filter(|id| self.peek(*id).is_some_and(is_at_risk)).collect();
        at_risk.into_iter().for_each(|id| self.close(id));
    }

    fn close_sessionless(&mut self, now: Instant) {
        let limit = self.config.limits.sessionless_timeout;
        if now.since(self.sessionless_checked) < limit / 4 {
            return;
        }
        self.sessionless_checked = now;
        let late: Vec<ConnId> = self
            .ids()
            .filter(|id| self.peek(*id).is_some_and(|conn| conn.phase == Phase::New && now.since(conn.opened) >= limit))
            .collect();
        self.measures.sessionless_closed += late.len() as u64;
        for id in late {
            self.limit_counts.sessionless_expired += 1;
            self.close(id);
        }
    }

    /// Sets the memory that this frontend's clients may occupy.
    pub fn set_memory_budgets(&mut self, budgets: &Budgets) {
        (self.buffer_limit, self.reply_floor) = (Some(budgets.buffers), budgets.reply);
        (self.pending_limit, self.multi_limit) = (Some(budgets.pending), Some(budgets.multi_operations));
    }

    fn buffer_limit(&self) -> usize {
        self.buffer_limit.unwrap_or(usize::MAX).min(self.config.max_reply.max(MIN_BUFFER_LIMIT))
    }

    /// Begins a turn: latencies of requests answered in it are measured up to `now`.
    pub fn begin_turn(&mut self, now: Instant) {
        self.now = now;
    }

    /// Moves the requests for the replica to the end of `inbox`.
    pub fn take_requests(&mut self, inbox: &mut Inbox) {
        if !self.to_replica.is_empty() {
            inbox.append(&mut self.to_replica);
        }
    }

    /// Returns true if [`Frontend::take_requests`] has requests to move.
    pub fn has_requests(&self) -> bool {
        !self.to_replica.is_empty()
    }

    /// Takes the clients whose connections were closed because an answer did not match their requests: a bug of this
    /// server.
    pub fn take_confused(&mut self) -> Vec<SocketAddr> {
        core::mem::take(&mut self.confused)
    }

    /// Returns true if the connection's socket should be read. While false, the client is throttled: its requests wait.
    pub fn accepts_input(&self, id: ConnId) -> bool {
        self.peek(id).is_some_and(|conn| {
            let limits = &self.config.limits;
            let all_full = self.pending >= limits.pending || self.pending_bytes > limits.pending_bytes;
            let full = conn.outstanding() >= limits.connection_pending
                || conn.backlog.bytes() > BACKLOG_BYTES
                || conn.output() > self.config.max_unsent
                // A connection without pending requests may always send one: busy connections cannot starve it.
                || all_full && conn.outstanding() > 0
                // Under memory pressure, a short pipeline that makes progress is not the cause.
                || self.pending_limit.is_some_and(|limit| self.pending_bytes > limit)
                    && (!conn.backlog.is_empty() || conn.pending.len() >= SHORT_PIPELINE);
            !full && !matches!(conn.phase, Phase::Ending | Phase::Closing)
        })
    }

    /// Returns true if the connection only stays until its client has read the output.
    pub fn is_closing(&self, id: ConnId) -> bool {
        self.peek(id).is_some_and(|conn| conn.phase == Phase::Closing)
    }

    /// Returns the next connection with output. The driver sends and empties `bytes`. It keeps bytes that the socket
    /// does not take, and reports their number by [`Frontend::unsent`].
    pub fn next_output(&mut self) -> Option<Output<'_>> {
        self.keep_buffer();
        while self.outputs <= self.config.iteration_work / WORK_PER_OUTPUT {
            let id = self.dirty.pop_front().map(|slot| self.id_of(slot))?;
            let Some(conn) = &mut self.conns[id.slot as usize].conn else { continue };
            conn.dirty = false;
            self.lent = core::mem::take(&mut conn.out);
            if let Some(xids) = &mut conn.wide_xids {
                xids.widen(&mut self.lent);
            }
            self.measures.bytes_sent += self.lent.len() as u64;
            self.outputs += 1;
            let close = conn.phase == Phase::Closing && !conn.has_queued();
            if close {
                self.drop_conn(id);
            } else if core::mem::take(&mut conn.stalled) {
                self.schedule(id);
            }
            return Some(Output { conn: id, bytes: &mut self.lent, close });
        }
        None
    }

    /// Sets the number of output bytes that could not be written to the socket yet. A client that reads them counts as
    /// alive even if it sends nothing: it may be unable to send before it has the whole reply.
    pub fn unsent(&mut self, id: ConnId, bytes: usize) {
        let limit = self.output_limit();
        let Some(conn) = self.conn(id) else { return };
        if core::mem::replace(&mut conn.unsent, bytes) > bytes {
            if conn.unread() <= limit && core::mem::take(&mut conn.stalled) {
                self.schedule(id);
            }
            self.heard(id);
        }
    }

    /// Notes that the client has sent something, whether it was read yet or not: its session stays alive.
    pub fn heard(&mut self, id: ConnId) {
        let Some(conn) = self.conn(id) else { return };
        if !core::mem::replace(&mut conn.heard, true) {
            self.heard.push(id.slot);
        }
    }

    /// Queues a request, or a ready reply, behind the connection's pending ones.
    fn push_pending(&mut self, id: ConnId, pending: Pending) {
        let bytes = pending.bytes();
        let Some(conn) = self.conn(id) else { return };
        conn.pending.push_back(pending);
        self.pending += 1;
        self.pending_bytes += bytes;
    }

    /// Updates the totals after the head of a connection's queue was removed.
    fn popped_pending(&mut self, bytes: usize) {
        self.pending -= 1;
        self.pending_bytes -= bytes;
    }

    fn keep_buffer(&mut self) {
        let mut buffer = core::mem::take(&mut self.lent);
        if buffer.capacity() > 0 && buffer.capacity() <= SPARE_CAPACITY && self.spare.len() < SPARE_BUFFERS {
            buffer.clear();
            self.spare.push(buffer);
        }
    }

    fn conn(&mut self, id: ConnId) -> Option<&mut Conn> {
        let slot = self.conns.get_mut(id.slot as usize).filter(|slot| slot.generation == id.generation)?;
        slot.conn.as_deref_mut().filter(|_| id.frontend == self.config.index)
    }

    fn peek(&self, id: ConnId) -> Option<&Conn> {
        let slot = self.conns.get(id.slot as usize).filter(|slot| slot.generation == id.generation)?;
        slot.conn.as_deref().filter(|_| id.frontend == self.config.index)
    }

    fn ids(&self) -> impl Iterator<Item = ConnId> + '_ {
        let frontend = self.config.index;
        self.conns.iter().enumerate().filter(|(_, slot)| slot.conn.is_some()).map(move |(at, slot)| ConnId {
            frontend,
            slot: at as u32,
            generation: slot.generation,
        })
    }

    fn id_of(&self, slot: u32) -> ConnId {
        ConnId { frontend: self.config.index, slot, generation: self.conns[slot as usize].generation }
    }

    /// Lists the connection for the driver, and charges it the system call.
    fn mark_dirty(&mut self, id: ConnId) {
        let slot = self.conns.get_mut(id.slot as usize).filter(|slot| slot.generation == id.generation);
        let Some(conn) = slot.and_then(|slot| slot.conn.as_deref_mut()).filter(|conn| !conn.dirty) else { return };
        conn.dirty = true;
        conn.work += work::SEND;
        self.budget.charge(work::SEND);
        self.dirty.push_back(id.slot);
        if conn.out.capacity() == 0
            && let Some(buffer) = self.spare.pop()
        {
            conn.out = buffer;
        }
    }

    /// Returns the connection's output buffer for a reply, and marks the connection for the driver.
    fn out(&mut self, id: ConnId) -> Option<&mut Vec<u8>> {
        let conn = self.conn(id)?;
        conn.traffic.sent += 1;
        if !conn.dirty && !conn.has_queued() {
            self.mark_dirty(id);
        }
        self.stats.packets_sent += 1;
        self.conn(id).map(Conn::buffer)
    }

    /// Appends a reply to the connection's output, and returns its length.
    fn write_reply(&mut self, id: ConnId, write: impl FnOnce(&mut Vec<u8>)) -> usize {
        let Some(out) = self.out(id) else { return 0 };
        let start = out.len();
        write(out);
        out.len() - start
    }

    /// Closes the connection after its output is sent. Pending requests stay unanswered.
    fn close(&mut self, id: ConnId) {
        let Some(conn) = self.conn(id).filter(|conn| conn.phase != Phase::Closing) else { return };
        conn.phase = Phase::Closing;
        self.cancel_long_read(id);
        self.mark_dirty(id);
    }

    /// Drops the connection's long read, and the events behind it.
    fn cancel_long_read(&mut self, id: ConnId) {
        let Some(conn) = self.conn(id) else { return };
        let Some(mut read) = conn.long_read.take() else { return };
        let at = conn.queued.iter().position(|output| matches!(output, Outgoing::LongRead));
        for output in conn.queued.split_off(at.expect("a long read is queued")) {
            self.discard(output);
        }
        self.end_long_read(id.slot, &mut read);
    }

    fn drop_conn(&mut self, id: ConnId) {
        self.cancel_long_read(id);
        let Some(slot) = self.conns.get_mut(id.slot as usize) else { return };
        if slot.generation != id.generation {
            return;
        }
        let Some(conn) = slot.conn.take() else { return };
        slot.generation = slot.generation.wrapping_add(1);
        if conn.heard && conn.session != SessionId::NONE {
            // The next tick will not find this connection; its session lives for a whole timeout from now on.
            self.to_replica.push(FrontendRequest::Touch { session: conn.session });
        }
        let has_watches = self.watches.paths_of(id.slot) > 0;
        (if has_watches { &mut self.leaving } else { &mut self.free }).push(id.slot);
        self.queue.remove(conn.address, id.slot);
        self.writes.remove(id.slot, &conn);
        self.congestion.remove(conn.address, id.slot);
        self.stats.connections -= 1;
        self.addresses.closed(self.now, conn.address, conn.work);
        self.pending -= conn.outstanding();
        self.pending_bytes -= conn.pending_bytes();
        self.to_replica.push(FrontendRequest::Gone { conn: id, session: conn.session });
        conn.queued.into_iter().for_each(|output| self.discard(output));
    }

    /// Removes some watches of closed connections. A slot is freed once it has none: its next connection must not get their
    /// events.
    fn forget_watches(&mut self) {
        let until = self.budget.spent() + self.quantum();
        while let Some(slot) = self.leaving.pop_if(|_| self.budget.spent() < until) {
            let before = self.watches.paths_of(slot);
            let is_done = self.watches.remove_conn(slot);
            self.budget.charge((1 + before - self.watches.paths_of(slot)) as Work * 2 * work::EVENT);
            (if is_done { &mut self.free } else { &mut self.leaving }).push(slot);
        }
    }

    pub fn watch_summary(&self) -> WatchSummary {
        self.watches.summary()
    }

    pub fn watches_by_path(&self) -> Vec<(&str, Vec<SessionId>)> {
        let session = |slot: u32| self.conns[slot as usize].conn.as_ref().map(|conn| conn.session);
        let sessions = |slots: Vec<u32>| slots.into_iter().filter_map(session).collect::<Vec<_>>();
        let all = self.watches.by_path().into_iter().map(|(path, slots)| (path, sessions(slots)));
        all.filter(|(_, sessions)| !sessions.is_empty()).collect()
    }
}
