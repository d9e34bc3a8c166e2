//! A bit set of server IDs.

use crate::ids::ServerId;
use core::fmt;

/// A set of servers: one bit for each possible server ID.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct ServerSet([u64; 4]);

impl ServerSet {
    pub const BYTES: usize = 32;

    #[inline]
    pub fn all() -> ServerSet {
        (0..=u8::MAX).map(ServerId).collect()
    }

    #[inline]
    pub fn insert(&mut self, id: ServerId) {
        self.0[usize::from(id.0) / 64] |= 1 << (id.0 % 64);
    }

    /// Returns the set without this server.
    #[inline]
    pub fn without(mut self, id: ServerId) -> ServerSet {
        self.0[usize::from(id.0) / 64] &= !(1 << (id.0 % 64));
        self
    }

    /// Returns the servers that are in either set.
    #[inline]
    pub fn union(self, other: ServerSet) -> ServerSet {
        ServerSet(core::array::from_fn(|index| self.0[index] | other.0[index]))
    }

    #[inline]
    pub fn contains(&self, id: ServerId) -> bool {
        self.0[usize::from(id.0) / 64] >> (id.0 % 64) & 1 != 0
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0 == [0; 4]
    }

    /// Number of servers in the set.
    #[inline]
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Returns the servers in ascending order of ID.
    pub fn iter(self) -> impl Iterator<Item = ServerId> {
        let mut words = self.0;
        core::iter::from_fn(move || {
            let index = words.iter().position(|word| *word != 0)?;
            let bit = words[index].trailing_zeros() as u8;
            words[index] &= words[index] - 1;
            Some(ServerId(index as u8 * 64 + bit))
        })
    }

    #[inline]
    pub fn to_bytes(self) -> [u8; ServerSet::BYTES] {
        let mut bytes = [0; ServerSet::BYTES];
        for (chunk, word) in bytes.as_chunks_mut().0.iter_mut().zip(self.0) {
            *chunk = word.to_le_bytes();
        }
        bytes
    }

    #[inline]
    pub fn from_bytes(bytes: [u8; ServerSet::BYTES]) -> ServerSet {
        let mut words = [0; 4];
        for (word, chunk) in words.iter_mut().zip(bytes.as_chunks::<8>().0) {
            *word = u64::from_le_bytes(*chunk);
        }
        ServerSet(words)
    }
}

impl FromIterator<ServerId> for ServerSet {
    fn from_iter<I: IntoIterator<Item = ServerId>>(ids: I) -> ServerSet {
        let mut set = ServerSet::default();
        ids.into_iter().for_each(|id| set.insert(id));
        set
    }
}

/// Writes the server IDs, separated by spaces, or `none`.
impl fmt::Display for ServerSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("none");
        }
        for (index, id) in self.iter().enumerate() {
            write!(f, "{}{}", if index == 0 { "" } else { " " }, id.0)?;
        }
        Ok(())
    }
}

impl fmt::Debug for ServerSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{self}}}")
    }
}
