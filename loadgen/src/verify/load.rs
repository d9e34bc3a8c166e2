//! Clients of `verify` and their load, with faults beside it.

use super::VerifyArgs;
use super::history::{Answer, Ask, Entry, History, Op};
use super::script::{self, Script};
use crate::engine::{
    Arrival, Arrived, Clock, Connection, Dialling, Failure, InFlight, Nanos, Pacer, SECOND, State, Stop, Verdict, nanos,
};
use crate::faults::{self, FaultInjector, InjectedFault, Task};
use crate::keyspace::Random;
use crate::results::OpKind;
use crate::roaming::{RoamingSession, SessionHandler, SessionPool};
use anyhow::{Result, bail};
use ringkeeper_core::jute::WatcherEvent;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Time to wait for the last answers after the load.
const LAST_ANSWERS: Nanos = 10 * SECOND;
const FAREWELL: Nanos = 2 * SECOND;
/// One in this many operations is the end of a session.
const LIFE: u64 = 400;

/// Runs `work` on a pool of clients, and closes their sessions. Operations without an answer by then have an unknown outcome.
pub fn run_clients(
    dialling: &Dialling,
    clients: impl IntoIterator<Item = RoamingSession<Client>>,
    clock: Clock,
    history: &mut History,
    work: impl FnOnce(&mut SessionPool<Client>) -> Result<()>,
) -> Result<()> {
    let mut pool = SessionPool::new(dialling.clone(), clients, std::mem::take(history), clock)?;
    let worked = work(&mut pool);
    let finished = if worked.is_ok() { finish(&mut pool).map_err(Into::into) } else { worked };
    *history = pool.observations;
    finished
}

fn finish(pool: &mut SessionPool<Client>) -> Result<(), Failure> {
    let done = |client: &RoamingSession<Client>| client.handler.unfinished() == 0 || client.is_over();
    pool.await_all(pool.now() + LAST_ANSWERS, &Stop::default(), done)?;
    let now = pool.now();
    pool.clients.iter_mut().for_each(|client| close(client, now));
    pool.close(FAREWELL)?;
    let now = pool.now();
    for client in &mut pool.clients {
        client.handler.waiting.clear();
        client.give_up(now, &mut pool.observations);
        client.handler.forget(&mut pool.observations);
    }
    Ok(())
}

/// Closes a client's session, if it is connected.
fn close(client: &mut RoamingSession<Client>, now: Nanos) {
    client.handler.waiting.clear();
    if client.close_session() {
        client.handler.asked.push_back((now, Ask::Close));
    }
}

/// Waits until all operations of the clients are answered. An error names the server that did not answer in time.
pub fn work_off(pool: &mut SessionPool<Client>, patience: Nanos, stop: &Stop) -> Result<()> {
    if pool.await_all(pool.now() + patience, stop, |client| client.handler.unfinished() == 0)? {
        return Ok(());
    }
    match pool.clients.iter().find(|client| client.handler.unfinished() > 0) {
        Some(client) if !stop.is_set() => {
            let server = pool.dialling.servers[client.at()];
            bail!("{server} has not responded within {} s: {}", patience / SECOND, client.trouble())
        }
        _ => bail!(Failure::Interrupted),
    }
}

/// Runs the load until its time is over. The results of the faults are appended to `injected`.
pub fn play(
    pool: &mut SessionPool<Client>,
    args: &VerifyArgs,
    seed: u64,
    (injector, injected): (Option<&FaultInjector>, &mut Vec<Result<InjectedFault>>),
    stop: &Stop,
) -> Result<()> {
    let (origin, fault_every) = (pool.now(), nanos(args.fault_every));
    let mut pacer = Pacer::new(Arrival::Poisson, args.rate, 0, 1, origin, Random::of_party(seed, 1));
    let mut random = Random::of_party(seed, 2);
    let mut pause = move || fault_every / 2 + random.below(fault_every.max(1));
    let mut turns = Random::of_party(seed, 3);
    let mut under_way: Option<Task<InjectedFault>> = None;
    let mut next_fault = injector.map_or(Nanos::MAX, |_| origin + pause());
    loop {
        let now = pool.now();
        let over = now >= origin + nanos(args.duration) || stop.is_set();
        if over && under_way.is_none() {
            return Ok(());
        }
        if let Some(task) = under_way.take_if(|task| task.is_finished()) {
            let fault = faults::outcome(task);
            // After a failed fault there are no others: the ensemble may be unhealthy.
            next_fault = if fault.is_ok() { pool.now() + pause() } else { Nanos::MAX };
            injected.push(fault);
        }
        if let Some(injector) = injector.filter(|_| !over && now >= next_fault && under_way.is_none()) {
            under_way = Some(injector.begin(Random::of_party(seed, now)));
        }
        while pacer.next() <= now {
            pacer.take();
            let which = turns.below(pool.clients.len() as u64) as usize;
            hand_out(&mut pool.clients[which], args.depth, turns.below(LIFE) == 0, now);
        }
        pool.pass(pacer.next().min(now + SECOND / 100))?;
    }
}

/// Gives a client the next step of its script, unless `depth` operations are waiting; if it is the `last` one, the end of the
/// session.
fn hand_out(client: &mut RoamingSession<Client>, depth: usize, last: bool, now: Nanos) {
    if client.is_over() {
        client.reset();
    } else if last {
        close(client, now);
    } else if !client.is_closing() && client.handler.unfinished() < depth {
        let work = &mut client.handler;
        work.waiting.extend(work.script.iter_mut().flat_map(|script| script.next(now)));
    }
}

/// Returns the deletes of all nodes that a history has read, the deepest first, and of the root.
pub fn removal(entries: &[Entry], root: &str) -> Vec<Ask> {
    let mut paths = BTreeSet::from([root.to_owned()]);
    for entry in entries {
        if let Entry::Op(op) = entry
            && let (Ask::Get { path, .. }, 0) = (&op.ask, op.err)
        {
            paths.insert(path.clone());
        }
    }
    paths.into_iter().rev().map(|path| Ask::Delete { path, version: -1 }).collect()
}

/// Client that records its requests and observations.
#[derive(Default)]
pub struct Client {
    number: u32,
    /// Id of the present or last session; 0 before the first one.
    session: i64,
    /// Operations in flight, with the time of sending.
    asked: VecDeque<(Nanos, Ask)>,
    /// Operations that wait to be sent.
    waiting: VecDeque<Ask>,
    /// Watches that have not fired. Key: the path, and true for a watch on children. Value: true if the node existed.
    watches: BTreeMap<(String, bool), bool>,
    /// The watches must be set again on the new connection.
    watches_lost: bool,
    newest_zxid: i64,
    script: Option<Script>,
    /// The client reads the data and the children of each node that it finds in a list.
    visits: bool,
}

impl Client {
    /// Makes a client that follows a script, as operations are handed out to it. It starts at the server `home`.
    pub fn with_script(number: u32, home: usize, script: Script, random: Random) -> RoamingSession<Client> {
        let mut client =
            RoamingSession::new(Client { number, script: Some(script), ..Client::default() }, home, random);
        client.may_leave();
        client
    }

    /// Makes a client that sends these operations to the server `home`. With `visits`, it also reads all nodes that it finds in
    /// lists.
    pub fn with_list(number: u32, home: usize, asks: Vec<Ask>, visits: bool) -> RoamingSession<Client> {
        let client = Client { number, waiting: asks.into(), visits, ..Client::default() };
        RoamingSession::new(client, home, Random::new(0))
    }

    /// Returns the number of operations that are waiting or in flight.
    fn unfinished(&self) -> usize {
        self.waiting.len() + self.asked.len()
    }

    fn note(&self, called: Nanos, ask: Ask, answered: Option<(Nanos, i64, i32, Answer)>, history: &mut History) {
        let (client, session) = (self.number, self.session);
        let (returned, zxid, err, answer) = match answered {
            Some((at, zxid, err, answer)) => (Some(at), zxid, err, answer),
            None => (None, 0, 0, Answer::Nothing),
        };
        history.note(Entry::Op(Op { client, session, called, returned, zxid, err, ask, answer }));
    }

    /// Records the operations in flight with an unknown outcome.
    fn forget(&mut self, history: &mut History) {
        while let Some((called, ask)) = self.asked.pop_front() {
            self.note(called, ask, None, history);
        }
    }

    /// Updates the client's watches and its further requests from an answer.
    fn learn(&mut self, ask: &Ask, err: i32, answer: &Answer) {
        match ask {
            // A get of a missing node leaves no watch.
            Ask::Get { path, watch: true } if err == 0 => drop(self.watches.insert((path.clone(), false), true)),
            Ask::Exists { path, watch: true } => drop(self.watches.insert((path.clone(), false), err == 0)),
            Ask::Children { path, watch: true } if err == 0 => drop(self.watches.insert((path.clone(), true), true)),
            _ => {}
        }
        if let Some(script) = &mut self.script {
            match (ask, answer) {
                (Ask::Create { sequential: true, .. }, Answer::Created(path, _)) => script.made(path),
                (Ask::Get { path, .. } | Ask::Set { path, .. }, Answer::Data(_, stat) | Answer::Stat(stat)) => {
                    script.saw(path, stat.version);
                }
                _ => {}
            }
        }
        if let (true, Ask::Children { path, .. }, Answer::Children(names, _)) = (self.visits, ask, answer) {
            for name in names {
                let path = format!("{path}/{name}");
                self.waiting
                    .extend([Ask::Get { path: path.clone(), watch: false }, Ask::Children { path, watch: false }]);
            }
        }
    }

    fn established(&mut self, connection: &Connection, now: Nanos, history: &mut History) {
        if self.session != connection.session() {
            (self.session, self.newest_zxid) = (connection.session(), 0);
            self.watches.clear();
        }
        self.watches_lost = !self.watches.is_empty();
        history.note(Entry::Session {
            client: self.number,
            session: self.session,
            at: now,
            timeout_ms: connection.timeout() / 1_000_000,
            server: connection.server.to_string(),
        });
    }
}

impl SessionHandler for Client {
    type Observations = History;

    fn ask(&mut self, connection: &mut Connection, now: Nanos, _: &mut History) {
        if std::mem::take(&mut self.watches_lost) {
            let of = |children: bool, there: bool| -> Vec<String> {
                let ours = self.watches.iter().filter(|((_, child), existed)| (*child, **existed) == (children, there));
                ours.map(|((path, _), _)| path.clone()).collect()
            };
            let (data, exist, child) = (of(false, true), of(false, false), of(true, true));
            self.waiting.push_front(Ask::SetWatches { since: self.newest_zxid, data, exist, child });
        }
        while let Some(ask) = self.waiting.pop_front() {
            let (out, xid) = connection.request();
            script::append(out, xid, &ask);
            connection.sent(InFlight { intended: now, sent: now, tag: 0, kind: OpKind::Get });
            self.asked.push_back((now, ask));
        }
    }

    fn received(
        &mut self,
        connection: &Connection,
        arrived: Arrived<'_>,
        now: Nanos,
        history: &mut History,
    ) -> Verdict {
        match arrived {
            Arrived::Session => self.established(connection, now, history),
            Arrived::Reply { zxid, err, body, .. } => {
                let Some((called, ask)) = self.asked.pop_front() else {
                    return Err("reply to a request that was not sent".into());
                };
                let answer = script::answer(&ask, err, body)
                    .map_err(|error| format!("reply to {ask} of {} bytes: {error}", body.len()))?;
                let err = script::code(err, &answer);
                self.newest_zxid = self.newest_zxid.max(zxid);
                self.learn(&ask, err, &answer);
                self.note(called, ask, Some((now, zxid, err, answer)), history);
            }
            Arrived::Event { zxid, event } => {
                let (path, kind) = (event.path.into_owned(), event.kind);
                if kind != WatcherEvent::CHILDREN_CHANGED {
                    self.watches.remove(&(path.clone(), false));
                }
                if [WatcherEvent::DELETED, WatcherEvent::CHILDREN_CHANGED].contains(&kind) {
                    self.watches.remove(&(path.clone(), true));
                }
                history.note(Entry::Event { client: self.number, session: self.session, at: now, zxid, kind, path });
            }
            // Events may still arrive.
            Arrived::SessionClosed { zxid } => {
                if let Some((called, ask)) = self.asked.pop_front() {
                    self.note(called, ask, Some((now, zxid, 0, Answer::Nothing)), history);
                }
            }
            Arrived::Pong { .. } => {}
        }
        Ok(())
    }

    fn lost(&mut self, connection: &Connection, failure: &Failure, now: Nanos, history: &mut History) {
        self.forget(history);
        if connection.state != State::Closing {
            let (client, session) = (self.number, self.session);
            history.note(Entry::Lost { client, session, at: now, why: failure.kind().into() });
        }
    }

    fn expired(&mut self, now: Nanos, history: &mut History) {
        history.note(Entry::Expired { client: self.number, session: self.session, at: now });
    }
}
