//! The Paxos-style rounds in which the new servers decide to complete or undo a takeover. This is the proposer.

use super::requests::Request;
use super::survey::Survey;
use ringkeeper_core::takeover::{Ballot, Blocked, Fences, Goal, Proposal, Reply, Round};
use ringkeeper_daemon::takeover::decision::{DecisionState, Vote};

/// The result of [`decide`].
pub(super) enum RoundOutcome {
    Chosen(Proposal),
    Blocked(Blocked),
}

/// Sends the decision to the polled servers that have not learned it. Failed requests are ignored.
pub(super) fn announce(survey: &Survey, fences: &Fences) -> anyhow::Result<()> {
    send_vote(survey, &Vote::Learn(fences.clone()), |decision| decision.record.votes.decided.is_none()).map(drop)
}

/// Sends one message of a round. Returns the replies of the voters that have granted it.
fn send_vote(
    survey: &Survey,
    vote: &Vote,
    is_recipient: impl Fn(&DecisionState) -> bool,
) -> anyhow::Result<Vec<Reply>> {
    let body = serde_json::to_vec(vote)?;
    let responses = survey.post(|server| {
        let decision = server.decision.as_ref().filter(|decision| is_recipient(decision))?;
        Some(Request { query: format!("vote={}", decision.record.disk), body: Some(body.clone()) })
    });
    let granted = responses.servers.iter().filter(|server| server.status["granted"] == true);
    Ok(granted.filter_map(|server| server.decision.as_ref()?.reply()).collect())
}

/// Runs one round. `before_proposal` is called after the prepare phase has succeeded, before any server can accept the
/// proposal. [`Blocked::NoMajority`] may also mean that another command was faster, or that responses were lost
/// although the proposal was chosen.
pub(super) fn decide(
    survey: &Survey,
    goal: Goal,
    before_proposal: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<RoundOutcome> {
    let round = Round { voters: survey.voter_count(), goal };
    let polled_replies = survey.replies();
    // A round that cannot succeed would only disturb those of other commands.
    if let Err(blocked) = round.propose(&polled_replies) {
        return Ok(RoundOutcome::Blocked(blocked));
    }
    let ballot: Ballot = polled_replies.iter().map(|reply| reply.votes.promised).max().unwrap_or(0) + 1;
    let promises = send_vote(survey, &Vote::Prepare(ballot), |_| true)?;
    let proposal = match round.propose(&promises) {
        Ok(proposal) => proposal,
        Err(blocked) => return Ok(RoundOutcome::Blocked(blocked)),
    };
    before_proposal()?;
    let vote = match &proposal {
        Proposal::Complete(fences) => Vote::Complete(ballot, fences.clone()),
        Proposal::Undo(fence) => Vote::Undo(ballot, *fence),
    };
    let acceptances = send_vote(survey, &vote, |_| true)?;
    let is_chosen = round.is_chosen(&proposal, &acceptances);
    Ok(if is_chosen { RoundOutcome::Chosen(proposal) } else { RoundOutcome::Blocked(Blocked::NoMajority) })
}
