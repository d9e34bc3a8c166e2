//! Limits the rate of requests for sessions and, under memory pressure, their number. Keeps a few sessions for operators.

use crate::frontend::config::ConnectRate;
use crate::ids::{ConnId, Instant};

/// Sessions that operators may still open on each frontend under memory pressure, to find the data that fills the
/// memory and to delete it.
const RESERVE: usize = 4;

#[derive(Debug, Default)]
pub struct SessionAdmission {
    /// Tokens taken from the bucket of [`ConnectRate`], and when it was last filled.
    taken: u32,
    filled_at: Instant,
    /// Connections with one of the reserved sessions; some may be closed.
    reserve: Vec<ConnId>,
    allowance: Option<usize>,
    /// Sessions and connections at the first request since the allowance began.
    baseline: Option<usize>,
}

impl SessionAdmission {
    /// Takes a token; returns false if none is left.
    pub fn take_token(&mut self, now: Instant, rate: &ConnectRate) -> bool {
        if rate.tokens == 0 {
            return true;
        }
        let (elapsed_ns, fill_ns) = (now.since(self.filled_at).as_nanos(), rate.fill_time.as_nanos().max(1));
        if elapsed_ns >= fill_ns {
            // The part of the next interval that has already passed still counts.
            self.filled_at = Instant(now.0 - (elapsed_ns % fill_ns) as u64);
            let added = u128::from(rate.fill_count).saturating_mul(elapsed_ns / fill_ns);
            self.taken = self.taken.saturating_sub(u32::try_from(added).unwrap_or(u32::MAX));
        }
        let is_left = self.taken < rate.tokens;
        self.taken += u32::from(is_left);
        is_left
    }

    pub fn set_allowance(&mut self, allowance: Option<usize>) {
        self.allowance = allowance;
        self.baseline.take_if(|_| allowance.is_none());
    }

    /// Returns true unless `count`, the number of sessions and connections, has grown by the allowance.
    pub fn has_allowance(&mut self, count: usize) -> bool {
        self.allowance.is_none_or(|allowance| count < *self.baseline.get_or_insert(count) + allowance)
    }

    /// Takes one of the reserved sessions; returns false if none is left.
    pub fn take_reserved(&mut self, id: ConnId, is_connected: impl Fn(ConnId) -> bool) -> bool {
        self.reserve.retain(|id| is_connected(*id));
        let is_left = self.reserve.len() < RESERVE;
        self.reserve.extend(is_left.then_some(id));
        is_left
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    #[test]
    fn connect_tokens_run_out_and_refill() {
        let rate = ConnectRate { tokens: 2, fill_time: Duration::from_millis(100), fill_count: 1 };
        let mut bucket = SessionAdmission { filled_at: at(1000), ..SessionAdmission::default() };
        let mut takes = |ms| bucket.take_token(at(ms), &rate);
        assert_eq!([1000, 1000, 1000].map(&mut takes), [true, true, false]);
        assert_eq!([1099, 1150, 1199, 1200].map(&mut takes), [false, true, false, true]);
        assert_eq!([9000, 9000, 9000].map(&mut takes), [true, true, false], "no more than it holds");
        assert!(SessionAdmission::default().take_token(at(1), &ConnectRate::default()), "no bucket, no limit");
    }

    #[test]
    fn a_reserved_session_is_free_again_when_its_connection_closes() {
        let (mut admission, id) = (SessionAdmission::default(), |slot| ConnId { frontend: 0, slot, generation: 0 });
        assert_eq!((0..9).filter(|slot| admission.take_reserved(id(*slot), |_| true)).count(), RESERVE);
        assert!(admission.take_reserved(id(9), |held| held != id(0)));
    }
}
