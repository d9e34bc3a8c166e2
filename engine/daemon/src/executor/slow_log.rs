//! Logs slow requests with the time of each stage, at a bounded rate, and keeps the last ones.

use ringkeeper_core::frontend::SlowRequest;
use ringkeeper_core::ids::Instant;
use ringkeeper_core::jute::OpCode;
use ringkeeper_event_loop::Stages;
use ringkeeper_monitoring::metrics::op_name;
use ringkeeper_monitoring::{Clocks, SlowEntry, named_stages};
use std::collections::VecDeque;
use std::time::Duration;

/// Number of slow requests that are kept.
const MAX_ENTRIES: usize = 100;
/// Slow requests that are logged in each [`RATE_LIMIT_PERIOD`]. Further ones are still kept, and their number is logged
/// together with the next request that the limit admits.
const MAX_LOGGED_PER_PERIOD: u32 = 10;
const RATE_LIMIT_PERIOD: Duration = Duration::from_secs(1);

/// The last slow requests.
#[derive(Debug, Default)]
pub struct SlowLog {
    entries: VecDeque<SlowEntry>,
    limit: RateLimit,
}

impl SlowLog {
    /// Logs and stores the slow requests of the current iteration, with the time of each stage.
    pub(crate) fn add(&mut self, clocks: Clocks, requests: Vec<(SlowRequest, Option<Stages>)>) {
        for (request, stages) in requests {
            let entry = entry_of(request, stages, clocks);
            match self.limit.try_admit(clocks.now) {
                Some(suppressed) => log(&entry, suppressed),
                None => tracing::debug!("slow request not logged: log rate limit reached"),
            }
            if self.entries.len() == MAX_ENTRIES {
                self.entries.pop_front();
            }
            self.entries.push_back(entry);
        }
    }

    /// Returns the last slow requests, oldest first.
    pub(crate) fn entries(&self) -> Vec<SlowEntry> {
        self.entries.iter().cloned().collect()
    }
}

fn entry_of(request: SlowRequest, stages: Option<Stages>, clocks: Clocks) -> SlowEntry {
    SlowEntry {
        at: clocks.wall_at(request.answered),
        took: request.answered.since(request.received),
        peer: request.peer,
        session: request.session,
        op: OpCode::from_wire(request.op).map_or_else(|| request.op.to_string(), op_name),
        path: request.path,
        zxid: request.zxid,
        stages,
    }
}

fn log(entry: &SlowEntry, suppressed: u32) {
    let SlowEntry { took, peer, session, op, path, stages, .. } = entry;
    let ms = took.as_millis() as u64;
    let stages =
        stages.as_ref().map_or_else(|| "unknown: the request created no transaction".to_owned(), format_stages);
    let path = path.as_deref().unwrap_or("-");
    if suppressed > 0 {
        tracing::warn!(passed_over = suppressed, "some slow requests were not logged: log rate limit reached");
    }
    tracing::warn!(ms, op, path, %session, %peer, stages, "slow request");
}

/// Formats the stages with their milliseconds.
fn format_stages(stages: &Stages) -> String {
    let named = named_stages(stages).into_iter();
    let texts: Vec<String> = named.map(|(name, time)| format!("{name} {:.1}", time.as_secs_f64() * 1000.0)).collect();
    texts.join(", ")
}

/// Admits at most [`MAX_LOGGED_PER_PERIOD`] requests in a period.
#[derive(Debug, Default)]
struct RateLimit {
    period_began_at: Option<Instant>,
    admitted_count: u32,
    suppressed: u32,
}

impl RateLimit {
    /// Admits one more if the limit allows it. Returns the number of suppressed requests since the last that was
    /// admitted.
    fn try_admit(&mut self, now: Instant) -> Option<u32> {
        if self.period_began_at.is_none_or(|at| now.since(at) >= RATE_LIMIT_PERIOD) {
            self.period_began_at = Some(now);
            self.admitted_count = 0;
        }
        if self.admitted_count >= MAX_LOGGED_PER_PERIOD {
            self.suppressed += 1;
            return None;
        }
        self.admitted_count += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::{SessionId, WallMs, Zxid};

    fn request(ms: u64) -> SlowRequest {
        SlowRequest {
            peer: "127.0.0.1:1".parse().unwrap(),
            session: SessionId(5),
            op: OpCode::SetData.wire(),
            path: Some("/a".into()),
            zxid: Some(Zxid(9)),
            received: Instant(0),
            answered: Instant(ms * 1_000_000),
        }
    }

    #[test]
    fn most_recent_slow_requests_are_kept_with_their_stages() {
        let mut slow = SlowLog::default();
        let clocks = Clocks { now: Instant(1_000_000_000), wall: WallMs(50_000) };
        let stages = Stages { queue: Duration::from_millis(2), ..Stages::default() };
        slow.add(clocks, (1..=MAX_ENTRIES as u64 + 5).map(|ms| (request(ms), Some(stages))).collect());
        let kept = slow.entries();
        assert_eq!((kept.len(), kept[0].took, &*kept[0].op), (MAX_ENTRIES, Duration::from_millis(6), "setData"));
        assert_eq!((kept[0].at, kept[0].stages), (WallMs(49_006), Some(stages)));
    }

    #[test]
    fn a_flood_is_not_logged() {
        let mut limit = RateLimit::default();
        let admitted = (0..25).filter(|n| limit.try_admit(Instant(n * 1_000_000)).is_some()).count();
        assert_eq!(admitted, 10);
        assert_eq!(limit.try_admit(Instant(1_000_000_000)), Some(15));
        assert_eq!(limit.try_admit(Instant(1_000_000_001)), Some(0));
    }

    #[test]
    fn stages_are_formatted_in_order() {
        let stages = Stages { quorum: Duration::from_micros(2500), ..Stages::default() };
        assert_eq!(format_stages(&stages), "queue 0.0, prepare 0.0, quorum 2.5, apply 0.0, reply 0.0");
    }
}
