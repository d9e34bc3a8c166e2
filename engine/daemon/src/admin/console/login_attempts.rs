//! Limits the login attempts per address, to slow down the guessing of passwords.

use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Maximum login attempts per address within [`LOGIN_WINDOW`].
pub(super) const MAX_LOGIN_ATTEMPTS: usize = 10;
const LOGIN_WINDOW: Duration = Duration::from_secs(60);

/// Times of the recent attempts from each address, oldest first.
#[derive(Default)]
pub(super) struct LoginAttempts(Mutex<HashMap<IpAddr, VecDeque<Instant>>>);

impl LoginAttempts {
    /// Counts a login attempt, successful or not. Returns false, without counting, if the address is at its limit.
    pub(super) fn try_acquire(&self, from: IpAddr, now: Instant) -> bool {
        let mut attempts = self.0.lock();
        attempts.retain(|_, recent| recent.back().is_some_and(|last| now.duration_since(*last) < LOGIN_WINDOW));
        let recent = attempts.entry(from).or_default();
        while recent.front().is_some_and(|first| now.duration_since(*first) >= LOGIN_WINDOW) {
            recent.pop_front();
        }
        if recent.len() >= MAX_LOGIN_ATTEMPTS {
            return false;
        }
        recent.push_back(now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_attempts_are_limited_per_address_and_minute() {
        let (attempts, start) = (LoginAttempts::default(), Instant::now());
        let [one, other] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
        let admitted = (0..20).filter(|_| attempts.try_acquire(one, start)).count();
        assert_eq!(admitted, MAX_LOGIN_ATTEMPTS);
        assert!(attempts.try_acquire(other, start) && attempts.try_acquire(one, start + LOGIN_WINDOW));
    }
}
