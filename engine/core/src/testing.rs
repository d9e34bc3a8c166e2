//! Helpers for several tests of this crate.

use crate::frame::{FrameBatch, FrameBuf, FrameHeader, encode};
use crate::ids::{SessionId, Tag, WallMs, Zxid};
use ringkeeper_base::rng::SplitMix64;
use std::sync::Arc;

/// [`SplitMix64`] with a visible state, from which some tests derive their parameters.
#[derive(Default)]
pub(crate) struct Rng(pub(crate) u64);

impl Rng {
    pub(crate) fn next(&mut self) -> u64 {
        let value = SplitMix64::new(self.0).next_u64();
        self.0 = self.0.wrapping_add(SplitMix64::GAMMA);
        value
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
