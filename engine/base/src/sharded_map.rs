//! A hash map that never rehashes all of its entries at once.

use core::hash::{BuildHasher, Hash};
use hashbrown::{DefaultHashBuilder, HashTable};

const SHARDS: usize = 64;

/// A map for an event loop, which cannot wait for a million entries to move. Each shard grows on its own.
#[derive(Debug)]
pub struct ShardedMap<K, V> {
    hasher: DefaultHashBuilder,
    shards: Box<[HashTable<(K, V)>; SHARDS]>,
    len: usize,
}

impl<K, V> Default for ShardedMap<K, V> {
    fn default() -> ShardedMap<K, V> {
        ShardedMap {
            hasher: DefaultHashBuilder::default(),
            shards: Box::new([const { HashTable::new() }; SHARDS]),
            len: 0,
        }
    }
}

impl<K: Hash + Eq, V> ShardedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        let (shard, hash) = self.locate(key);
        self.shards[shard].find(hash, |entry| entry.0 == *key).map(|entry| &entry.1)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (shard, hash) = self.locate(key);
        self.shards[shard].find_mut(hash, |entry| entry.0 == *key).map(|entry| &mut entry.1)
    }

    /// Adds an entry. The map must not have its key.
    pub fn insert_unique(&mut self, key: K, value: V) {
        let (shard, hash) = self.locate(&key);
        self.shards[shard].insert_unique(hash, (key, value), |entry| self.hasher.hash_one(&entry.0));
        self.len += 1;
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (shard, hash) = self.locate(key);
        let ((_, value), _) = self.shards[shard].find_entry(hash, |entry| entry.0 == *key).ok()?.remove();
        self.len -= 1;
        Some(value)
    }

    /// Returns the shard and the hash of a key. A table uses the lowest and the highest bits of a hash, so the shard
    /// comes from the middle. The first shard gets twice the keys of the last: equal ones would all grow in one burst.
    fn locate(&self, key: &K) -> (usize, u64) {
        let hash = self.hasher.hash_one(key);
        let middle = (hash >> 32) & 0xffff;
        let skewed = middle * (middle + (2 << 16)) / 3;
        (((skewed * SHARDS as u64) >> 32) as usize, hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_keys_are_found_and_spread_over_the_shards() {
        let mut map = ShardedMap::default();
        (0..10_000_u64).for_each(|key| map.insert_unique(key, key + 1));
        assert!(map.shards.iter().all(|shard| shard.len() < map.len() / 8));
        assert!((0..10_000).step_by(2).all(|key| map.remove(&key) == Some(key + 1)));
        assert!((0..10_000).all(|key| map.get(&key).copied() == (key % 2 == 1).then_some(key + 1)));
        assert_eq!((map.remove(&0), map.len()), (None, 5000));
    }

    #[test]
    fn shards_grow_at_different_times() {
        let mut map = ShardedMap::default();
        (0..100_000_u64).for_each(|key| map.insert_unique(key, ()));
        for step in 100..200_u64 {
            let before = map.shards.each_ref().map(HashTable::capacity);
            (step * 1000..(step + 1) * 1000).for_each(|key| map.insert_unique(key, ()));
            let grown = map.shards.iter().zip(before).filter(|(shard, before)| shard.capacity() > *before).count();
            assert!(grown <= SHARDS / 4, "{grown} shards grew in step {step}");
        }
    }
}
