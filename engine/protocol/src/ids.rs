//! Identifiers and other small values that many crates share. Each has its own type, so that they cannot be mixed up.

use crate::voters::VoterSets;
use core::fmt;
use core::time::Duration;
use rkyv::{Archive, Deserialize, Serialize};

/// Position in the ensemble's single order of transactions: epoch in the high 32 bits, counter in the low 32.
///
/// Source: ZAB (DSN'11) section III; `ZxidUtils` in ZooKeeper.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Archive, Serialize, Deserialize)]
pub struct Zxid(pub u64);

impl Zxid {
    /// Before the first transaction.
    pub const ZERO: Zxid = Zxid(0);

    #[inline]
    pub const fn new(epoch: Epoch, counter: u32) -> Zxid {
        Zxid(((epoch.0 as u64) << 32) | counter as u64)
    }

    /// Returns the leader's epoch in which the transaction was proposed.
    #[inline]
    pub const fn epoch(self) -> Epoch {
        Epoch((self.0 >> 32) as u32)
    }

    /// Returns the transaction's number within its epoch, from 1.
    #[inline]
    pub const fn counter(self) -> u32 {
        self.0 as u32
    }

    /// Returns the next zxid of the same epoch; `None` when the counter is exhausted and a new epoch is needed.
    #[inline]
    pub const fn next(self) -> Option<Zxid> {
        if self.counter() == u32::MAX { None } else { Some(Zxid(self.0 + 1)) }
    }

    /// Returns the number that clients see.
    #[inline]
    pub const fn wire(self) -> i64 {
        self.0 as i64
    }
}

impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:x}", self.0)
    }
}

impl fmt::Debug for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:x}", self.0)
    }
}

/// The term of one leader. Rises with every established leader and is never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, Archive, Serialize, Deserialize)]
pub struct Epoch(pub u32);

/// Number of a server in its ensemble (`myid`). It is the top byte of the session ids that the server makes, except for
/// server 255, see the core's `session` module.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct ServerId(pub u8);

/// A client session, known to the whole ensemble. 0 stands for "no session".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct SessionId(pub i64);

impl SessionId {
    /// No session: a client sends it to ask for a new one, and the server's own transactions carry it.
    pub const NONE: SessionId = SessionId(0);

    /// Parses a session ID: hexadecimal digits, with or without `0x`.
    pub fn parse(text: &str) -> Option<SessionId> {
        let digits = text.trim().trim_start_matches("0x");
        u64::from_str_radix(digits, 16).ok().map(|id| SessionId(id.cast_signed()))
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:x}", self.0)
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:x}", self.0)
    }
}

/// Number of a request in the whole ensemble. The top byte is the server that received it from its client; the rest is
/// a counter that begins at a random value at each start, so a repeat after a restart is very unlikely. Within one run,
/// tags rise in the order in which the server submits the requests.
///
/// The transaction that a request becomes has its tag. So every server can tell whether a request of its own was
/// executed, even if the response was lost with the leader that decided it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Tag(pub u64);

impl Tag {
    /// Tag of the server's own transactions, which no client has requested.
    pub const NONE: Tag = Tag(0);

    /// Number of bits below the server ID.
    const COUNTER_BITS: u32 = 56;
    const COUNTER_MASK: u64 = (1 << Tag::COUNTER_BITS) - 1;

    /// Returns the first tag after a start of `server`. `seed` is random.
    #[inline]
    pub const fn first(server: ServerId, seed: u64) -> Tag {
        // At least half of the numbers lie ahead, so that tags do not wrap around before the next start. Setting the
        // lowest bit rules out `NONE`.
        Tag((server.0 as u64) << Tag::COUNTER_BITS | (seed & (Tag::COUNTER_MASK >> 1)) | 1)
    }

    /// Returns the server that received the request from its client.
    #[inline]
    pub const fn server(self) -> ServerId {
        ServerId((self.0 >> Tag::COUNTER_BITS) as u8)
    }

    /// Returns the next tag of the same server.
    #[inline]
    pub const fn next(self) -> Tag {
        Tag(self.0 + 1)
    }
}

/// One client connection of this process. `generation` distinguishes successive connections in the same slot, so that a
/// message for a closed one can never reach its successor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnId {
    /// Index of the client executor that owns the connection.
    pub frontend: u8,
    /// Slot in that executor's connection table.
    pub slot: u32,
    /// Number of earlier connections in the slot.
    pub generation: u32,
}

/// A reading of the monotonic clock, in nanoseconds from an origin of the driver's choice. The core never reads a
/// clock: the driver passes the time with every step.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Instant(pub u64);

impl Instant {
    /// Returns this instant plus `duration`; saturates on overflow.
    #[inline]
    pub fn plus(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Returns the time passed since `earlier`; zero if `earlier` is later.
    #[inline]
    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Returns the whole milliseconds since the clock's origin.
    #[inline]
    pub fn millis(self) -> u64 {
        self.0 / 1_000_000
    }
}

/// A reading of the wall clock: milliseconds since 1970. It is recorded (ctime, mtime), and decides when TTL znodes and
/// unused containers expire, but never whether a session lives.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct WallMs(pub i64);

/// The client-visible state of a node, in the order of the wire.
///
/// Source: `org.apache.zookeeper.data.Stat`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub struct Stat {
    /// Zxid that created the node.
    pub czxid: i64,
    /// Zxid of the last change of its data.
    pub mzxid: i64,
    /// Wall clock of the creation, milliseconds since 1970.
    pub ctime: i64,
    /// Wall clock of the last change of its data, milliseconds since 1970.
    pub mtime: i64,
    /// Number of changes of its data.
    pub version: i32,
    /// Children created plus children deleted.
    pub cversion: i32,
    /// Number of changes of its ACL.
    pub aversion: i32,
    /// Session that owns the node; 0 unless it is ephemeral.
    pub ephemeral_owner: i64,
    /// Bytes of data; 0 for null data.
    pub data_length: i32,
    /// Number of direct children.
    pub num_children: i32,
    /// Zxid of the last creation or deletion of a direct child.
    pub pzxid: i64,
}

/// The consensus state that a server must never forget. It is one record, which is replaced as a whole and takes effect
/// only when it is durable. `current <= accepted` always holds, and a member has a non-zero `ensemble`.
///
/// Source: ZAB (DSN'11) section IV; ZooKeeper's `acceptedEpoch` and `currentEpoch` files.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Epochs {
    /// Newest epoch that the server has accepted from a leader (`acceptedEpoch`).
    pub accepted: Epoch,
    /// Newest epoch whose history the server has taken over; 0 if it has none.
    pub current: Epoch,
    /// Identity of the ensemble that the history belongs to; 0: none yet.
    pub ensemble: u64,
    /// Whether the server may vote, or must first be synchronised by a leader.
    pub standing: Standing,
    /// Other servers vote in the ensemble: committed transactions may exist only on their disks.
    pub shared: bool,
    /// Voter sets that were active when the server took over the history of `current`. The next leader needs a
    /// majority of each, whatever its own configuration says.
    pub voter_sets: VoterSets,
}

/// Whether a server's disk can be trusted to have what the server has accepted and acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub enum Standing {
    /// No established leader has synchronised this disk yet. If it is empty or was replaced, the server does not know
    /// what it has accepted and acknowledged before.
    #[default]
    Joining,
    /// An established leader has synchronised the server, which may vote.
    Member,
    /// The server has lost the end of its history; everything before that is there.
    LostTail,
    /// The server has discarded a part of what it had acknowledged. It takes part in nothing until a leader has sent
    /// that again: not even in a bootstrap, which requires that no server has data to lose.
    LostData,
}

/// Prints [`Standing`] as the three flags that the record has on disk.
impl fmt::Debug for Epochs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Epochs")
            .field("accepted", &self.accepted)
            .field("current", &self.current)
            .field("ensemble", &self.ensemble)
            .field("member", &self.is_member())
            .field("lapsed", &self.has_lost_data())
            .field("lost_tail", &(self.standing == Standing::LostTail))
            .field("shared", &self.shared)
            .field("lists", &self.voter_sets)
            .finish()
    }
}

impl Epochs {
    /// Returns true if the server may vote, as far as its disk is concerned. A standalone server can be a member too.
    #[inline]
    pub fn is_member(&self) -> bool {
        self.standing == Standing::Member
    }

    /// Returns true if the server may lack transactions that it has acknowledged.
    #[inline]
    pub fn has_lost_data(&self) -> bool {
        matches!(self.standing, Standing::LostTail | Standing::LostData)
    }

    /// Returns true for a standalone server, whose own disk is the quorum. A server that has an ensemble ID but is not
    /// yet a member depends on other servers.
    #[inline]
    pub fn is_standalone(&self) -> bool {
        !self.shared && !self.has_lost_data() && (self.is_member() || self.ensemble == 0)
    }

    /// Returns true if the history belongs to no set of voters: it was restored, has left an ensemble, or is a
    /// standalone server's. Any `server.N` entries stored in that history describe another ensemble.
    #[inline]
    pub fn has_no_voters(&self) -> bool {
        self.is_member() && !self.shared && self.voter_sets.is_empty()
    }
}

/// Header of a full snapshot: its last transaction, and the numbers that its content must match.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub struct StateHead {
    /// Last transaction in the state.
    pub zxid: Zxid,
    /// Digest of the tree.
    pub digest: u64,
    /// Number of znodes.
    pub nodes: u64,
    /// Number of sessions.
    pub sessions: u64,
    pub version: SnapshotVersion,
}

/// Version in the header of a snapshot file. **Each new format level needs a new one.** An older release stops at an
/// unknown version, but takes unknown contents for corruption, and discards its data.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub enum SnapshotVersion {
    /// Format levels 0 and 1.
    #[default]
    V1 = 1,
    V2 = 2,
}
