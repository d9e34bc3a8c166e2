//! An ensemble as its servers' samples show it: rates out of two samples, lags out of two servers.

use crate::clients::Clients;
use crate::sample::Sample;
use ringkeeper_client::{Trouble, four_letter};
use std::collections::VecDeque;
use std::time::Duration;

/// Intervals whose rate of transactions is kept.
const KEPT: usize = 400;

/// Outcome of polling a server.
#[derive(Clone, PartialEq, Debug)]
pub enum Answer {
    Told(Box<Sample>),
    /// The server was reached, but gave no sample.
    Silent(Trouble),
    /// The server could not be reached; holds the reason.
    Unreachable(String),
}

/// The servers, with their last two answers.
#[derive(Clone, Debug)]
pub struct Model {
    servers: Vec<Server>,
    transactions: VecDeque<f64>,
}

#[derive(Clone, Debug)]
struct Server {
    name: String,
    last: Option<(Duration, Answer)>,
    before: Option<(Duration, Sample)>,
    /// The ensemble has removed it.
    removed: bool,
}

impl Server {
    fn new(name: &str) -> Server {
        Server { name: name.to_owned(), last: None, before: None, removed: false }
    }
}

/// Table row of one server.
#[derive(Clone, PartialEq, Debug)]
pub struct Row {
    pub server: String,
    pub serves: bool,
    /// Role, or the reason for not serving.
    pub state: String,
    /// The latest sample; `None` if the server gave none.
    pub sample: Option<Sample>,
    /// Number of other servers that are known.
    pub others: u64,
    /// Transactions that the leader has applied and this server has not yet.
    pub behind: Option<Behind>,
    /// Requests per second since the previous response.
    pub requests: Option<f64>,
    /// Replies and events a second.
    pub replies: Option<f64>,
}

impl Row {
    /// Returns the state for display. JSON output has `state` itself.
    pub(crate) fn state_label(&self) -> &str {
        match self.state.as_str() {
            "asking" => "connecting",
            "serves" => "serving",
            "speaks TLS" => "requires TLS",
            state => state,
        }
    }
}

/// Lag of a server behind the leader. Servers are polled at slightly different times: a few transactions under load are no lag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Behind {
    Transactions(u64),
    /// Number of epochs by which the server's newest transaction is older than the leader's.
    Epochs(u64),
}

/// The ensemble in a line.
#[derive(Clone, PartialEq, Debug)]
pub struct Summary {
    pub servers: usize,
    pub serving: usize,
    /// The leader, or the standalone server.
    pub leader: Option<String>,
    /// True if a polled server follows a leader, but no polled server leads.
    pub led_by_another: bool,
    /// Epoch of the newest transaction.
    pub epoch: Option<u64>,
    /// Transactions a second.
    pub transactions: Option<f64>,
    /// Requests per second across all servers.
    pub requests: f64,
    pub connections: u64,
    /// The server whose clock is most wrong, and its milliseconds ahead of most others. `None` if all are right to a second.
    pub wrong_clock: Option<(String, i64)>,
}

impl Model {
    /// Returns a model of these servers, without any answers yet.
    pub fn new(servers: &[String]) -> Model {
        let servers = servers.iter().map(|name| Server::new(name)).collect();
        Model { servers, transactions: VecDeque::new() }
    }

    /// Shows the servers in this list, and no others. Returns those that are new, with their numbers.
    pub fn follow(&mut self, servers: &[String]) -> Vec<(usize, String)> {
        for server in &mut self.servers {
            server.removed = !servers.contains(&server.name);
        }
        let known = self.servers.len();
        let is_new = |name: &&String| self.servers.iter().all(|server| server.name != **name);
        let new: Vec<Server> = servers.iter().filter(is_new).map(|name| Server::new(name)).collect();
        self.servers.extend(new);
        self.servers.iter().enumerate().skip(known).map(|(number, server)| (number, server.name.clone())).collect()
    }

    fn shown(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(|server| !server.removed)
    }

    /// Stores a server's answer; `at` is the time since the view was started.
    pub fn take(&mut self, server: usize, at: Duration, answer: Answer) {
        let Some(server) = self.servers.get_mut(server) else { return };
        server.before = match server.last.take() {
            Some((at, Answer::Told(sample))) => Some((at, *sample)),
            _ => None,
        };
        server.last = Some((at, answer));
    }

    /// Ends an interval: records its rate of transactions.
    pub fn end_interval(&mut self) {
        let rate = self.summary().transactions.unwrap_or(0.0);
        self.transactions.push_back(rate);
        if self.transactions.len() > KEPT {
            self.transactions.pop_front();
        }
    }

    /// Transactions a second of the intervals, the latest last.
    pub fn transactions(&self) -> impl DoubleEndedIterator<Item = f64> + ExactSizeIterator {
        self.transactions.iter().copied()
    }

    /// The rows, in the order in which the servers were given.
    pub fn rows(&self) -> Vec<Row> {
        let newest = self.leader().and_then(Server::zxid);
        let others = self.shown().count().saturating_sub(1) as u64;
        let row = |server: &Server| Row { others, ..server.row(newest) };
        self.shown().map(row).collect()
    }

    pub fn summary(&self) -> Summary {
        let rows = self.rows();
        let leader = self.leader();
        Summary {
            servers: rows.len(),
            serving: rows.iter().filter(|row| row.serves).count(),
            leader: leader.map(|server| server.name.clone()),
            led_by_another: leader.is_none()
                && rows.iter().any(|row| matches!(row.state.as_str(), "follower" | "observer")),
            epoch: self.shown().filter_map(Server::zxid).max().map(epoch),
            transactions: leader.and_then(Server::transactions),
            requests: rows.iter().filter_map(|row| row.requests).sum(),
            connections: rows.iter().filter_map(|row| row.sample.as_ref()?.connections).sum(),
            wrong_clock: rows
                .iter()
                .filter_map(|row| Some((row.server.clone(), row.sample.as_ref()?.clock_ms?)))
                .filter(|(_, ms)| ms.abs() > 1_000)
                .max_by_key(|(_, ms)| ms.abs()),
        }
    }

    /// Returns the hottest paths of all servers together; `None` if no server is serving.
    pub fn hot(&self) -> Option<Hot> {
        let mut told = self.shown().filter_map(|server| Some(&server.sample()?.hot)).peekable();
        told.peek().is_some().then(|| Hot::together(told))
    }

    /// Returns the busiest client addresses of all servers together.
    pub fn clients(&self) -> Clients {
        Clients::together(self.shown().filter_map(|server| Some(&server.sample()?.clients)))
    }

    /// Returns the leader or standalone server; if several claim to lead, the one with the newest transaction.
    fn leader(&self) -> Option<&Server> {
        let leads = |server: &&Server| {
            matches!(server.sample().and_then(|sample| sample.role.as_deref()), Some("leader" | "standalone"))
        };
        self.shown().filter(leads).max_by_key(|server| server.zxid())
    }
}

impl Server {
    fn sample(&self) -> Option<&Sample> {
        match &self.last {
            Some((_, Answer::Told(sample))) => Some(sample),
            _ => None,
        }
    }

    fn zxid(&self) -> Option<u64> {
        self.sample()?.zxid
    }

    /// Transactions a second, by zxids of the same epoch.
    fn transactions(&self) -> Option<f64> {
        let before = self.before.as_ref()?.1.zxid?;
        let now = self.zxid()?;
        if epoch(before) == epoch(now) { self.rate(|sample| sample.zxid.map(counter)) } else { None }
    }

    /// Returns the growth of a counter per second; `None` without two samples, or if the counter has shrunk: it was reset.
    fn rate(&self, counter: impl Fn(&Sample) -> Option<u64>) -> Option<f64> {
        let (Some((now, _)), Some((then, before))) = (&self.last, &self.before) else { return None };
        let grown = counter(self.sample()?)?.checked_sub(counter(before)?)?;
        let seconds = now.saturating_sub(*then).as_secs_f64();
        (seconds > 0.0).then(|| grown as f64 / seconds)
    }

    fn row(&self, newest: Option<u64>) -> Row {
        let sample = self.sample().cloned();
        let state = match &self.last {
            None => "asking".to_owned(),
            Some((_, Answer::Unreachable(why))) => format!("down: {why}"),
            Some((_, Answer::Silent(trouble))) => trouble.brief().to_owned(),
            Some((_, Answer::Told(sample))) => sample.role.clone().unwrap_or_else(|| "serves".to_owned()),
        };
        Row {
            others: 0,
            server: self.name.clone(),
            serves: sample.is_some(),
            state,
            behind: match self.sample().and_then(|sample| sample.role.as_deref()) {
                // A standalone server is never behind, even if it was named beside an ensemble.
                Some("standalone") => Some(Behind::Transactions(0)),
                _ => newest.zip(self.zxid()).map(|(newest, own)| behind(newest, own)),
            },
            requests: self.rate(|sample| sample.received),
            replies: self.rate(|sample| sample.sent),
            sample,
        }
    }
}

pub const fn epoch(zxid: u64) -> u64 {
    zxid >> 32
}

/// The number of a zxid within its epoch.
pub const fn counter(zxid: u64) -> u64 {
    zxid & 0xffff_ffff
}

fn behind(newest: u64, own: u64) -> Behind {
    if epoch(own) < epoch(newest) {
        Behind::Epochs(epoch(newest) - epoch(own))
    } else {
        Behind::Transactions(newest.saturating_sub(own))
    }
}

// Hottest paths: parsed from `hotp`, which only Ringkeeper answers, and summed over all servers.

/// A server's answer to `hotp`.
#[derive(Clone, PartialEq, Debug, Default)]
pub enum Hot {
    /// The server does not know the word.
    #[default]
    Unknown,
    /// The server's whitelist does not have the word.
    NotAllowed,
    /// Paths, the hottest first.
    Told(Vec<HotPath>),
}

/// A path with its reads and writes per second.
#[derive(Clone, PartialEq, Debug)]
pub struct HotPath {
    pub path: String,
    pub reads: f64,
    pub writes: f64,
}

impl Hot {
    pub(crate) fn parse(answer: &str) -> Hot {
        if four_letter::is_not_allowed(answer) {
            return Hot::NotAllowed;
        }
        let mut lines = answer.lines();
        if lines.next().is_none_or(|names| !names.starts_with("reads_per_second\t")) {
            return Hot::Unknown;
        }
        let of_line = |line: &str| {
            let mut fields = line.splitn(3, '\t');
            let mut rate = || fields.next()?.parse::<f64>().ok().filter(|rate| rate.is_finite());
            let (reads, writes) = (rate()?, rate()?);
            Some(HotPath { reads, writes, path: fields.next()?.to_owned() })
        };
        Hot::Told(lines.filter_map(of_line).collect())
    }

    /// Sums the paths of all servers. If only some servers refuse `hotp`, the requests of their clients are missing.
    pub(crate) fn together<'a>(servers: impl Iterator<Item = &'a Hot>) -> Hot {
        servers.fold(Hot::Unknown, |sum, hot| match (sum, hot) {
            (Hot::Told(mut sum), Hot::Told(more)) => {
                more.iter().for_each(|path| add(&mut sum, path));
                sum.sort_by(|a, b| b.rate().total_cmp(&a.rate()).then_with(|| a.path.cmp(&b.path)));
                Hot::Told(sum)
            }
            (Hot::Told(told), _) => Hot::Told(told),
            (_, Hot::Told(told)) => Hot::Told(told.clone()),
            (Hot::NotAllowed, _) | (_, Hot::NotAllowed) => Hot::NotAllowed,
            (Hot::Unknown, Hot::Unknown) => Hot::Unknown,
        })
    }
}

impl HotPath {
    fn rate(&self) -> f64 {
        self.reads + self.writes
    }
}

fn add(sum: &mut Vec<HotPath>, more: &HotPath) {
    match sum.iter_mut().find(|known| known.path == more.path) {
        Some(known) => {
            known.reads += more.reads;
            known.writes += more.writes;
        }
        None => sum.push(more.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_view_follows_the_members() {
        let names = |servers: &[&str]| servers.iter().map(|name| (*name).to_owned()).collect::<Vec<String>>();
        let mut model = Model::new(&names(&["a", "b"]));
        assert_eq!(model.follow(&names(&["a", "c"])), [(2, "c".to_owned())]);
        let shown = |model: &Model| model.rows().into_iter().map(|row| row.server).collect::<Vec<String>>();
        assert_eq!(shown(&model), ["a", "c"]);
        model.take(2, Duration::from_secs(1), told("leader", 1, 1));
        assert_eq!(model.summary().leader.as_deref(), Some("c"));
        assert_eq!(model.follow(&names(&["a", "b"])), []);
        assert_eq!((shown(&model), model.summary().leader), (names(&["a", "b"]), None));
    }

    fn told(role: &str, zxid: u64, received: u64) -> Answer {
        Answer::Told(Box::new(Sample {
            role: Some(role.into()),
            zxid: Some(zxid),
            received: Some(received),
            connections: Some(2),
            ..Sample::default()
        }))
    }

    fn model() -> Model {
        Model::new(&["a:1".to_owned(), "b:1".to_owned(), "c:1".to_owned()])
    }

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn rates_come_of_two_answers() {
        let mut model = model();
        model.take(0, SECOND, told("leader", 0x1_0000_0010, 100));
        assert_eq!(model.rows()[0].requests, None);
        model.take(0, SECOND * 3, told("leader", 0x1_0000_0030, 300));
        assert_eq!(model.rows()[0].requests, Some(100.0));
        assert_eq!(model.summary().transactions, Some(16.0));
        // Statistics that were reset, and a new epoch, give no rate.
        model.take(0, SECOND * 4, told("leader", 0x2_0000_0001, 5));
        assert_eq!((model.rows()[0].requests, model.summary().transactions), (None, None));
        // Nor does the first answer after a failed poll.
        model.take(0, SECOND * 5, Answer::Unreachable("refused".into()));
        model.take(0, SECOND * 6, told("leader", 0x2_0000_0002, 50));
        assert_eq!(model.rows()[0].requests, None);
    }

    #[test]
    fn lags_come_of_the_leader() {
        let mut model = model();
        model.take(0, SECOND, told("follower", 0x2_0000_0005, 0));
        assert_eq!(model.rows()[0].behind, None);
        model.take(1, SECOND, told("leader", 0x2_0000_0007, 0));
        model.take(2, SECOND, told("follower", 0x1_0000_0ff0, 0));
        let behind: Vec<_> = model.rows().iter().map(|row| row.behind).collect();
        let expected = [Behind::Transactions(2), Behind::Transactions(0), Behind::Epochs(1)];
        assert_eq!(behind, expected.map(Some));
        // A follower that was asked later may be ahead.
        model.take(0, SECOND, told("follower", 0x2_0000_0009, 0));
        assert_eq!(model.rows()[0].behind, Some(Behind::Transactions(0)));
    }

    #[test]
    fn a_deposed_leader_that_still_answers_is_not_the_leader() {
        let mut model = model();
        model.take(0, SECOND, told("leader", 0x1_0000_0005, 0));
        model.take(1, SECOND, told("leader", 0x2_0000_0001, 0));
        assert_eq!(model.summary().leader.as_deref(), Some("b:1"));
        assert_eq!(model.summary().epoch, Some(2));
    }

    #[test]
    fn servers_that_do_not_serve_say_why() {
        let mut model = model();
        model.take(0, SECOND, Answer::Unreachable("Connection refused".into()));
        model.take(1, SECOND, Answer::Silent(Trouble::NotServing(String::new())));
        let states: Vec<_> = model.rows().into_iter().map(|row| row.state).collect();
        assert_eq!(states, ["down: Connection refused", "no leader", "asking"]);
        assert_eq!(model.rows()[2].state_label(), "connecting");
        let summary = model.summary();
        assert_eq!((summary.serving, summary.servers, summary.leader), (0, 3, None));
    }

    fn path(path: &str, reads: f64, writes: f64) -> HotPath {
        HotPath { path: path.to_owned(), reads, writes }
    }

    #[test]
    fn answers_are_read() {
        let answer = "reads_per_second\twrites_per_second\tpath\n12.5\t0\t/a b\nNaN\t0\t/x\nnonsense\n0\t3\t/\n";
        assert_eq!(Hot::parse(answer), Hot::Told(vec![path("/a b", 12.5, 0.0), path("/", 0.0, 3.0)]));
        assert_eq!(Hot::parse("hotp is not executed because it is not in the whitelist.\n"), Hot::NotAllowed);
        assert_eq!([Hot::parse(""), Hot::parse("HTTP/1.1 400 Bad Request")], [Hot::Unknown, Hot::Unknown]);
    }

    #[test]
    fn requests_at_all_servers_are_summed_up() {
        let told = [Hot::Told(vec![path("/a", 5.0, 0.0), path("/b", 4.0, 0.0)]), Hot::Told(vec![path("/b", 1.0, 2.0)])];
        let sum = Hot::Told(vec![path("/b", 5.0, 2.0), path("/a", 5.0, 0.0)]);
        assert_eq!(Hot::together(told.iter()), sum);
        assert_eq!(Hot::together([Hot::NotAllowed].iter().chain(&told).chain([&Hot::Unknown])), sum);
        assert_eq!(Hot::together([Hot::Unknown, Hot::NotAllowed].iter()), Hot::NotAllowed);
        assert_eq!(Hot::together([].iter()), Hot::Unknown);
    }
}
