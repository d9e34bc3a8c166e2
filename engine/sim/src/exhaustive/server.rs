//! One server of a small world: the consensus code that ships, a disk, and the past that the rules depend on.
//!
//! It settles after each input. Its disk completes requests in order, so a crash loses all that is not complete: had a
//! part of that reached the disk, the same would follow from its completion just before the crash, with the answers
//! lost.

use super::clock::{self, Fingerprint};
use super::rules::{Chain, Event, Rule, Violation};
use crate::check::check_invariants;
use ringkeeper_core::frame::{FrameBatch, FrameBuf, FrameHeader, encode};
use ringkeeper_core::ids::{Epoch, Instant, ServerId, SessionId, Standing, Tag, WallMs, Zxid};
use ringkeeper_core::zab::{
    self, Defects, Epochs, Fingerprints, LinkTraits, LogOutcome, LossOutcome, Message, Output, Quorum, RoleChange,
    SnapshotChunk, StateHead, Zab, ZabConfig,
};
use std::collections::VecDeque;
use std::hash::{Hash as _, Hasher as _};
use std::rc::Rc;
use std::sync::Arc;

/// Number of a transaction that the ensemble never had, or has lost.
pub(super) const FOREIGN: u8 = 8;

/// Input of a server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Input {
    LinkUp(ServerId),
    LinkDown(ServerId),
    /// A message, by its number in the store.
    Message(ServerId, u32),
    /// The oldest save of the epochs that was asked for is durable.
    EpochsSaved,
    /// The oldest write to the log is durable.
    LogWritten,
    /// Every limit passes, in which only these peers are heard; a bit for each.
    TimePasses {
        heard: u8,
    },
    /// It was not running for longer than any limit.
    Paused,
    /// As leader: propose the transaction of this number.
    Propose(u8),
    /// As leader: have a quorum confirm that it leads. `deposed`: a quorum has promised a newer epoch already.
    Confirm {
        deposed: bool,
    },
    /// It stops, and starts again.
    Crash(Loss),
}

/// Loss of a disk when its server starts again, beside writes that were not durable.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Loss {
    Nothing,
    /// The disk was replaced. `bound`: the newest epoch that the server may not go behind, for a quorum had promised it.
    Disk {
        bound: Epoch,
        seed: u8,
    },
    /// The epoch record is damaged: the server starts over.
    EpochRecord {
        bound: Epoch,
    },
    /// The log is damaged behind this many transactions.
    Log {
        kept: u8,
    },
}

/// Output of a server that others notice.
#[derive(Clone, Debug)]
pub(super) enum Effect<M> {
    Send(ServerId, M),
    /// It closes its end of a link.
    Close(ServerId),
    Tell(Event),
    /// It breaks a rule by itself.
    Violate(Rc<Violation>),
}

/// Settings that all servers of a world share.
#[derive(Clone, Default, Debug)]
pub(super) struct Setup {
    pub(super) voters: u8,
    pub(super) defects: Defects,
    /// The only rule that matters.
    pub(super) only: Option<Rule>,
}

impl Setup {
    pub(super) fn minds(&self, rule: Rule) -> bool {
        self.only.is_none_or(|only| only == rule)
    }
}

#[derive(Clone, Hash, Debug)]
pub(super) struct Server {
    id: ServerId,
    zab: Zab,
    now: Instant,
    disk: Disk,
    /// The history that consensus has, durable or not.
    history: Vec<(Zxid, u8)>,
    /// The last transaction that it has applied.
    applied: Zxid,
    /// Peers that its end of a link is open to.
    links: u8,
    seed: u8,
    /// Founds the ensemble with its data.
    founder: bool,
    past: Past,
}

#[derive(Clone, Hash, Default, Debug)]
pub(super) struct Disk {
    pub(super) epochs: Epochs,
    pub(super) log: Vec<Arc<FrameBatch>>,
    /// The end of its snapshot. Consensus cannot read the log through it; the rules can.
    snapshot: Zxid,
    /// It has a copy of the committed transactions that its leader lacks.
    has_saved_lost_writes: bool,
    saving: VecDeque<Epochs>,
    writing: VecDeque<Write>,
}

#[derive(Clone, Hash, Debug)]
enum Write {
    Append(Arc<FrameBatch>),
    CutBack(Zxid),
    /// A snapshot with this history replaces everything.
    Install(Vec<(Zxid, u8)>),
}

/// Earlier actions of the server, also those that its disk has forgotten since.
#[derive(Clone, Copy, Hash, Default, Debug)]
struct Past {
    /// Transactions that it acknowledged, or showed because its own disk had them; without those that a leader had it cut off.
    kept: u8,
    /// The newest epoch that it promised.
    promised: Epoch,
    /// As leader: the first question after a quorum had promised a newer epoch. No quorum may confirm that one.
    vain_question: Option<u64>,
    /// As leader: the last question, and the last one that was answered.
    asked: u64,
    answered: u64,
}

/// Changes of a server that its world has to know.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) links: u8,
    pub(super) kept: u8,
    pub(super) promised: Epoch,
    /// The newest epoch that it has asked its disk to accept.
    pub(super) newest: Epoch,
    /// It has lost nothing that it would not know.
    pub(super) sound: bool,
    pub(super) saving: bool,
    pub(super) writing: bool,
    pub(super) logged: u8,
    /// Epoch that it leads as established leader.
    pub(super) leads: Option<Epoch>,
    pub(super) follows: Option<ServerId>,
    pub(super) unanswered: bool,
    pub(super) is_quarantined: bool,
}

pub(super) fn bit(id: ServerId) -> u8 {
    1 << (id.0 - 1)
}

fn frame(number: u8, prev_zxid: Zxid, zxid: Zxid) -> Arc<FrameBatch> {
    let header = FrameHeader {
        zxid,
        prev_zxid,
        session: SessionId::NONE,
        wall: WallMs(0),
        cxid: number.into(),
        txn_type: 0,
        tag: Tag::NONE,
    };
    let mut bytes = FrameBuf::new();
    encode(&mut bytes, &header, |_| {});
    Arc::new(FrameBatch::new(bytes))
}

fn frames(history: &[(Zxid, u8)]) -> Vec<Arc<FrameBatch>> {
    let previous = core::iter::once(Zxid::ZERO).chain(history.iter().map(|(zxid, _)| *zxid));
    history.iter().zip(previous).map(|((zxid, number), previous)| frame(*number, previous, *zxid)).collect()
}

fn numbers(batches: &[Arc<FrameBatch>]) -> Vec<(Zxid, u8)> {
    batches.iter().flat_map(|batch| batch.frames()).map(|frame| (frame.zxid(), frame.cxid() as u8)).collect()
}

fn start(setup: &Setup, id: ServerId, seed: u8, founder: bool, disk: &Disk) -> Zab {
    let config = ZabConfig {
        id,
        quorum: Quorum::majority((1..=setup.voters).map(ServerId)),
        replicated: false,
        reconfigurable: false,
        uses_observer_master: false,
        timing: clock::timing(),
        last_counter: u32::MAX,
        history_bytes: 1 << 20,
        new_ensemble_id: u64::from(seed) << 8 | u64::from(id.0),
        bootstrap: founder,
        copies: false,
        defects: setup.defects,
    };
    let (applied, tail) = disk.log.split_at(disk.log.partition_point(|batch| batch.last() <= disk.snapshot));
    let (mut zab, mut fingerprints) = (Zab::new(config, disk.epochs, disk.snapshot, tail), Fingerprints::default());
    applied.iter().flat_map(|batch| batch.frames()).for_each(|frame| fingerprints.recovered(&frame));
    zab.set_fingerprints(&fingerprints);
    zab.advance_clock(clock::START);
    zab
}

impl Server {
    pub(super) fn new(setup: &Setup, id: ServerId, disk: Disk, founder: bool) -> Server {
        let (history, applied) = (numbers(&disk.log), disk.snapshot);
        let past = Past { promised: disk.epochs.accepted, kept: Chain::of(&history).members(), ..Past::default() };
        let zab = start(setup, id, 1, founder, &disk);
        Server { id, zab, now: clock::START, disk, history, applied, links: 0, seed: 1, founder, past }
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let mut hasher = Fingerprint::at(self.now);
        self.hash(&mut hasher);
        hasher.finish()
    }

    pub(super) fn facts(&self) -> Facts {
        let role = self.zab.role();
        Facts {
            links: self.links,
            kept: self.past.kept,
            promised: self.past.promised,
            newest: self.disk.saving.back().unwrap_or(&self.disk.epochs).accepted,
            sound: self.disk.epochs.is_member(),
            saving: !self.disk.saving.is_empty(),
            writing: !self.disk.writing.is_empty(),
            logged: self.disk.log.len() as u8,
            leads: if let RoleChange::Leading { epoch } = role { Some(epoch) } else { None },
            follows: if let RoleChange::Following { leader, .. } = role { Some(leader) } else { None },
            unanswered: self.past.asked > self.past.answered,
            is_quarantined: self.zab.quarantine_reason().is_some(),
        }
    }

    /// Takes one input, and settles.
    pub(super) fn take(
        &mut self,
        setup: &Setup,
        input: Input,
        message: Option<Message>,
    ) -> Result<Vec<Effect<Message>>, Violation> {
        let mut effects = Vec::new();
        match input {
            Input::LinkUp(peer) => {
                self.links |= bit(peer);
                self.zab.link_up(peer, LinkTraits::CURRENT);
            }
            Input::LinkDown(peer) => {
                self.links &= !bit(peer);
                self.zab.link_down(peer);
            }
            Input::Message(from, _) => self.zab.message(from, message.expect("a message comes with its number")),
            Input::EpochsSaved => self.epochs_saved(&mut effects),
            Input::LogWritten => self.log_written(&mut effects),
            Input::TimePasses { heard } => {
                clock::PASSES.iter().for_each(|step| self.advance_clock(*step));
                self.hear(heard);
                self.zab.tick();
            }
            Input::Paused => {
                self.advance_clock(clock::PAUSE);
                self.hear(self.links);
                self.zab.tick();
            }
            Input::Propose(number) => self.propose(number, &mut effects),
            Input::Confirm { deposed } => self.confirm(deposed),
            Input::Crash(loss) => self.crash(setup, loss, &mut effects),
        }
        self.zab.settle();
        check_invariants(setup.defects, self.id.0.into(), || self.zab.invariants());
        self.carry_out(&mut effects)?;
        self.remember(&mut effects);
        Ok(effects)
    }

    fn advance_clock(&mut self, step: core::time::Duration) {
        self.now = self.now.plus(step);
        self.zab.advance_clock(self.now);
    }

    fn hear(&mut self, peers: u8) {
        for id in (1..=8).map(ServerId).filter(|id| peers & bit(*id) != 0) {
            self.zab.message(id, Message::Ping);
        }
    }

    fn epochs_saved(&mut self, effects: &mut Vec<Effect<Message>>) {
        let epochs = self.disk.saving.pop_front().expect("a save is under way");
        if epochs.current > self.disk.epochs.current {
            let (epoch, log) = (epochs.current, Chain::of(&numbers(&self.disk.log)));
            effects.push(Effect::Tell(Event::TookOver { epoch, log }));
        }
        self.disk.epochs = epochs;
        self.past.promised = self.past.promised.max(epochs.accepted);
        self.zab.epochs_saved(epochs);
    }

    fn log_written(&mut self, effects: &mut Vec<Effect<Message>>) {
        match self.disk.writing.pop_front().expect("a write is under way") {
            Write::Append(batch) => self.disk.log.push(batch),
            Write::CutBack(to) => self.disk.log.retain(|batch| batch.last() <= to),
            Write::Install(history) => self.install(history, effects),
        }
        // Transactions that are still to be cut off must not count.
        if !self.disk.writing.iter().any(|write| matches!(write, Write::CutBack(_))) {
            self.zab.log_durable(self.disk.last());
        }
    }

    /// Sends the applied state as one chunk, with the zxid and the number of each transaction.
    fn send_snapshot(&mut self, to: ServerId) {
        let applied = self.history.iter().take_while(|(zxid, _)| *zxid <= self.applied);
        let bytes: Arc<[u8]> =
            applied.flat_map(|(zxid, number)| zxid.0.to_le_bytes().into_iter().chain([*number])).collect();
        if self.zab.begin_snapshot_transfer(to, StateHead { zxid: self.applied, ..StateHead::default() }) {
            self.zab.send_snapshot_chunk(to, SnapshotChunk { file_bytes: Some(bytes.len() as u64), bytes, last: true });
        }
    }

    fn install(&mut self, history: Vec<(Zxid, u8)>, effects: &mut Vec<Effect<Message>>) {
        let applied = Chain::of(&self.history[..self.history.partition_point(|(zxid, _)| *zxid <= self.applied)]);
        let off = Chain::of(&self.history).members() & !Chain::of(&history).members();
        if off & applied.members() != 0 && !self.disk.has_saved_lost_writes {
            let why =
                format!("a snapshot with {:?} replaces {applied:?}, of which there is no copy", Chain::of(&history));
            effects.push(violation(Violation::new(Rule::NotCutOff, why)));
        }
        effects.push(Effect::Tell(Event::CutOff { transactions: off }));
        self.past.kept &= !off;
        self.disk.log = frames(&history);
        (self.disk.snapshot, self.applied, self.history) = (self.disk.last(), self.disk.last(), history);
        self.zab.installed();
    }

    fn has_foreign_transaction(&self) -> bool {
        self.history.iter().any(|(_, number)| *number == FOREIGN)
    }

    fn propose(&mut self, number: u8, effects: &mut Vec<Effect<Message>>) {
        let Some(zxid) = self.zab.next_zxid() else { return };
        let previous = self.zab.broadcast().expect("an established leader").proposed();
        self.zab.proposed_next(zxid);
        effects.push(Effect::Tell(Event::Proposed { ensemble: self.disk.epochs.ensemble, zxid }));
        self.zab.propose(frame(number, previous, zxid));
    }

    fn confirm(&mut self, deposed: bool) {
        if let Some(question) = self.zab.confirm() {
            self.past.asked = question;
            if deposed {
                self.past.vain_question.get_or_insert(question);
            }
        }
    }

    fn crash(&mut self, setup: &Setup, loss: Loss, effects: &mut Vec<Effect<Message>>) {
        effects.extend((1..=setup.voters).map(ServerId).filter(|id| self.links & bit(*id) != 0).map(Effect::Close));
        self.links = 0;
        self.disk.saving.clear();
        self.disk.writing.clear();
        let epochs = self.disk.epochs;
        match loss {
            Loss::Nothing => {}
            Loss::Disk { bound, seed } => {
                self.disk = Disk::default();
                self.seed = seed;
                self.past.promised = self.past.promised.min(bound);
            }
            Loss::EpochRecord { bound } => {
                self.disk =
                    Disk { epochs: Epochs { standing: Standing::LostData, ..Epochs::default() }, ..Disk::default() };
                self.past.promised = self.past.promised.min(bound);
            }
            Loss::Log { kept } => {
                self.disk.log.truncate(kept.into());
                // With nothing left the server starts over.
                let current = if kept == 0 { Epoch(0) } else { epochs.current };
                self.disk.epochs = Epochs { current, standing: Standing::LostData, ..epochs };
            }
        }
        self.disk.snapshot = self.disk.snapshot.min(self.disk.last());
        (self.history, self.applied) = (numbers(&self.disk.log), self.disk.snapshot);
        let Past { kept, promised, .. } = self.past;
        self.past = Past { kept, promised, ..Past::default() };
        self.now = clock::START;
        self.zab = start(setup, self.id, self.seed, self.founder, &self.disk);
    }

    fn carry_out(&mut self, effects: &mut Vec<Effect<Message>>) -> Result<(), Violation> {
        let mut outputs = Vec::new();
        loop {
            self.zab.take_output(&mut outputs);
            if outputs.is_empty() {
                return Ok(());
            }
            for output in outputs.drain(..) {
                self.act(output, effects)?;
            }
        }
    }

    fn act(&mut self, output: Output, effects: &mut Vec<Effect<Message>>) -> Result<(), Violation> {
        match output {
            Output::Effect(zab::Effect::Send(_, Message::Ping)) => {}
            Output::Effect(zab::Effect::Send(to, message)) => {
                effects.extend(self.answer_for(&message).map(violation));
                if let Message::Sync { epoch, .. } = message {
                    let history = Chain::of(&self.history);
                    effects.push(Effect::Tell(Event::Begins { epoch, history }));
                }
                effects.push(Effect::Send(to, message));
            }
            Output::Effect(zab::Effect::Unlink(peer)) => {
                self.links &= !bit(peer);
                effects.push(Effect::Close(peer));
                self.zab.link_down(peer);
                self.zab.settle();
            }
            Output::Effect(zab::Effect::SaveEpochs(epochs)) => self.disk.saving.push_back(*epochs),
            Output::Effect(zab::Effect::Append(batch)) => {
                self.history.extend(numbers(core::slice::from_ref(&batch)));
                self.disk.writing.push_back(Write::Append(batch));
            }
            Output::Effect(zab::Effect::Truncate(to)) => self.cut_back(to, effects),
            Output::Committed(through) => self.show(through, effects),
            Output::Role(RoleChange::Leading { epoch }) => {
                let (ensemble, history) = (self.disk.epochs.ensemble, Chain::of(&self.history));
                effects.push(Effect::Tell(Event::Established { ensemble, epoch, leader: self.id, history }));
            }
            Output::Role(_) => {
                let Past { kept, promised, .. } = self.past;
                self.past = Past { kept, promised, ..Past::default() };
            }
            Output::Confirmed(question) => {
                self.past.answered = question.min(self.past.asked);
                if self.past.vain_question.is_some_and(|vain| vain <= question) {
                    let why = format!(
                        "confirmation request {question} succeeded, although a quorum had accepted a newer epoch \
                         before it"
                    );
                    effects.push(violation(Violation::new(Rule::Confirmation, why)));
                }
            }
            Output::Effect(zab::Effect::ReadLog(read)) => {
                self.zab.log_read(&read, LogOutcome::Gone);
                self.zab.settle();
            }
            Output::Effect(zab::Effect::SendSnapshot { to, at_least }) if at_least <= self.applied => {
                self.send_snapshot(to);
                self.zab.settle();
            }
            Output::Effect(zab::Effect::InstallChunk(chunk)) => {
                let transaction = |&[zxid @ .., number]: &[u8; 9]| (Zxid(u64::from_le_bytes(zxid)), number);
                self.disk
                    .writing
                    .push_back(Write::Install(chunk.bytes.as_chunks().0.iter().map(transaction).collect()));
            }
            Output::Effect(zab::Effect::AbortInstall) => {
                self.disk.writing.retain(|write| !matches!(write, Write::Install(_)));
                self.zab.install_failed();
                self.zab.settle();
            }
            Output::Effect(zab::Effect::SaveLostWrites(_)) if self.has_foreign_transaction() => {
                self.disk.has_saved_lost_writes = true;
                self.zab.lost_writes_saved(LossOutcome::Saved);
                self.zab.settle();
            }
            Output::Effect(zab::Effect::Quarantine(_)) if self.has_foreign_transaction() => {}
            Output::Effect(zab::Effect::SaveLostWrites(lost)) => {
                return Err(Violation::new(
                    Rule::Assertion,
                    format!("the leader of server {} has {lost:?}", self.id.0),
                ));
            }
            Output::Effect(zab::Effect::Halt(why) | zab::Effect::Quarantine(why)) => {
                return Err(Violation::new(Rule::Assertion, format!("server {} halts: {why}", self.id.0)));
            }
            // Reports for operators.
            _ => {}
        }
        Ok(())
    }

    fn cut_back(&mut self, to: Zxid, effects: &mut Vec<Effect<Message>>) {
        let off = Chain::of(&self.history).members();
        self.history.retain(|(zxid, _)| *zxid <= to);
        let off = off & !Chain::of(&self.history).members();
        effects.push(Effect::Tell(Event::CutOff { transactions: off }));
        self.past.kept &= !off;
        self.disk.writing.retain(|write| !matches!(write, Write::Append(batch) if batch.last() > to));
        self.disk.writing.push_back(Write::CutBack(to));
    }

    fn show(&mut self, through: Zxid, effects: &mut Vec<Effect<Message>>) {
        self.applied = through;
        let shown = self.history.partition_point(|(zxid, _)| *zxid <= through);
        let shown = Chain::of(&self.history[..shown]);
        self.past.kept |= shown.members() & self.durable();
        effects.push(Effect::Tell(Event::Shown(shown)));
    }

    /// The transactions that would be there after a crash.
    fn durable(&self) -> u8 {
        Chain::of(&numbers(&self.disk.log)).members()
    }

    /// Words of a learner must be true after a crash, too; and of an epoch that it may still serve.
    fn answer_for(&mut self, message: &Message) -> Option<Violation> {
        let (id, disk, promised) = (self.id.0, &self.disk, self.past.promised);
        let (epoch, holds) = match message {
            Message::AckEpoch { epoch, .. } => (*epoch, disk.epochs.accepted >= *epoch),
            Message::AckNewLeader { epoch } => {
                let stands = Chain::of(&self.history).starts_with(Chain::of(&numbers(&disk.log)));
                (*epoch, disk.epochs.current == *epoch && !disk.epochs.has_lost_data() && stands)
            }
            Message::Ack { epoch, through } => (*epoch, disk.last() >= *through),
            Message::Confirmed { epoch, .. } => (*epoch, true),
            _ => return None,
        };
        match message {
            Message::AckEpoch { epoch, .. } => self.past.promised = promised.max(*epoch),
            Message::AckNewLeader { .. } | Message::Ack { .. } => self.past.kept |= self.durable(),
            _ => {}
        }
        if !holds {
            let why = format!("server {id} sends {message:?}, which is not durable on its disk");
            return Some(Violation::new(Rule::DurableFirst, why));
        }
        (epoch < promised).then(|| {
            let why = format!("server {id} sends {message:?} after it had accepted epoch {}", promised.0);
            Violation::new(Rule::PromiseKept, why)
        })
    }

    fn remember(&mut self, effects: &mut Vec<Effect<Message>>) {
        let durable = self.durable();
        if matches!(self.zab.role(), RoleChange::Leading { .. }) {
            // A leader counts its own disk.
            self.past.kept |= durable;
        }
        let (ensemble, lapsed) = (self.disk.epochs.ensemble, self.disk.epochs.has_lost_data());
        let lacks = self.past.kept & !durable;
        if ensemble != 0 && !lapsed && lacks != 0 {
            effects.push(Effect::Tell(Event::VotesWithout { server: self.id, transactions: lacks }));
        }
    }
}

fn violation<M>(violation: Violation) -> Effect<M> {
    Effect::Violate(Rc::new(violation))
}

impl Disk {
    pub(super) fn new(epochs: Epochs, history: &[(Zxid, u8)]) -> Disk {
        Disk { epochs, log: frames(history), ..Disk::default() }
    }

    pub(super) fn with_snapshot(self) -> Disk {
        Disk { snapshot: self.last(), ..self }
    }

    fn last(&self) -> Zxid {
        self.log.last().map_or(Zxid::ZERO, |batch| batch.last())
    }
}
