//! What a seed of the ageing test chooses. Segments and counts are 1/64 of the real ones, so 16 MiB stand for 1 GiB.

use ringkeeper_base::rng::SplitMix64;

const MIB: u64 = 1 << 20;
pub const SEGMENT_BYTES: u64 = MIB;

#[derive(Debug)]
pub struct Plan {
    pub servers: usize,
    pub volume_bytes: u64,
    /// True if the log has a second volume of that size.
    pub has_log_volume: bool,
    pub settings: Vec<(&'static str, &'static str)>,
    pub znodes: u64,
    pub value_bytes: u64,
    /// Share of the steps that are bursts. The others are unbatched writes and session churn.
    pub burst_percent: u64,
    /// Arguments of the backups that go to the first server's own volume, if there are any.
    pub backup: Option<&'static [&'static str]>,
}

const RETENTIONS: [&[(&str, &str)]; 7] = [
    &[],
    // The default count, to scale.
    &[("snapCount", "1562")],
    // ClickHouse's recommendation.
    &[("snapCount", "3000000"), ("autopurge.snapRetainCount", "10"), ("autopurge.purgeInterval", "1")],
    // ZooKeeper's defaults, spelled out.
    &[("snapCount", "100000"), ("snapSizeLimitInKb", "4194304"), ("autopurge.purgeInterval", "0")],
    &[("snapCount", "1562"), ("autopurge.snapRetainCount", "5"), ("autopurge.purgeInterval", "24")],
    &[("autopurge.snapRetainCount", "500")],
    &[("snapCount", "1562"), ("snapSizeLimitInKb", "-1"), ("autopurge.snapRetainCount", "30")],
];

impl Plan {
    pub fn draw(rng: &mut SplitMix64) -> Plan {
        let volume_bytes = rng.range(16..65) * MIB;
        let mut settings = vec![("log.segment.bytes", "1048576"), ("ensemble.history.bytes", "262144")];
        settings.extend(rng.pick(&RETENTIONS));
        settings.push(("forceSync", rng.pick(&["yes", "yes", "yes", "no"])));
        settings.push(("client.cores", rng.pick(&["0", "0", "0", "1"])));
        // Values are random, so a snapshot is as large as the tree.
        let (tree_bytes, value_bytes) = (volume_bytes / rng.pick(&[8, 32, 1_000]), rng.pick(&[100, 1_000, 3_000]));
        Plan {
            servers: rng.pick(&[1, 3, 3]),
            volume_bytes,
            has_log_volume: rng.percent(20),
            settings,
            znodes: tree_bytes / (value_bytes + 100),
            value_bytes,
            burst_percent: rng.pick(&[10, 50, 80]),
            backup: rng.pick(&[None, Some(&[][..]), Some(&["--keep", "7d"]), Some(&["--keep", "7d"])]),
        }
    }

    /// Returns the most log that a restart should have to replay, with a margin for the writes during a snapshot.
    pub fn longest_replay(&self) -> u64 {
        let has_own_limit = self.settings.iter().any(|(key, _)| *key == "snapSizeLimitInKb");
        if has_own_limit { self.volume_bytes } else { self.volume_bytes / 2 }
    }
}
