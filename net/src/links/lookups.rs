//! Checks on threads whether host names resolve to an address: the system's resolver may block for many seconds.

use crate::wake::ThreadWaker;
use crossbeam::queue::SegQueue;
use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum number of threads.
const MAX_RUNNING: usize = 8;
/// Maximum number of results that are kept.
const MAX_RESULTS: usize = 64;
/// Time for which a result is kept. A peer that has timed out meanwhile finds it when it connects again.
const RESULT_LIFETIME: Duration = Duration::from_secs(4);

/// Host names, and the address to which one of them must resolve.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Query {
    names: Vec<String>,
    address: IpAddr,
}

impl Query {
    /// Resolves the names, which may block. A name that cannot be resolved proves nothing, so it does not match.
    fn run(&self) -> Lookup {
        let resolve = |name: &String| match (name.as_str(), 0).to_socket_addrs() {
            Ok(addresses) => Some(addresses),
            Err(error) => {
                tracing::debug!(?name, %error, "cannot resolve a peer's host name");
                None
            }
        };
        let mut resolved = self.names.iter().filter_map(resolve).flatten();
        let is_match = resolved.any(|found| found.ip().to_canonical() == self.address);
        if is_match { Lookup::Match } else { Lookup::NoMatch }
    }
}

/// State of a lookup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lookup {
    Running,
    Match,
    NoMatch,
    /// No thread is available.
    Busy,
}

/// The lookups that are running, and recent results with their expiry times.
pub(crate) struct Lookups {
    running: Vec<Query>,
    results: BTreeMap<Query, (Lookup, Instant)>,
    /// Results that the threads have reported, and that `collect` has yet to move into `results`.
    done: Arc<SegQueue<(Query, Lookup)>>,
    waker: Arc<ThreadWaker>,
}

impl Lookups {
    /// `waker` is used when there is a result.
    pub(crate) fn new(waker: Arc<ThreadWaker>) -> Lookups {
        Lookups { running: Vec::new(), results: BTreeMap::new(), done: Arc::default(), waker }
    }

    /// Returns the state of the lookup, and starts it if necessary.
    pub(crate) fn poll(&mut self, names: &[String], address: IpAddr, now: Instant) -> Lookup {
        self.results.retain(|_, (_, expiry)| now < *expiry);
        let query = Query { names: names.to_vec(), address };
        match self.results.get(&query) {
            Some((result, _)) => *result,
            None if names.is_empty() => Lookup::NoMatch,
            None if self.running.contains(&query) => Lookup::Running,
            None if self.running.len() >= MAX_RUNNING => Lookup::Busy,
            None => self.start(query),
        }
    }

    /// Moves the results of finished threads into the cache. Returns true if there were any.
    pub(crate) fn collect(&mut self) -> bool {
        let running_before = self.running.len();
        while let Some((query, result)) = self.done.pop() {
            self.running.retain(|running| *running != query);
            if self.results.len() >= MAX_RESULTS {
                let oldest = self.results.values().map(|(_, expiry)| *expiry).min();
                self.results.retain(|_, (_, expiry)| Some(*expiry) != oldest);
            }
            self.results.insert(query, (result, Instant::now() + RESULT_LIFETIME));
        }
        self.running.len() < running_before
    }

    fn start(&mut self, query: Query) -> Lookup {
        let done = Arc::clone(&self.done);
        let waker = Arc::clone(&self.waker);
        let thread_query = query.clone();
        let work = move || {
            let result = thread_query.run();
            done.push((thread_query, result));
            waker.wake();
        };
        // Spawning fails only for lack of resources. The peer is rejected for now, and will retry.
        if let Err(error) = ringkeeper_runtime::spawn_thread("resolver", work) {
            tracing::debug!(%error, "cannot start a resolver thread");
            return Lookup::Busy;
        }
        self.running.push(query);
        Lookup::Running
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_are_shared_limited_and_expire() {
        let mut lookups = Lookups::new(Arc::new(ThreadWaker::new().unwrap()));
        // 127.1 goes to the resolver like a name, but needs no /etc/hosts.
        let (names, start) = (["127.1".to_owned()], Instant::now());
        let address = |last: usize| IpAddr::from([127, 0, 0, last as u8]);
        for last in (1..=MAX_RUNNING).flat_map(|last| [last; 2]) {
            assert_eq!(lookups.poll(&names, address(last), start), Lookup::Running);
        }
        assert_eq!(lookups.poll(&names, address(100), start), Lookup::Busy);
        while !lookups.running.is_empty() {
            lookups.collect();
            std::thread::yield_now();
        }
        assert_eq!([1, 2].map(|last| lookups.poll(&names, address(last), start)), [Lookup::Match, Lookup::NoMatch]);
        assert_eq!(lookups.poll(&names, address(1), Instant::now() + RESULT_LIFETIME), Lookup::Running);
    }
}
