//! Decodes ZooKeeper's transactions.
//!
//! Source: `SerializeUtils.deserializeTxn`, `DataTree.processTxn`.

use crate::digest::{self, TreeDigest};
use crate::error::FileError;
use crate::input::Input;
use ringkeeper_core::acl::Acl;

/// High byte of the owner marker of TTL nodes; the rest is the TTL.
const TTL_MARKER: i64 = 0xFF << 56;
/// Largest TTL, which has 40 bits in the marker.
const MAX_TTL_MS: i64 = (1 << 40) - 1;
/// Owner marker of containers.
const CONTAINER_MARKER: i64 = i64::MIN;
/// Owner of a persistent znode.
pub(crate) const NO_OWNER: i64 = 0;
/// `parent_cversion` of a create that does not record it: the parent's cversion is incremented instead.
pub(crate) const UNKNOWN_CVERSION: i32 = -1;
/// Length of the digest after a transaction: version and value.
const DIGEST_LEN: usize = 4 + 8;

// Transaction types, from `ZooDefs.OpCode`.
const CREATE: i32 = 1;
const DELETE: i32 = 2;
const SET_DATA: i32 = 5;
const SET_ACL: i32 = 7;
const CHECK: i32 = 13;
const MULTI: i32 = 14;
const CREATE2: i32 = 15;
const RECONFIG: i32 = 16;
const CREATE_CONTAINER: i32 = 19;
const DELETE_CONTAINER: i32 = 20;
const CREATE_TTL: i32 = 21;
pub(crate) const ERROR: i32 = -1;
const CREATE_SESSION: i32 = -10;
const CLOSE_SESSION: i32 = -11;

/// A transaction of a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Offset in the file.
    pub offset: u64,
    /// Session, request, zxid, time and type.
    pub header: TxnHeader,
    pub txn: Txn,
    /// The digest of the tree after it, if it was written.
    pub digest: Option<TreeDigest>,
}

/// Header of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnHeader {
    pub session: i64,
    /// Number that the client gave to the request.
    pub cxid: i32,
    pub zxid: i64,
    /// Milliseconds since 1970.
    pub time: i64,
    /// ZooKeeper's opcode.
    pub kind: i32,
}

/// The body of a transaction. Except in a check, a version is the one that the znode has afterwards.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Txn {
    /// `owner` is the stat's `ephemeralOwner`: a session ID, a container or TTL marker, or 0. A `parent_cversion` of -1
    /// increments the parent's cversion.
    Create {
        path: String,
        data: Option<Vec<u8>>,
        acl: Option<Vec<Acl>>,
        owner: i64,
        parent_cversion: i32,
    },
    /// Also covers the server's deletion of containers and TTL znodes.
    Delete {
        path: String,
    },
    /// Also covers a reconfiguration, which sets the data of `/zookeeper/config`.
    SetData {
        path: String,
        data: Option<Vec<u8>>,
        version: i32,
    },
    SetAcl {
        path: String,
        acl: Option<Vec<Acl>>,
        aversion: i32,
    },
    /// A check within a multi, which changes nothing.
    Check {
        path: String,
        version: i32,
    },
    CreateSession {
        timeout_ms: i32,
    },
    /// `paths` are the session's ephemeral znodes; older versions do not log them.
    CloseSession {
        paths: Option<Vec<String>>,
    },
    /// A request that was rejected, with the code; it has a zxid all the same.
    Error(i32),
    /// Operations that share one zxid. A rejected multi consists of errors.
    Multi(Vec<Txn>),
}

impl Txn {
    /// Returns true if the request was rejected: the transaction changes nothing.
    pub fn is_rejected(&self) -> bool {
        match self {
            Txn::Error(_) => true,
            Txn::Multi(ops) => ops.iter().any(|op| matches!(op, Txn::Error(_))),
            _ => false,
        }
    }
}

impl Entry {
    /// Reads a transaction as ZooKeeper's servers send and log it. `source` is its name in messages.
    pub fn read(source: &str, payload: &[u8]) -> Result<Entry, FileError> {
        read_entry(source, 0, payload)
    }
}

/// Reads a whole payload: header, transaction, digest if there is one.
pub(crate) fn read_entry(file: &str, offset: u64, payload: &[u8]) -> Result<Entry, FileError> {
    let mut input = Input::new(payload, file, offset);
    let header = TxnHeader {
        session: input.long()?,
        cxid: input.int()?,
        zxid: input.long()?,
        time: input.long()?,
        kind: input.int()?,
    };
    let txn = read_txn(&mut input, header.kind, header.session)?;
    let rest_len = input.rest().len();
    let digest = match rest_len {
        0 => None,
        DIGEST_LEN => Some(TreeDigest { version: input.int()?, value: input.long()? as u64 }),
        _ => {
            return Err(
                input.corrupt(format!("{rest_len} unexpected bytes after a transaction of type {}", header.kind))
            );
        }
    };
    Ok(Entry { offset, header, txn, digest })
}

/// Reads a closeSession, whose body is optional. A digest could be mistaken for a list of two paths, since it begins
/// with the version 2, but no such list is that short.
fn read_close_session(input: &mut Input<&[u8]>) -> Result<Txn, FileError> {
    let body = input.rest();
    let is_digest = body.len() == DIGEST_LEN && body.starts_with(&digest::VERSION.to_be_bytes());
    Ok(Txn::CloseSession { paths: if body.is_empty() || is_digest { None } else { input.vector(Input::string)? } })
}

fn read_txn(input: &mut Input<&[u8]>, kind: i32, session: i64) -> Result<Txn, FileError> {
    Ok(match kind {
        CREATE | CREATE2 | CREATE_CONTAINER | CREATE_TTL => read_create(input, kind, session)?,
        DELETE | DELETE_CONTAINER => Txn::Delete { path: input.string()? },
        SET_DATA | RECONFIG => Txn::SetData { path: input.string()?, data: input.buffer()?, version: input.int()? },
        SET_ACL => Txn::SetAcl { path: input.string()?, acl: input.acl()?, aversion: input.int()? },
        CHECK => Txn::Check { path: input.string()?, version: input.int()? },
        MULTI => Txn::Multi(read_multi(input, session)?),
        ERROR => Txn::Error(input.int()?),
        CREATE_SESSION => Txn::CreateSession { timeout_ms: input.int()? },
        CLOSE_SESSION => read_close_session(input)?,
        _ => {
            return Err(
                input.corrupt(format!("unknown transaction type {kind}, possibly from a newer ZooKeeper version"))
            );
        }
    })
}

/// Reads any kind of create. In ZooKeeper 3.3 the body ends before the parent's cversion.
fn read_create(input: &mut Input<&[u8]>, kind: i32, session: i64) -> Result<Txn, FileError> {
    let (path, data, acl) = (input.string()?, input.buffer()?, input.acl()?);
    let (owner, parent_cversion) = match kind {
        CREATE_CONTAINER => (CONTAINER_MARKER, input.int()?),
        CREATE_TTL => match (input.int()?, input.long()?) {
            (parent_cversion, ttl @ 1..=MAX_TTL_MS) => (TTL_MARKER | ttl, parent_cversion),
            (_, ttl) => return Err(input.corrupt(format!("invalid TTL of {ttl} ms"))),
        },
        _ => {
            let owner = if input.bool()? { session } else { NO_OWNER };
            let lacks_cversion = kind == CREATE && input.rest().is_empty();
            (owner, if lacks_cversion { UNKNOWN_CVERSION } else { input.int()? })
        }
    };
    Ok(Txn::Create { path, data, acl, owner, parent_cversion })
}

fn read_multi(input: &mut Input<&[u8]>, session: i64) -> Result<Vec<Txn>, FileError> {
    let ops = input.vector(|input| {
        let (kind, offset) = (input.int()?, input.offset());
        // A null buffer is decoded as an empty one, and fails as truncated.
        let bytes = input.buffer()?.unwrap_or_default();
        if matches!(kind, MULTI | CREATE_SESSION | CLOSE_SESSION | SET_ACL | RECONFIG) {
            return Err(input.corrupt_at(offset, format!("transaction type {kind} is not allowed within a multi")));
        }
        // The operation begins after its 4-byte length.
        read_txn(&mut Input::new(&bytes[..], input.file(), offset + 4), kind, session)
    })?;
    Ok(ops.unwrap_or_default())
}
