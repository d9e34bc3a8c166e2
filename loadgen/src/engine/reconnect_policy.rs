//! Order in which a session tries the servers after it has lost its connection.

use super::Nanos;
use crate::keyspace::Random;

/// Time between attempts to connect, once every server was tried. Client libraries wait longer (Java's up to a second); loadgen
/// measures the servers.
pub const RETRY_DELAY: Nanos = 20_000_000;

#[derive(Clone, Debug, Default)]
pub struct Route {
    /// Servers by their index in the list of all.
    order: Vec<usize>,
    attempts: usize,
}

impl Route {
    /// Returns all servers in random order, as client libraries try them, so that clients do not all go to the same one. The
    /// lost server is the last.
    pub fn new(lost: usize, servers: usize, random: &mut Random) -> Route {
        let mut order: Vec<usize> = (0..servers).filter(|server| *server != lost).collect();
        for last in (1..order.len()).rev() {
            order.swap(last, random.below(last as u64 + 1) as usize);
        }
        order.push(lost);
        Route { order, attempts: 0 }
    }

    /// Returns the number of attempts since the connection was lost.
    pub fn attempts(&self) -> usize {
        self.attempts
    }

    /// Returns the next server to try, and the time to do it.
    pub fn next(&mut self, now: Nanos) -> (usize, Nanos) {
        let server = self.order[self.attempts % self.order.len()];
        self.attempts += 1;
        (server, if self.attempts > self.order.len() { now + RETRY_DELAY } else { now })
    }
}

#[cfg(test)]
mod tests {
    use super::{RETRY_DELAY, Random, Route};
    use std::collections::BTreeSet;

    #[test]
    fn every_server_is_tried_once_and_the_lost_one_last() {
        let mut random = Random::new(1);
        let orders: BTreeSet<Vec<usize>> = (0..100).map(|_| Route::new(1, 4, &mut random).order).collect();
        assert_eq!(orders.len(), 6, "all orders of the three others: {orders:?}");
        assert!(orders.iter().all(|order| order[3] == 1 && order.iter().collect::<BTreeSet<_>>().len() == 4));
    }

    #[test]
    fn attempts_pause_once_every_server_was_tried() {
        let mut route = Route::new(0, 2, &mut Random::new(1));
        let tried: Vec<_> = (0..4).map(|_| route.next(5)).collect();
        assert_eq!(tried, [(1, 5), (0, 5), (1, 5 + RETRY_DELAY), (0, 5 + RETRY_DELAY)]);
    }
}
