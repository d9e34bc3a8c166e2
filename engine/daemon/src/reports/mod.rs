//! The exchange of status between servers. Each server sends its linked peers a report every two seconds, and responds
//! to their queries, so that any console can show the whole ensemble, even without a leader.

mod clients;
mod growth;
mod history;
mod peer_queries;
mod report;
mod responses;
mod sampler;
mod sequences;
mod sessions;

pub(crate) use history::Point;
pub(crate) use peer_queries::{MAX_ENTRIES, PeerResponse, QueryKind};
#[cfg(test)]
pub(crate) use report::{ConsoleAddress, Lag};
pub(crate) use report::{Load, Problems, Report};
pub(crate) use responses::run_query;
pub(crate) use sampler::start;
pub(crate) use sessions::{Connected, SessionOrder, SessionQuery, user_names};

use crate::executor::Executors;
use crate::executor::hooks::{LinkState, PeerReports};
use crossbeam::queue::SegQueue;
use history::History;
use parking_lot::Mutex;
use peer_queries::PeerQuery;
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::memory::{MemoryLimits, Pressure, PressureReport};
use ringkeeper_core::peer::ConsoleMessage;
use ringkeeper_event_loop::REPLICA;
use ringkeeper_host::clock;
use ringkeeper_monitoring::ClientLoad;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::Thread;
use std::time::{Duration, Instant};
use tracing::debug;

/// Time after which a report is stale: its server may be gone.
pub(crate) const STALE_AFTER: Duration = Duration::from_secs(7);
/// Timeout for the responses of other servers.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of queued queries; further ones are dropped.
const MAX_QUEUED_QUERIES: usize = 32;

/// Longest JSON of a report, query or response that is read.
const MAX_MESSAGE_BYTES: usize = 256 << 10;

/// Newest reports of all servers, and the history of their load.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// Number of this server's reports so far. It spares executors the lock while there is none to send. It is
    /// incremented with `Release` after the report is stored.
    published: AtomicU64,
    cache: Mutex<ReportCache>,
    /// This server's busiest client addresses.
    busiest_clients: Mutex<Vec<ClientLoad>>,
    /// Queries and responses to be sent, with the server that they are for.
    outgoing: SegQueue<(ServerId, Vec<u8>)>,
    /// Queries of other servers.
    incoming: SegQueue<(ServerId, PeerQuery)>,
    /// The thread that responds to them.
    responder: OnceLock<Thread>,
    /// Number of the next query that this server sends.
    next_query: AtomicU64,
    /// Threads that wait for responses, by the number of their query.
    waiting: Mutex<HashMap<u64, Sender<(u8, PeerResponse)>>>,
}

#[derive(Debug, Default)]
struct ReportCache {
    /// This server's newest report as a message.
    message: Arc<[u8]>,
    /// This server's ID, once it has a report.
    local_id: Option<u8>,
    /// Each server's last report, and the time of its arrival.
    reports: BTreeMap<u8, (Instant, Report)>,
    links: BTreeMap<u8, LinkState>,
    /// Servers that have missed a query, and have not been heard from since.
    unresponsive: BTreeSet<u8>,
    history: History,
}

impl ReportCache {
    /// Returns the reports of the other servers that are not stale.
    fn current_of_peers(&self) -> impl Iterator<Item = &Report> {
        let is_current =
            |at: &Instant, report: &Report| Some(report.server) != self.local_id && at.elapsed() < STALE_AFTER;
        self.reports.values().filter(move |(at, report)| is_current(at, report)).map(|(_, report)| report)
    }

    /// Returns the servers that can be expected to respond to a query. Waiting for a frozen one would delay every page.
    fn responsive(&self) -> Vec<u8> {
        let linked = self.links.iter().filter(|(_, link)| **link == LinkState::Up);
        let is_stale = |server: &u8| self.reports.get(server).is_some_and(|(at, _)| at.elapsed() >= STALE_AFTER);
        linked
            .map(|(server, _)| *server)
            .filter(|server| !self.unresponsive.contains(server) && !is_stale(server))
            .collect()
    }
}

impl Reports {
    fn publish(&self, report: Report, now: Instant) {
        let message = encode(ConsoleMessage::Report, &report).into();
        let cache = &mut *self.cache.lock();
        (cache.message, cache.local_id) = (message, Some(report.server));
        cache.reports.insert(report.server, (now, report));
        self.published.fetch_add(1, Ordering::Release);
    }

    /// Queries the linked servers, except unresponsive ones, and blocks for up to [`PEER_TIMEOUT`].
    /// Returns the responses that arrive in time, by server ID, and true if no peer was skipped or late.
    pub(crate) fn query_peers(&self, kind: QueryKind, executors: &Executors) -> (Vec<(u8, PeerResponse)>, bool) {
        let number = self.next_query.fetch_add(1, Ordering::Relaxed);
        let (link_count, queried) = {
            let cache = self.cache.lock();
            (cache.links.len(), cache.responsive())
        };
        if queried.is_empty() {
            return (Vec::new(), link_count == 0);
        }
        let (sender, receiver) = channel();
        self.waiting.lock().insert(number, sender);
        let query = encode(ConsoleMessage::Query, &PeerQuery::new(number, kind));
        queried.iter().for_each(|server| self.outgoing.push((ServerId(*server), query.clone())));
        executors.wake(REPLICA);
        let deadline = Instant::now() + PEER_TIMEOUT;
        let mut responses = Vec::new();
        while responses.len() < queried.len()
            && let Ok(response) = receiver.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            responses.push(response);
        }
        self.waiting.lock().remove(&number);
        let missing = queried.into_iter().filter(|server| responses.iter().all(|(from, _)| from != server));
        self.cache.lock().unresponsive.extend(missing);
        let is_complete = responses.len() == link_count;
        (responses, is_complete)
    }

    /// Returns the state of the link to a server; `None` if there should be none.
    pub(crate) fn link(&self, server: u8) -> Option<LinkState> {
        self.cache.lock().links.get(&server).copied()
    }

    /// Returns the last report of each server, with its age. Not every caller may see the growing path, so it is removed.
    pub(crate) fn latest(&self) -> BTreeMap<u8, (Duration, Report)> {
        let cache = self.cache.lock();
        let public = |report: &Report| Report { growing_path: None, ..report.clone() };
        cache.reports.iter().map(|(server, (at, report))| (*server, (at.elapsed(), public(report)))).collect()
    }

    /// Returns the paths that the other servers name as the leak.
    fn growing_paths_of_peers(&self) -> Vec<String> {
        self.cache.lock().current_of_peers().filter_map(|report| report.growing_path.clone()).collect()
    }

    /// Returns the retained history points from sequence number `from` on, with the number of the first of them.
    pub(crate) fn history(&self, from: u64) -> (u64, Vec<Point>) {
        self.cache.lock().history.since(from)
    }

    /// Adds a point to the history, from the reports that are not stale.
    fn add_history_point(&self, now: Instant) {
        let wall = clock::wall().0.unsigned_abs();
        let cache = &mut *self.cache.lock();
        let current = cache.reports.values().filter(|(at, _)| now.duration_since(*at) < STALE_AFTER);
        let point = Point::from_reports(wall, current.map(|(_, report)| report));
        cache.history.add(point);
    }
}

impl PeerReports for Reports {
    fn set_links(&self, links: BTreeMap<u8, LinkState>) {
        self.cache.lock().links = links;
    }

    fn receive(&self, from: ServerId, kind: ConsoleMessage, json: &[u8]) {
        if json.len() > MAX_MESSAGE_BYTES {
            debug!(peer = from.0, bytes = json.len(), "dropping a peer's console message: it is too long");
            return;
        }
        let parsed = match kind {
            ConsoleMessage::Report => serde_json::from_slice(json).map(|report| {
                self.cache.lock().reports.insert(from.0, (Instant::now(), Report { server: from.0, ..report }));
            }),
            ConsoleMessage::Query => serde_json::from_slice(json).map(|query| {
                if self.incoming.len() < MAX_QUEUED_QUERIES {
                    self.incoming.push((from, query));
                    if let Some(thread) = self.responder.get() {
                        thread.unpark();
                    }
                } else {
                    debug!(peer = from.0, "dropping a peer's console query: the queue is full");
                }
            }),
            ConsoleMessage::Response => serde_json::from_slice(json).map(|response: PeerResponse| {
                let waiting = self.waiting.lock();
                // The thread may have timed out.
                if let Some(sender) = waiting.get(&response.number) {
                    let _ = sender.send((from.0, response));
                }
            }),
        };
        self.cache.lock().unresponsive.remove(&from.0);
        if let Err(error) = parsed {
            debug!(peer = from.0, %error, "cannot parse a peer's console message");
        }
    }

    fn next_outgoing(&self) -> Option<(ServerId, Vec<u8>)> {
        self.outgoing.pop()
    }

    fn unsent_report(&self, sent: u64) -> Option<(u64, Arc<[u8]>)> {
        let published = self.published.load(Ordering::Acquire);
        (published != sent).then(|| (published, Arc::clone(&self.cache.lock().message)))
    }

    fn update_memory(&self, memory: &MemoryLimits) {
        let flags = (memory.pressure != Pressure::None, memory.pressure.is_high());
        let outdated = {
            let cache = self.cache.lock();
            let newest = cache.local_id.and_then(|id| cache.reports.get(&id));
            newest.filter(|(_, report)| (report.memory_short, report.memory_pressure_high) != flags).cloned()
        };
        if let Some((at, report)) = outdated {
            self.publish(report.with_memory(memory), at);
        }
    }

    fn servers_under_pressure(&self) -> Vec<PressureReport> {
        let of = |it: &Report| PressureReport {
            server: it.server,
            limit: it.memory.limit,
            is_high: it.memory_pressure_high,
        };
        self.cache.lock().current_of_peers().filter(|report| report.memory_short).map(of).collect()
    }

    fn busiest_clients(&self) -> Vec<ClientLoad> {
        self.busiest_clients.lock().clone()
    }
}

fn encode(kind: ConsoleMessage, content: &impl Serialize) -> Vec<u8> {
    kind.head(&serde_json::to_vec(content).expect("the messages consist of numbers and strings"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::peer::Traffic;
    use std::thread;

    /// Returns false if the message is not for the console.
    fn deliver(to: &Reports, from: ServerId, head: &[u8]) -> bool {
        let Traffic::Console(kind, json) = Traffic::of(head, false) else { return false };
        to.receive(from, kind, json);
        true
    }

    fn report(server: u8) -> Report {
        Report { server, role: "leader".to_owned(), ..Report::default() }
    }

    #[test]
    fn a_report_reaches_the_other_server_once() {
        let (one, other) = (Reports::default(), Reports::default());
        assert_eq!(one.unsent_report(0), None);
        for role in ["leader", "follower."] {
            one.publish(Report { role: role.to_owned(), ..report(1) }, Instant::now());
            let (_, message) = one.unsent_report(0).unwrap();
            assert!(message.len() % 2 == 1 && deliver(&other, ServerId(1), &message));
            assert_eq!(other.latest()[&1].1.role, role);
        }
        let (published, _) = one.unsent_report(0).unwrap();
        assert_eq!(one.unsent_report(published), None);
    }

    #[test]
    fn only_current_reports_of_other_servers_count_for_memory_pressure() {
        let (reports, now) = (Reports::default(), Instant::now());
        let short = |server| Report { memory_short: true, growing_path: Some("/a".to_owned()), ..report(server) };
        reports.publish(short(1), now);
        let others = [(2, (now, short(2))), (3, (now - STALE_AFTER, short(3))), (4, (now, report(4)))];
        reports.cache.lock().reports.extend(others);
        assert_eq!(reports.servers_under_pressure(), [PressureReport { server: 2, limit: 0, is_high: false }]);
        assert_eq!(reports.growing_paths_of_peers(), ["/a"]);
        assert!(reports.latest().values().all(|(_, report)| report.growing_path.is_none()));
    }

    #[test]
    fn unknown_fields_in_a_report_of_a_later_release_are_ignored() {
        let cache = Reports::default();
        let later = br#"report:1{"role":"observer","server":7,"mood":{"good":[true]}}"#;
        assert_eq!(later.len() % 2, 1);
        assert!(deliver(&cache, ServerId(2), later));
        assert_eq!(
            cache.latest().into_values().map(|(_, report)| (report.server, report.role)).collect::<Vec<_>>(),
            [(2, "observer".to_owned())]
        );
    }

    #[test]
    fn peer_response_reaches_the_waiting_caller() {
        let (one, other, executors) = (Arc::new(Reports::default()), Reports::default(), Executors::new(0));
        one.set_links(BTreeMap::from([(2, LinkState::Up), (3, LinkState::Down)]));
        let asking = thread::spawn({
            let one = Arc::clone(&one);
            move || one.query_peers(QueryKind::WatchersOf("/a".to_owned()), &executors)
        });
        let (to, query) = loop {
            if let Some(outgoing) = one.next_outgoing() {
                break outgoing;
            }
            thread::yield_now();
        };
        assert!(to == ServerId(2) && deliver(&other, ServerId(1), &query));
        let (from, query) = other.incoming.pop().unwrap();
        assert_eq!((from, query.kind()), (ServerId(1), QueryKind::WatchersOf("/a".to_owned())));
        let response = PeerResponse { number: query.number, names: vec!["0x1".to_owned()], ..PeerResponse::default() };
        assert!(deliver(&one, ServerId(2), &encode(ConsoleMessage::Response, &response)));
        assert_eq!(asking.join().unwrap(), (vec![(2, response)], false), "the third server cannot be asked");
    }

    #[test]
    fn a_server_that_missed_a_query_is_skipped_until_it_reports_again() {
        let (one, executors) = (Reports::default(), Executors::new(0));
        one.set_links(BTreeMap::from([(2, LinkState::Up)]));
        let query =
            || (one.query_peers(QueryKind::WatchersOf("/a".to_owned()), &executors).1, one.next_outgoing().is_some());
        assert_eq!([query(), query()], [(false, true), (false, false)]);
        deliver(&one, ServerId(2), &encode(ConsoleMessage::Report, &report(2)));
        assert_eq!(one.cache.lock().responsive(), [2]);
    }

    #[test]
    fn other_messages_are_not_taken_for_reports() {
        let cache = Reports::default();
        assert!(!deliver(&cache, ServerId(2), b"report:1{}") && !deliver(&cache, ServerId(2), &[0; 17]));
        assert!(deliver(&cache, ServerId(2), b"report:1}"), "a report, but it says nothing");
        assert!(cache.latest().is_empty());
    }
}
