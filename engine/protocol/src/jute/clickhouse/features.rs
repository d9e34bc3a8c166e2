//! Feature flags, by which a client learns which extensions a server supports.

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
    /// The server publishes its request size limit in [`MAX_REQUEST_SIZE`](super::MAX_REQUEST_SIZE).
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

/// Set of features, encoded like the data of the znode [`FEATURE_FLAGS`](super::FEATURE_FLAGS).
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
}
