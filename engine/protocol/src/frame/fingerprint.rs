//! The fingerprint of a frame, by which servers compare their histories.

use super::Frame;
use crate::ids::Zxid;

/// Distinguishes a transaction from one that has the same zxid in another history.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Fingerprint {
    pub prev: Zxid,
    pub zxid: Zxid,
    /// Hash of the time and the request. The frame's checksum would not do: in a takeover, each server encodes
    /// ZooKeeper's transactions itself, and the result depends on the snapshot that it began with.
    pub origin: u64,
}

impl Fingerprint {
    /// Returns true if the two have the same zxid but different origins, so no history can have both. `prev` is not
    /// compared.
    pub fn contradicts(&self, other: &Fingerprint) -> bool {
        self.zxid == other.zxid && self.origin != other.origin
    }
}

impl Frame<'_> {
    #[inline]
    pub fn fingerprint(&self) -> Fingerprint {
        let fields = [self.wall().0 as u64, self.session().0 as u64, self.cxid() as u64, self.tag().0];
        // A multiplicative hash; the factor is 2^64 divided by the golden ratio.
        let mix = |hash: u64, field: u64| (hash.rotate_left(29) ^ field).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        Fingerprint { prev: self.prev_zxid(), zxid: self.zxid(), origin: fields.into_iter().fold(0, mix) }
    }
}
