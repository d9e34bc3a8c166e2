//! Helpers for several tests of this crate.

use crate::frame::{FrameBatch, FrameBuf, FrameHeader, encode};
use crate::ids::{SessionId, Tag, WallMs, Zxid};
use std::sync::Arc;

/// A small generator (SplitMix64).
#[derive(Default)]
pub(crate) struct Rng(pub(crate) u64);

impl Rng {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    pub(crate) fn below(&mut self, n: u64) -> u64 {
        self.next() % n
    }

    pub(crate) fn permille(&mut self, n: u64) -> bool {
        self.below(1000) < n
    }
}

/// Returns the header of a setData.
pub(crate) fn header(prev_zxid: Zxid, zxid: Zxid) -> FrameHeader {
    FrameHeader { zxid, prev_zxid, session: SessionId(1), wall: WallMs(0), cxid: 0, txn_type: 5, tag: Tag::NONE }
}

/// Returns a batch of one transaction without a body.
pub(crate) fn one(header: &FrameHeader) -> Arc<FrameBatch> {
    let mut bytes = FrameBuf::new();
    encode(&mut bytes, header, |_| {});
    Arc::new(FrameBatch::new(bytes))
}
