//! The kinds of znodes that a client can create.

use ringkeeper_protocol::jute::OpCode;
use std::time::Duration;

/// Kind of a znode that is to be created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CreateMode {
    /// Stays until it is deleted.
    Persistent,
    /// Stays until it is deleted; its name gets a sequence number.
    PersistentSequential,
    /// Deleted with the session.
    Ephemeral,
    /// Deleted with the session; its name gets a sequence number.
    EphemeralSequential,
    /// Deleted some time after its last child has been deleted.
    Container,
    /// Deleted when it has no children and was not changed for this time.
    Ttl(Duration),
    /// As [`CreateMode::Ttl`]; its name gets a sequence number.
    SequentialTtl(Duration),
}

/// The fields of a create request that depend on the mode.
pub(crate) struct CreateEncoding {
    pub op: OpCode,
    pub flags: i32,
    /// Time to live in milliseconds.
    pub ttl: Option<i64>,
}

impl CreateMode {
    pub(crate) const fn is_sequential(self) -> bool {
        matches!(
            self,
            CreateMode::PersistentSequential | CreateMode::EphemeralSequential | CreateMode::SequentialTtl(_)
        )
    }

    /// Returns the mode's wire form. The flags are those of ZooKeeper's `CreateMode.toFlag`.
    pub(crate) fn encoding(self) -> CreateEncoding {
        let millis = |ttl: Duration| Some(i64::try_from(ttl.as_millis()).unwrap_or(i64::MAX));
        match self {
            CreateMode::Persistent => CreateEncoding { op: OpCode::Create, flags: 0, ttl: None },
            CreateMode::Ephemeral => CreateEncoding { op: OpCode::Create, flags: 1, ttl: None },
            CreateMode::PersistentSequential => CreateEncoding { op: OpCode::Create, flags: 2, ttl: None },
            CreateMode::EphemeralSequential => CreateEncoding { op: OpCode::Create, flags: 3, ttl: None },
            CreateMode::Container => CreateEncoding { op: OpCode::CreateContainer, flags: 4, ttl: None },
            CreateMode::Ttl(ttl) => CreateEncoding { op: OpCode::CreateTtl, flags: 5, ttl: millis(ttl) },
            CreateMode::SequentialTtl(ttl) => CreateEncoding { op: OpCode::CreateTtl, flags: 6, ttl: millis(ttl) },
        }
    }
}
