//! Rules that must hold in every small world, and the events that they depend on.

use clap::ValueEnum;
use ringkeeper_core::ids::{Epoch, ServerId, Zxid};
use std::fmt;

/// A rule that must hold.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, ValueEnum)]
pub enum Rule {
    OneLeader,
    OneTransaction,
    ShownStays,
    SoundVoters,
    PromiseKept,
    DurableFirst,
    WholeHistory,
    NotCutOff,
    Quorums,
    FoundersData,
    Confirmation,
    LeaderInTheEnd,
    Answered,
    UpToDate,
    Assertion,
}

impl Rule {
    pub fn text(self) -> &'static str {
        match self {
            Rule::OneLeader => "an ensemble has one leader per epoch",
            Rule::OneTransaction => "equal zxids are the same transaction after the same predecessor",
            Rule::ShownStays => "a transaction that was visible to clients is in the history of every later leader",
            Rule::SoundVoters => "no server votes after losing data that it had acknowledged",
            Rule::PromiseKept => "a server that has accepted an epoch takes part in no older one",
            Rule::DurableFirst => "what a server reports is still true after a crash",
            Rule::WholeHistory => {
                "a disk that has joined an epoch has the whole initial history of that epoch's leader"
            }
            Rule::NotCutOff => "no committed transaction is truncated",
            Rule::Quorums => "every decision was made by a quorum",
            Rule::FoundersData => "every leader has the data of the server that bootstrapped the ensemble",
            Rule::Confirmation => "a quorum confirms only a leader that it had not deposed",
            Rule::LeaderInTheEnd => "once faults stop, a stable leader is elected",
            Rule::Answered => "a stable leader's request to confirm its leadership completes",
            Rule::UpToDate => "every server that stays connected to a leader catches up",
            Rule::Assertion => "no assertion in the consensus code fails",
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

/// A rule that does not hold, and why.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub rule: Rule,
    pub what: String,
}

impl Violation {
    pub(super) fn new(rule: Rule, what: impl Into<String>) -> Violation {
        Violation { rule, what: what.into() }
    }
}

/// The numbers of at most eight transactions, in order; a byte each.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) struct Chain(u64);

impl Chain {
    pub(super) fn of(history: &[(Zxid, u8)]) -> Chain {
        assert!(history.len() <= 8, "a small world has at most eight transactions");
        Chain(history.iter().rev().fold(0, |chain, (_, number)| chain << 8 | u64::from(*number)))
    }

    fn len(self) -> u32 {
        (64 - self.0.leading_zeros()).div_ceil(8)
    }

    fn numbers(self) -> impl Iterator<Item = u8> {
        self.0.to_le_bytes().into_iter().take_while(|number| *number != 0)
    }

    /// A bit for each.
    pub(super) fn members(self) -> u8 {
        self.numbers().fold(0, |members, number| members | 1 << (number - 1))
    }

    pub(super) fn starts_with(self, other: Chain) -> bool {
        let len = other.len();
        len == 0 || (self.0 ^ other.0) << (64 - 8 * len) == 0
    }
}

impl fmt::Debug for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.numbers()).finish()
    }
}

/// Earlier actions of a server that a rule depends on.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Proposed {
        ensemble: u64,
        zxid: Zxid,
    },
    /// A quorum has promised the epoch; the leader begins to bring this history to it.
    Begins {
        epoch: Epoch,
        history: Chain,
    },
    /// The server's disk says that it has the history of this epoch, and has this log.
    TookOver {
        epoch: Epoch,
        log: Chain,
    },
    Established {
        ensemble: u64,
        epoch: Epoch,
        leader: ServerId,
        history: Chain,
    },
    Shown(Chain),
    CutOff {
        transactions: u8,
    },
    VotesWithout {
        server: ServerId,
        transactions: u8,
    },
}

/// Events of a world that rules depend on.
#[derive(Clone, PartialEq, Eq, Hash, Default, Debug)]
pub(super) struct Record {
    /// Each transaction that was proposed; its number is its place, from 1.
    pub(super) proposed: Vec<(u64, Zxid)>,
    /// History that the founder had before.
    founded_with: u8,
    /// The longest chain that a server has shown.
    shown: Chain,
    leaders: Vec<(u64, Epoch, ServerId)>,
    /// History with which each epoch began.
    begun: Vec<(Epoch, Chain)>,
    /// Transactions that the newest of these does not have: old acknowledgements of them bind no server.
    superseded: u8,
}

/// Known acknowledgements and promises of the voters.
pub(super) struct Voters {
    /// `Facts::kept` of each voter.
    pub(super) kept: Vec<u8>,
    pub(super) promised: Vec<Epoch>,
    /// The only rule that matters.
    pub(super) only: Option<Rule>,
}

impl Voters {
    fn forbid(&self, is: bool, rule: Rule, what: impl FnOnce() -> String) -> Result<(), Violation> {
        let matters = is && self.only.is_none_or(|only| only == rule);
        if matters { Err(Violation::new(rule, what())) } else { Ok(()) }
    }

    fn majority(&self, holds: impl Fn(usize) -> bool) -> bool {
        (0..self.kept.len()).filter(|at| holds(*at)).count() * 2 > self.kept.len()
    }
}

impl Record {
    /// Returns the record of an ensemble that begins with this history, which clients have seen.
    pub(super) fn beginning_with(ensemble: u64, history: &[(Zxid, u8)]) -> Record {
        let (proposed, shown) = (history.iter().map(|(zxid, _)| (ensemble, *zxid)).collect(), Chain::of(history));
        Record { proposed, shown, ..Record::default() }
    }

    /// The same for the history of a formerly standalone server.
    pub(super) fn founded(ensemble: u64, history: &[(Zxid, u8)]) -> Record {
        Record { founded_with: Chain::of(history).members(), ..Record::beginning_with(ensemble, history) }
    }

    pub(super) fn note(&mut self, event: Event, voters: &Voters) -> Result<(), Violation> {
        match event {
            Event::Proposed { ensemble, zxid } => self.propose(ensemble, zxid, voters),
            Event::Begins { epoch, history } => {
                self.begin(epoch, history);
                Ok(())
            }
            Event::TookOver { epoch, log } => self.take_over(epoch, log, voters),
            Event::Established { ensemble, epoch, leader, history } => {
                self.establish((ensemble, epoch, leader), history, voters)
            }
            Event::Shown(chain) => self.show(chain, voters),
            Event::CutOff { transactions } => {
                let lost = transactions & self.shown.members();
                voters.forbid(lost != 0, Rule::NotCutOff, || {
                    format!("{} was visible to clients, and is truncated", list(lost))
                })
            }
            Event::VotesWithout { server, transactions } => {
                let lacks = transactions & !self.superseded;
                let what = || format!("server {} may vote, and lacks {}, which it had", server.0, list(lacks));
                voters.forbid(lacks != 0, Rule::SoundVoters, what)
            }
        }
    }

    fn propose(&mut self, ensemble: u64, zxid: Zxid, voters: &Voters) -> Result<(), Violation> {
        let twice = self.proposed.contains(&(ensemble, zxid));
        self.proposed.push((ensemble, zxid));
        voters.forbid(twice, Rule::OneTransaction, || format!("{zxid} is proposed twice"))
    }

    fn begin(&mut self, epoch: Epoch, history: Chain) {
        if self.begun.iter().any(|(begun, _)| *begun == epoch) {
            return;
        }
        if self.begun.iter().all(|(begun, _)| *begun < epoch) {
            let proposed = ((1_u16 << self.proposed.len()) - 1) as u8;
            self.superseded = proposed & !history.members();
        }
        self.begun.push((epoch, history));
        self.begun.sort_by_key(|(epoch, _)| *epoch);
    }

    fn take_over(&self, epoch: Epoch, log: Chain, voters: &Voters) -> Result<(), Violation> {
        let begun = self.begun.iter().find(|(begun, _)| *begun == epoch).map_or(Chain::default(), |(_, chain)| *chain);
        let what = || format!("a disk is in epoch {}, which began with {begun:?}, but has {log:?}", epoch.0);
        voters.forbid(!log.starts_with(begun), Rule::WholeHistory, what)
    }

    fn establish(&mut self, leader: (u64, Epoch, ServerId), history: Chain, voters: &Voters) -> Result<(), Violation> {
        let (ensemble, epoch, id) = leader;
        let other = self.leaders.iter().find(|other| (other.0, other.1) == (ensemble, epoch));
        voters.forbid(other.is_some_and(|other| other.2 != id), Rule::OneLeader, || {
            format!("epoch {} has two leaders", epoch.0)
        })?;
        if !self.leaders.contains(&leader) {
            self.leaders.push(leader);
            self.leaders.sort_unstable();
        }
        let lost = self.founded_with & !history.members();
        voters.forbid(lost != 0, Rule::FoundersData, || format!("server {} leads without {}", id.0, list(lost)))?;
        let lacks = !history.starts_with(self.shown);
        let what = || {
            format!("server {} leads epoch {} with {history:?}; visible to clients was {:?}", id.0, epoch.0, self.shown)
        };
        voters.forbid(lacks, Rule::ShownStays, what)?;
        let promised = voters.majority(|at| voters.promised[at] >= epoch);
        voters.forbid(!promised, Rule::Quorums, || format!("server {} leads epoch {} without a quorum", id.0, epoch.0))
    }

    fn show(&mut self, chain: Chain, voters: &Voters) -> Result<(), Violation> {
        let agrees = chain.starts_with(self.shown) || self.shown.starts_with(chain);
        voters.forbid(!agrees, Rule::OneTransaction, || {
            format!("one server exposes {chain:?}, another {:?}", self.shown)
        })?;
        let new = chain.members() & !self.shown.members();
        if new != 0 {
            let quorum = voters.majority(|at| voters.kept[at] & new == new);
            voters.forbid(!quorum, Rule::Quorums, || {
                format!("{} is visible to clients, but no quorum has it", list(new))
            })?;
            self.shown = chain;
        }
        Ok(())
    }
}

fn list(transactions: u8) -> String {
    let numbers = (0..8).filter(|at| transactions & 1 << at != 0).map(|at| (at + 1).to_string());
    format!("transaction {}", numbers.collect::<Vec<_>>().join(" and "))
}
