//! HdrHistogram interval logs (`--hdr-log`).
//!
//! Each series has its name as tag. HdrHistogram's tools read untagged lines by default, so the total has no tag.

use anyhow::{Context, Result, anyhow};
use hdrhistogram::Histogram;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};
use hdrhistogram::serialization::{Deserializer, Serializer, V2DeflateSerializer};
use loadgen_driver::times::Times;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::{Duration, SystemTime};

/// Latencies by series and interval, in the order of time.
#[derive(Clone, Debug, Default)]
pub struct LatencyLog {
    entries: Vec<Entry>,
}

#[derive(Clone, Debug)]
struct Entry {
    /// Name of the series; `None` for the total.
    tag: Option<String>,
    /// Start, counted from the start of the log.
    start: Duration,
    length: Duration,
    /// A live histogram takes 200 KiB, too much to keep one for every second of a long run.
    compressed: Vec<u8>,
}

impl LatencyLog {
    /// Creates a log with a single interval. The series have no meaningful total, so the first one is also written
    /// untagged. Without any series, the log is empty.
    pub fn of_whole_run(length: Duration, series: &[(String, &Times)]) -> LatencyLog {
        let mut log = LatencyLog::default();
        if let Some((_, first)) = series.first() {
            log.add_interval(Duration::ZERO, length, first, series);
        }
        log
    }

    /// Appends the total and each named series for the interval that begins `start` after the start of the log.
    pub fn add_interval(&mut self, start: Duration, length: Duration, total: &Times, series: &[(String, &Times)]) {
        let tagged = series.iter().map(|(name, times)| (Some(name.clone()), *times));
        for (tag, times) in [(None, total)].into_iter().chain(tagged) {
            let mut compressed = Vec::new();
            let written = V2DeflateSerializer::new().serialize(&times.0, &mut compressed);
            written.expect("writing to a Vec cannot fail, and no count is near 2^63");
            self.entries.push(Entry { tag, start, length, compressed });
        }
    }

    /// Writes the log, whose first interval began at `since`.
    pub fn write(&self, path: &Path, since: SystemTime) -> Result<()> {
        let mut file = BufWriter::new(File::create(path)?);
        let mut serializer = V2DeflateSerializer::new();
        let mut builder = IntervalLogWriterBuilder::new();
        builder.add_comment("latencies, nanoseconds").with_start_time(since);
        let mut log = builder.begin_log_with(&mut file, &mut serializer)?;
        for Entry { tag, start, length, compressed } in &self.entries {
            // A tag contains neither spaces nor commas.
            let tag = tag.as_ref().map(|name| Tag::new(name).with_context(|| format!("{name:?} is not a valid tag")));
            let histogram: Histogram<u64> = Deserializer::new().deserialize(&mut &compressed[..])?;
            log.write_histogram(&histogram, *start, *length, tag.transpose()?).map_err(|error| anyhow!("{error:?}"))?;
        }
        Ok(file.flush()?)
    }
}
