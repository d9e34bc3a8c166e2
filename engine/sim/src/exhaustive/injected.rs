//! The proof that each rule can fail: injected bugs, and the smallest bounds in which they are found.

use super::{Bounds, Report, Rule, Start, search};
use ringkeeper_core::zab::{Defect, Defects};

/// A mistake, the rule that must find it, and where.
pub struct InjectedBug {
    pub defect: Defect,
    pub rule: Rule,
    pub bounds: Bounds,
}

impl InjectedBug {
    /// Searches until the rule is violated. Needs debug assertions, without which nothing is injected.
    pub fn search(&self) -> Report {
        search(&Bounds { only: Some(self.rule), ..self.bounds.clone() }, Defects::injected(self.defect), |_| {})
    }
}

/// In order of events, with no more than a step or two of everything.
const PROMPT: Bounds = Bounds {
    start: Start::Working,
    servers: 3,
    epochs: 2,
    transactions: 1,
    delays: Some(0),
    states: 20_000_000,
    memory: 4 << 10,
    ..Bounds::FAULT_FREE
};

const NO_WRITES: Bounds = Bounds { transactions: 0, ..PROMPT };

/// At least one mistake for each rule.
pub fn injected_bugs() -> Vec<InjectedBug> {
    let found = |rule: Rule, defect: Defect, bounds: Bounds| InjectedBug { defect, rule, bounds };
    vec![
        found(Rule::OneLeader, Defect::AcceptedEpochNotDurable, Bounds { crashes: 2, cuts: 1, ..NO_WRITES }),
        found(Rule::OneTransaction, Defect::CommitWithoutQuorum, Bounds { transactions: 2, crashes: 1, ..PROMPT }),
        found(Rule::ShownStays, Defect::CommitWithoutQuorum, Bounds { crashes: 1, ..PROMPT }),
        found(Rule::SoundVoters, Defect::VotesAfterDataLoss, Bounds { losses: 1, ..PROMPT }),
        found(Rule::SoundVoters, Defect::RecoveryEndsEarly, Bounds { losses: 1, delays: None, ..PROMPT }),
        found(Rule::PromiseKept, Defect::LostEpochIgnored, Bounds { cuts: 2, losses: 1, ..NO_WRITES }),
        found(Rule::PromiseKept, Defect::RecoveringNotConfirmed, Bounds { cuts: 2, losses: 1, ..NO_WRITES }),
        found(Rule::DurableFirst, Defect::AckBeforeDurable, PROMPT),
        found(Rule::DurableFirst, Defect::AcceptedEpochNotDurable, PROMPT),
        found(Rule::WholeHistory, Defect::NewLeaderBeforeHistory, Bounds { crashes: 1, delays: Some(1), ..PROMPT }),
        found(Rule::NotCutOff, Defect::CommitWithoutQuorum, Bounds { crashes: 1, ..PROMPT }),
        found(Rule::Quorums, Defect::CommitWithoutQuorum, PROMPT),
        found(Rule::Quorums, Defect::CountedBeforeDurable, Bounds { delays: Some(1), ..PROMPT }),
        found(
            Rule::FoundersData,
            Defect::SeedServerIgnored,
            Bounds { start: Start::Founder, timeouts: 1, delays: Some(1), ..NO_WRITES },
        ),
        found(Rule::Confirmation, Defect::OldConfirmationCounts, Bounds { questions: 2, cuts: 2, ..NO_WRITES }),
        found(
            Rule::LeaderInTheEnd,
            Defect::StatusSentOnce,
            Bounds { start: Start::Restarted, recover_every: 1, ..PROMPT },
        ),
        found(
            Rule::Answered,
            Defect::LateLearnersNotAsked,
            Bounds { questions: 1, crashes: 1, cuts: 1, recover_every: 1, ..NO_WRITES },
        ),
        found(Rule::Assertion, Defect::CommitWithoutQuorum, Bounds { crashes: 1, ..PROMPT }),
        found(Rule::UpToDate, Defect::StaleSupport, Bounds { cuts: 2, recover_every: 1, ..NO_WRITES }),
        found(Rule::OneTransaction, Defect::FingerprintsNotCompared, Bounds { start: Start::Diverged, ..PROMPT }),
        found(
            Rule::NotCutOff,
            Defect::SnapshotReplacesCommits,
            Bounds { start: Start::LostWrite, epochs: 3, ..PROMPT },
        ),
        found(Rule::ShownStays, Defect::ClonesNotCompared, Bounds { start: Start::Clones, ..PROMPT }),
    ]
}
