//! Polls the new servers, and runs the Paxos-style rounds in which they decide to complete or undo a takeover.

use super::zxid_field;
use crate::cli::admin_client::{self, Address, Body};
use crate::cli::offline::is_io_error;
use ringkeeper_core::takeover::{Ballot, Blocked, Fences, Goal, Proposal, Reply, Round};
use ringkeeper_core::text::ErrorPhrase;
use ringkeeper_daemon::takeover::fence::Fence;
use ringkeeper_daemon::takeover::record::{DecisionState, Vote, is_successor};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};
use std::{io, thread};

/// Time to wait for the remaining servers once a majority has responded. It is short, because it can add to the
/// downtime.
const GRACE_PERIOD: Duration = Duration::from_secs(1);
/// Time for which a command waits for servers that are starting.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);
/// After a server has missed the grace period, a much shorter one applies for this long.
const SHORT_GRACE_WINDOW: Duration = Duration::from_secs(5);

/// A new server that has responded.
pub(super) struct NewServer {
    pub(super) address: Address,
    pub(super) status: Value,
    /// `None` unless it is or was a copy, and runs this release.
    pub(super) decision: Option<DecisionState>,
}

impl NewServer {
    pub(super) fn new(address: Address, status: Value) -> NewServer {
        NewServer { address, decision: serde_json::from_value(status["decision"].clone()).ok(), status }
    }

    pub(super) fn is_in_state(&self, state: &str) -> bool {
        self.status["state"] == state
    }

    pub(super) fn is_copying(&self) -> bool {
        self.is_in_state("copying") || self.is_in_state("completing") && self.status["last_zxid"].is_string()
    }

    pub(super) fn is_serving(&self) -> bool {
        self.status["serving"] == true
    }

    /// Returns true if its data comes from the takeover with these fences.
    pub(super) fn is_successor(&self, fences: &Fences) -> bool {
        self.status["ensemble_id"].as_u64().is_some_and(|ensemble| is_successor(ensemble, fences))
    }

    /// Returns true if it gives new sessions the passwords that ZooKeeper expects.
    pub(super) fn derives_passwords(&self) -> bool {
        self.status["session_passwords"] != "random"
    }

    /// Returns true if it cannot copy the ZooKeeper ensemble because of the ID of one of its servers.
    pub(super) fn has_unusable_source(&self) -> bool {
        self.status["trouble"].as_str().is_some_and(|why| ErrorPhrase::UnusableServerId.is_in(why))
    }

    pub(super) fn last_zxid(&self) -> i64 {
        zxid_field(&self.status, "last_zxid")
    }

    /// Returns true if it has a copy that can be completed.
    pub(super) fn has_copy(&self) -> bool {
        let is_intact = self.status["digests_differ_since"].is_null() && self.status["cannot_store"] != true;
        self.is_copying() && self.last_zxid() > 0 && is_intact
    }
}

/// The latest takeover status of the new servers.
#[derive(Default)]
pub(super) struct Survey {
    addresses: Vec<Address>,
    pub(super) servers: Vec<NewServer>,
    /// Errors of the servers that did not respond.
    pub(super) errors: Vec<String>,
    /// Time at which a server last missed the grace period.
    last_timeout: Option<Instant>,
    waits_for_all: bool,
    /// True if a server has responded that it is unavailable, as it does while it loads its data.
    is_starting: bool,
}

/// A POST request for the admin command `takeover`.
pub(super) struct Request {
    pub(super) query: String,
    pub(super) body: Option<Vec<u8>>,
}

struct PostError {
    /// `None` if the server did not respond.
    http_status: Option<u16>,
    error: anyhow::Error,
}

impl Survey {
    pub(super) fn from_servers(servers: Vec<NewServer>) -> Survey {
        Survey { servers, ..Survey::default() }
    }

    /// Polls these admin servers.
    ///
    /// # Errors
    /// The servers do not accept the credentials.
    pub(super) fn collect(addresses: Vec<Address>) -> anyhow::Result<Survey> {
        let mut survey = Survey { addresses, ..Survey::default() };
        let started = Instant::now();
        survey.refresh("check")?;
        while survey.is_starting && !survey.is_majority(|_| true) && started.elapsed() < STARTUP_TIMEOUT {
            super::sleep_with_jitter();
            survey.refresh("check")?;
        }
        Ok(survey)
    }

    /// Polls all servers again, with the query `check` or `probe`.
    pub(super) fn refresh(&mut self, query: &str) -> anyhow::Result<()> {
        let requests = self
            .addresses
            .iter()
            .map(|address| (address.clone(), Request { query: query.to_owned(), body: None }))
            .collect();
        let grace = if self.last_timeout.is_some_and(|last_timeout| last_timeout.elapsed() < SHORT_GRACE_WINDOW) {
            GRACE_PERIOD / 20
        } else {
            GRACE_PERIOD
        };
        let responses = post_all(requests, (!self.waits_for_all).then_some(grace));
        if responses.timed_out && grace == GRACE_PERIOD {
            self.last_timeout = Some(Instant::now());
        }
        // A minority may reject valid credentials: a copy that is still empty has no ACL that names the caller.
        if let Some(auth_error) = responses.auth_error
            && responses.servers.len() * 2 <= self.addresses.len()
        {
            anyhow::bail!(auth_error);
        }
        self.is_starting = responses.is_any_unavailable;
        (self.servers, self.errors) = (responses.servers, responses.errors);
        Ok(())
    }

    /// Polls again. From now on, slow servers get the full response timeout instead of the grace period.
    pub(super) fn wait_for_all(&mut self) -> anyhow::Result<()> {
        self.waits_for_all = true;
        self.refresh("check")
    }

    /// Fails if a server's release does not support the decision protocol.
    pub(super) fn check_release(&self) -> anyhow::Result<()> {
        let Some(old) = self.servers.iter().find(|server| server.status["ensemble_id"].is_null()) else {
            return Ok(());
        };
        anyhow::bail!("{} runs an older release: upgrade it, or use its program for this", old.address.authority)
    }

    /// Sends a request to each server for which there is one.
    pub(super) fn post(&self, request: impl Fn(&NewServer) -> Option<Request>) -> RoundResponses {
        let requests = self.servers.iter().filter_map(|server| Some((server.address.clone(), request(server)?)));
        post_all(requests.collect(), (!self.waits_for_all).then_some(GRACE_PERIOD))
    }

    pub(super) fn decision_states(&self) -> impl Iterator<Item = &DecisionState> {
        self.servers.iter().filter_map(|server| server.decision.as_ref())
    }

    pub(super) fn replies(&self) -> Vec<Reply> {
        self.decision_states().filter_map(DecisionState::reply).collect()
    }

    /// Returns the number of voters of the new ensemble, as far as it is known.
    pub(super) fn voters(&self) -> usize {
        self.decision_states().map(|decision| decision.voters.len()).max().unwrap_or(self.addresses.len())
    }

    /// Returns the number of voters with this property.
    pub(super) fn count(&self, predicate: impl Fn(&NewServer) -> bool) -> usize {
        let replies = self
            .servers
            .iter()
            .filter(|server| predicate(server))
            .filter_map(|server| server.decision.as_ref()?.reply());
        replies.map(|reply| reply.server).collect::<BTreeSet<u8>>().len()
    }

    pub(super) fn is_majority(&self, predicate: impl Fn(&NewServer) -> bool) -> bool {
        self.count(predicate) * 2 > self.voters()
    }

    /// Fails if the copies lack different ACLs. Each ZooKeeper server loses its own, and may reuse their numbers later.
    pub(super) fn check_lost_acls(&self) -> anyhow::Result<()> {
        let copies = self.servers.iter().filter(|server| server.has_copy()).filter_map(|copy| copy.decision.as_ref());
        let hashes: BTreeSet<Option<u64>> = copies.map(|decision| decision.record.lost_acls).collect();
        anyhow::ensure!(
            hashes.len() <= 1,
            "the copies differ in the znodes whose ACL is missing, which the server logs name. Check the ACLs of these \
             znodes in ZooKeeper. Then, while ZooKeeper runs, restart all new servers together with empty data directories"
        );
        Ok(())
    }

    pub(super) fn decided(&self) -> Option<&Fences> {
        self.decision_states().find_map(|decision| decision.record.votes.decided.as_ref())
    }

    /// Returns the servers whose data comes from the takeover. Not all of them know the decision.
    pub(super) fn successors(&self) -> impl Iterator<Item = &NewServer> {
        let decided = self.decided();
        self.servers.iter().filter(move |server| decided.is_some_and(|fences| server.is_successor(fences)))
    }

    /// Adds the servers that the fence has not seen yet to its record. That must be durable before they hear of the
    /// fence.
    pub(super) fn record_disks(&self, fence: &mut Fence) {
        let disks = fence.disks.get_or_insert_default();
        self.decision_states().for_each(|decision| _ = disks.entry(decision.server).or_insert(decision.record.disk));
    }

    /// Sends the decision to the servers that have not learned it.
    pub(super) fn announce(&self, fences: &Fences) -> anyhow::Result<()> {
        self.vote(&Vote::Learn(fences.clone()), |decision| decision.record.votes.decided.is_none()).map(drop)
    }

    fn vote(&self, vote: &Vote, is_recipient: impl Fn(&DecisionState) -> bool) -> anyhow::Result<Vec<Reply>> {
        let body = serde_json::to_vec(vote)?;
        let responses = self.post(|server| {
            let decision = server.decision.as_ref().filter(|decision| is_recipient(decision))?;
            Some(Request { query: format!("vote={}", decision.record.disk), body: Some(body.clone()) })
        });
        let granted = responses.servers.iter().filter(|server| server.status["granted"] == true);
        Ok(granted.filter_map(|server| server.decision.as_ref()?.reply()).collect())
    }

    /// Runs one round. `before_proposal` is called before any server can accept it. [`Blocked::NoMajority`] may also
    /// mean that another command was faster.
    pub(super) fn decide(
        &self,
        goal: Goal,
        before_proposal: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<Result<Proposal, Blocked>> {
        let (round, known) = (Round { voters: self.voters(), goal }, self.replies());
        // A round that cannot succeed would only disturb those of other commands.
        if let Err(blocked) = round.propose(&known) {
            return Ok(Err(blocked));
        }
        let ballot: Ballot = known.iter().map(|reply| reply.votes.promised).max().unwrap_or(0) + 1;
        let proposal = match round.propose(&self.vote(&Vote::Prepare(ballot), |_| true)?) {
            Ok(proposal) => proposal,
            blocked => return Ok(blocked),
        };
        before_proposal()?;
        let vote = match &proposal {
            Proposal::Complete(fences) => Vote::Complete(ballot, fences.clone()),
            Proposal::Undo(fence) => Vote::Undo(ballot, *fence),
        };
        let is_chosen = round.is_chosen(&proposal, &self.vote(&vote, |_| true)?);
        Ok(if is_chosen { Ok(proposal) } else { Err(Blocked::NoMajority) })
    }

    /// Describes the servers that did not respond, as the end of a sentence.
    pub(super) fn error_suffix(&self) -> String {
        if self.errors.is_empty() { String::new() } else { format!(" ({})", self.errors.join("; ")) }
    }
}

#[derive(Default)]
pub(super) struct RoundResponses {
    /// The servers whose request succeeded.
    pub(super) servers: Vec<NewServer>,
    pub(super) errors: Vec<String>,
    /// The error of a server that has rejected the credentials.
    auth_error: Option<String>,
    timed_out: bool,
    is_any_unavailable: bool,
}

/// Sends requests at the same time. After a majority has responded, the others have only `grace`.
fn post_all(requests: Vec<(Address, Request)>, grace: Option<Duration>) -> RoundResponses {
    let (sender, results) = channel();
    let count = requests.len();
    let mut pending: Vec<String> = requests.iter().map(|(to, _)| to.authority.clone()).collect();
    for (to, request) in requests {
        let sender = sender.clone();
        thread::spawn(move || drop(sender.send((post(&to, request), to.authority))));
    }
    drop(sender);
    let mut responses = RoundResponses::default();
    loop {
        let received = match grace {
            Some(grace) if responses.servers.len() * 2 > count => results.recv_timeout(grace).ok(),
            _ => results.recv().ok(),
        };
        let Some((result, name)) = received else { break };
        pending.retain(|other| *other != name);
        match result {
            Ok(server) => responses.servers.push(server),
            Err(PostError { http_status, error }) => {
                let error = format!("{error:#}");
                if matches!(http_status, Some(401 | 403)) {
                    responses.auth_error = Some(error.clone());
                }
                responses.is_any_unavailable |= http_status == Some(503);
                responses.errors.push(error);
            }
        }
    }
    responses.timed_out = !pending.is_empty();
    responses.errors.extend(pending.iter().map(|name| format!("{name}: no response in time")));
    responses.servers.sort_by(|one, other| one.address.authority.cmp(&other.address.authority));
    responses
}

fn post(to: &Address, Request { query, body }: Request) -> Result<NewServer, PostError> {
    let (command, name) = (format!("takeover?{query}"), || to.authority.clone());
    let response = match admin_client::request(to, "POST", &command, body.map(Body::bytes), &mut |_| {}) {
        Ok(response) => response,
        Err(error) if is_io_error(&error, io::ErrorKind::WouldBlock) => {
            return Err(PostError { http_status: None, error: anyhow::anyhow!("{}: no response in time", name()) });
        }
        Err(error) => return Err(PostError { http_status: None, error }),
    };
    let http_status = response.status;
    let status = match response.error_for_status().and_then(admin_client::HttpResponse::json) {
        // Release 0.1 has accepted the credentials, and takes the request for a receipt.
        Err(_) if http_status == 411 => super::fetch_status(to),
        status => status,
    };
    status
        .map(|status| NewServer::new(to.clone(), status))
        .map_err(|error| PostError { http_status: Some(http_status), error: error.context(name()) })
}
