//! Bodies of requests.

use super::clickhouse::{self, CheckStat, ListChildren, Part};
use super::list::{AclList, List, StrList};
use super::multi::{self, MultiOp, MultiRead};
use super::opcode::OpCode;
use super::primitive::{ReadError, Reader, Writer};
use std::borrow::Cow;
use thiserror::Error;

/// Reason why the body of a request cannot be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum DecodeError {
    /// The body does not fit the opcode: usually `MarshallingError`, see [`DecodeError::refusal`].
    #[error("malformed request: {0}")]
    Malformed(#[from] ReadError),
    /// No client may send this opcode: `Unimplemented` with zxid -1, then the connection is closed.
    #[error("opcode {0} is not implemented")]
    Unimplemented(i32),
}

/// A request that a client may send, by ZooKeeper's names.
///
/// A path is required except where it is an `Option`: ZooKeeper treats a null path like an undecodable body. Null data
/// differs from empty data; the server rejects a null ACL (`InvalidACL`).
///
/// | Field | Meaning |
/// |---|---|
/// | `version` | version that the node, or its ACL, must have; -1 for any |
/// | `watch` | whether to set a watch |
/// | `mode` | 0 persistent, 1 persistent recursive; not checked |
/// | `kind` | 1 children, 2 data, 3 any, 4 persistent, 5 persistent recursive; not checked |
/// | `prefix` | null means all |
/// | the path of a sync | is only echoed, null included |
#[derive(Clone, PartialEq, Debug)]
pub enum Request<'a> {
    Create(Create<'a>),
    Delete {
        path: Cow<'a, str>,
        version: i32,
    },
    Exists {
        path: Cow<'a, str>,
        watch: bool,
    },
    GetData {
        path: Cow<'a, str>,
        watch: bool,
    },
    SetData(SetData<'a>),
    GetAcl {
        path: Cow<'a, str>,
    },
    SetAcl {
        path: Cow<'a, str>,
        acl: Option<AclList<'a>>,
        version: i32,
    },
    GetChildren {
        path: Cow<'a, str>,
        watch: bool,
    },
    GetChildren2 {
        path: Cow<'a, str>,
        watch: bool,
    },
    Sync {
        path: Option<Cow<'a, str>>,
    },
    Ping,
    Multi(List<'a, MultiOp<'a>>),
    MultiRead(List<'a, MultiRead<'a>>),
    CloseSession,
    Auth(AuthPacket<'a>),
    SetWatches(SetWatches<'a>),
    SetWatches2(SetWatches<'a>),
    AddWatch {
        path: Cow<'a, str>,
        mode: i32,
    },
    RemoveWatches {
        path: Cow<'a, str>,
        kind: i32,
    },
    CheckWatches {
        path: Cow<'a, str>,
        kind: i32,
    },
    GetEphemerals {
        prefix: Option<Cow<'a, str>>,
    },
    GetAllChildrenNumber {
        path: Cow<'a, str>,
    },
    WhoAmI,
    Reconfig(Reconfig<'a>),
    Sasl {
        token: Option<&'a [u8]>,
    },
    /// A multiRead in ClickHouse Keeper's form. [`Request::decode`] does not return it: the session decides on the
    /// form.
    MultiReadOfParts(List<'a, Part<'a>>),
    /// `FilteredList` or `ListWithStatsAndData`.
    ListChildren(ListChildren<'a>),
    /// At most `limit` paths below a node.
    ListRecursive {
        path: Cow<'a, str>,
        limit: u32,
    },
    /// Fails if the node exists and has this version; -1: any.
    CheckNotExists {
        path: Cow<'a, str>,
        version: i32,
    },
    CheckStat(CheckStat<'a>),
    /// Deletes a node and all below it, unless that would delete more than `limit` nodes.
    RemoveRecursive {
        path: Cow<'a, str>,
        limit: u32,
    },
    /// Deletes a node if that is possible; otherwise nothing changes, and that is no error.
    TryRemove {
        path: Cow<'a, str>,
        version: i32,
    },
}

impl Request<'_> {
    /// Returns true if the request would create an ephemeral node, directly or in a multi.
    #[inline]
    pub fn creates_ephemeral(&self) -> bool {
        match self {
            Request::Create(create) => create.is_ephemeral(),
            Request::Multi(ops) => ops.iter().any(|op| matches!(op, MultiOp::Create(create) if create.is_ephemeral())),
            _ => false,
        }
    }
}

/// Any kind of create.
#[derive(Clone, PartialEq, Debug)]
pub struct Create<'a> {
    /// `Create`, `Create2`, `CreateContainer`, `CreateTtl` or `CreateIfNotExists`.
    pub op: OpCode,
    /// Path of the node, for sequential nodes without the number. A null path decodes, as it is an error only after
    /// `flags` and `ttl` were checked.
    pub path: Option<Cow<'a, str>>,
    pub data: Option<&'a [u8]>,
    pub acl: Option<AclList<'a>>,
    /// 0 persistent, 1 ephemeral, 2 persistent sequential, 3 ephemeral sequential, 4 container, 5 persistent with TTL,
    /// 6 persistent sequential with TTL; not checked.
    pub flags: i32,
    /// Milliseconds, not checked. Present exactly if `op` is `CreateTtl`.
    pub ttl: Option<i64>,
}

// Values of `Create::flags`.
const EPHEMERAL: i32 = 1;
const EPHEMERAL_SEQUENTIAL: i32 = 3;
/// ZooKeeper's encoding of a missing TTL.
const NO_TTL: i64 = -1;

impl<'a> Create<'a> {
    #[inline]
    fn is_ephemeral(&self) -> bool {
        self.op != OpCode::CreateContainer && matches!(self.flags, EPHEMERAL | EPHEMERAL_SEQUENTIAL)
    }

    #[inline]
    pub(super) fn read(op: OpCode, r: &mut Reader<'a>) -> Result<Create<'a>, ReadError> {
        let (path, data, acl, flags) = (r.string()?, r.buffer()?, List::read(r)?, r.i32()?);
        let ttl = if op == OpCode::CreateTtl { Some(r.i64()?) } else { None };
        Ok(Create { op, path, data, acl, flags, ttl })
    }

    #[inline]
    pub(super) fn write(&self, w: &mut Writer<'_>) {
        w.nullable_string(self.path.as_deref());
        w.buffer(self.data);
        List::write_nullable(self.acl.as_ref(), w);
        w.i32(self.flags);
        if self.op == OpCode::CreateTtl {
            w.i64(self.ttl.unwrap_or(NO_TTL));
        }
    }
}

#[derive(Clone, PartialEq, Debug)]
pub struct SetData<'a> {
    pub path: Cow<'a, str>,
    pub data: Option<&'a [u8]>,
    /// Version that the node must have; -1 for any.
    pub version: i32,
}

impl<'a> SetData<'a> {
    #[inline]
    pub(super) fn read(r: &mut Reader<'a>) -> Result<SetData<'a>, ReadError> {
        // A body that ends too early is reported as such, whatever else is wrong with it.
        let (path, data, version) = (r.string()?, r.buffer()?, r.i32()?);
        Ok(SetData { path: path.ok_or(ReadError::Null)?, data, version })
    }

    #[inline]
    pub(super) fn write(&self, w: &mut Writer<'_>) {
        w.string(&self.path);
        w.buffer(self.data);
        w.i32(self.version);
    }
}

/// Watches that a client had before it lost its connection; `exist` are those on nodes that did not exist. The
/// persistent ones are empty in a setWatches.
#[derive(Clone, PartialEq, Debug)]
pub struct SetWatches<'a> {
    /// Newest zxid that the client has seen. It is notified at once of nodes that have changed since.
    pub relative_zxid: i64,
    pub data: StrList<'a>,
    pub exist: StrList<'a>,
    pub child: StrList<'a>,
    pub persistent: StrList<'a>,
    pub persistent_recursive: StrList<'a>,
}

impl<'a> SetWatches<'a> {
    fn read(op: OpCode, r: &mut Reader<'a>) -> Result<SetWatches<'a>, ReadError> {
        let relative_zxid = r.i64()?;
        let (data, exist, child) = (List::read_required(r)?, List::read_required(r)?, List::read_required(r)?);
        let (persistent, persistent_recursive) = match op {
            OpCode::SetWatches2 => (List::read_required(r)?, List::read_required(r)?),
            _ => (List::new(&[]), List::new(&[])),
        };
        Ok(SetWatches { relative_zxid, data, exist, child, persistent, persistent_recursive })
    }

    #[inline]
    fn write(&self, op: OpCode, w: &mut Writer<'_>) {
        w.i64(self.relative_zxid);
        self.data.write(w);
        self.exist.write(w);
        self.child.write(w);
        if op == OpCode::SetWatches2 {
            self.persistent.write(w);
            self.persistent_recursive.write(w);
        }
    }
}

/// Body of an auth request: credentials for the connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthPacket<'a> {
    /// 0; not checked.
    pub kind: i32,
    pub scheme: Option<Cow<'a, str>>,
    /// Credentials in the form that the scheme requires.
    pub auth: Option<&'a [u8]>,
}

impl<'a> AuthPacket<'a> {
    pub fn read(r: &mut Reader<'a>) -> Result<AuthPacket<'a>, ReadError> {
        Ok(AuthPacket { kind: r.i32()?, scheme: r.string()?, auth: r.buffer()? })
    }

    pub fn encode(&self, w: &mut Writer<'_>) {
        w.i32(self.kind);
        w.nullable_string(self.scheme.as_deref());
        w.buffer(self.auth);
    }
}

/// A change of the ensemble's members, in the text form of `zoo.cfg`'s `server.N` entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reconfig<'a> {
    /// Servers to add or change.
    pub joining: Option<Cow<'a, str>>,
    /// IDs of the servers to remove.
    pub leaving: Option<Cow<'a, str>>,
    /// The whole new membership, instead of the two above.
    pub new_members: Option<Cow<'a, str>>,
    /// Version that the present configuration must have; -1 for any. A leadership transfer has a zxid here, see
    /// `operator.rs`.
    pub config_id: i64,
}

impl<'a> Request<'a> {
    /// Reads the body of a request of this opcode. Bytes after the last field are ignored.
    #[inline]
    pub fn decode(op: i32, body: &'a [u8]) -> Result<Request<'a>, DecodeError> {
        let op = OpCode::from_wire(op).ok_or(DecodeError::Unimplemented(op))?;
        Request::read(op, &mut Reader::new(body))
    }

    /// Reads the body of a request, and leaves the bytes after it.
    pub(super) fn read(op: OpCode, r: &mut Reader<'a>) -> Result<Request<'a>, DecodeError> {
        Ok(match op {
            OpCode::Create
            | OpCode::Create2
            | OpCode::CreateContainer
            | OpCode::CreateTtl
            | OpCode::CreateIfNotExists => Request::Create(Create::read(op, r)?),
            OpCode::Delete => Request::Delete { path: r.required_string()?, version: r.i32()? },
            OpCode::Exists => Request::Exists { path: r.required_string()?, watch: r.bool()? },
            OpCode::GetData => Request::GetData { path: r.required_string()?, watch: r.bool()? },
            OpCode::SetData => Request::SetData(SetData::read(r)?),
            OpCode::GetAcl => Request::GetAcl { path: r.required_string()? },
            OpCode::SetAcl => {
                let (path, acl, version) = (r.string()?, List::read(r)?, r.i32()?);
                Request::SetAcl { path: path.ok_or(ReadError::Null)?, acl, version }
            }
            OpCode::GetChildren => Request::GetChildren { path: r.required_string()?, watch: r.bool()? },
            OpCode::GetChildren2 => Request::GetChildren2 { path: r.required_string()?, watch: r.bool()? },
            OpCode::Sync => Request::Sync { path: r.string()? },
            OpCode::Ping => Request::Ping,
            OpCode::Multi => Request::Multi(multi::read(r)?),
            OpCode::MultiRead => Request::MultiRead(multi::read(r)?),
            OpCode::CloseSession => Request::CloseSession,
            OpCode::Auth => Request::Auth(AuthPacket::read(r)?),
            OpCode::SetWatches => Request::SetWatches(SetWatches::read(op, r)?),
            OpCode::SetWatches2 => Request::SetWatches2(SetWatches::read(op, r)?),
            OpCode::AddWatch => Request::AddWatch { path: r.required_string()?, mode: r.i32()? },
            OpCode::RemoveWatches => Request::RemoveWatches { path: r.required_string()?, kind: r.i32()? },
            OpCode::CheckWatches => Request::CheckWatches { path: r.required_string()?, kind: r.i32()? },
            OpCode::GetEphemerals => Request::GetEphemerals { prefix: r.string()? },
            OpCode::GetAllChildrenNumber => Request::GetAllChildrenNumber { path: r.required_string()? },
            OpCode::WhoAmI => Request::WhoAmI,
            OpCode::Reconfig => Request::Reconfig(Reconfig {
                joining: r.string()?,
                leaving: r.string()?,
                new_members: r.string()?,
                config_id: r.i64()?,
            }),
            OpCode::Sasl => Request::Sasl { token: r.buffer()? },
            OpCode::FilteredList | OpCode::ListWithStatsAndData => Request::ListChildren(ListChildren::read(op, r)?),
            OpCode::ListRecursive => {
                Request::ListRecursive { path: r.required_string()?, limit: r.i32()?.cast_unsigned() }
            }
            OpCode::CheckNotExists => Request::CheckNotExists { path: r.required_string()?, version: r.i32()? },
            OpCode::CheckStat => Request::CheckStat(CheckStat::read(r)?),
            OpCode::RemoveRecursive => {
                Request::RemoveRecursive { path: r.required_string()?, limit: r.i32()?.cast_unsigned() }
            }
            OpCode::TryRemove => Request::TryRemove { path: r.required_string()?, version: r.i32()? },
            OpCode::Notification | OpCode::Check | OpCode::DeleteContainer | OpCode::CreateSession | OpCode::Error => {
                return Err(DecodeError::Unimplemented(op.wire()));
            }
        })
    }

    pub const fn op(&self) -> OpCode {
        match self {
            Request::Create(create) => create.op,
            Request::Delete { .. } => OpCode::Delete,
            Request::Exists { .. } => OpCode::Exists,
            Request::GetData { .. } => OpCode::GetData,
            Request::SetData(_) => OpCode::SetData,
            Request::GetAcl { .. } => OpCode::GetAcl,
            Request::SetAcl { .. } => OpCode::SetAcl,
            Request::GetChildren { .. } => OpCode::GetChildren,
            Request::GetChildren2 { .. } => OpCode::GetChildren2,
            Request::Sync { .. } => OpCode::Sync,
            Request::Ping => OpCode::Ping,
            Request::Multi(_) => OpCode::Multi,
            Request::MultiRead(_) => OpCode::MultiRead,
            Request::CloseSession => OpCode::CloseSession,
            Request::Auth(_) => OpCode::Auth,
            Request::SetWatches(_) => OpCode::SetWatches,
            Request::SetWatches2(_) => OpCode::SetWatches2,
            Request::AddWatch { .. } => OpCode::AddWatch,
            Request::RemoveWatches { .. } => OpCode::RemoveWatches,
            Request::CheckWatches { .. } => OpCode::CheckWatches,
            Request::GetEphemerals { .. } => OpCode::GetEphemerals,
            Request::GetAllChildrenNumber { .. } => OpCode::GetAllChildrenNumber,
            Request::WhoAmI => OpCode::WhoAmI,
            Request::Reconfig(_) => OpCode::Reconfig,
            Request::Sasl { .. } => OpCode::Sasl,
            Request::MultiReadOfParts(_) => OpCode::MultiRead,
            Request::ListChildren(list) => list.op(),
            Request::ListRecursive { .. } => OpCode::ListRecursive,
            Request::CheckNotExists { .. } => OpCode::CheckNotExists,
            Request::CheckStat(_) => OpCode::CheckStat,
            Request::RemoveRecursive { .. } => OpCode::RemoveRecursive,
            Request::TryRemove { .. } => OpCode::TryRemove,
        }
    }

    pub fn encode(&self, w: &mut Writer<'_>) {
        match self {
            Request::Ping | Request::CloseSession | Request::WhoAmI => {}
            Request::Create(create) => create.write(w),
            Request::SetData(set) => set.write(w),
            Request::Delete { path, version: number }
            | Request::CheckNotExists { path, version: number }
            | Request::TryRemove { path, version: number }
            | Request::AddWatch { path, mode: number }
            | Request::RemoveWatches { path, kind: number }
            | Request::CheckWatches { path, kind: number } => {
                w.string(path);
                w.i32(*number);
            }
            Request::Exists { path, watch }
            | Request::GetData { path, watch }
            | Request::GetChildren { path, watch }
            | Request::GetChildren2 { path, watch } => {
                w.string(path);
                w.bool(*watch);
            }
            Request::GetAcl { path } | Request::GetAllChildrenNumber { path } => w.string(path),
            Request::SetAcl { path, acl, version } => {
                w.string(path);
                List::write_nullable(acl.as_ref(), w);
                w.i32(*version);
            }
            Request::Sync { path } => w.nullable_string(path.as_deref()),
            Request::Multi(ops) => multi::write(ops, w),
            Request::MultiRead(ops) => multi::write(ops, w),
            Request::Auth(auth) => auth.encode(w),
            Request::SetWatches(watches) => watches.write(OpCode::SetWatches, w),
            Request::SetWatches2(watches) => watches.write(OpCode::SetWatches2, w),
            Request::GetEphemerals { prefix } => w.nullable_string(prefix.as_deref()),
            Request::Reconfig(reconfig) => {
                w.nullable_string(reconfig.joining.as_deref());
                w.nullable_string(reconfig.leaving.as_deref());
                w.nullable_string(reconfig.new_members.as_deref());
                w.i64(reconfig.config_id);
            }
            Request::Sasl { token } => w.buffer(*token),
            Request::MultiReadOfParts(parts) => clickhouse::write_parts(parts, w),
            Request::ListChildren(list) => list.write(w),
            Request::CheckStat(check) => check.write(w),
            Request::ListRecursive { path, limit } | Request::RemoveRecursive { path, limit } => {
                w.string(path);
                w.i32(limit.cast_signed());
            }
        }
    }
}
