//! A small world: servers, the messages between them, and the actions that may come next.

use super::rules::{Event, Record, Violation, Voters};
use super::server::{Disk, Effect, FOREIGN, Input, Loss, Server, Setup, bit};
use super::store::Store;
use super::{Bounds, Start};
use ringkeeper_core::ids::{Epoch, ServerId, Standing, Zxid};
use ringkeeper_core::voters::{VoterSet, VoterSets};
use ringkeeper_core::zab::{Epochs, Message, RoleStatus};
use std::rc::Rc;

/// Servers that a world can have.
pub(super) const MOST: usize = 5;

/// Numbers of things in the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct World {
    pub(super) servers: [u32; MOST],
    /// Messages on their way: from, to.
    pub(super) lines: [[u32; MOST]; MOST],
    pub(super) record: u32,
    pub(super) spent: Spent,
    /// Disks and lines that are held up, if only those are late: see [`Bounds::delays`].
    held: u64,
}

/// Number of events of each kind that bounds limit.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Spent {
    pub(super) crashes: u8,
    pub(super) cuts: u8,
    pub(super) losses: u8,
    pub(super) timeouts: u8,
    pub(super) questions: u8,
    delays: u8,
}

impl Spent {
    fn pack(self) -> u32 {
        let Spent { crashes, cuts, losses, timeouts, questions, delays } = self;
        let all = [crashes, cuts, losses, timeouts, questions, delays];
        all.iter().fold(0, |packed, spent| packed << 5 | u32::from(*spent))
    }

    fn unpack(packed: u32) -> Spent {
        let at = |place: u32| (packed >> (5 * place)) as u8 & 31;
        Spent { crashes: at(5), cuts: at(4), losses: at(3), timeouts: at(2), questions: at(1), delays: at(0) }
    }
}

/// One thing that may happen next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Deliver {
        from: ServerId,
        to: ServerId,
    },
    SaveEpochs(ServerId),
    WriteLog(ServerId),
    Propose(ServerId),
    Confirm(ServerId),
    /// A server notices that a link is gone, whether it is or not; messages on their way to it are lost.
    Unlink {
        at: ServerId,
        peer: ServerId,
    },
    Link(ServerId, ServerId),
    /// Timeouts pass at a server, which hears only these peers meanwhile.
    TimePasses {
        at: ServerId,
        heard: u8,
    },
    Pause(ServerId),
    Crash(ServerId, Loss),
    /// The disk, or the line, that this action would come from is held up.
    Hold(Source),
    Release(Source),
}

/// Source of events that happen by themselves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Source {
    Epochs(ServerId),
    Log(ServerId),
    /// Messages to the second server from the first one, the end of the link included.
    Line(ServerId, ServerId),
}

impl Source {
    fn bit(self) -> u64 {
        1 << match self {
            Source::Epochs(id) => at(id),
            Source::Log(id) => MOST + at(id),
            Source::Line(from, to) => (2 + at(from)) * MOST + at(to),
        }
    }
}

fn at(id: ServerId) -> usize {
    id.0 as usize - 1
}

impl World {
    pub(super) fn begin(store: &mut Store, start: Start) -> Result<World, Rc<Violation>> {
        let setup = store.setup.clone();
        let epochs = |epoch: u32, shared: bool| Epochs {
            accepted: Epoch(epoch),
            current: Epoch(epoch),
            ensemble: 7,
            standing: Standing::Member,
            shared,
            // A formerly standalone server knows of no voter set.
            voter_sets: if shared {
                VoterSets::only(voters(&setup).collect::<VoterSet>())
            } else {
                VoterSets::default()
            },
        };
        let txn = |epoch, counter, number| (Zxid::new(Epoch(epoch), counter), number);
        let first = txn(1, 1, 1);
        let record = match start {
            Start::Founder => Record::founded(7, &[first]),
            Start::Diverged => Record::beginning_with(7, &[first]),
            Start::LostWrite => Record::beginning_with(7, &[first, txn(2, 1, 2)]),
            Start::Clones => Record::beginning_with(7, &[first, txn(1, 2, 2)]),
            Start::Blank | Start::Restarted | Start::Working => Record::default(),
        };
        let mut servers = [0; MOST];
        for id in voters(&setup) {
            let disk = match (start, id.0) {
                (Start::Founder, 1) => Disk::new(epochs(1, false), &[first]),
                (Start::Blank | Start::Founder, _) => Disk::default(),
                (Start::Restarted | Start::Working, _) => Disk::new(epochs(1, true), &[]),
                (Start::Diverged, 1) => Disk::new(epochs(1, true), &[txn(1, 1, FOREIGN)]),
                (Start::Diverged, _) => Disk::new(epochs(1, true), &[first]),
                (Start::LostWrite, 1) => Disk::new(epochs(1, true), &[first, txn(1, 2, FOREIGN)]).with_snapshot(),
                (Start::LostWrite, _) => Disk::new(epochs(2, true), &[first, txn(2, 1, 2)]).with_snapshot(),
                (Start::Clones, 1) => Disk::new(epochs(1, false), &[first, txn(1, 2, 2)]),
                // Each start of a clone has raised its epoch.
                (Start::Clones, _) => Disk::new(epochs(2, false), &[first]),
            };
            servers[at(id)] = store.add_server(Server::new(&setup, id, disk, start == Start::Founder && id.0 == 1));
        }
        let record = store.add_record(record);
        let mut world = World { servers, lines: [[0; MOST]; MOST], record, spent: Spent::default(), held: 0 };
        if start != Start::Founder {
            for a in voters(&setup) {
                for b in voters(&setup).filter(|b| a < *b) {
                    world = world.after(store, Action::Link(a, b))?;
                }
            }
        }
        if start == Start::Working { super::fault_free::settle(store, world, &mut None) } else { Ok(world) }
    }

    /// The words that a world is made of, without those of servers that it has not.
    pub(super) fn pack(&self, voters: usize, into: &mut Vec<u32>) {
        into.extend(&self.servers[..voters]);
        for line in &self.lines[..voters] {
            into.extend(&line[..voters]);
        }
        into.extend([self.record, self.spent.pack(), self.held as u32, (self.held >> 32) as u32]);
    }

    pub(super) fn packed_len(voters: usize) -> usize {
        voters + voters * voters + 4
    }

    pub(super) fn unpack(voters: usize, words: &[u32]) -> World {
        let (servers_of, rest) = words.split_at(voters);
        let mut servers = [0; MOST];
        servers[..voters].copy_from_slice(servers_of);
        let mut lines = [[0; MOST]; MOST];
        for (line, words) in lines.iter_mut().zip(rest.chunks(voters)).take(voters) {
            line[..voters].copy_from_slice(words);
        }
        let end = &rest[voters * voters..];
        let held = u64::from(end[2]) | u64::from(end[3]) << 32;
        World { servers, lines, record: end[0], spent: Spent::unpack(end[1]), held }
    }

    fn is_open(&self, store: &Store, own: ServerId, peer: ServerId) -> bool {
        store.facts(self.servers[at(own)]).links & bit(peer) != 0
    }

    /// Everything that may happen next, in an order that depends on the world alone.
    pub(super) fn actions(&self, store: &Store, bounds: &Bounds, into: &mut Vec<Action>) {
        into.clear();
        let setup = &store.setup;
        for id in voters(setup) {
            let facts = store.facts(self.servers[at(id)]);
            if facts.saving {
                into.push(Action::SaveEpochs(id));
            }
            if facts.writing {
                into.push(Action::WriteLog(id));
            }
            for peer in voters(setup).filter(|peer| *peer != id) {
                self.link_actions(store, bounds, id, peer, into);
            }
            if facts.leads.is_some() {
                let proposed = store.record(self.record).proposed.len();
                if proposed < usize::from(bounds.transactions) {
                    into.push(Action::Propose(id));
                }
                if self.spent.questions < bounds.questions {
                    into.push(Action::Confirm(id));
                }
            }
            self.faults(store, bounds, id, into);
        }
        if let Some(most) = bounds.delays {
            self.in_order(store, most, into);
        }
    }

    /// Keeps only the first action of disks and lines, and the actions that hold one up or let it go on. Disks come
    /// first.
    fn in_order(&self, store: &Store, most: u8, into: &mut Vec<Action>) {
        let mut first: Option<(Source, Action)> = None;
        let mut held = Vec::new();
        into.retain(|action| {
            let Some(source) = self.source(store, *action) else { return true };
            if self.held & source.bit() != 0 {
                held.push(Action::Release(source));
            } else if first.is_none_or(|(first, _)| source.bit() < first.bit()) {
                first = Some((source, *action));
            }
            false
        });
        into.append(&mut held);
        if let Some((source, action)) = first {
            into.push(action);
            if self.spent.delays < most {
                into.push(Action::Hold(source));
            }
        }
    }

    /// Returns the source of an action that happens by itself.
    fn source(&self, store: &Store, action: Action) -> Option<Source> {
        match action {
            Action::SaveEpochs(id) => Some(Source::Epochs(id)),
            Action::WriteLog(id) => Some(Source::Log(id)),
            Action::Deliver { from, to } => Some(Source::Line(from, to)),
            Action::Unlink { at: id, peer } => {
                let ends = !self.is_open(store, peer, id) && self.lines[at(peer)][at(id)] == 0;
                ends.then_some(Source::Line(peer, id))
            }
            _ => None,
        }
    }

    fn link_actions(&self, store: &Store, bounds: &Bounds, id: ServerId, peer: ServerId, into: &mut Vec<Action>) {
        let (open, peers) = (self.is_open(store, id, peer), self.is_open(store, peer, id));
        if self.lines[at(peer)][at(id)] != 0 {
            into.push(Action::Deliver { from: peer, to: id });
        }
        if open && (!peers || self.spent.cuts < bounds.cuts) {
            into.push(Action::Unlink { at: id, peer });
        }
        if !open && !peers && id < peer {
            into.push(Action::Link(id, peer));
        }
    }

    fn faults(&self, store: &Store, bounds: &Bounds, id: ServerId, into: &mut Vec<Action>) {
        let facts = store.facts(self.servers[at(id)]);
        if self.spent.timeouts < bounds.timeouts {
            // Every set of the peers that it has links to.
            let mut heard = facts.links;
            loop {
                into.push(Action::TimePasses { at: id, heard });
                if heard == 0 {
                    break;
                }
                heard = (heard - 1) & facts.links;
            }
            if facts.leads.is_some() {
                into.push(Action::Pause(id));
            }
        }
        if self.spent.crashes < bounds.crashes {
            into.push(Action::Crash(id, Loss::Nothing));
        }
        let sound = |other: &ServerId| *other != id && store.facts(self.servers[at(*other)]).sound;
        let rest = voters(&store.setup).filter(sound).count() * 2 > usize::from(store.setup.voters);
        if self.spent.losses < bounds.losses && facts.sound && rest {
            let bound = self.promised_by_quorum(store);
            let seed = self.spent.losses + 2;
            into.push(Action::Crash(id, Loss::Disk { bound, seed }));
            into.push(Action::Crash(id, Loss::EpochRecord { bound }));
            into.extend((0..facts.logged).map(|kept| Action::Crash(id, Loss::Log { kept })));
        }
    }

    /// The newest epoch that no quorum can serve an older one of: a majority has promised it, or a newer one.
    fn promised_by_quorum(&self, store: &Store) -> Epoch {
        let mut promised: Vec<Epoch> =
            voters(&store.setup).map(|id| store.facts(self.servers[at(id)]).promised).collect();
        promised.sort_unstable();
        promised[promised.len() / 2]
    }

    /// Returns true within these bounds: the search goes on from there.
    pub(super) fn is_within(&self, store: &Store, bounds: &Bounds) -> bool {
        let newest = |id: ServerId| store.facts(self.servers[at(id)]).newest;
        voters(&store.setup).all(|id| newest(id).0 <= u32::from(bounds.epochs) + 1)
    }

    pub(super) fn after(mut self, store: &mut Store, action: Action) -> Result<World, Rc<Violation>> {
        match action {
            Action::Deliver { from, to } => {
                let line = &mut self.lines[at(from)][at(to)];
                let (message, rest) = store.first(*line).expect("a message is on its way");
                *line = rest;
                self.give(store, to, Input::Message(from, message))?;
            }
            Action::SaveEpochs(id) => self.give(store, id, Input::EpochsSaved)?,
            Action::WriteLog(id) => self.give(store, id, Input::LogWritten)?,
            Action::Propose(id) => {
                let number = store.record(self.record).proposed.len() as u8 + 1;
                self.give(store, id, Input::Propose(number))?;
            }
            Action::Confirm(id) => {
                self.spent.questions += 1;
                let leads = store.facts(self.servers[at(id)]).leads;
                let deposed = leads.is_some_and(|epoch| self.promised_by_quorum(store) > epoch);
                self.give(store, id, Input::Confirm { deposed })?;
            }
            Action::Unlink { at: id, peer } => {
                self.spent.cuts += u8::from(self.is_open(store, peer, id));
                self.lines[at(peer)][at(id)] = 0;
                self.give(store, id, Input::LinkDown(peer))?;
            }
            Action::Link(a, b) => {
                // Both ends are up before either sends.
                let (to_a, to_b) = (
                    store.step(self.servers[at(a)], Input::LinkUp(b))?,
                    store.step(self.servers[at(b)], Input::LinkUp(a))?,
                );
                (self.servers[at(a)], self.servers[at(b)]) = (to_a.server, to_b.server);
                self.carry_out(store, a, &to_a.effects)?;
                self.carry_out(store, b, &to_b.effects)?;
            }
            Action::TimePasses { at: id, heard } => {
                self.spent.timeouts += 1;
                self.give(store, id, Input::TimePasses { heard })?;
            }
            Action::Pause(id) => {
                self.spent.timeouts += 1;
                self.give(store, id, Input::Paused)?;
            }
            Action::Crash(id, loss) => {
                if loss == Loss::Nothing {
                    self.spent.crashes += 1;
                } else {
                    self.spent.losses += 1;
                }
                self.give(store, id, Input::Crash(loss))?;
            }
            Action::Hold(source) => {
                self.spent.delays += 1;
                self.held |= source.bit();
            }
            Action::Release(source) => self.held &= !source.bit(),
        }
        Ok(self)
    }

    fn give(&mut self, store: &mut Store, id: ServerId, input: Input) -> Result<(), Rc<Violation>> {
        let step = store.step(self.servers[at(id)], input)?;
        self.servers[at(id)] = step.server;
        self.carry_out(store, id, &step.effects)
    }

    fn carry_out(&mut self, store: &mut Store, id: ServerId, effects: &[Effect<u32>]) -> Result<(), Rc<Violation>> {
        for effect in effects {
            match effect {
                Effect::Send(to, message) if self.is_open(store, *to, id) => {
                    let line = &mut self.lines[at(id)][at(*to)];
                    *line = store.append(*line, *message);
                }
                Effect::Send(..) => {}
                Effect::Close(peer) => self.lines[at(*peer)][at(id)] = 0,
                Effect::Tell(event) => self.note(store, *event)?,
                Effect::Violate(violation) if store.setup.minds(violation.rule) => return Err(Rc::clone(violation)),
                Effect::Violate(_) => {}
            }
        }
        Ok(())
    }

    fn note(&mut self, store: &mut Store, event: Event) -> Result<(), Rc<Violation>> {
        let facts = voters(&store.setup).map(|id| store.facts(self.servers[at(id)]));
        let (kept, promised) = facts.map(|facts| (facts.kept, facts.promised)).unzip();
        let mut record = store.record(self.record).clone();
        record.note(event, &Voters { kept, promised, only: store.setup.only }).map_err(Rc::new)?;
        self.record = store.add_record(record);
        Ok(())
    }
}

pub(super) fn voters(setup: &Setup) -> impl Iterator<Item = ServerId> + use<> {
    (1..=setup.voters).map(ServerId)
}

// For people.

impl World {
    /// Describes an action in words.
    pub(super) fn describe(&self, store: &Store, action: Action) -> String {
        match action {
            Action::Deliver { from, to } => {
                let message = store.first(self.lines[at(from)][at(to)]).map(|(message, _)| store.message(message));
                format!("{} receives from {}: {}", to.0, from.0, message.map(in_words).unwrap_or_default())
            }
            Action::SaveEpochs(id) => format!("{}: its epochs are durable", id.0),
            Action::WriteLog(id) => format!("{}: the next write to its log is durable", id.0),
            Action::Propose(id) => format!("{} proposes a transaction", id.0),
            Action::Confirm(id) => format!("{} requests confirmation of its leadership", id.0),
            Action::Unlink { at, peer } => format!("{} loses its link to {}", at.0, peer.0),
            Action::Link(a, b) => format!("{} and {} are linked", a.0, b.0),
            Action::TimePasses { at, heard: 0 } => format!("{}: timeouts expire, with heartbeats from no server", at.0),
            Action::TimePasses { at, heard } => {
                let heard: Vec<String> =
                    voters(&store.setup).filter(|id| heard & bit(*id) != 0).map(|id| id.0.to_string()).collect();
                format!("{}: timeouts expire, with heartbeats only from {}", at.0, heard.join(" and "))
            }
            Action::Hold(source) => format!("{}: delayed", source.in_words()),
            Action::Release(source) => format!("{}: resumes", source.in_words()),
            Action::Pause(id) => format!("{} is paused for longer than any timeout", id.0),
            Action::Crash(id, loss) => {
                let lost = match loss {
                    Loss::Nothing => String::new(),
                    Loss::Disk { .. } => " with an empty disk".to_owned(),
                    Loss::EpochRecord { .. } => " and discards its data: its epoch record is corrupt".to_owned(),
                    Loss::Log { kept } => format!(" with {kept} of its transactions: its log is corrupt"),
                };
                format!("{} crashes and restarts{lost}", id.0)
            }
        }
    }
}

impl Source {
    fn in_words(self) -> String {
        match self {
            Source::Epochs(id) => format!("the epoch record of {}", id.0),
            Source::Log(id) => format!("the log of {}", id.0),
            Source::Line(from, to) => format!("messages to {} from {}", to.0, from.0),
        }
    }
}

fn in_words(message: &Message) -> String {
    match message {
        Message::Status(status) => {
            let role = match status.role {
                RoleStatus::Looking { vote: None } => "looks for a leader".to_owned(),
                RoleStatus::Looking { vote: Some(id) } => format!("votes for {}", id.0),
                RoleStatus::Following { leader } => format!("follows {}", leader.0),
                RoleStatus::Leading => "leads".to_owned(),
            };
            let reaches: Vec<String> = status.candidacy.reached_voters().iter().map(|id| id.0.to_string()).collect();
            let last = if status.last == Zxid::ZERO { "nothing".to_owned() } else { status.last.to_string() };
            format!("{role}; epoch {}, has {last}, reaches {}", status.current.0, reaches.join(" "))
        }
        Message::Propose { batch, .. } => format!("PROPOSAL {}", batch.last()),
        other => format!("{other:?}"),
    }
}
