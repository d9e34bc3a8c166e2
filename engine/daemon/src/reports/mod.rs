//! Reports that each server makes of itself every two seconds, and sends to the others: so the console of any server shows the
//! whole ensemble, also while there is no leader. The same samples move the window of the quantiles, and reveal sequence numbers
//! that run out.

mod clients;
mod history;
mod peer_queries;
mod report;
mod sequences;
mod sessions;

pub(crate) use history::Point;
pub(crate) use peer_queries::{MOST, PeerResponse, QueryKind, answer};
#[cfg(test)]
pub(crate) use report::Lag;
pub(crate) use report::{Load, Report};
pub(crate) use sessions::{Connected, SessionOrder, SessionQuery, user_names};

use crate::executor::hooks::{LinkState, PeerReports, REPORTS_SINCE_VERSION};
use crate::executor::{Executors, ServerContext};
use clients::Ranking;
use crossbeam::queue::SegQueue;
use history::History;
use parking_lot::Mutex;
use peer_queries::PeerQuery;
use report::{Reporter, Usage};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::peer::ConsoleMessage;
use ringkeeper_core::work::{self, Work};
use ringkeeper_host::clock;
use ringkeeper_node::REPLICA;
use ringkeeper_status::{ClientLoad, Needs};
use rustix::fs::statvfs;
use sequences::SequenceWarnings;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// Time between two reports.
const INTERVAL: Duration = Duration::from_secs(2);
/// Number of reports between two points of the history.
const REPORTS_PER_POINT: u32 = 5;
/// Time after which a report is old: its server may be gone.
pub(crate) const OLD: Duration = Duration::from_secs(7);
/// Timeout for the answers of the executors.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the answers of other servers.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// Queries that wait at most; further ones are not answered.
const QUESTIONS: usize = 32;

/// Longest JSON of a report, query or answer that is read.
const MAX_BYTES: usize = 256 << 10;

/// Newest reports of all servers, and the history of their load.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// Number of this server's reports so far. It spares executors the lock while there is none to send.
    made: AtomicU64,
    known: Mutex<ReportCache>,
    /// This server's busiest client addresses.
    busiest_clients: Mutex<Vec<ClientLoad>>,
    /// Queries and answers to be sent, with the server that they are for.
    outgoing: SegQueue<(ServerId, Vec<u8>)>,
    /// Queries of other servers.
    incoming: SegQueue<(ServerId, PeerQuery)>,
    /// The thread that answers them.
    answering: OnceLock<Thread>,
    asked: AtomicU64,
    /// Threads that wait for answers, by the number of their query.
    waiting: Mutex<HashMap<u64, Sender<(u8, PeerResponse)>>>,
}

#[derive(Debug, Default)]
struct ReportCache {
    /// This server's newest report as a message.
    message: Arc<[u8]>,
    reports: BTreeMap<u8, (Instant, Report)>,
    links: BTreeMap<u8, LinkState>,
    /// Servers that have missed a query, and have not been heard from since.
    unresponsive: BTreeSet<u8>,
    history: History,
}

impl ReportCache {
    /// Returns the servers that can be expected to answer a query. Waiting for a frozen one would delay every page.
    fn responsive(&self) -> Vec<u8> {
        let linked = self
            .links
            .iter()
            .filter(|(_, link)| matches!(link, LinkState::Up(version) if *version >= REPORTS_SINCE_VERSION));
        let is_silent = |server: &u8| self.reports.get(server).is_some_and(|(at, _)| at.elapsed() >= OLD);
        linked
            .map(|(server, _)| *server)
            .filter(|server| !self.unresponsive.contains(server) && !is_silent(server))
            .collect()
    }
}

impl Reports {
    fn publish(&self, report: Report, now: Instant) {
        let message = encode(ConsoleMessage::Report, &report).into();
        let known = &mut *self.known.lock();
        known.message = message;
        known.reports.insert(report.server, (now, report));
        self.made.fetch_add(1, Ordering::Release);
    }

    fn rank_clients(&self, ranking: &mut Ranking, executors: &Executors) {
        let usage = executors.reader("client ranking", TIMEOUT).read_each(|frontend, budget| {
            let usage = frontend.usage();
            budget.charge(usage.iter().map(|address| 1 + address.connections as Work).sum::<Work>() * work::NODE);
            usage
        });
        if let Some(usage) = usage {
            let ranked = ranking.sample(Instant::now(), &usage);
            *self.busiest_clients.lock() = ranked;
        }
    }

    /// Asks all other servers. Returns the answers that come in time, by server, and false if some are missing.
    pub(crate) fn query_peers(&self, wanted: QueryKind, executors: &Executors) -> (Vec<(u8, PeerResponse)>, bool) {
        let number = self.asked.fetch_add(1, Ordering::Relaxed);
        let (links, others) = {
            let known = self.known.lock();
            (known.links.len(), known.responsive())
        };
        if others.is_empty() {
            return (Vec::new(), links == 0);
        }
        let (tell, told) = channel();
        self.waiting.lock().insert(number, tell);
        let query = encode(ConsoleMessage::Query, &PeerQuery::new(number, wanted));
        others.iter().for_each(|server| self.outgoing.push((ServerId(*server), query.clone())));
        executors.wake(REPLICA);
        let deadline = Instant::now() + ANSWER_TIME;
        let mut answers = Vec::new();
        while answers.len() < others.len()
            && let Ok(answer) = told.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            answers.push(answer);
        }
        self.waiting.lock().remove(&number);
        let missing = others.into_iter().filter(|server| answers.iter().all(|(from, _)| from != server));
        self.known.lock().unresponsive.extend(missing);
        let are_all = answers.len() == links;
        (answers, are_all)
    }

    /// Returns the state of the link to a server; `None` if there should be none.
    pub(crate) fn link(&self, server: u8) -> Option<LinkState> {
        self.known.lock().links.get(&server).copied()
    }

    /// Returns the last report of each server, with its age.
    pub(crate) fn last(&self) -> BTreeMap<u8, (Duration, Report)> {
        let known = self.known.lock();
        known.reports.iter().map(|(server, (at, report))| (*server, (at.elapsed(), report.clone()))).collect()
    }

    /// Returns the number of the first point after the first `seen`, and all points from there.
    pub(crate) fn history(&self, seen: u64) -> (u64, Vec<Point>) {
        self.known.lock().history.since(seen)
    }

    /// Adds a point to the history, from the reports that are not old.
    fn end_point(&self, now: Instant) {
        let wall = clock::wall().0.unsigned_abs();
        let known = &mut *self.known.lock();
        let current = known.reports.values().filter(|(at, _)| now.duration_since(*at) < OLD);
        let point = Point::of(wall, current.map(|(_, report)| report));
        known.history.add(point);
    }
}

impl PeerReports for Reports {
    fn set_links(&self, links: BTreeMap<u8, LinkState>) {
        self.known.lock().links = links;
    }

    fn receive(&self, from: ServerId, kind: ConsoleMessage, json: &[u8]) {
        let taken = match kind {
            _ if json.len() > MAX_BYTES => return,
            ConsoleMessage::Report => serde_json::from_slice(json).map(|report| {
                self.known.lock().reports.insert(from.0, (Instant::now(), Report { server: from.0, ..report }));
            }),
            ConsoleMessage::Query => serde_json::from_slice(json).map(|query| {
                if self.incoming.len() < QUESTIONS {
                    self.incoming.push((from, query));
                    self.answering.get().into_iter().for_each(Thread::unpark);
                }
            }),
            ConsoleMessage::Response => serde_json::from_slice(json).map(|answer: PeerResponse| {
                let waiting = self.waiting.lock();
                // The thread may have given up waiting.
                waiting.get(&answer.number).into_iter().for_each(|asker| drop(asker.send((from.0, answer.clone()))));
            }),
        };
        self.known.lock().unresponsive.remove(&from.0);
        if let Err(error) = taken {
            debug!(peer = from.0, %error, "cannot parse a peer's status report");
        }
    }

    fn next_outgoing(&self) -> Option<(ServerId, Vec<u8>)> {
        self.outgoing.pop()
    }

    fn to_send(&self, sent: u64) -> Option<(u64, Arc<[u8]>)> {
        let made = self.made.load(Ordering::Acquire);
        (made != sent).then(|| (made, Arc::clone(&self.known.lock().message)))
    }

    fn busiest_clients(&self) -> Vec<ClientLoad> {
        self.busiest_clients.lock().clone()
    }
}

fn encode(kind: ConsoleMessage, content: &impl Serialize) -> Vec<u8> {
    kind.head(&serde_json::to_vec(content).expect("numbers and strings"))
}

/// Starts the thread that makes the reports of this server, and answers the others' queries.
pub(crate) fn start(reports: Arc<Reports>, status: Arc<ServerContext>, executors: Executors) -> io::Result<()> {
    let needs = Needs { metrics: true, ..Needs::default() };
    thread::Builder::new().name("reports".to_owned()).spawn(move || {
        reports.answering.get_or_init(thread::current);
        let (mut reporter, mut made, mut next) = (Reporter::default(), 0u32, Instant::now() + INTERVAL);
        let (mut ranking, mut sequences) = (Ranking::new(Instant::now()), SequenceWarnings::default());
        loop {
            // Waiting for an executor also parks this thread, and may have consumed the wake-up of a query.
            if reports.incoming.is_empty() {
                thread::park_timeout(next.saturating_duration_since(Instant::now()));
            }
            while let Some((from, query)) = reports.incoming.pop() {
                if let Some(answer) = peer_queries::answer(&status, &executors, &query.wanted()) {
                    let answer = PeerResponse { number: query.number, ..answer };
                    reports.outgoing.push((from, encode(ConsoleMessage::Response, &answer)));
                    executors.wake(REPLICA);
                }
            }
            if Instant::now() < next {
                continue;
            }
            next = Instant::now() + INTERVAL;
            if !status.progress.is_started() {
                continue;
            }
            reports.rank_clients(&mut ranking, &executors);
            let Some(server) = executors.query(needs, None).wait(TIMEOUT) else { continue };
            status.quantile_window.lock().observe(&server);
            sequences.warn(Instant::now(), &server.tree.highest_sequences);
            let space = statvfs(&status.data.log_dir).ok();
            let disk = space.map_or(Usage::default(), |space| Usage {
                used: (space.f_blocks - space.f_bfree) * space.f_frsize,
                limit: (space.f_blocks - space.f_bfree + space.f_bavail) * space.f_frsize,
            });
            let now = Instant::now();
            reports.publish(reporter.report(&status, &server, disk, now), now);
            made += 1;
            if made.is_multiple_of(REPORTS_PER_POINT) {
                reports.end_point(now);
            }
        }
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::peer::Traffic;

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
        assert_eq!(one.to_send(0), None);
        for role in ["leader", "follower."] {
            one.publish(Report { role: role.to_owned(), ..report(1) }, Instant::now());
            let (_, message) = one.to_send(0).unwrap();
            assert!(message.len() % 2 == 1 && deliver(&other, ServerId(1), &message));
            assert_eq!(other.last()[&1].1.role, role);
        }
        let (made, _) = one.to_send(0).unwrap();
        assert_eq!(one.to_send(made), None);
    }

    #[test]
    fn unknown_fields_in_a_report_of_a_later_release_are_ignored() {
        let known = Reports::default();
        let later = br#"report:1{"role":"observer","server":7,"mood":{"good":[true]}}"#;
        assert_eq!(later.len() % 2, 1);
        assert!(deliver(&known, ServerId(2), later));
        assert_eq!(
            known.last().into_values().map(|(_, report)| (report.server, report.role)).collect::<Vec<_>>(),
            [(2, "observer".to_owned())]
        );
    }

    #[test]
    fn peer_response_reaches_the_waiting_caller() {
        let (one, other, executors) = (Arc::new(Reports::default()), Reports::default(), Executors::new(0));
        one.set_links(BTreeMap::from([(2, LinkState::Up(3)), (3, LinkState::Up(2))]));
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
        assert_eq!((from, query.wanted()), (ServerId(1), QueryKind::WatchersOf("/a".to_owned())));
        let answer = PeerResponse { number: query.number, names: vec!["0x1".to_owned()], ..PeerResponse::default() };
        assert!(deliver(&one, ServerId(2), &encode(ConsoleMessage::Response, &answer)));
        assert_eq!(asking.join().unwrap(), (vec![(2, answer)], false), "the third server cannot be asked");
    }

    #[test]
    fn a_server_that_missed_a_question_is_not_asked_until_it_reports_again() {
        let (one, executors) = (Reports::default(), Executors::new(0));
        one.set_links(BTreeMap::from([(2, LinkState::Up(3))]));
        let query =
            || (one.query_peers(QueryKind::WatchersOf("/a".to_owned()), &executors).1, one.next_outgoing().is_some());
        assert_eq!([query(), query()], [(false, true), (false, false)]);
        deliver(&one, ServerId(2), &encode(ConsoleMessage::Report, &report(2)));
        assert_eq!(one.known.lock().responsive(), [2]);
    }

    #[test]
    fn other_messages_are_not_taken_for_reports() {
        let known = Reports::default();
        assert!(!deliver(&known, ServerId(2), b"report:1{}") && !deliver(&known, ServerId(2), &[0; 17]));
        assert!(deliver(&known, ServerId(2), b"report:1}"), "a report, but it says nothing");
        assert!(known.last().is_empty());
    }
}
