//! Everything that worlds consist of, each distinct thing once: a world is a few numbers, and the outcome of an input
//! at a server is computed once for all worlds in which it happens.

use super::clock::Mix;
use super::rules::{Record, Rule, Violation};
use super::server::{Effect, Facts, Input, Server, Setup};
use ringkeeper_core::zab::Message;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

pub(super) type Table<K, V> = HashMap<K, V, BuildHasherDefault<Mix>>;

/// Outcome of an input at a server.
#[derive(Clone)]
pub(super) struct Step {
    pub(super) server: u32,
    pub(super) effects: Rc<[Effect<u32>]>,
}

#[derive(Default)]
pub(super) struct Store {
    pub(super) setup: Setup,
    servers: Vec<Server>,
    facts: Vec<Facts>,
    server_numbers: Table<u64, u32>,
    steps: Table<(u32, Input), Result<Step, Rc<Violation>>>,
    messages: Vec<Message>,
    message_numbers: Table<u64, u32>,
    /// Messages on their way over a link: the first one, and the number of the rest. 0 is none.
    lines: Vec<(u32, u32)>,
    line_numbers: Table<(u32, u32), u32>,
    records: Vec<Record>,
    record_numbers: Table<Record, u32>,
}

fn hash_of(thing: &impl Hash) -> u64 {
    let mut hasher = Mix::default();
    thing.hash(&mut hasher);
    hasher.finish()
}

/// Appends a value, and returns its number.
fn push<T>(values: &mut Vec<T>, value: T) -> u32 {
    values.push(value);
    values.len() as u32 - 1
}

impl Store {
    pub(super) fn new(setup: Setup) -> Store {
        Store { setup, lines: vec![(0, 0)], ..Store::default() }
    }

    /// Distinct servers, and inputs that were tried on them.
    pub(super) fn sizes(&self) -> (usize, usize) {
        (self.servers.len(), self.steps.len())
    }

    pub(super) fn add_server(&mut self, server: Server) -> u32 {
        *self.server_numbers.entry(server.fingerprint()).or_insert_with(|| {
            self.facts.push(server.facts());
            push(&mut self.servers, server)
        })
    }

    pub(super) fn facts(&self, server: u32) -> &Facts {
        &self.facts[server as usize]
    }

    pub(super) fn message(&self, number: u32) -> &Message {
        &self.messages[number as usize]
    }

    fn add_message(&mut self, message: Message) -> u32 {
        *self.message_numbers.entry(hash_of(&message)).or_insert_with(|| push(&mut self.messages, message))
    }

    /// The first message of a line, and the line behind it.
    pub(super) fn first(&self, line: u32) -> Option<(u32, u32)> {
        (line != 0).then(|| self.lines[line as usize])
    }

    pub(super) fn append(&mut self, line: u32, message: u32) -> u32 {
        let longer = match self.first(line) {
            None => (message, 0),
            Some((first, rest)) => (first, self.append(rest, message)),
        };
        *self.line_numbers.entry(longer).or_insert_with(|| push(&mut self.lines, longer))
    }

    pub(super) fn record(&self, number: u32) -> &Record {
        &self.records[number as usize]
    }

    pub(super) fn add_record(&mut self, record: Record) -> u32 {
        *self.record_numbers.entry(record).or_insert_with_key(|record| push(&mut self.records, record.clone()))
    }

    pub(super) fn step(&mut self, server: u32, input: Input) -> Result<Step, Rc<Violation>> {
        if let Some(step) = self.steps.get(&(server, input)) {
            return step.clone();
        }
        let step = self.compute(server, input).map_err(Rc::new);
        self.steps.insert((server, input), step.clone());
        step
    }

    fn compute(&mut self, server: u32, input: Input) -> Result<Step, Violation> {
        let mut next = self.servers[server as usize].clone();
        let message = if let Input::Message(_, number) = input { Some(self.message(number).clone()) } else { None };
        let setup = &self.setup;
        // A server whose assertion has failed is not used again.
        let taken = catch_unwind(AssertUnwindSafe(|| next.take(setup, input, message)));
        let effects = taken.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            Err(Violation::new(Rule::Assertion, text.unwrap_or_default()))
        })?;
        let effects = effects
            .into_iter()
            .map(|effect| match effect {
                Effect::Send(to, message) => Effect::Send(to, self.add_message(message)),
                Effect::Close(peer) => Effect::Close(peer),
                Effect::Tell(event) => Effect::Tell(event),
                Effect::Violate(violation) => Effect::Violate(violation),
            })
            .collect();
        Ok(Step { server: self.add_server(next), effects })
    }
}
