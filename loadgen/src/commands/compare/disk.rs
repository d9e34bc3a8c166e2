//! Emulated disks: Ringkeeper delays every fsync to show how it would perform on a slower one.

use crate::results::metric::Unit;
use crate::units::parse_duration;
use anyhow::{Context, Result, bail};
use std::time::Duration;

/// Ringkeeper's setting that emulates a slower disk.
pub const SYNC_DELAY: &str = "log.sync.delay.us";
/// The largest value that the setting accepts.
const MAX_SYNC_DELAY: Duration = Duration::from_millis(100);

/// An emulated disk: the microseconds that are added to every fsync. `None` is the real disk.
pub type Disk = Option<u64>;

pub fn parse_sync_delay(text: &str) -> Result<Duration> {
    let delay = parse_duration(text.trim()).map_err(anyhow::Error::msg).context("sync delay")?;
    if delay > MAX_SYNC_DELAY {
        bail!("a sync delay of {text:?} is above 100ms; a number without a unit is seconds");
    }
    Ok(delay)
}

pub fn format_sync_delay(us: u64) -> String {
    format!("fsync +{}", if us == 0 { "0 ms".into() } else { Unit::MICROS.show_compact(us as f64) })
}

/// Names the disk whose fsyncs take this many microseconds longer.
pub fn disk_name(sync_delay_us: Disk) -> String {
    match sync_delay_us {
        None | Some(0) => "Real disk".into(),
        Some(us) => format!("Slower disk ({})", format_sync_delay(us)),
    }
}
