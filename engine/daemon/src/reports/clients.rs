//! Ranks client addresses by the server time that they have used recently.
//!
//! The time is an estimate: the work units that the frontends have charged, taken as nanoseconds.

use ringkeeper_core::frontend::AddressUsage;
use ringkeeper_core::work::Work;
use ringkeeper_monitoring::ClientLoad;
use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Number of ranked addresses, which bounds the cardinality of the metric.
const MAX_RANKED: usize = 10;
/// Period that the load is averaged over.
const PERIOD: Duration = Duration::from_secs(10);

/// Turns samples of cumulative work into a ranking.
pub(super) struct Ranking {
    sampled_at: Instant,
    /// Work at the last sample, by executor and address. Each executor forgets an address at its own time.
    totals: HashMap<(usize, IpAddr), Work>,
    /// Start of each interval of the last [`PERIOD`], with its work by address; the oldest first.
    intervals: VecDeque<(Instant, Vec<(IpAddr, Work)>)>,
}

impl Ranking {
    pub(super) fn new(now: Instant) -> Ranking {
        Ranking { sampled_at: now, totals: HashMap::new(), intervals: VecDeque::new() }
    }

    /// Takes the usage of each executor, and returns the busiest addresses in descending order.
    pub(super) fn sample(&mut self, now: Instant, executors: &[Vec<AddressUsage>]) -> Vec<ClientLoad> {
        let before = std::mem::take(&mut self.totals);
        let (mut interval, mut connections) = (Vec::new(), HashMap::<IpAddr, usize>::new());
        for (executor, usages) in executors.iter().enumerate() {
            // The server's own connections have the unspecified address.
            for AddressUsage { address, connections: open, work } in
                usages.iter().filter(|usage| !usage.address.is_unspecified())
            {
                // A lower total is that of an address that was forgotten and has come back.
                let earlier = before.get(&(executor, *address)).filter(|earlier| *earlier <= work);
                let added = work - earlier.unwrap_or(&0);
                if added > 0 {
                    interval.push((*address, added));
                }
                self.totals.insert((executor, *address), *work);
                *connections.entry(*address).or_insert(0) += open;
            }
        }
        self.intervals.push_back((std::mem::replace(&mut self.sampled_at, now), interval));
        while self.intervals.get(1).is_some_and(|(start, _)| now.duration_since(*start) >= PERIOD) {
            self.intervals.pop_front();
        }
        self.rank(now, &connections)
    }

    /// Ranks the addresses by their work in the recorded intervals, of which there must be at least one.
    fn rank(&self, now: Instant, connections: &HashMap<IpAddr, usize>) -> Vec<ClientLoad> {
        let mut sums: HashMap<IpAddr, Work> = HashMap::new();
        for (address, work) in self.intervals.iter().flat_map(|(_, interval)| interval) {
            *sums.entry(*address).or_default() += work;
        }
        let mut sums: Vec<(IpAddr, Work)> = sums.into_iter().collect();
        sums.sort_unstable_by_key(|(address, work)| (std::cmp::Reverse(*work), *address));
        let period_nanos = now.duration_since(self.intervals[0].0).as_nanos().max(1) as f64;
        let ranked = sums.into_iter().take(MAX_RANKED).map(|(address, work)| ClientLoad {
            address,
            connections: connections.get(&address).copied().unwrap_or(0),
            // The share of one core, rounded to six decimal places.
            load: (work as f64 / period_nanos * 1e6).round() / 1e6,
        });
        ranked.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Work = 1_000_000;

    fn usage(host: u8, work: Work) -> AddressUsage {
        AddressUsage { address: IpAddr::from([10, 0, 0, host]), connections: 1, work }
    }

    fn load(host: u8, connections: usize, load: f64) -> ClientLoad {
        ClientLoad { address: IpAddr::from([10, 0, 0, host]), connections, load }
    }

    #[test]
    fn recent_work_on_all_executors_counts() {
        let start = Instant::now();
        let mut ranking = Ranking::new(start);
        let mut sample =
            |seconds, executors: &[Vec<_>]| ranking.sample(start + Duration::from_secs(seconds), executors);
        assert_eq!(
            sample(5, &[vec![usage(1, 500 * MS), usage(2, 1_000 * MS)], vec![usage(1, 2_000 * MS)]]),
            [load(1, 2, 0.5), load(2, 1, 0.2)]
        );
        // The second executor has forgotten address 1.
        assert_eq!(
            sample(10, &[vec![usage(1, 500 * MS), usage(2, 4_000 * MS)], vec![]]),
            [load(2, 1, 0.4), load(1, 1, 0.25)]
        );
        // Address 1 has been idle for the whole period. Address 2 was forgotten, and has come back.
        assert_eq!(sample(15, &[vec![usage(1, 500 * MS), usage(2, 100 * MS)], vec![]]), [load(2, 1, 0.31)]);
    }

    #[test]
    fn only_the_busiest_addresses_are_ranked() {
        let start = Instant::now();
        let internal = AddressUsage { address: std::net::Ipv6Addr::UNSPECIFIED.into(), ..usage(0, 900 * MS) };
        let usages = (1..=200).map(|host| usage(host, Work::from(host) * MS)).chain([internal]).collect();
        let ranked = Ranking::new(start).sample(start + Duration::from_secs(1), &[usages]);
        assert_eq!((ranked.len(), ranked[0], ranked[9]), (MAX_RANKED, load(200, 1, 0.2), load(191, 1, 0.191)));
    }
}
