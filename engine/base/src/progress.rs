//! Progress of loading or transferring a server's data, for operators.

use crate::units::bytes;
use core::fmt;
use core::time::Duration;

/// Interval between two log lines about the same work.
pub const LOG_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// To the server with this ID.
    SendingSnapshot(u8),
    ReceivingSnapshot,
    LoadingSnapshot,
    ReplayingLog,
}

/// Progress of one stage, in bytes of the files that it reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    pub stage: Stage,
    pub done: u64,
    /// `None` for a snapshot whose sender has not announced its size.
    pub total: Option<u64>,
    pub elapsed: Duration,
}

impl Progress {
    /// Returns the part that is done, from 0 to 1; `None` if the total is unknown.
    pub fn ratio(&self) -> Option<f64> {
        self.total.map(|total| (self.done as f64 / total.max(1) as f64).min(1.0))
    }

    /// Returns the average rate since the stage began.
    pub fn bytes_per_second(&self) -> f64 {
        if self.elapsed.is_zero() { 0.0 } else { self.done as f64 / self.elapsed.as_secs_f64() }
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.stage {
            Stage::SendingSnapshot(to) => write!(f, "sending the snapshot to server {to}, ")?,
            Stage::ReceivingSnapshot => f.write_str("receiving the snapshot, ")?,
            Stage::LoadingSnapshot => f.write_str("loading the snapshot, ")?,
            Stage::ReplayingLog => f.write_str("replaying the transaction log, ")?,
        }
        match self.ratio().zip(self.total) {
            // 100% is never shown, because work remains after the last byte is read.
            Some((ratio, total)) => write!(f, "{:.0}% of {}", (ratio * 100.0).min(99.0), bytes(total))?,
            None => f.write_str(&bytes(self.done))?,
        }
        write!(f, " at {}/s", bytes(self.bytes_per_second() as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_shown_with_its_share_and_rate() {
        let (stage, elapsed) = (Stage::ReceivingSnapshot, Duration::from_secs(2));
        let shown = |done: u64, total| Progress { stage, done: done << 20, total, elapsed }.to_string();
        assert_eq!(shown(50, Some(200 << 20)), "receiving the snapshot, 25% of 200 MiB at 25 MiB/s");
        assert_eq!(shown(200, Some(200 << 20)), "receiving the snapshot, 99% of 200 MiB at 100 MiB/s");
        assert_eq!(shown(50, None), "receiving the snapshot, 50 MiB at 25 MiB/s");
    }
}
