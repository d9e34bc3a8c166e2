//! ClickHouse Keeper's extensions of the protocol.
//!
//! Its opcodes begin at 500. A client reads [`FEATURE_FLAGS`] to learn which of them a server supports.

use crate::ids::Stat;
use crate::jute::list::{Item, List, StrList};
use crate::jute::multi;
use crate::jute::opcode::OpCode;
use crate::jute::primitive::{ReadError, Reader, STAT_LEN, Writer};
use crate::jute::request::{DecodeError, Request};
use std::borrow::Cow;

/// Parent of the nodes in [`SERVED`].
pub const ROOT: &str = "/keeper";

/// Node whose data are the flags. Bit `7 - n % 8` of byte `n / 8` is that of feature `n`.
pub const FEATURE_FLAGS: &str = "/keeper/feature_flags";

/// Version of the dialect, for clients that do not know the flags.
pub const API_VERSION: &str = "/keeper/api_version";
/// Longest request, in bytes.
pub const MAX_REQUEST_SIZE: &str = "/keeper/max_request_size";
/// Availability zone of the server, for clients that prefer near ones.
pub const AVAILABILITY_ZONE: &str = "/keeper/availability_zone";
/// The ensemble's members.
pub const MEMBERS: &str = "/keeper/config";

/// Virtual znodes, which each server generates on request. They are not in the tree.
pub const SERVED: [&str; 5] = [FEATURE_FLAGS, API_VERSION, MAX_REQUEST_SIZE, AVAILABILITY_ZONE, MEMBERS];

/// Extension of ZooKeeper's protocol, by the number of its flag.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum Feature {
    FilteredList = 0,
    MultiRead = 1,
    CheckNotExists = 2,
    CreateIfNotExists = 3,
    RemoveRecursive = 4,
    /// The watch flags inside a multiRead take effect.
    MultiWatches = 5,
    CheckStat = 6,
    PersistentWatches = 7,
    CreateWithStats = 8,
    TryRemove = 9,
    ListWithStatsAndData = 10,
    ListRecursive = 11,
    CreateTtl = 12,
    CreateContainer = 13,
    /// The server publishes its request size limit in [`MAX_REQUEST_SIZE`].
    MaxRequestSize = 14,
}

impl Feature {
    pub const ALL: [Feature; 15] = [
        Feature::FilteredList,
        Feature::MultiRead,
        Feature::CheckNotExists,
        Feature::CreateIfNotExists,
        Feature::RemoveRecursive,
        Feature::MultiWatches,
        Feature::CheckStat,
        Feature::PersistentWatches,
        Feature::CreateWithStats,
        Feature::TryRemove,
        Feature::ListWithStatsAndData,
        Feature::ListRecursive,
        Feature::CreateTtl,
        Feature::CreateContainer,
        Feature::MaxRequestSize,
    ];

    /// Returns ClickHouse Keeper's name of the flag.
    pub const fn name(self) -> &'static str {
        match self {
            Feature::FilteredList => "filtered_list",
            Feature::MultiRead => "multi_read",
            Feature::CheckNotExists => "check_not_exists",
            Feature::CreateIfNotExists => "create_if_not_exists",
            Feature::RemoveRecursive => "remove_recursive",
            Feature::MultiWatches => "multi_watches",
            Feature::CheckStat => "check_stat",
            Feature::PersistentWatches => "persistent_watches",
            Feature::CreateWithStats => "create_with_stats",
            Feature::TryRemove => "try_remove",
            Feature::ListWithStatsAndData => "list_with_stat_and_data",
            Feature::ListRecursive => "list_recursive",
            Feature::CreateTtl => "create_ttl",
            Feature::CreateContainer => "create_container",
            Feature::MaxRequestSize => "max_request_size",
        }
    }
}

/// Set of features, encoded like the data of the znode [`FEATURE_FLAGS`].
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Features([u8; 2]);

impl Features {
    /// Reads the znode's data. Missing bytes count as 0, and extra ones, from a newer server, are ignored.
    pub fn read(data: &[u8]) -> Features {
        Features(core::array::from_fn(|at| data.get(at).copied().unwrap_or_default()))
    }

    pub const fn bytes(&self) -> &[u8] {
        &self.0
    }

    const fn byte_and_mask(feature: Feature) -> (usize, u8) {
        let number = feature as usize;
        (number / 8, 0x80 >> (number % 8))
    }

    pub const fn has(self, feature: Feature) -> bool {
        let (byte, mask) = Features::byte_and_mask(feature);
        self.0[byte] & mask != 0
    }
}

impl FromIterator<Feature> for Features {
    fn from_iter<I: IntoIterator<Item = Feature>>(features: I) -> Features {
        features.into_iter().fold(Features::default(), |mut set, feature| {
            let (byte, mask) = Features::byte_and_mask(feature);
            set.0[byte] |= mask;
            set
        })
    }
}

/// Options of the connection in a client's handshake. Its version decides which of them it contains.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Handshake {
    /// Xids have 64 bits.
    pub wide_xids: bool,
    /// A trace may follow each request.
    pub traces: bool,
    /// Everything after the handshake is compressed.
    pub compressed: bool,
}

/// Version of a handshake that requests only compression.
const COMPRESSION_VERSION: i32 = 10;
/// Protocol version that is followed by one flag, for compression.
const WIDE_XIDS_VERSION: i32 = 11;
/// Protocol version that is followed by two flags, for 64-bit xids and for compression.
const TRACING_VERSION: i32 = 12;

/// Returns the number of flag bytes after a handshake's version. The frame's length prefix does not cover them.
pub const fn handshake_flag_bytes(version: i32) -> usize {
    match version {
        WIDE_XIDS_VERSION => 1,
        TRACING_VERSION => 2,
        _ => 0,
    }
}

/// Returns true if a byte follows each request of a connection with this version, and a trace if that byte is not 0.
pub const fn has_traces(version: i32) -> bool {
    version == TRACING_VERSION
}

impl Handshake {
    /// Reads the bytes after the version.
    pub fn read(version: i32, r: &mut Reader<'_>) -> Result<Handshake, ReadError> {
        Ok(match version {
            COMPRESSION_VERSION => Handshake { compressed: true, ..Handshake::default() },
            WIDE_XIDS_VERSION => Handshake { wide_xids: true, traces: false, compressed: r.bool()? },
            TRACING_VERSION => Handshake { wide_xids: r.bool()?, traces: true, compressed: r.bool()? },
            _ => Handshake::default(),
        })
    }
}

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
    pub(super) const fn op(&self) -> OpCode {
        if self.with.is_some() { OpCode::ListWithStatsAndData } else { OpCode::FilteredList }
    }

    pub(super) fn read(op: OpCode, r: &mut Reader<'a>) -> Result<ListChildren<'a>, ReadError> {
        let (path, watch, filter) = (r.string()?, r.bool()?, r.byte()?);
        let with = match op {
            OpCode::ListWithStatsAndData => Some(ListFields { stats: r.bool()?, data: r.bool()? }),
            _ => None,
        };
        Ok(ListChildren { path: path.ok_or(ReadError::Null)?, watch, filter, with })
    }

    pub(super) fn write(&self, w: &mut Writer<'_>) {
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
    pub(super) fn read(r: &mut Reader<'a>) -> Result<Listing<'a>, ReadError> {
        let (names, stat) = (List::read_required(r)?, r.stat()?);
        Ok(Listing { names, stat, stats: List::read_required(r)?, data: List::read_required(r)? })
    }

    pub(super) fn write(&self, w: &mut Writer<'_>) {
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

/// The [`CheckStat::stat`] that every node fulfils.
pub const ANY_STAT: Stat = Stat {
    czxid: -1,
    mzxid: -1,
    ctime: -1,
    mtime: -1,
    version: -1,
    cversion: -1,
    aversion: -1,
    ephemeral_owner: -1,
    data_length: -1,
    num_children: -1,
    pzxid: -1,
};

/// Condition on the version and the stat of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckStat<'a> {
    pub path: Cow<'a, str>,
    /// Version that the node must have; -1 for any.
    pub version: i32,
    /// Values that the fields of the node's stat must have; -1 for any.
    pub stat: Stat,
}

impl<'a> CheckStat<'a> {
    pub(super) fn read(r: &mut Reader<'a>) -> Result<CheckStat<'a>, ReadError> {
        let (path, version, stat) = (r.string()?, r.i32()?, r.stat()?);
        Ok(CheckStat { path: path.ok_or(ReadError::Null)?, version, stat })
    }

    pub(super) fn write(&self, w: &mut Writer<'_>) {
        w.string(&self.path);
        w.i32(self.version);
        w.stat(&self.stat);
    }

    /// Returns true if a node with this stat fulfils the condition.
    pub fn holds_for(&self, stat: &Stat) -> bool {
        let matches_i64 = |expected: i64, actual: i64| expected == -1 || expected == actual;
        let matches_i32 = |expected: i32, actual: i32| expected == -1 || expected == actual;
        let expected = &self.stat;
        matches_i32(self.version, stat.version)
            && matches_i64(expected.czxid, stat.czxid)
            && matches_i64(expected.mzxid, stat.mzxid)
            && matches_i64(expected.ctime, stat.ctime)
            && matches_i64(expected.mtime, stat.mtime)
            && matches_i32(expected.version, stat.version)
            && matches_i32(expected.cversion, stat.cversion)
            && matches_i32(expected.aversion, stat.aversion)
            && matches_i64(expected.ephemeral_owner, stat.ephemeral_owner)
            && matches_i32(expected.data_length, stat.data_length)
            && matches_i32(expected.num_children, stat.num_children)
            && matches_i64(expected.pzxid, stat.pzxid)
    }
}

/// One request of a multiRead in Keeper's form: a read, with the same body as outside a multiRead.
#[derive(Clone, PartialEq, Debug)]
pub struct Part<'a>(pub Request<'a>);

impl<'a> Item<'a> for Part<'a> {
    // The shortest body is a path's length and a watch flag.
    const MIN_LEN: usize = multi::HEADER_LEN + 5;

    fn read(r: &mut Reader<'a>) -> Result<Self, ReadError> {
        let number = multi::read_header(r)?.op;
        let op = OpCode::from_wire(number).filter(|op| {
            matches!(
                op,
                OpCode::Exists
                    | OpCode::GetData
                    | OpCode::GetChildren
                    | OpCode::GetChildren2
                    | OpCode::FilteredList
                    | OpCode::ListWithStatsAndData
                    | OpCode::ListRecursive
            )
        });
        match Request::read(op.ok_or(ReadError::BadOp(number))?, r) {
            Ok(request) => Ok(Part(request)),
            Err(DecodeError::Malformed(error)) => Err(error),
            Err(DecodeError::Unimplemented(number)) => Err(ReadError::BadOp(number)),
        }
    }

    fn write(&self, w: &mut Writer<'_>) {
        multi::write_header(w, self.0.op(), multi::NO_RESULT);
        self.0.encode(w);
    }
}

/// Reads the body of a multiRead in Keeper's form.
pub fn read_parts(body: &[u8]) -> Result<List<'_, Part<'_>>, ReadError> {
    multi::read(&mut Reader::new(body))
}

/// Appends the body of a multiRead in Keeper's form.
pub fn write_parts<'a>(parts: &List<'a, Part<'a>>, w: &mut Writer<'_>) {
    multi::write(parts, w);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn feature_flags_have_the_bit_positions_that_clickhouse_reads() {
        let all: Features = Feature::ALL.into_iter().collect();
        assert_eq!(all.bytes(), [0xFF, 0xFE]);
        let some: Features = [Feature::FilteredList, Feature::TryRemove].into_iter().collect();
        assert_eq!(some.bytes(), [0x80, 0x40]);
        assert!(some.has(Feature::TryRemove) && !some.has(Feature::MultiRead));
        assert_eq!(Features::read(&[0xFF, 0xFE, 0xFF]), all, "a later server knows more");
        assert_eq!(Features::read(&[0x80]), [Feature::FilteredList].into_iter().collect());
    }

    #[test]
    fn a_stat_is_compared_field_by_field() {
        let any = ANY_STAT;
        let stat = Stat {
            czxid: 1,
            mzxid: 2,
            ctime: 3,
            mtime: 4,
            version: 5,
            cversion: 6,
            aversion: 7,
            ephemeral_owner: 8,
            data_length: 9,
            num_children: 10,
            pzxid: 11,
        };
        let holds = |version, expected| CheckStat { path: "/a".into(), version, stat: expected }.holds_for(&stat);
        assert!(holds(-1, any) && holds(5, any) && holds(5, stat) && !holds(4, any));
        for differs in [
            Stat { czxid: 0, ..any },
            Stat { mzxid: 0, ..any },
            Stat { ctime: 0, ..any },
            Stat { mtime: 0, ..any },
            Stat { version: 0, ..any },
            Stat { cversion: 0, ..any },
            Stat { aversion: 0, ..any },
            Stat { ephemeral_owner: 0, ..any },
            Stat { data_length: 0, ..any },
            Stat { num_children: 0, ..any },
            Stat { pzxid: 0, ..any },
        ] {
            assert!(!holds(-1, differs), "{differs:?}");
        }
    }
}
