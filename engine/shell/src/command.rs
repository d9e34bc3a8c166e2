//! The commands of the shell, as the parser returns them.

use ringkeeper_client::watches::Removal;
use ringkeeper_client::{Acl, CreateMode};

/// The expected version that matches every version of a znode or of the configuration.
pub const ANY_VERSION: i32 = -1;

/// A parsed command. Its paths are validated only when it is executed. `watch` sets a watch, `stat` also prints the
/// stat (except with `recursive`), and `version` is the expected version or [`ANY_VERSION`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    AddAuth { scheme: String, auth: String },
    AddWatch { path: String, recursive: bool },
    Close,
    // With `client`, prints the configuration as a connect string.
    Config { client: bool, watch: bool, stat: bool },
    // Without `servers`, reconnects to the current ones.
    Connect { servers: Option<String> },
    // Without `data`, the data is null. Without `acl`, the znode is open to all.
    Create { path: String, data: Option<Vec<u8>>, acl: Option<Vec<Acl>>, mode: CreateMode },
    Delete { path: String, version: i32 },
    // Deletes a subtree, normally in transactions of at most `batch` znodes.
    DeleteAll { path: String, batch: usize },
    // Deletes a subtree in one transaction, or nothing if it has more znodes than `limit`.
    DeleteAtomically { path: String, limit: u32 },
    // Without `limit`, removes the whole quota.
    DelQuota { path: String, limit: Option<Limit> },
    Get { path: String, watch: bool, stat: bool, format: DataFormat },
    GetAcl { path: String, stat: bool },
    GetAllChildrenNumber { path: String },
    GetEphemerals { path: String },
    Help { command: Option<String> },
    History,
    ListQuota { path: String },
    Ls { path: String, watch: bool, stat: bool, recursive: bool },
    // Children with their stats and data.
    LsLong { path: String },
    // `None` prints the current setting.
    PrintWatches { on: Option<bool> },
    Quit,
    Reconfig { change: MembershipChange, version: i64, stat: bool },
    Redo { number: usize },
    RemoveWatches { path: String, removal: Removal, local: bool },
    Set { path: String, data: Vec<u8>, version: i32, stat: bool },
    SetAcl { path: String, acl: Vec<Acl>, version: i32, stat: bool, recursive: bool },
    SetQuota { path: String, limit: Limit, value: i64 },
    Stat { path: String, watch: bool },
    Sync { path: String },
    Version,
    WhoAmI,
}

/// The format in which `get` prints data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DataFormat {
    Plain,
    Base64,
    /// As a table of bytes in hexadecimal.
    Hex,
}

/// One of the four limits of a quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Limit {
    /// Number of nodes, above which the server warns.
    Count,
    /// Bytes of data, above which the server warns.
    Bytes,
    /// Number of nodes, above which a server with `enforceQuota` rejects writes.
    CountHard,
    /// Bytes of data, above which a server with `enforceQuota` rejects writes.
    BytesHard,
}

/// The change that `reconfig` requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MembershipChange {
    /// Servers that join (`server.N=…`), and IDs of servers that leave, each separated by commas.
    Incremental { joining: Option<String>, leaving: Option<String> },
    /// All members, separated by commas.
    Members(String),
    /// All members, in a configuration file.
    File(String),
}
