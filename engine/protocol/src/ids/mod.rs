//! Identifiers and other small values that many crates share. Each has its own type, so that they cannot be mixed up.

mod epochs;
mod stat;
mod state_head;
mod time;

use core::fmt;
use rkyv::{Archive, Deserialize, Serialize};

pub use epochs::{Epochs, Standing};
pub use stat::Stat;
pub use state_head::{SnapshotVersion, StateHead};
pub use time::{Instant, WallMs};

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
