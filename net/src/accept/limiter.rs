//! Limits on connections, per address and in total (`maxClientCnxns`, `maxCnxns`).

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Limits on open connections; 0 means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ConnectionLimits {
    /// From one IP address.
    pub per_address: u32,
    pub total: u32,
}

/// The limit for which a connection is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LimitExceeded {
    /// Its address has reached the limit per address.
    PerAddress,
    /// The server has reached its total limit.
    Total,
}

/// Counts the open connections of a server against its limits, over all its executors.
#[derive(Clone, Debug, Default)]
pub struct ConnectionLimiter {
    counts: Arc<Mutex<Counts>>,
    /// Bytes that its connections have reserved for long frames. It orders nothing else.
    pub(crate) long_frame_bytes: Arc<AtomicUsize>,
}

impl ConnectionLimiter {
    pub fn new(limits: ConnectionLimits) -> ConnectionLimiter {
        ConnectionLimiter { counts: Arc::new(Mutex::new(Counts::new(limits))), long_frame_bytes: Arc::default() }
    }

    /// Replaces the limits. Open connections may exceed them.
    pub fn set_limits(&self, limits: ConnectionLimits) {
        self.counts().limits = limits;
    }

    pub fn open_connections(&self) -> u32 {
        self.counts().total
    }

    /// Counts a connection from `address`, if it is within the limits.
    pub(crate) fn try_acquire(&self, address: IpAddr) -> Result<(), LimitExceeded> {
        self.counts().try_acquire(address)
    }

    /// Stops counting a connection from `address`, which is closed.
    pub(crate) fn release(&self, address: IpAddr) {
        self.counts().release(address);
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, Default)]
struct Counts {
    limits: ConnectionLimits,
    by_address: HashMap<IpAddr, u32>,
    total: u32,
}

impl Counts {
    fn new(limits: ConnectionLimits) -> Counts {
        Counts { limits, by_address: HashMap::new(), total: 0 }
    }

    fn try_acquire(&mut self, address: IpAddr) -> Result<(), LimitExceeded> {
        let ConnectionLimits { per_address, total } = self.limits;
        if total != 0 && self.total >= total {
            return Err(LimitExceeded::Total);
        }
        let address = address.to_canonical();
        if per_address != 0 && self.by_address.get(&address).is_some_and(|n| *n >= per_address) {
            return Err(LimitExceeded::PerAddress);
        }
        *self.by_address.entry(address).or_insert(0) += 1;
        self.total += 1;
        Ok(())
    }

    fn release(&mut self, address: IpAddr) {
        let address = address.to_canonical();
        let count = self.by_address.get_mut(&address).expect("only a counted connection is released");
        *count -= 1;
        if *count == 0 {
            self.by_address.remove(&address);
        }
        self.total -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, Ipv6Addr};

    const A: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
    const B: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));

    #[test]
    fn limits_are_enforced_and_closed_connections_free_their_slots() {
        let mut counts = Counts::new(ConnectionLimits { per_address: 2, total: 3 });
        assert_eq!([counts.try_acquire(A), counts.try_acquire(A)], [Ok(()), Ok(())]);
        assert_eq!(counts.try_acquire(A), Err(LimitExceeded::PerAddress));
        assert_eq!(counts.try_acquire(B), Ok(()));
        assert_eq!(counts.try_acquire(B), Err(LimitExceeded::Total));
        counts.release(A);
        assert_eq!(counts.try_acquire(B), Ok(()));
        counts.release(A);
        assert!(!counts.by_address.contains_key(&A), "addresses without connections are forgotten");
    }

    #[test]
    fn changed_limits_apply_to_new_connections() {
        let limiter = ConnectionLimiter::new(ConnectionLimits { per_address: 1, total: 0 });
        assert_eq!([limiter.try_acquire(A), limiter.try_acquire(A)], [Ok(()), Err(LimitExceeded::PerAddress)]);
        limiter.set_limits(ConnectionLimits { per_address: 2, total: 0 });
        assert_eq!(limiter.try_acquire(A), Ok(()));
        limiter.set_limits(ConnectionLimits { per_address: 0, total: 1 });
        assert_eq!(limiter.try_acquire(B), Err(LimitExceeded::Total));
        limiter.release(A);
        limiter.release(A);
        assert_eq!(limiter.try_acquire(B), Ok(()));
    }

    #[test]
    fn zero_means_unlimited() {
        let mut counts = Counts::new(ConnectionLimits::default());
        (0..10_000).for_each(|_| assert_eq!(counts.try_acquire(A), Ok(())));
        assert_eq!(counts.total, 10_000);
    }

    #[test]
    fn ipv4_mapped_address_counts_as_the_same_host() {
        let mut counts = Counts::new(ConnectionLimits { per_address: 1, total: 0 });
        assert_eq!(counts.try_acquire(A), Ok(()));
        let mapped = IpAddr::V6(Ipv6Addr::new(0, 0, 0, 0, 0, 0xFFFF, 0x0A00, 1));
        assert_eq!(counts.try_acquire(mapped), Err(LimitExceeded::PerAddress));
    }
}
