//! Numbers that several modules share, each of its own type so that they cannot be mixed up.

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

/// State of consensus that a server must never forget: one record, replaced as a whole, durable before it counts.
/// `current <= accepted` always; a member has an ensemble and has not lapsed.
///
/// Source: ZAB (DSN'11) section IV; ZooKeeper's `acceptedEpoch` and `currentEpoch` files.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Epochs {
    /// Newest epoch that the server has promised to follow.
    pub accepted: Epoch,
    /// Newest epoch whose history the server has taken over; 0 if it has none.
    pub current: Epoch,
    /// Identity of the ensemble that the history belongs to; 0: none yet.
    pub ensemble: u64,
    pub standing: Standing,
    /// Other servers vote in the ensemble: committed transactions may be on their disks alone.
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
    /// The server has discarded a part of what it had acknowledged. It takes part in nothing until a leader has sent that
    /// again: not even in a bootstrap, which requires that no server has data to lose.
    LostData,
}

/// Shows the standing as the three flags that the record has on disk.
impl core::fmt::Debug for Epochs {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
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
    #[inline]
    pub fn is_member(&self) -> bool {
        self.standing == Standing::Member
    }

    /// Returns true if the server may lack transactions that it has acknowledged.
    #[inline]
    pub fn has_lost_data(&self) -> bool {
        matches!(self.standing, Standing::LostTail | Standing::LostData)
    }

    /// Returns true for a server whose own disk is the majority. One that has an ensemble, but is no member of it,
    /// needs others.
    #[inline]
    pub fn stands_alone(&self) -> bool {
        !self.shared && !self.has_lost_data() && (self.is_member() || self.ensemble == 0)
    }

    /// Returns true if the history belongs to no set of voters: it was restored, has left an ensemble, or is a standalone server's.
    /// Replicated members in it are those of another ensemble.
    #[inline]
    pub fn has_no_voters(&self) -> bool {
        self.is_member() && !self.shared && self.voter_sets.is_empty()
    }
}

/// Head of a full snapshot: its last transaction, and the numbers that its content must match.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub struct StateHead {
    /// Last transaction in the state.
    pub zxid: Zxid,
    pub digest: u64,
    pub nodes: u64,
    pub sessions: u64,
}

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

    /// Parses a session's number as it is shown: hexadecimal digits, with or without `0x`.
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
/// a number that this server has never used before, not even before a restart. Tags rise in the order in which the
/// server received the requests.
///
/// The transaction that a request becomes has its tag. So every server can tell whether a request of its own was
/// executed, if the answer was lost with the leader that decided it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Tag(pub u64);

impl Tag {
    /// Tag of the server's own transactions, which no client has requested.
    pub const NONE: Tag = Tag(0);

    const NUMBER: u64 = (1 << 56) - 1;

    /// Returns the first tag after a start of `server`. `seed` is random.
    #[inline]
    pub const fn first(server: ServerId, seed: u64) -> Tag {
        // Half of the numbers lie ahead, so that tags do not wrap around before the next start.
        Tag((server.0 as u64) << 56 | (seed & (Tag::NUMBER >> 1)) | 1)
    }

    /// Returns the server that received the request from its client.
    #[inline]
    pub const fn server(self) -> ServerId {
        ServerId((self.0 >> 56) as u8)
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
    /// Returns this instant plus `d`; saturates at the end of time.
    #[inline]
    pub fn plus(self, d: Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Returns the time passed since `earlier`; zero if `earlier` is later.
    #[inline]
    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    #[inline]
    pub fn millis(self) -> u64 {
        self.0 / 1_000_000
    }
}

/// A reading of the wall clock: milliseconds since 1970. Only ever recorded (ctime, mtime), never compared to decide
/// whether a session lives.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct WallMs(pub i64);

// State of a node that clients get beside its data.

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
    /// Changes of its data.
    pub version: i32,
    /// Children created plus children deleted.
    pub cversion: i32,
    /// Changes of its ACL.
    pub aversion: i32,
    /// Session that owns the node; 0 unless it is ephemeral.
    pub ephemeral_owner: i64,
    /// Bytes of data; 0 for null data.
    pub data_length: i32,
    /// Direct children.
    pub num_children: i32,
    /// Zxid of the last creation or deletion of a direct child.
    pub pzxid: i64,
}
