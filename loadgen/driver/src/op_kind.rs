//! The kinds of operation that a load consists of.

use ringkeeper_protocol::jute::OpCode;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum OpKind {
    Set,
    Get,
    Create,
    Delete,
    Exists,
    Children,
    /// Several sets in one transaction.
    Multi,
    /// Check that a node exists, and a set of that node, in one transaction.
    CheckSet,
    /// Creation of an ephemeral node.
    Ephemeral,
    /// Deletion of the connection's ephemeral node.
    Release,
    /// A get that leaves a watch.
    Watch,
    Ping,
    /// Brings a server up to date.
    Sync,
    /// A get that follows a sync on its connection.
    SyncGet,
    /// Several creates in one transaction.
    MultiCreate,
}

impl OpKind {
    pub const COUNT: usize = 15;

    /// Each kind with its name (in a mix and in reports) and its opcode. The discriminant is the index, so the order
    /// must be that of the enum.
    pub const ALL: [(OpKind, &str, OpCode); OpKind::COUNT] = [
        (OpKind::Set, "set", OpCode::SetData),
        (OpKind::Get, "get", OpCode::GetData),
        (OpKind::Create, "create", OpCode::Create),
        (OpKind::Delete, "delete", OpCode::Delete),
        (OpKind::Exists, "exists", OpCode::Exists),
        (OpKind::Children, "children", OpCode::GetChildren),
        (OpKind::Multi, "multi", OpCode::Multi),
        (OpKind::CheckSet, "check-set", OpCode::Multi),
        (OpKind::Ephemeral, "ephemeral", OpCode::Create),
        (OpKind::Release, "release", OpCode::Delete),
        (OpKind::Watch, "watch", OpCode::GetData),
        (OpKind::Ping, "ping", OpCode::Ping),
        (OpKind::Sync, "sync", OpCode::Sync),
        (OpKind::SyncGet, "sync-get", OpCode::GetData),
        (OpKind::MultiCreate, "multi-create", OpCode::Multi),
    ];

    pub const fn name(self) -> &'static str {
        OpKind::ALL[self as usize].1
    }

    pub const fn code(self) -> OpCode {
        OpKind::ALL[self as usize].2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn op_kinds_are_listed_in_discriminant_order() {
        assert!(OpKind::ALL.iter().enumerate().all(|(at, (kind, ..))| *kind as usize == at));
    }
}
