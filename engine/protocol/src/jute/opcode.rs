//! The opcodes of ZooKeeper and ClickHouse Keeper.

use ringkeeper_base::numbered;

numbered! {
    /// Operation that a request asks for. Source: `ZooDefs.OpCode`.
    pub enum OpCode {
        /// Never sent by a client.
        Notification = 0,
        Create = 1,
        Delete = 2,
        Exists = 3,
        GetData = 4,
        SetData = 5,
        GetAcl = 6,
        SetAcl = 7,
        GetChildren = 8,
        Sync = 9,
        Ping = 11,
        GetChildren2 = 12,
        /// Only inside a multi.
        Check = 13,
        Multi = 14,
        Create2 = 15,
        Reconfig = 16,
        CheckWatches = 17,
        RemoveWatches = 18,
        CreateContainer = 19,
        /// Internal to the server, and rejected if a client sends it.
        DeleteContainer = 20,
        CreateTtl = 21,
        MultiRead = 22,
        Auth = 100,
        SetWatches = 101,
        Sasl = 102,
        GetEphemerals = 103,
        GetAllChildrenNumber = 104,
        SetWatches2 = 105,
        AddWatch = 106,
        WhoAmI = 107,
        /// Internal to the server, and rejected if a client sends it.
        CreateSession = -10,
        CloseSession = -11,
        /// Marks a failed transaction, and a failed operation in the reply of a multi. Never sent by a client.
        Error = -1,
        // Requests of ClickHouse Keeper, which ZooKeeper does not have.
        FilteredList = 500,
        CheckNotExists = 501,
        CreateIfNotExists = 502,
        RemoveRecursive = 503,
        CheckStat = 504,
        TryRemove = 505,
        ListWithStatsAndData = 506,
        ListRecursive = 507,
    }
}

impl OpCode {
    /// Returns true for the client requests that ask to change nodes, even if one ends up changing none. It is false
    /// for `CloseSession` and the internal `DeleteContainer`, although they delete nodes.
    pub const fn is_write(self) -> bool {
        use OpCode::{
            Create, Create2, CreateContainer, CreateIfNotExists, CreateTtl, Delete, Multi, Reconfig, RemoveRecursive,
            SetAcl, SetData, TryRemove,
        };
        matches!(
            self,
            Create
                | Create2
                | CreateContainer
                | CreateTtl
                | Delete
                | SetData
                | SetAcl
                | Multi
                | Reconfig
                | CreateIfNotExists
                | RemoveRecursive
                | TryRemove
        )
    }

    /// Returns true for the requests that only ClickHouse Keeper's dialect has.
    #[inline]
    pub const fn is_clickhouse_only(self) -> bool {
        self.wire() >= OpCode::FilteredList.wire()
    }

    /// Returns the short name that `cons` shows as a connection's last operation.
    ///
    /// Source: `FinalRequestProcessor.processRequest`.
    pub const fn short_name(self) -> &'static str {
        match self {
            OpCode::Ping => "PING",
            OpCode::CreateSession => "SESS",
            OpCode::Multi => "MULT",
            OpCode::MultiRead => "MLTR",
            OpCode::Create
            | OpCode::Create2
            | OpCode::CreateContainer
            | OpCode::CreateTtl
            | OpCode::CreateIfNotExists => "CREA",
            OpCode::Delete | OpCode::DeleteContainer | OpCode::TryRemove | OpCode::RemoveRecursive => "DELE",
            OpCode::SetData => "SETD",
            OpCode::Reconfig => "RECO",
            OpCode::SetAcl => "SETA",
            OpCode::CloseSession => "CLOS",
            OpCode::Sync => "SYNC",
            OpCode::Check | OpCode::CheckNotExists | OpCode::CheckStat => "CHEC",
            OpCode::Exists => "EXIS",
            OpCode::GetData => "GETD",
            OpCode::SetWatches => "SETW",
            OpCode::SetWatches2 => "STW2",
            OpCode::AddWatch => "ADDW",
            OpCode::GetAcl => "GETA",
            OpCode::GetChildren
            | OpCode::GetChildren2
            | OpCode::FilteredList
            | OpCode::ListWithStatsAndData
            | OpCode::ListRecursive => "GETC",
            OpCode::GetAllChildrenNumber => "GETACN",
            OpCode::CheckWatches => "CHKW",
            OpCode::RemoveWatches => "REMW",
            OpCode::WhoAmI => "HOMI",
            OpCode::GetEphemerals => "GETE",
            OpCode::Notification | OpCode::Auth | OpCode::Sasl | OpCode::Error => "NA",
        }
    }
}
