//! The operations and results of `multi` and `multiRead`. Their lists have no count: each item has a header, and a
//! header with the `done` flag ends the list.
//!
//! ```text
//! multi   := { header{type, done 0, err} body }  header{-1, done 1, -1}
//! header  := int type, bool done, int err        err: -1 in requests, the result's code in replies
//! ```
//!
//! Source: `MultiOperationRecord`, `MultiResponse`.

use super::clickhouse::CheckStat;
use super::list::{Item, List, StrList};
use super::opcode::OpCode;
use super::primitive::{ReadError, Reader, Writer};
use super::request::{Create, SetData};
use crate::ids::Stat;
use std::borrow::Cow;

pub(super) const HEADER_LEN: usize = 9;
/// The error field of an operation's header, and of the closing header.
pub(super) const NO_RESULT: i32 = -1;

/// Reads operations or results up to the closing header. An operation's null path is reported only if there is no other
/// error, because ZooKeeper checks paths after it has decoded all operations.
pub(super) fn read<'a, T: Item<'a>>(r: &mut Reader<'a>) -> Result<List<'a, T>, ReadError> {
    let start = r.rest();
    let (mut count, mut has_null_path) = (0, false);
    loop {
        let mut ahead = *r;
        if read_header(&mut ahead)?.done {
            let items = &start[..start.len() - r.rest().len()];
            *r = ahead;
            return if has_null_path { Err(ReadError::Null) } else { Ok(List::checked(count, items)) };
        }
        match T::skip(r) {
            // An operation reads all its fields before it reports a null path, so `r` is at the next header.
            Err(ReadError::Null) => has_null_path = true,
            other => other?,
        }
        count += 1;
    }
}

/// Appends operations or results and the closing header.
pub(super) fn write<'a, T: Item<'a>>(items: &List<'a, T>, w: &mut Writer<'_>) {
    items.iter().for_each(|item| item.write(w));
    write_end(w);
}

#[inline]
pub(super) fn write_end(w: &mut Writer<'_>) {
    w.i32(-1);
    w.bool(true);
    w.i32(NO_RESULT);
}

/// The header before each operation or result.
pub(super) struct Header {
    pub(super) op: i32,
    /// Marks the end of the list.
    done: bool,
    /// The result's error code. It has no meaning in requests.
    error: i32,
}

#[inline]
pub(super) fn read_header(r: &mut Reader<'_>) -> Result<Header, ReadError> {
    Ok(Header { op: r.i32()?, done: r.bool()?, error: r.i32()? })
}

#[inline]
pub(super) fn write_header(w: &mut Writer<'_>, op: OpCode, err: i32) {
    w.i32(op.wire());
    w.bool(false);
    w.i32(err);
}

/// One operation of a multi. For any other opcode, ZooKeeper fails the whole request with `MarshallingError`.
/// `version`: version that the node must have; -1 for any.
#[derive(Clone, PartialEq, Debug)]
pub enum MultiOp<'a> {
    /// Any kind of create. ZooKeeper derives the kind from the flags here, not from the opcode.
    Create(Create<'a>),
    /// Delete a node.
    Delete {
        path: Cow<'a, str>,
        version: i32,
    },
    /// Replace a node's data.
    SetData(SetData<'a>),
    /// Fail unless a node has a version.
    Check {
        path: Cow<'a, str>,
        version: i32,
    },
    // ClickHouse Keeper's operations, which mean the same as the requests of these names.
    CheckNotExists {
        path: Cow<'a, str>,
        version: i32,
    },
    CheckStat(CheckStat<'a>),
    RemoveRecursive {
        path: Cow<'a, str>,
        limit: u32,
    },
    TryRemove {
        path: Cow<'a, str>,
        version: i32,
    },
}

impl MultiOp<'_> {
    /// Returns the opcode in the operation's header.
    #[inline]
    pub const fn op(&self) -> OpCode {
        match self {
            MultiOp::Create(create) => create.op,
            MultiOp::Delete { .. } => OpCode::Delete,
            MultiOp::SetData(_) => OpCode::SetData,
            MultiOp::Check { .. } => OpCode::Check,
            MultiOp::CheckNotExists { .. } => OpCode::CheckNotExists,
            MultiOp::CheckStat(_) => OpCode::CheckStat,
            MultiOp::RemoveRecursive { .. } => OpCode::RemoveRecursive,
            MultiOp::TryRemove { .. } => OpCode::TryRemove,
        }
    }
}

impl<'a> Item<'a> for MultiOp<'a> {
    // The shortest body is a path's length and a version.
    const MIN_LEN: usize = HEADER_LEN + 8;

    fn read(r: &mut Reader<'a>) -> Result<Self, ReadError> {
        let Header { op, .. } = read_header(r)?;
        Ok(match OpCode::from_wire(op) {
            Some(
                op @ (OpCode::Create
                | OpCode::Create2
                | OpCode::CreateContainer
                | OpCode::CreateTtl
                | OpCode::CreateIfNotExists),
            ) => {
                let create = Create::read(op, r)?;
                if create.path.is_none() {
                    return Err(ReadError::Null);
                }
                MultiOp::Create(create)
            }
            Some(OpCode::SetData) => MultiOp::SetData(SetData::read(r)?),
            Some(op @ (OpCode::Delete | OpCode::Check | OpCode::CheckNotExists | OpCode::TryRemove)) => {
                let (path, version) = (r.string()?, r.i32()?);
                let path = path.ok_or(ReadError::Null)?;
                match op {
                    OpCode::Delete => MultiOp::Delete { path, version },
                    OpCode::TryRemove => MultiOp::TryRemove { path, version },
                    OpCode::CheckNotExists => MultiOp::CheckNotExists { path, version },
                    _ => MultiOp::Check { path, version },
                }
            }
            Some(OpCode::CheckStat) => MultiOp::CheckStat(CheckStat::read(r)?),
            Some(OpCode::RemoveRecursive) => {
                let (path, limit) = (r.string()?, r.i32()?.cast_unsigned());
                MultiOp::RemoveRecursive { path: path.ok_or(ReadError::Null)?, limit }
            }
            _ => return Err(ReadError::BadOp(op)),
        })
    }

    fn write(&self, w: &mut Writer<'_>) {
        write_header(w, self.op(), NO_RESULT);
        match self {
            MultiOp::Create(create) => create.write(w),
            MultiOp::SetData(set) => set.write(w),
            MultiOp::CheckStat(check) => check.write(w),
            MultiOp::Delete { path, version }
            | MultiOp::Check { path, version }
            | MultiOp::CheckNotExists { path, version }
            | MultiOp::TryRemove { path, version } => {
                w.string(path);
                w.i32(*version);
            }
            MultiOp::RemoveRecursive { path, limit } => {
                w.string(path);
                w.i32(limit.cast_signed());
            }
        }
    }
}

/// One operation of a multiRead. For any other opcode, ZooKeeper fails the whole request with `MarshallingError`.
/// `watch` is on the wire but has no effect.
#[derive(Clone, PartialEq, Debug)]
pub enum MultiRead<'a> {
    GetData { path: Cow<'a, str>, watch: bool },
    GetChildren { path: Cow<'a, str>, watch: bool },
}

impl<'a> Item<'a> for MultiRead<'a> {
    // The shortest body is a path's length and a watch flag.
    const MIN_LEN: usize = HEADER_LEN + 5;

    fn read(r: &mut Reader<'a>) -> Result<Self, ReadError> {
        let Header { op, .. } = read_header(r)?;
        Ok(match OpCode::from_wire(op) {
            Some(op @ (OpCode::GetData | OpCode::GetChildren)) => {
                let (path, watch) = (r.string()?, r.bool()?);
                let path = path.ok_or(ReadError::Null)?;
                if op == OpCode::GetData {
                    MultiRead::GetData { path, watch }
                } else {
                    MultiRead::GetChildren { path, watch }
                }
            }
            _ => return Err(ReadError::BadOp(op)),
        })
    }

    #[inline]
    fn write(&self, w: &mut Writer<'_>) {
        let (op, path, watch) = match self {
            MultiRead::GetData { path, watch } => (OpCode::GetData, path, watch),
            MultiRead::GetChildren { path, watch } => (OpCode::GetChildren, path, watch),
        };
        write_header(w, op, NO_RESULT);
        w.string(path);
        w.bool(*watch);
    }
}

/// One result of a multi or multiRead. The reply's header says 0 even if the multi failed: then every result is an
/// [`MultiResult::Error`].
#[derive(Clone, PartialEq, Debug)]
pub enum MultiResult<'a> {
    /// Result of a create with opcode 1: kazoo and the go client know no other.
    Created { path: Cow<'a, str> },
    /// Result of a create with any other opcode.
    Created2 { path: Cow<'a, str>, stat: Stat },
    /// Result of a delete.
    Deleted,
    /// Result of a setData.
    SetData(Stat),
    /// Result of a check.
    Checked,
    /// Result of a getChildren.
    Children(StrList<'a>),
    /// Result of a getData.
    Data { data: Option<&'a [u8]>, stat: Stat },
    /// Result of a `CreateIfNotExists`: the path, whether the node existed or not.
    CreatedIfNotExists { path: Cow<'a, str> },
    /// Result of another of ClickHouse Keeper's requests. It has no body.
    Done(OpCode),
    /// An error code. In a failed multi, the operations before the failing one have 0, and those after it
    /// `RuntimeInconsistency` (-2).
    Error(i32),
}

impl<'a> MultiResult<'a> {
    /// Returns the type in the result's header.
    pub const fn op(&self) -> OpCode {
        match self {
            MultiResult::Created { .. } => OpCode::Create,
            MultiResult::Created2 { .. } => OpCode::Create2,
            MultiResult::Deleted => OpCode::Delete,
            MultiResult::SetData(_) => OpCode::SetData,
            MultiResult::Checked => OpCode::Check,
            MultiResult::Children(_) => OpCode::GetChildren,
            MultiResult::Data { .. } => OpCode::GetData,
            MultiResult::CreatedIfNotExists { .. } => OpCode::CreateIfNotExists,
            MultiResult::Done(op) => *op,
            MultiResult::Error(_) => OpCode::Error,
        }
    }
}

impl<'a> Item<'a> for MultiResult<'a> {
    const MIN_LEN: usize = HEADER_LEN;

    fn read(r: &mut Reader<'a>) -> Result<Self, ReadError> {
        let Header { op, error, .. } = read_header(r)?;
        // A failed read has a body in ZooKeeper's form, and none in ClickHouse Keeper's.
        if op != OpCode::Error.wire() && error != 0 {
            return Ok(MultiResult::Error(error));
        }
        Ok(match OpCode::from_wire(op) {
            Some(OpCode::Create) => MultiResult::Created { path: r.required_string()? },
            Some(OpCode::Create2) => MultiResult::Created2 { path: r.required_string()?, stat: r.stat()? },
            Some(OpCode::Delete) => MultiResult::Deleted,
            Some(OpCode::SetData) => MultiResult::SetData(r.stat()?),
            Some(OpCode::Check) => MultiResult::Checked,
            Some(OpCode::GetChildren) => MultiResult::Children(List::read_required(r)?),
            Some(OpCode::GetData) => MultiResult::Data { data: r.buffer()?, stat: r.stat()? },
            Some(OpCode::CreateIfNotExists) => MultiResult::CreatedIfNotExists { path: r.required_string()? },
            Some(op @ (OpCode::CheckNotExists | OpCode::CheckStat | OpCode::RemoveRecursive | OpCode::TryRemove)) => {
                MultiResult::Done(op)
            }
            Some(OpCode::Error) => MultiResult::Error(r.i32()?),
            _ => return Err(ReadError::BadOp(op)),
        })
    }

    fn write(&self, w: &mut Writer<'_>) {
        write_header(w, self.op(), if let MultiResult::Error(code) = self { *code } else { 0 });
        match self {
            MultiResult::Created { path } | MultiResult::CreatedIfNotExists { path } => w.string(path),
            MultiResult::Created2 { path, stat } => {
                w.string(path);
                w.stat(stat);
            }
            MultiResult::Deleted | MultiResult::Checked | MultiResult::Done(_) => {}
            MultiResult::SetData(stat) => w.stat(stat),
            MultiResult::Children(children) => children.write(w),
            MultiResult::Data { data, stat } => {
                w.buffer(*data);
                w.stat(stat);
            }
            MultiResult::Error(code) => w.i32(*code),
        }
    }
}
