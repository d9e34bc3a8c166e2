//! Settings of the transaction log.

use crate::settings::problem::Problems;
use crate::settings::values::parse_durability;
use crate::settings::{Settings, keys};
use ringkeeper_core::text::Risk;
use ringkeeper_txnlog::config::{DriverKind, Durability};
use std::time::Duration;

/// The segment size is rounded up to a multiple of this.
const BLOCK_BYTES: u64 = 4096;
/// The default of [`Log::batch_max_bytes`].
const DEFAULT_BATCH_BYTES: i64 = 4 << 20;

/// Settings of the transaction log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Log {
    pub driver: DriverKind,
    pub durability: Durability,
    pub batch_max_bytes: u32,
    /// Maximum time that a batch waits for more transactions.
    pub batch_max_delay: Duration,
    pub max_writes_in_flight: u32,
    /// Time that is added to every fsync, to emulate a slower disk.
    pub sync_delay: Duration,
    /// Size of a segment in bytes, a multiple of 4096.
    pub segment_bytes: u64,
    /// A write or fsync that takes longer than this is reported as slow.
    pub slow_write: Duration,
}

/// Returns the name of a driver in `log.driver`.
pub const fn driver_name(driver: DriverKind) -> &'static str {
    match driver {
        DriverKind::Auto => "auto",
        DriverKind::UringDsync => "uring-dsync",
        DriverKind::UringFdatasync => "uring-fdatasync",
        DriverKind::Thread => "thread",
    }
}

/// Returns true if the driver does not work without io_uring.
pub const fn needs_uring(driver: DriverKind) -> bool {
    matches!(driver, DriverKind::UringDsync | DriverKind::UringFdatasync)
}

pub(super) fn build(settings: &mut Settings, problems: &mut Problems) -> Log {
    let drivers = [DriverKind::UringDsync, DriverKind::UringFdatasync, DriverKind::Thread];
    let driver = drivers.into_iter().find(|driver| settings.is(&keys::LOG_DRIVER, driver_name(*driver)));
    // The default, which `doctor` also recommends, fits every segment size: a write ends with its segment anyway.
    let batch_bytes = settings.int(&keys::LOG_BATCH_MAX_BYTES);
    if batch_bytes != DEFAULT_BATCH_BYTES && batch_bytes > settings.int(&keys::LOG_SEGMENT_BYTES) {
        let reason = format!("is greater than log.segment.bytes={}", settings.int(&keys::LOG_SEGMENT_BYTES));
        problems.reject(settings.problem(&keys::LOG_BATCH_MAX_BYTES, reason, "adjust one of the two settings"));
    }
    let sync_delay = Duration::from_micros(settings.size(&keys::LOG_SYNC_DELAY));
    if !sync_delay.is_zero() {
        let reason = Risk::SlowFsync.to_string();
        problems.warn(settings.problem(&keys::LOG_SYNC_DELAY, reason, "remove it unless this is a benchmark"));
    }
    Log {
        driver: driver.unwrap_or(DriverKind::Auto),
        sync_delay,
        durability: resolve_durability(settings, problems),
        batch_max_bytes: settings.count(&keys::LOG_BATCH_MAX_BYTES),
        batch_max_delay: Duration::from_micros(settings.size(&keys::LOG_BATCH_MAX_DELAY)),
        max_writes_in_flight: settings.count(&keys::LOG_MAX_WRITES_IN_FLIGHT),
        segment_bytes: settings.size(&keys::LOG_SEGMENT_BYTES).next_multiple_of(BLOCK_BYTES),
        slow_write: settings.millis(&keys::FSYNC_WARNING),
    }
}

/// Reads the durability from `log.durability`, or else from `forceSync`. `forceSync=no` causes a warning, because it is
/// often copied without knowing that it can lose writes.
fn resolve_durability(settings: &mut Settings, problems: &mut Problems) -> Durability {
    let force_sync = settings.is_on(&keys::FORCE_SYNC);
    let given = settings.text(&keys::LOG_DURABILITY).and_then(|text| parse_durability(text).ok());
    if !force_sync {
        let (reason, hint) = match given {
            Some(_) => ("is overridden by log.durability".to_owned(), "remove it"),
            None => (Risk::LostWrites.to_string(), "set log.durability=os instead if that is intended"),
        };
        problems.warn(settings.problem(&keys::FORCE_SYNC, reason, hint));
    }
    given.unwrap_or_else(|| {
        let (durability, value, from) =
            if force_sync { (Durability::Always, "always", "default") } else { (Durability::Os, "os", "forceSync=no") };
        settings.derive(&keys::LOG_DURABILITY, value.to_owned(), from);
        durability
    })
}
