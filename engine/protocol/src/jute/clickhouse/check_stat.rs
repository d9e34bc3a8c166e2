//! The request that checks fields of a znode's stat.

use crate::ids::Stat;
use crate::jute::primitive::{ReadError, Reader, Writer};
use std::borrow::Cow;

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
    pub(in crate::jute) fn read(r: &mut Reader<'a>) -> Result<CheckStat<'a>, ReadError> {
        let (path, version, stat) = (r.string()?, r.i32()?, r.stat()?);
        Ok(CheckStat { path: path.ok_or(ReadError::Null)?, version, stat })
    }

    pub(in crate::jute) fn write(&self, w: &mut Writer<'_>) {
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

#[cfg(test)]
mod tests {
    use super::*;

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
