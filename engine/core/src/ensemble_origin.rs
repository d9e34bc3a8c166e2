//! What an ensemble's ID says about the origin of its data. Every server that joins learns the ID, so this holds for all
//! of them, and needs no stored format of its own.

const PREFIX_SHIFT: u32 = 40;

/// The values are the top 24 bits of the ID.
#[derive(Clone, Copy, Debug)]
pub enum EnsembleOrigin {
    /// "ZKT": it has taken over from ZooKeeper, to which the sessions may return.
    Takeover = 0x5a_4b54,
}

impl EnsembleOrigin {
    /// Returns an ID of this origin, with the low bits of `random`.
    pub fn id(self, random: u64) -> u64 {
        (self as u64) << PREFIX_SHIFT | random & ((1 << PREFIX_SHIFT) - 1)
    }

    pub fn is_of(self, ensemble: u64) -> bool {
        ensemble >> PREFIX_SHIFT == self as u64
    }
}
