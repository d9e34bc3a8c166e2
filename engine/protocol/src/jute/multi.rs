//! Requests and replies of several operations: no count, but a header before each, and a last one that says "done".
//!
//! ```text
//! multi   := { header{type, done 0, err} body }  header{-1, done 1, -1}
//! header  := int type, bool done, int err        err: -1 in requests, the result's code in replies
//! ```
//!
//! Source: `MultiOperationRecord`, `MultiResponse`.

use super::clickhouse::CheckStat;
use super::opcode::OpCode;
use super::primitive::{ReadError, Reader, Writer};
use super::request::{Create, SetData};
use crate::ids::Stat;
use core::fmt;
use std::borrow::Cow;

pub(super) const HEADER_LEN: usize = 9;

/// Reads operations or results up to the header that says "done", whatever its type. A missing path is reported only if
/// nothing worse is wrong: ZooKeeper notices it when all operations are decoded.
pub(super) fn read<'a, T: Item<'a>>(r: &mut Reader<'a>) -> Result<List<'a, T>, ReadError> {
    let start = r.rest();
    let (mut count, mut pathless) = (0, false);
    loop {
        let mut ahead = *r;
        if read_header(&mut ahead)?.1 {
            let items = &start[..start.len() - r.rest().len()];
            *r = ahead;
            return if pathless { Err(ReadError::Null) } else { Ok(List::checked(count, items)) };
        }
        match T::skip(r) {
            Err(ReadError::Null) => pathless = true,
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
    w.i32(-1);
}

/// Returns the type, true if this is the closing header, and the error, which has a meaning only in replies.
#[inline]
pub(super) fn read_header(r: &mut Reader<'_>) -> Result<(i32, bool, i32), ReadError> {
    Ok((r.i32()?, r.bool()?, r.i32()?))
}

#[inline]
pub(super) fn write_header(w: &mut Writer<'_>, op: OpCode, err: i32) {
    w.i32(op.wire());
    w.bool(false);
    w.i32(err);
}

/// One operation of a multi. Others are malformed: ZooKeeper answers -5 to the whole. `version`: version that the node
/// must have; -1 for any.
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
    // As requests of their own.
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
    const MIN_LEN: usize = HEADER_LEN + 8;

    fn read(r: &mut Reader<'a>) -> Result<Self, ReadError> {
        let (op, ..) = read_header(r)?;
        Ok(match OpCode::from_wire(op) {
            Some(
                op @ (OpCode::Create
                | OpCode::Create2
                | OpCode::CreateContainer
                | OpCode::CreateTtl
                | OpCode::CreateIfNotExists),
            ) => {
                let create = Create::read(op, r)?;
                create.path.is_some().then_some(MultiOp::Create(create)).ok_or(ReadError::Null)?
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
        write_header(w, self.op(), -1);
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

/// One operation of a multiRead. Others are malformed: ZooKeeper answers -5 to the whole. `watch` is on the wire but
/// has no effect.
#[derive(Clone, PartialEq, Debug)]
pub enum MultiRead<'a> {
    GetData { path: Cow<'a, str>, watch: bool },
    GetChildren { path: Cow<'a, str>, watch: bool },
}

impl<'a> Item<'a> for MultiRead<'a> {
    const MIN_LEN: usize = HEADER_LEN + 5;

    fn read(r: &mut Reader<'a>) -> Result<Self, ReadError> {
        let (op, ..) = read_header(r)?;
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
        write_header(w, op, -1);
        w.string(path);
        w.bool(*watch);
    }
}

/// One result of a multi or multiRead. The reply's header says 0 even if the multi failed: then every result is an
/// [`MultiResult::Error`].
#[derive(Clone, PartialEq, Debug)]
pub enum MultiResult<'a> {
    /// Answer to a create with opcode 1: kazoo and the go client know no other.
    Created { path: Cow<'a, str> },
    /// Answer to a create with any other opcode.
    Created2 { path: Cow<'a, str>, stat: Stat },
    /// Answer to a delete.
    Deleted,
    /// Answer to a setData.
    SetData(Stat),
    /// Answer to a check.
    Checked,
    /// Answer to a getChildren.
    Children(StrList<'a>),
    /// Answer to a getData.
    Data { data: Option<&'a [u8]>, stat: Stat },
    /// Answer to a `CreateIfNotExists`: the path, whether the node existed or not.
    CreatedIfNotExists { path: Cow<'a, str> },
    /// Answer to another of ClickHouse Keeper's requests. It has no body.
    Done(OpCode),
    /// An error code. In a failed multi 0 before the operation that failed, -2 after it.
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
        let (op, _, error) = read_header(r)?;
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

// Vectors are borrowed, from the wire or from a slice of the caller.

pub trait Item<'a>: Clone + PartialEq + fmt::Debug {
    /// Fewest bytes that an element can take on the wire.
    const MIN_LEN: usize;

    fn read(reader: &mut Reader<'a>) -> Result<Self, ReadError>;

    /// Passes over one element, refusing what [`Item::read`] would refuse.
    #[inline]
    fn skip(reader: &mut Reader<'a>) -> Result<(), ReadError> {
        Self::read(reader).map(drop)
    }

    fn write(&self, writer: &mut Writer<'_>);
}

/// A vector, borrowed. One that was decoded is still encoded: it has been checked, and is decoded element by element
/// when it is iterated.
pub struct List<'a, T> {
    len: usize,
    /// The caller's elements; empty if the list was decoded.
    items: &'a [T],
    /// Elements of a decoded list, whole and checked.
    wire: Reader<'a>,
}

pub type StrList<'a> = List<'a, Cow<'a, str>>;
pub type AclList<'a> = List<'a, AclItem<'a>>;

/// The ACL that grants every permission to every client.
pub const OPEN_ACL: AclList<'static> =
    List::new(&[AclItem { perms: 31, scheme: Some(Cow::Borrowed("world")), id: Some(Cow::Borrowed("anyone")) }]);

impl<'a, T> List<'a, T> {
    pub const fn new(items: &'a [T]) -> List<'a, T> {
        List { len: items.len(), items, wire: Reader::new(&[]) }
    }

    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the list of the `count` elements in `bytes`, which must have passed [`Item::skip`].
    pub(super) const fn checked(count: usize, bytes: &'a [u8]) -> List<'a, T> {
        List { len: count, items: &[], wire: Reader::new(bytes) }
    }
}

impl<'a, T: Item<'a>> List<'a, T> {
    pub fn iter(&self) -> Iter<'a, T> {
        Iter { rest: *self }
    }

    /// Reads count and elements; `None` is a null vector.
    pub fn read(reader: &mut Reader<'a>) -> Result<Option<List<'a, T>>, ReadError> {
        let Some(count) = reader.count(T::MIN_LEN)? else {
            return Ok(None);
        };
        let start = reader.rest();
        for _ in 0..count {
            T::skip(reader)?;
        }
        Ok(Some(List::checked(count, &start[..start.len() - reader.rest().len()])))
    }

    /// Reads a vector that may not be null.
    pub fn read_required(reader: &mut Reader<'a>) -> Result<List<'a, T>, ReadError> {
        List::read(reader)?.ok_or(ReadError::Null)
    }

    /// Appends count and elements.
    pub fn write(&self, writer: &mut Writer<'_>) {
        writer.len(self.len());
        self.iter().for_each(|item| item.write(writer));
    }

    /// Appends a vector that may be null.
    pub fn write_nullable(list: Option<&List<'a, T>>, writer: &mut Writer<'_>) {
        match list {
            None => writer.i32(-1),
            Some(list) => list.write(writer),
        }
    }
}

impl<T> Clone for List<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for List<'_, T> {}

impl<'a, T: Item<'a>> PartialEq for List<'a, T> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl<'a, T: Item<'a>> fmt::Debug for List<'a, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<'a, T: Item<'a>> IntoIterator for List<'a, T> {
    type Item = T;
    type IntoIter = Iter<'a, T>;

    fn into_iter(self) -> Iter<'a, T> {
        self.iter()
    }
}

pub struct Iter<'a, T> {
    rest: List<'a, T>,
}

impl<'a, T: Item<'a>> Iterator for Iter<'a, T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        let List { len, items, wire } = &mut self.rest;
        *len = len.checked_sub(1)?;
        if let Some((first, rest)) = items.split_first() {
            *items = rest;
            return Some(first.clone());
        }
        Some(T::read(wire).expect("the elements of a list were checked when it was decoded"))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.rest.len, Some(self.rest.len))
    }
}

impl<'a, T: Item<'a>> ExactSizeIterator for Iter<'a, T> {}

/// Strings of a vector are never null: ZooKeeper fails on a null one, and answers -5.
impl<'a> Item<'a> for Cow<'a, str> {
    const MIN_LEN: usize = 4;

    #[inline]
    fn read(reader: &mut Reader<'a>) -> Result<Self, ReadError> {
        reader.required_string()
    }

    #[inline]
    fn skip(reader: &mut Reader<'a>) -> Result<(), ReadError> {
        if reader.skip_buffer()? { Ok(()) } else { Err(ReadError::Null) }
    }

    #[inline]
    fn write(&self, writer: &mut Writer<'_>) {
        writer.string(self);
    }
}

/// One entry of an ACL. The server refuses a null scheme or id (`InvalidACL`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AclItem<'a> {
    /// Permission bits: read 1, write 2, create 4, delete 8, admin 16. Not checked.
    pub perms: i32,
    pub scheme: Option<Cow<'a, str>>,
    pub id: Option<Cow<'a, str>>,
}

impl<'a> AclItem<'a> {
    #[inline]
    pub const fn new(perms: i32, scheme: &'a str, id: &'a str) -> AclItem<'a> {
        AclItem { perms, scheme: Some(Cow::Borrowed(scheme)), id: Some(Cow::Borrowed(id)) }
    }
}

impl<'a> Item<'a> for AclItem<'a> {
    const MIN_LEN: usize = 12;

    #[inline]
    fn read(reader: &mut Reader<'a>) -> Result<Self, ReadError> {
        Ok(AclItem { perms: reader.i32()?, scheme: reader.string()?, id: reader.string()? })
    }

    #[inline]
    fn skip(reader: &mut Reader<'a>) -> Result<(), ReadError> {
        reader.i32()?;
        reader.skip_buffer()?;
        reader.skip_buffer()?;
        Ok(())
    }

    #[inline]
    fn write(&self, writer: &mut Writer<'_>) {
        writer.i32(self.perms);
        writer.nullable_string(self.scheme.as_deref());
        writer.nullable_string(self.id.as_deref());
    }
}

/// One identity of a connection, as `whoAmI` shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientInfo<'a> {
    pub scheme: Cow<'a, str>,
    /// User, or another text that the scheme shows, such as an address.
    pub user: Cow<'a, str>,
}

impl<'a> Item<'a> for ClientInfo<'a> {
    const MIN_LEN: usize = 8;

    #[inline]
    fn read(reader: &mut Reader<'a>) -> Result<Self, ReadError> {
        Ok(ClientInfo { scheme: reader.required_string()?, user: reader.required_string()? })
    }

    #[inline]
    fn skip(reader: &mut Reader<'a>) -> Result<(), ReadError> {
        <Cow<'a, str>>::skip(reader)?;
        <Cow<'a, str>>::skip(reader)
    }

    #[inline]
    fn write(&self, writer: &mut Writer<'_>) {
        writer.string(&self.scheme);
        writer.string(&self.user);
    }
}
