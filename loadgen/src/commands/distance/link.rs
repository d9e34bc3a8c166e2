//! The random model of the links between regions.

use super::flag_values::Jitter;
use super::topology::Topology;
use loadgen_driver::engine::{Nanos, SECOND};
use loadgen_driver::random::Random;

/// Linux's minimum TCP retransmission timeout. Lost data is delayed by this or by one round trip, whichever is longer.
const MIN_RETRANSMIT_DELAY: Nanos = SECOND / 5;

/// Round-trip times, jitter and loss of the links between regions.
#[derive(Clone, Debug)]
pub struct LinkProperties {
    pub topology: Topology,
    pub jitter: Jitter,
    /// Share of the data that must be sent again.
    pub loss: f64,
}

impl LinkProperties {
    /// Draws the time that a packet takes from one region to another.
    pub fn draw_delay(&self, from: usize, to: usize, random: &mut Random) -> Nanos {
        let one_way = self.topology.round_trip(from, to) / 2;
        one_way + (random.unit() * self.jitter.max_delay(one_way) as f64) as Nanos
    }

    /// Draws whether a packet is lost.
    pub fn draw_loss(&self, random: &mut Random) -> bool {
        random.unit() < self.loss
    }

    /// Draws the time that data takes from one region to another, including a possible retransmission.
    pub fn draw_delivery_time(&self, from: usize, to: usize, random: &mut Random) -> Nanos {
        let delay = self.draw_delay(from, to, random);
        delay + if self.draw_loss(random) { self.topology.round_trip(from, to).max(MIN_RETRANSMIT_DELAY) } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::distance::flag_values::RoundTrips;

    #[test]
    fn lost_chunk_arrives_one_round_trip_later() {
        let topology = Topology::new(&RoundTrips::parse("300ms").unwrap(), None).unwrap();
        let properties = LinkProperties { topology, jitter: Jitter::parse("10%").unwrap(), loss: 0.1 };
        let mut random = Random::new(1);
        let delays: Vec<Nanos> =
            (0..10_000).map(|_| properties.draw_delivery_time(0, 1, &mut random) / 1_000_000).collect();
        let (lost, others): (Vec<Nanos>, Vec<Nanos>) = delays.iter().partition(|delay| **delay >= 450);
        assert!(lost.iter().all(|delay| *delay <= 465) && others.iter().all(|delay| (150..=165).contains(delay)));
        assert!((900..1_100).contains(&lost.len()), "seed 1: {} of 10,000", lost.len());
    }
}
