//! Lists children with a filter, optionally with their stats and data.

use crate::ids::Stat;
use crate::jute::list::{Item, List, StrList};
use crate::jute::opcode::OpCode;
use crate::jute::primitive::{ReadError, Reader, STAT_LEN, Writer};
use std::borrow::Cow;

/// Request for the children of a znode, optionally with their stats and data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListChildren<'a> {
    pub path: Cow<'a, str>,
    pub watch: bool,
    /// 0 all, 1 persistent, 2 ephemeral; not checked.
    pub filter: u8,
    /// The fields to return for each child; `None` for a `FilteredList`, which returns only names.
    pub with: Option<ListFields>,
}

/// Parts that a `ListWithStatsAndData` lists for each child, in addition to its name.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ListFields {
    pub stats: bool,
    pub data: bool,
}

impl<'a> ListChildren<'a> {
    pub(in crate::jute) const fn op(&self) -> OpCode {
        if self.with.is_some() { OpCode::ListWithStatsAndData } else { OpCode::FilteredList }
    }

    pub(in crate::jute) fn read(op: OpCode, r: &mut Reader<'a>) -> Result<ListChildren<'a>, ReadError> {
        let (path, watch, filter) = (r.string()?, r.bool()?, r.byte()?);
        let with = match op {
            OpCode::ListWithStatsAndData => Some(ListFields { stats: r.bool()?, data: r.bool()? }),
            _ => None,
        };
        Ok(ListChildren { path: path.ok_or(ReadError::Null)?, watch, filter, with })
    }

    pub(in crate::jute) fn write(&self, w: &mut Writer<'_>) {
        w.string(&self.path);
        w.bool(self.watch);
        w.raw(&[self.filter]);
        if let Some(ListFields { stats, data }) = self.with {
            w.bool(stats);
            w.bool(data);
        }
    }
}

/// Children of a node. `stats` and `data` have an entry for each name, or none at all.
#[derive(Clone, PartialEq, Debug)]
pub struct Listing<'a> {
    pub names: StrList<'a>,
    /// Stat of the parent.
    pub stat: Stat,
    pub stats: List<'a, Stat>,
    pub data: List<'a, Option<&'a [u8]>>,
}

impl<'a> Listing<'a> {
    pub(in crate::jute) fn read(r: &mut Reader<'a>) -> Result<Listing<'a>, ReadError> {
        let (names, stat) = (List::read_required(r)?, r.stat()?);
        Ok(Listing { names, stat, stats: List::read_required(r)?, data: List::read_required(r)? })
    }

    pub(in crate::jute) fn write(&self, w: &mut Writer<'_>) {
        self.names.write(w);
        w.stat(&self.stat);
        self.stats.write(w);
        self.data.write(w);
    }
}

impl<'a> Item<'a> for Stat {
    const MIN_LEN: usize = STAT_LEN;

    fn read(reader: &mut Reader<'a>) -> Result<Self, ReadError> {
        reader.stat()
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.stat(self);
    }
}

impl<'a> Item<'a> for Option<&'a [u8]> {
    const MIN_LEN: usize = 4;

    fn read(reader: &mut Reader<'a>) -> Result<Self, ReadError> {
        reader.buffer()
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.buffer(*self);
    }
}
