//! The takeover status of all new servers, kept current by polling.

use super::new_server::NewServer;
use super::requests::{Request, RoundResponses, post_all, sleep_with_jitter};
use crate::cli::admin_client::Address;
use ringkeeper_core::takeover::{Fences, Reply};
use ringkeeper_daemon::takeover::decision::DecisionState;
use ringkeeper_daemon::takeover::fence::Fence;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Time to wait for each further response once a majority of the requests has succeeded. It is short, because it can
/// add to the downtime.
const GRACE_PERIOD: Duration = Duration::from_secs(1);
/// Replaces `GRACE_PERIOD` after a timeout, so that one unresponsive server does not delay every poll.
const SHORT_GRACE_PERIOD: Duration = Duration::from_millis(50);
/// Time for which a command waits for servers that are starting.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);
/// After a server has missed the grace period, polls use a much shorter one for this long.
const SHORT_GRACE_WINDOW: Duration = Duration::from_secs(5);

/// The latest takeover status of the new servers.
#[derive(Default)]
pub(super) struct Survey {
    addresses: Vec<Address>,
    pub(super) servers: Vec<NewServer>,
    /// Errors of the servers whose last poll failed or timed out.
    pub(super) errors: Vec<String>,
    /// Time at which a server last missed the full grace period in a poll.
    last_timeout_at: Option<Instant>,
    /// True if the grace period does not apply: see [`Survey::refresh_and_disable_grace_period`].
    waits_for_all: bool,
    /// True if a server has responded that it is unavailable, as it does while it loads its data.
    is_any_starting: bool,
}

impl Survey {
    pub(super) fn from_servers(servers: Vec<NewServer>) -> Survey {
        Survey { servers, ..Survey::default() }
    }

    /// Polls these admin servers, and retries for about `STARTUP_TIMEOUT` while one is starting and no majority
    /// responds. Unreachable servers are only recorded in `errors`.
    ///
    /// # Errors
    /// A server rejects the credentials, and no majority of the requests succeeds.
    pub(super) fn collect(addresses: Vec<Address>) -> anyhow::Result<Survey> {
        let mut survey = Survey { addresses, ..Survey::default() };
        let started_at = Instant::now();
        survey.refresh()?;
        while survey.is_any_starting && !survey.is_majority(|_| true) && started_at.elapsed() < STARTUP_TIMEOUT {
            sleep_with_jitter();
            survey.refresh()?;
        }
        Ok(survey)
    }

    /// Retries for about `STARTUP_TIMEOUT` while no server responds: one that restarts has no open port for a moment.
    pub(super) fn wait_for_any(&mut self) -> anyhow::Result<()> {
        let started_at = Instant::now();
        while self.servers.is_empty() && started_at.elapsed() < STARTUP_TIMEOUT {
            sleep_with_jitter();
            self.refresh()?;
        }
        Ok(())
    }

    /// Polls all servers again.
    pub(super) fn refresh(&mut self) -> anyhow::Result<()> {
        self.poll("check")
    }

    /// As [`Survey::refresh`], but each server also probes which ZooKeeper servers are running.
    pub(super) fn probe_zookeeper(&mut self) -> anyhow::Result<()> {
        self.poll("probe")
    }

    fn poll(&mut self, query: &str) -> anyhow::Result<()> {
        let requests = self
            .addresses
            .iter()
            .map(|address| (address.clone(), Request { query: query.to_owned(), body: None }))
            .collect();
        let grace =
            if self.last_timeout_at.is_some_and(|last_timeout_at| last_timeout_at.elapsed() < SHORT_GRACE_WINDOW) {
                SHORT_GRACE_PERIOD
            } else {
                GRACE_PERIOD
            };
        let responses = post_all(requests, (!self.waits_for_all).then_some(grace));
        // Missing the short period does not extend the window, so a slow server regularly gets the full period again.
        if responses.timed_out && grace == GRACE_PERIOD {
            self.last_timeout_at = Some(Instant::now());
        }
        // A minority may reject valid credentials: a copy that is still empty has no ACL that names the caller.
        if let Some(auth_error) = responses.auth_error
            && responses.servers.len() * 2 <= self.addresses.len()
        {
            anyhow::bail!(auth_error);
        }
        self.is_any_starting = responses.is_any_unavailable;
        self.servers = responses.servers;
        self.errors = responses.errors;
        Ok(())
    }

    /// Polls again. From now on, slow servers get the full response timeout instead of the grace period.
    pub(super) fn refresh_and_disable_grace_period(&mut self) -> anyhow::Result<()> {
        self.waits_for_all = true;
        self.refresh()
    }

    /// Posts to each server for which `request` returns a request.
    pub(super) fn post(&self, request: impl Fn(&NewServer) -> Option<Request>) -> RoundResponses {
        let requests = self.servers.iter().filter_map(|server| Some((server.address.clone(), request(server)?)));
        post_all(requests.collect(), (!self.waits_for_all).then_some(GRACE_PERIOD))
    }

    pub(super) fn decision_states(&self) -> impl Iterator<Item = &DecisionState> {
        self.servers.iter().filter_map(|server| server.decision.as_ref())
    }

    /// Returns the voting state of each voter that responded to the last poll.
    pub(super) fn replies(&self) -> Vec<Reply> {
        self.decision_states().filter_map(DecisionState::reply).collect()
    }

    /// Returns the size of the largest voter set that a server reports; without any, the number of polled addresses.
    pub(super) fn voter_count(&self) -> usize {
        self.decision_states().map(|decision| decision.voters.len()).max().unwrap_or(self.addresses.len())
    }

    /// Returns the number of voters with this property.
    pub(super) fn count_voters(&self, predicate: impl Fn(&NewServer) -> bool) -> usize {
        let replies = self
            .servers
            .iter()
            .filter(|server| predicate(server))
            .filter_map(|server| server.decision.as_ref()?.reply());
        replies.map(|reply| reply.server).collect::<BTreeSet<u8>>().len()
    }

    /// Returns true if more than half of all voters responded to the last poll and have this property.
    pub(super) fn is_majority(&self, predicate: impl Fn(&NewServer) -> bool) -> bool {
        self.count_voters(predicate) * 2 > self.voter_count()
    }

    /// Fails if the servers disagree about which ACLs are missing. They may have replicated different ZooKeeper
    /// servers, each of which can lose other ACLs and later reuse their IDs.
    pub(super) fn check_lost_acls(&self) -> anyhow::Result<()> {
        let copies =
            self.servers.iter().filter(|server| server.has_copy()).filter_map(|server| server.decision.as_ref());
        let hashes: BTreeSet<Option<u64>> = copies.map(|decision| decision.record.lost_acls).collect();
        anyhow::ensure!(
            hashes.len() <= 1,
            "the copies differ in the znodes whose ACL is missing, which the server logs name. Check the ACLs of these \
             znodes in ZooKeeper. Then, while ZooKeeper runs, restart all new servers together with empty data \
             directories"
        );
        Ok(())
    }

    /// Returns the fences with which the takeover was completed, if any server has learned that decision.
    pub(super) fn decided(&self) -> Option<&Fences> {
        self.decision_states().find_map(|decision| decision.record.votes.decided.as_ref())
    }

    /// Returns the servers whose data comes from the takeover. Not all of them know the decision.
    pub(super) fn successors(&self) -> impl Iterator<Item = &NewServer> {
        let decided = self.decided();
        self.servers.iter().filter(move |server| decided.is_some_and(|fences| server.is_successor(fences)))
    }

    /// Records in the fence the data directory ID of each server that it does not list yet. The fence must be durable
    /// before it is sent to those servers.
    pub(super) fn record_disks(&self, fence: &mut Fence) {
        let disks = fence.disks.get_or_insert_default();
        for decision in self.decision_states() {
            disks.entry(decision.server).or_insert(decision.record.disk);
        }
    }

    /// Formats the errors of the last poll as the end of a sentence; empty if there are none.
    pub(super) fn error_suffix(&self) -> String {
        if self.errors.is_empty() { String::new() } else { format!(" ({})", self.errors.join("; ")) }
    }
}
