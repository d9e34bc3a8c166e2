//! Derives the state of an ensemble from its servers' samples: rates from consecutive samples, and lag relative to the
//! leader.

use crate::clients::Clients;
use crate::health;
use crate::hot_paths::HotPaths;
use crate::membership::Surveyed;
use crate::namespaces::Namespaces;
use crate::sample::Sample;
use ringkeeper_certificates::HandshakeFailure;
use ringkeeper_client::ProbeError;
use ringkeeper_protocol::text::{Cause, NotServing};
use std::collections::VecDeque;
use std::time::Duration;

/// Number of intervals in the history of the transaction rate.
const HISTORY_LEN: usize = 400;

/// The servers, with their last two poll results.
#[derive(Clone, Debug, Default)]
pub struct Model {
    servers: Vec<Server>,
    /// Transactions per second in each recent interval, the latest last.
    transaction_rates: VecDeque<f64>,
}

#[derive(Clone, Debug, Default)]
struct Server {
    name: String,
    /// The latest result, with its time since the view was started.
    last: Option<(Duration, PollResult)>,
    /// The result before `last`, if it was a sample. Rates are computed from the two.
    previous: Option<(Duration, Sample)>,
    /// True if it is no longer a member. The entry stays, because the pollers refer to servers by index.
    removed: bool,
}

/// Table row of one server.
#[derive(Clone, PartialEq, Debug)]
pub struct Row {
    pub server: String,
    pub serves: bool,
    /// False if it is known to be no member.
    is_member: bool,
    /// Role, or the reason for not serving.
    pub state: String,
    /// The latest sample; `None` if the server gave none.
    pub sample: Option<Sample>,
    /// Number of other servers that are known.
    pub others: u64,
    /// Lag behind the leader; `None` if no polled server leads, or one of the two zxids is unknown.
    pub behind: Option<Lag>,
    /// Requests per second since the previous response.
    pub request_rate: Option<f64>,
    /// Replies and events per second.
    pub reply_rate: Option<f64>,
}

impl Row {
    /// Returns the state for display. JSON output has `state` itself.
    pub(crate) fn state_label(&self) -> &str {
        if self.is_member { &self.state } else { "not a member" }
    }
}

/// Lag of a server behind the leader. Servers are polled at slightly different times, so a small lag under load is
/// noise.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lag {
    Transactions(u64),
    /// Number of epochs by which the server's newest transaction is older than the leader's.
    Epochs(u64),
}

/// Totals for the whole ensemble.
#[derive(Clone, PartialEq, Debug)]
pub struct Summary {
    pub servers: usize,
    pub serving: usize,
    /// The leader, or the standalone server.
    pub leader: Option<String>,
    /// True if a polled server follows a leader, but no polled server leads.
    pub has_unlisted_leader: bool,
    pub epoch: Option<u64>,
    /// False if `epoch` is only that of the newest transaction.
    pub is_epoch_current: bool,
    /// Transactions per second.
    pub transaction_rate: Option<f64>,
    /// Requests per second, summed over the servers whose rate is known.
    pub request_rate: f64,
    pub connections: u64,
    /// What is wrong with each server that is serving, in the words of `status`.
    pub warnings: Vec<String>,
}

impl Model {
    /// Returns a model of these servers, without any samples yet.
    pub fn new(servers: &[String]) -> Model {
        let mut model = Model::default();
        model.set_servers(servers);
        model
    }

    /// Sets the servers to show. Returns those that the model has never had, with their indexes.
    pub fn set_servers(&mut self, servers: &[String]) -> Vec<(usize, String)> {
        for server in &mut self.servers {
            if server.removed {
                // A removed server is not polled, so its results would be stale if it is added again.
                (server.last, server.previous) = (None, None);
            }
            server.removed = !servers.contains(&server.name);
        }
        let known = self.servers.len();
        let is_new = |name: &&String| self.servers.iter().all(|server| server.name != **name);
        let new: Vec<String> = servers.iter().filter(is_new).cloned().collect();
        self.servers.extend(new.iter().map(|name| Server { name: name.clone(), ..Server::default() }));
        (known..).zip(new).collect()
    }

    fn current_servers(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(|server| !server.removed)
    }

    /// Stores a poll result; `at` is the time since the view was started.
    pub fn record(&mut self, index: usize, at: Duration, result: PollResult) {
        let Some(server) = self.servers.get_mut(index) else { return };
        server.previous = match server.last.take() {
            Some((at, PollResult::Serving(sample))) => Some((at, *sample)),
            _ => None,
        };
        server.last = Some((at, result));
    }

    /// Ends an interval, and records its transaction rate. An unknown rate is recorded as 0.
    pub fn end_interval(&mut self) {
        let rate = self.summary().transaction_rate.unwrap_or(0.0);
        self.transaction_rates.push_back(rate);
        if self.transaction_rates.len() > HISTORY_LEN {
            self.transaction_rates.pop_front();
        }
    }

    /// Transactions per second of the intervals, the latest last.
    pub fn transaction_rates(&self) -> impl DoubleEndedIterator<Item = f64> + ExactSizeIterator {
        self.transaction_rates.iter().copied()
    }

    /// The rows, in the order in which the servers were given.
    pub fn rows(&self) -> Vec<Row> {
        let leader_zxid = self.leader().and_then(Server::zxid);
        let others = self.current_servers().count().saturating_sub(1) as u64;
        let polled = |server: &Server| Some(Surveyed::named(server.name.clone(), server.last.as_ref()?.1.clone()));
        let all: Vec<Surveyed> = self.current_servers().filter_map(polled).collect();
        let row = |server: &Server| {
            let row = server.row(leader_zxid, others);
            let is_outsider = all.iter().any(|polled| polled.name == server.name && polled.is_outsider(&all, &[]));
            Row { is_member: !is_outsider, ..row }
        };
        self.current_servers().map(row).collect()
    }

    pub fn summary(&self) -> Summary {
        let rows = self.rows();
        let leader = self.leader();
        let reported_epoch = rows.iter().filter_map(|row| row.sample.as_ref()?.epoch).max();
        // As in `status`, non-members count only if no member is listed.
        let has_members = rows.iter().any(|row| row.is_member);
        let counted = || rows.iter().filter(|row| row.is_member || !has_members);
        Summary {
            servers: counted().count(),
            serving: counted().filter(|row| row.serves).count(),
            leader: leader.map(|server| server.name.clone()),
            has_unlisted_leader: leader.is_none()
                && rows.iter().any(|row| matches!(row.state.as_str(), "follower" | "observer")),
            epoch: self.current_servers().filter_map(Server::zxid).max().map(epoch).max(reported_epoch),
            is_epoch_current: reported_epoch.is_some(),
            transaction_rate: leader.and_then(Server::transaction_rate),
            request_rate: rows.iter().filter_map(|row| row.request_rate).sum(),
            connections: rows.iter().filter_map(|row| row.sample.as_ref()?.connections).sum(),
            warnings: rows.iter().filter_map(|row| health::warning(&row.server, row.sample.as_ref()?)).collect(),
        }
    }

    /// Returns the hottest paths of all servers together; `None` if no server is serving.
    pub fn hot(&self) -> Option<HotPaths> {
        let mut serving = self.current_servers().filter_map(|server| Some(&server.sample()?.hot)).peekable();
        serving.peek().is_some().then(|| HotPaths::merge(serving))
    }

    /// Returns the largest top-level znodes, with the requests of all servers together.
    pub fn namespaces(&self) -> Namespaces {
        Namespaces::merge(self.current_servers().filter_map(|server| Some(&server.sample()?.namespaces)))
    }

    /// Returns the busiest client addresses of all servers together.
    pub fn clients(&self) -> Clients {
        Clients::merge(self.current_servers().filter_map(|server| Some(&server.sample()?.clients)))
    }

    /// Returns the leader or standalone server; if several claim to lead, the one with the newest transaction.
    fn leader(&self) -> Option<&Server> {
        let leads = |server: &&Server| matches!(server.role(), Some("leader" | "standalone"));
        self.current_servers().filter(leads).max_by_key(|server| server.zxid())
    }
}

impl Server {
    fn sample(&self) -> Option<&Sample> {
        self.last.as_ref()?.1.sample()
    }

    fn role(&self) -> Option<&str> {
        self.sample()?.role.as_deref()
    }

    fn zxid(&self) -> Option<u64> {
        self.sample()?.zxid
    }

    /// Transactions per second, by zxids of the same epoch.
    fn transaction_rate(&self) -> Option<f64> {
        let previous = self.previous.as_ref()?.1.zxid?;
        let current = self.zxid()?;
        if epoch(previous) == epoch(current) { self.rate(|sample| sample.zxid.map(counter)) } else { None }
    }

    /// Returns the growth of a counter per second; `None` without two samples, or if the counter has shrunk: it was
    /// reset.
    fn rate(&self, counter: impl Fn(&Sample) -> Option<u64>) -> Option<f64> {
        let (Some((now, _)), Some((previous_at, previous))) = (&self.last, &self.previous) else { return None };
        let increase = counter(self.sample()?)?.checked_sub(counter(previous)?)?;
        let seconds = now.saturating_sub(*previous_at).as_secs_f64();
        (seconds > 0.0).then(|| increase as f64 / seconds)
    }

    fn row(&self, leader_zxid: Option<u64>, others: u64) -> Row {
        let sample = self.sample().cloned();
        let state = match &self.last {
            None => "connecting".to_owned(),
            Some((_, PollResult::Unreachable(reason))) => format!("down: {reason}"),
            Some((_, PollResult::Rejected(_, reason))) => format!("rejected: {reason}"),
            Some((_, PollResult::Unavailable(reason))) => reason.summary().to_owned(),
            Some((_, PollResult::Serving(sample))) => sample.role.clone().unwrap_or_else(|| "serving".to_owned()),
        };
        Row {
            others,
            server: self.name.clone(),
            serves: sample.is_some(),
            is_member: true,
            state,
            behind: match self.role() {
                // A standalone server is never behind, even if it was listed together with an ensemble.
                Some("standalone") => Some(Lag::Transactions(0)),
                _ => leader_zxid.zip(self.zxid()).map(|(leader_zxid, applied)| lag(leader_zxid, applied)),
            },
            request_rate: self.rate(|sample| sample.received),
            reply_rate: self.rate(|sample| sample.sent),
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

fn lag(leader_zxid: u64, applied: u64) -> Lag {
    if epoch(applied) < epoch(leader_zxid) {
        Lag::Epochs(epoch(leader_zxid) - epoch(applied))
    } else {
        Lag::Transactions(leader_zxid.saturating_sub(applied))
    }
}

/// Outcome of polling a server.
#[derive(Clone, PartialEq, Debug)]
pub enum PollResult {
    Serving(Box<Sample>),
    /// The server was reached, but gave no sample.
    Unavailable(ProbeError),
    /// The server is running, but the TLS handshake failed; holds the error message.
    Rejected(HandshakeFailure, String),
    /// The server could not be reached or did not respond in time, another server has its address, or the leader
    /// reports it as absent. Holds the reason.
    Unreachable(String),
}

impl PollResult {
    pub fn sample(&self) -> Option<&Sample> {
        if let PollResult::Serving(sample) = self { Some(sample) } else { None }
    }

    pub fn role(&self) -> Option<&str> {
        self.sample()?.role.as_deref()
    }

    /// Returns true if the server is running, but its state is unknown because it does not accept this caller.
    pub fn is_rejected(&self) -> bool {
        use ProbeError::{NotAllowed, Tls, TooManyConnections};
        matches!(self, PollResult::Rejected(..) | PollResult::Unavailable(Tls | NotAllowed | TooManyConnections))
    }

    /// Returns why a running server has no leader; `None` if it does not report that it lacks one.
    pub fn cause(&self) -> Option<Cause<'_>> {
        let PollResult::Unavailable(ProbeError::NotServing(reason)) = self else { return None };
        if let NotServing::NoLeader(cause) = NotServing::parse(reason) { Some(cause) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_protocol::text::MemberIds;

    const SECOND: Duration = Duration::from_secs(1);

    fn serving(role: &str, zxid: u64, received: u64) -> PollResult {
        PollResult::Serving(Box::new(Sample {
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

    #[test]
    fn rows_follow_membership_changes() {
        let names = |servers: &[&str]| servers.iter().map(|name| (*name).to_owned()).collect::<Vec<String>>();
        let mut model = Model::new(&names(&["a", "b"]));
        assert_eq!(model.set_servers(&names(&["a", "c"])), [(2, "c".to_owned())]);
        let current_servers = |model: &Model| model.rows().into_iter().map(|row| row.server).collect::<Vec<String>>();
        assert_eq!(current_servers(&model), ["a", "c"]);
        model.record(2, Duration::from_secs(1), serving("leader", 1, 1));
        assert_eq!(model.summary().leader.as_deref(), Some("c"));
        assert_eq!(model.set_servers(&names(&["a", "b"])), []);
        assert_eq!((current_servers(&model), model.summary().leader), (names(&["a", "b"]), None));
    }

    #[test]
    fn server_that_is_added_again_has_no_stale_sample() {
        let servers = ["a".to_owned()];
        let mut model = Model::new(&servers);
        model.record(0, Duration::from_secs(1), serving("leader", 1, 1));
        model.set_servers(&[]);
        model.set_servers(&servers);
        assert_eq!(model.rows()[0].sample, None);
    }

    #[test]
    fn an_address_that_can_be_no_member_is_not_counted() {
        let counted = |members: &[u8]| {
            let member_ids = Some(MemberIds { server_id: 1, members: members.to_vec(), absent: Vec::new() });
            let leader = Sample { role: Some("leader".into()), member_ids, ..Sample::default() };
            let mut model = Model::new(&["a".to_owned(), "b".to_owned()]);
            model.record(0, Duration::ZERO, PollResult::Serving(Box::new(leader)));
            model.record(1, Duration::ZERO, PollResult::Unreachable("refused".into()));
            (model.summary().servers, model.rows()[1].state_label().to_owned())
        };
        assert_eq!([counted(&[1]), counted(&[1, 2])], [(1, "not a member".into()), (2, "down: refused".into())]);
    }

    #[test]
    fn rates_are_computed_from_two_consecutive_samples() {
        let mut model = model();
        model.record(0, SECOND, serving("leader", 0x1_0000_0010, 100));
        assert_eq!(model.rows()[0].request_rate, None);
        model.record(0, SECOND * 3, serving("leader", 0x1_0000_0030, 300));
        assert_eq!(model.rows()[0].request_rate, Some(100.0));
        assert_eq!(model.summary().transaction_rate, Some(16.0));
        // Statistics that were reset, and a new epoch, give no rate.
        model.record(0, SECOND * 4, serving("leader", 0x2_0000_0001, 5));
        assert_eq!((model.rows()[0].request_rate, model.summary().transaction_rate), (None, None));
        // Nor does the first answer after a failed poll.
        model.record(0, SECOND * 5, PollResult::Unreachable("refused".into()));
        model.record(0, SECOND * 6, serving("leader", 0x2_0000_0002, 50));
        assert_eq!(model.rows()[0].request_rate, None);
    }

    #[test]
    fn lag_is_relative_to_the_leader() {
        let mut model = model();
        model.record(0, SECOND, serving("follower", 0x2_0000_0005, 0));
        assert_eq!(model.rows()[0].behind, None);
        model.record(1, SECOND, serving("leader", 0x2_0000_0007, 0));
        model.record(2, SECOND, serving("follower", 0x1_0000_0ff0, 0));
        let behind: Vec<_> = model.rows().iter().map(|row| row.behind).collect();
        let expected = [Lag::Transactions(2), Lag::Transactions(0), Lag::Epochs(1)];
        assert_eq!(behind, expected.map(Some));
        // A follower that was asked later may be ahead.
        model.record(0, SECOND, serving("follower", 0x2_0000_0009, 0));
        assert_eq!(model.rows()[0].behind, Some(Lag::Transactions(0)));
    }

    #[test]
    fn an_idle_ensemble_shows_its_current_epoch() {
        let headline = |mntr: &str| {
            let srvr = "Zookeeper version: 3.9.5-ringkeeper-0.3.0\nZxid: 0xb00000007\nMode: leader\n".to_owned();
            let responses = crate::sample::Responses { srvr, mntr: mntr.to_owned(), ..Default::default() };
            let mut model = model();
            model.record(0, SECOND, PollResult::Serving(Box::new(Sample::parse(&responses).unwrap())));
            crate::output::headlines(&model.summary())[0].clone()
        };
        assert!(headline("zk_epoch\t13\n").ends_with("epoch 13"));
        assert!(headline("").ends_with("epoch 11 or later"));
    }

    #[test]
    fn deposed_leader_that_still_responds_is_not_shown_as_leader() {
        let mut model = model();
        model.record(0, SECOND, serving("leader", 0x1_0000_0005, 0));
        model.record(1, SECOND, serving("leader", 0x2_0000_0001, 0));
        assert_eq!(model.summary().leader.as_deref(), Some("b:1"));
        assert_eq!(model.summary().epoch, Some(2));
    }

    #[test]
    fn non_serving_servers_show_the_reason() {
        let mut model = model();
        model.record(0, SECOND, PollResult::Unreachable("Connection refused".into()));
        model.record(1, SECOND, PollResult::Unavailable(ProbeError::NotServing(String::new())));
        let states: Vec<_> = model.rows().into_iter().map(|row| row.state).collect();
        assert_eq!(states, ["down: Connection refused", "no leader", "connecting"]);
        let summary = model.summary();
        assert_eq!((summary.serving, summary.servers, summary.leader), (0, 3, None));
    }
}
