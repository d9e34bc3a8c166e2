//! The state of the new servers, and the rounds in which a command lets them decide.

use super::zxid;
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

/// Time for which other servers are awaited once a majority has answered. ZooKeeper may be down meanwhile.
const GRACE: Duration = Duration::from_secs(1);
/// Time for which a command waits for servers that are starting.
const STARTS_WITHIN: Duration = Duration::from_secs(10);
/// Time for which slow servers are hardly awaited after one was late.
const HURRY: Duration = Duration::from_secs(5);

/// A new server that has answered.
pub(super) struct NewServer {
    pub(super) address: Address,
    pub(super) facts: Value,
    /// `None` unless it is or was a copy, and runs this release.
    pub(super) standing: Option<DecisionState>,
}

impl NewServer {
    pub(super) fn new(address: Address, facts: Value) -> NewServer {
        NewServer { address, standing: serde_json::from_value(facts["decision"].clone()).ok(), facts }
    }

    pub(super) fn is(&self, state: &str) -> bool {
        self.facts["state"] == state
    }

    pub(super) fn is_copying(&self) -> bool {
        self.is("copying") || self.is("completing") && self.facts["last_zxid"].is_string()
    }

    pub(super) fn is_serving(&self) -> bool {
        self.facts["serving"] == true
    }

    /// Returns true if its data comes from the takeover with these fences.
    pub(super) fn is_successor(&self, fences: &Fences) -> bool {
        self.facts["ensemble_id"].as_u64().is_some_and(|ensemble| is_successor(ensemble, fences))
    }

    /// Returns true if it gives new sessions the passwords that ZooKeeper expects.
    pub(super) fn derives_passwords(&self) -> bool {
        self.facts["session_passwords"] != "random"
    }

    /// Returns true if it cannot copy the ZooKeeper ensemble because of the ID of one of its servers.
    pub(super) fn has_unusable_source(&self) -> bool {
        self.facts["trouble"].as_str().is_some_and(|why| ErrorPhrase::UnusableServerId.is_in(why))
    }

    pub(super) fn last(&self) -> i64 {
        zxid(&self.facts, "last_zxid")
    }

    /// Returns true if it has a copy that can be completed.
    pub(super) fn has_copy(&self) -> bool {
        let is_sound = self.facts["digests_differ_since"].is_null() && self.facts["cannot_store"] != true;
        self.is_copying() && self.last() > 0 && is_sound
    }
}

#[derive(Default)]
pub(super) struct Survey {
    addresses: Vec<Address>,
    pub(super) servers: Vec<NewServer>,
    /// Errors of the servers that did not answer.
    pub(super) silent: Vec<String>,
    /// Time at which a server last missed the grace period.
    late: Option<Instant>,
    waits_for_all: bool,
    /// True if a server has answered that it is unavailable, as it does while it loads its data.
    is_starting: bool,
}

/// A request: its query and its body.
type Request = (String, Option<Vec<u8>>);

impl Survey {
    pub(super) fn of(servers: Vec<NewServer>) -> Survey {
        Survey { servers, ..Survey::default() }
    }

    /// Asks these admin servers.
    ///
    /// # Errors
    /// The servers do not accept the credentials.
    pub(super) fn take(addresses: Vec<Address>) -> anyhow::Result<Survey> {
        let mut survey = Survey { addresses, ..Survey::default() };
        let begun = Instant::now();
        survey.refresh("check")?;
        while survey.is_starting && !survey.is_majority(|_| true) && begun.elapsed() < STARTS_WITHIN {
            super::pause();
            survey.refresh("check")?;
        }
        Ok(survey)
    }

    /// Asks all servers again, with the query `check` or `probe`.
    pub(super) fn refresh(&mut self, query: &str) -> anyhow::Result<()> {
        let requests = self.addresses.iter().map(|address| (address.clone(), (query.to_owned(), None))).collect();
        let grace = if self.late.is_some_and(|late| late.elapsed() < HURRY) { GRACE / 20 } else { GRACE };
        let answers = post_all(requests, Some(grace).filter(|_| !self.waits_for_all));
        if answers.is_late && grace == GRACE {
            self.late = Some(Instant::now());
        }
        // An empty copy has no ACL that could name the caller.
        if let Some(denial) = answers.denial.filter(|_| answers.servers.len() * 2 <= self.addresses.len()) {
            anyhow::bail!(denial);
        }
        self.is_starting = answers.is_any_unavailable;
        (self.servers, self.silent) = (answers.servers, answers.errors);
        Ok(())
    }

    /// Asks again, and gives slow servers all their time from now on.
    pub(super) fn wait_for_all(&mut self) -> anyhow::Result<()> {
        self.waits_for_all = true;
        self.refresh("check")
    }

    /// Returns an error if a server does not know this release's way to decide.
    pub(super) fn check_release(&self) -> anyhow::Result<()> {
        let Some(old) = self.servers.iter().find(|server| server.facts["ensemble_id"].is_null()) else { return Ok(()) };
        anyhow::bail!("{} runs an older release: upgrade it, or use its program for this", old.address.authority)
    }

    /// Sends a request to each server for which there is one.
    pub(super) fn post(&self, request: impl Fn(&NewServer) -> Option<Request>) -> RoundResponses {
        let requests = self.servers.iter().filter_map(|server| Some((server.address.clone(), request(server)?)));
        post_all(requests.collect(), Some(GRACE).filter(|_| !self.waits_for_all))
    }

    pub(super) fn standings(&self) -> impl Iterator<Item = &DecisionState> {
        self.servers.iter().filter_map(|server| server.standing.as_ref())
    }

    pub(super) fn replies(&self) -> Vec<Reply> {
        self.standings().filter_map(DecisionState::reply).collect()
    }

    /// Returns the number of voters of the new ensemble, as far as it is known.
    pub(super) fn voters(&self) -> usize {
        self.standings().map(|standing| standing.voters.len()).max().unwrap_or(self.addresses.len())
    }

    /// Returns the number of voters with this property.
    pub(super) fn count(&self, has: impl Fn(&NewServer) -> bool) -> usize {
        let replies =
            self.servers.iter().filter(|server| has(server)).filter_map(|server| server.standing.as_ref()?.reply());
        replies.map(|reply| reply.server).collect::<BTreeSet<u8>>().len()
    }

    pub(super) fn is_majority(&self, has: impl Fn(&NewServer) -> bool) -> bool {
        self.count(has) * 2 > self.voters()
    }

    /// Fails if the copies lack different ACLs. Each ZooKeeper server loses its own, and may reuse their numbers later.
    pub(super) fn check_lost_acls(&self) -> anyhow::Result<()> {
        let copies = self.servers.iter().filter(|server| server.has_copy()).filter_map(|copy| copy.standing.as_ref());
        let hashes: BTreeSet<Option<u64>> = copies.map(|standing| standing.record.lost_acls).collect();
        anyhow::ensure!(
            hashes.len() <= 1,
            "the copies differ in the znodes whose ACL is missing, which the server logs name. Check the ACLs of these \
             znodes in ZooKeeper. Then, while ZooKeeper runs, restart all new servers together with empty data directories"
        );
        Ok(())
    }

    pub(super) fn decided(&self) -> Option<&Fences> {
        self.standings().find_map(|standing| standing.record.votes.decided.as_ref())
    }

    /// Returns the servers whose data comes from the takeover. Not all of them know the decision.
    pub(super) fn successors(&self) -> impl Iterator<Item = &NewServer> {
        let decided = self.decided();
        self.servers.iter().filter(move |server| decided.is_some_and(|fences| server.is_successor(fences)))
    }

    /// Adds the servers that the fence has not seen yet to its record. That must be durable before they hear of the fence.
    pub(super) fn record_disks(&self, fence: &mut Fence) {
        let disks = fence.disks.get_or_insert_default();
        self.standings().for_each(|standing| _ = disks.entry(standing.server).or_insert(standing.record.disk));
    }

    /// Tells the decision to the servers that do not know it.
    pub(super) fn announce(&self, fences: &Fences) -> anyhow::Result<()> {
        self.vote(&Vote::Learn(fences.clone()), |standing| standing.record.votes.decided.is_none()).map(drop)
    }

    fn vote(&self, vote: &Vote, is_asked: impl Fn(&DecisionState) -> bool) -> anyhow::Result<Vec<Reply>> {
        let body = serde_json::to_vec(vote)?;
        let answers = self.post(|server| {
            let standing = server.standing.as_ref().filter(|standing| is_asked(standing))?;
            Some((format!("vote={}", standing.record.disk), Some(body.clone())))
        });
        let granted = answers.servers.iter().filter(|server| server.facts["granted"] == true);
        Ok(granted.filter_map(|server| server.standing.as_ref()?.reply()).collect())
    }

    /// Runs one round. `before_proposal` is called before any server can accept it. [`Blocked::NoMajority`] may also mean that another
    /// command was faster.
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

    /// Describes the servers that did not answer, as the end of a sentence.
    pub(super) fn silence(&self) -> String {
        if self.silent.is_empty() { String::new() } else { format!(" ({})", self.silent.join("; ")) }
    }
}

#[derive(Default)]
pub(super) struct RoundResponses {
    /// The servers that have done their request.
    pub(super) servers: Vec<NewServer>,
    pub(super) errors: Vec<String>,
    /// The error of a server that has rejected the credentials.
    denial: Option<String>,
    is_late: bool,
    is_any_unavailable: bool,
}

/// Sends requests at the same time. After a majority has answered, the others have only `grace`.
fn post_all(requests: Vec<(Address, Request)>, grace: Option<Duration>) -> RoundResponses {
    let ((sender, results), count) = (channel(), requests.len());
    let mut awaited: Vec<String> = requests.iter().map(|(to, _)| to.authority.clone()).collect();
    for (to, request) in requests {
        let sender = sender.clone();
        thread::spawn(move || drop(sender.send((post(&to, request), to.authority))));
    }
    drop(sender);
    let mut answers = RoundResponses::default();
    loop {
        let grace = grace.filter(|_| answers.servers.len() * 2 > count);
        let Some((result, name)) = grace.map_or_else(|| results.recv().ok(), |grace| results.recv_timeout(grace).ok())
        else {
            break;
        };
        awaited.retain(|other| *other != name);
        match result {
            Ok(server) => answers.servers.push(server),
            Err((status, error)) => {
                let error = format!("{error:#}");
                if matches!(status, Some(401 | 403)) {
                    answers.denial = Some(error.clone());
                }
                answers.is_any_unavailable |= status == Some(503);
                answers.errors.push(error);
            }
        }
    }
    answers.is_late = !awaited.is_empty();
    answers.errors.extend(awaited.iter().map(|name| format!("{name}: no response in time")));
    answers.servers.sort_by(|one, other| one.address.authority.cmp(&other.address.authority));
    answers
}

/// Sends one request. An error comes with the HTTP status, if the server has responded.
fn post(to: &Address, (query, body): Request) -> Result<NewServer, (Option<u16>, anyhow::Error)> {
    let (command, name) = (format!("takeover?{query}"), || to.authority.clone());
    let answer = match admin_client::request(to, "POST", &command, body.map(Body::bytes), &mut |_| {}) {
        Ok(answer) => answer,
        Err(error) if is_io_error(&error, io::ErrorKind::WouldBlock) => {
            return Err((None, anyhow::anyhow!("{}: no response in time", name())));
        }
        Err(error) => return Err((None, error)),
    };
    let status = answer.status;
    let facts = match answer.or_refusal().and_then(admin_client::HttpResponse::json) {
        // Release 0.1 has accepted the credentials, and takes the request for a receipt.
        Err(_) if status == 411 => super::facts(to),
        facts => facts,
    };
    facts.map(|facts| NewServer::new(to.clone(), facts)).map_err(|error| (Some(status), error.context(name())))
}
