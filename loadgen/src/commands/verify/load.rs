//! Clients of `verify` and their load, with faults beside it.

use super::args::VerifyArgs;
use super::history::{Entry, History, Op, OpRequest, OpResponse};
use super::script::{self, Load, Script};
use crate::faults::injector::{FaultInjector, InjectedFault};
use crate::faults::task::{self, Task};
use anyhow::{Result, bail};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use loadgen_driver::engine::{
    Arrival, CheckResult, Clock, ConnectOptions, Connection, ConnectionEvent, Failure, InFlight, Nanos, OpKind, Pacer,
    SECOND, State, Stop, nanos,
};
use loadgen_driver::keyspace::Random;
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::WatcherEvent;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Time to wait for the last responses after the load.
const DRAIN_TIMEOUT: Nanos = 10 * SECOND;
const CLOSE_TIMEOUT: Nanos = 2 * SECOND;
/// One in this many operations is the end of a session.
const LIFE: u64 = 400;
/// Steps that arrive alone for each step that is part of a burst.
const STEPS_PER_BURST_STEP: u64 = 2;

/// Runs `work` on a pool of clients, and closes their sessions. Operations without a response by then have an unknown
/// outcome.
pub fn run_clients(
    connect_options: &ConnectOptions,
    clients: impl IntoIterator<Item = ReconnectingSession<Client>>,
    clock: Clock,
    history: &mut History,
    work: impl FnOnce(&mut SessionPool<Client>) -> Result<()>,
) -> Result<()> {
    let mut pool = SessionPool::new(connect_options.clone(), clients, std::mem::take(history), clock)?;
    let worked = work(&mut pool);
    let finished = if worked.is_ok() { finish(&mut pool).map_err(Into::into) } else { worked };
    *history = pool.observations;
    finished
}

fn finish(pool: &mut SessionPool<Client>) -> Result<(), Failure> {
    let done = |client: &ReconnectingSession<Client>| client.handler.unfinished() == 0 || client.is_over();
    pool.await_all(pool.now() + DRAIN_TIMEOUT, &Stop::default(), done)?;
    let now = pool.now();
    pool.clients.iter_mut().for_each(|client| close(client, now));
    pool.close(CLOSE_TIMEOUT)?;
    let now = pool.now();
    for client in &mut pool.clients {
        client.handler.waiting.clear();
        client.abandon_in_flight(now, &mut pool.observations);
        client.handler.forget(&mut pool.observations);
    }
    Ok(())
}

/// Closes a client's session, if it is connected.
fn close(client: &mut ReconnectingSession<Client>, now: Nanos) {
    client.handler.waiting.clear();
    if client.close_session() {
        client.handler.in_flight.push_back((now, OpRequest::Close));
    }
}

/// Waits until all operations of the clients are answered. An error names the server that did not response in time.
pub fn work_off(pool: &mut SessionPool<Client>, timeout: Nanos, stop: &Stop) -> Result<()> {
    if pool.await_all(pool.now() + timeout, stop, |client| client.handler.unfinished() == 0)? {
        return Ok(());
    }
    match pool.clients.iter().find(|client| client.handler.unfinished() > 0) {
        Some(client) if !stop.is_set() => {
            let server = pool.connect_options.servers[client.at()];
            bail!("{server} has not responded within {} s: {}", timeout / SECOND, client.last_error())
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
            let fault = task::join(task);
            // After a failed fault there are no others: the ensemble may be unhealthy.
            next_fault = if fault.is_ok() { pool.now() + pause() } else { Nanos::MAX };
            injected.push(fault);
        }
        if let Some(injector) = injector.filter(|_| !over && now >= next_fault && under_way.is_none()) {
            under_way = Some(injector.spawn(Random::of_party(seed, now)));
        }
        while pacer.next() <= now {
            pacer.take();
            let which = turns.below(pool.clients.len() as u64) as usize;
            hand_out(&mut pool.clients[which], args.depth, turns.below(LIFE) == 0, now);
            // At usual rates, independent arrivals would hardly ever fill a pipeline.
            if args.load == Load::Mixed && turns.below(STEPS_PER_BURST_STEP * args.depth as u64) == 0 {
                for _ in 1..args.depth {
                    pacer.take();
                    hand_out(&mut pool.clients[which], args.depth, false, now);
                }
            }
        }
        pool.pass(pacer.next().min(now + SECOND / 100))?;
    }
}

/// Gives a client the next step of its script, unless `depth` operations are waiting; if it is the `last` one, the end of the
/// session.
fn hand_out(client: &mut ReconnectingSession<Client>, depth: usize, last: bool, now: Nanos) {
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
pub fn removal(entries: &[Entry], root: &str) -> Vec<OpRequest> {
    let mut paths = BTreeSet::from([root.to_owned()]);
    for entry in entries {
        if let Entry::Op(op) = entry
            && let (OpRequest::Get { path, .. }, 0) = (&op.request, op.err)
        {
            paths.insert(path.clone());
        }
    }
    paths.into_iter().rev().map(|path| OpRequest::Delete { path, version: -1 }).collect()
}

/// Client that records its requests and observations.
#[derive(Default)]
pub struct Client {
    number: u32,
    /// Id of the present or last session; 0 before the first one.
    session: i64,
    /// Operations in flight, with the time of sending.
    in_flight: VecDeque<(Nanos, OpRequest)>,
    /// Operations that wait to be sent.
    waiting: VecDeque<OpRequest>,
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
    pub fn with_script(number: u32, home: usize, script: Script, random: Random) -> ReconnectingSession<Client> {
        let mut client =
            ReconnectingSession::new(Client { number, script: Some(script), ..Client::default() }, home, random);
        client.unpin();
        client
    }

    /// Makes a client that sends these operations to the server `home`. With `visits`, it also reads all nodes that it finds in
    /// lists.
    pub fn with_list(number: u32, home: usize, requests: Vec<OpRequest>, visits: bool) -> ReconnectingSession<Client> {
        let client = Client { number, waiting: requests.into(), visits, ..Client::default() };
        ReconnectingSession::new(client, home, Random::new(0))
    }

    /// Returns the number of operations that are waiting or in flight.
    fn unfinished(&self) -> usize {
        self.waiting.len() + self.in_flight.len()
    }

    /// Returns the record of an operation without a response.
    fn unanswered(&self, called: Nanos, request: OpRequest) -> Op {
        let (client, session) = (self.number, self.session);
        Op { client, session, called, returned: None, zxid: 0, err: 0, request, response: OpResponse::Nothing }
    }

    /// Records the operations in flight with an unknown outcome.
    fn forget(&mut self, history: &mut History) {
        while let Some((called, request)) = self.in_flight.pop_front() {
            history.note(Entry::Op(self.unanswered(called, request)));
        }
    }

    /// Updates the client's watches and its further requests from a response.
    fn learn(&mut self, request: &OpRequest, err: i32, response: &OpResponse) {
        match request {
            // A get of a missing node leaves no watch.
            OpRequest::Get { path, watch: true } if err == 0 => drop(self.watches.insert((path.clone(), false), true)),
            OpRequest::Exists { path, watch: true } => drop(self.watches.insert((path.clone(), false), err == 0)),
            OpRequest::Children { path, watch: true } if err == 0 => {
                self.watches.insert((path.clone(), true), true);
            }
            _ => {}
        }
        if let Some(script) = &mut self.script {
            match (request, response) {
                (OpRequest::Create { sequential: true, .. }, OpResponse::Created(path, _)) => script.made(path),
                (
                    OpRequest::Get { path, .. } | OpRequest::Set { path, .. },
                    OpResponse::Data(_, stat) | OpResponse::Stat(stat),
                ) => {
                    script.saw(path, stat.version);
                }
                _ => {}
            }
        }
        if let (true, OpRequest::Children { path, .. }, OpResponse::Children(names, _)) =
            (self.visits, request, response)
        {
            for name in names {
                let path = format!("{path}/{name}");
                self.waiting.extend([
                    OpRequest::Get { path: path.clone(), watch: false },
                    OpRequest::Children { path, watch: false },
                ]);
            }
        }
    }
}

impl SessionHandler for Client {
    type Observations = History;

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

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, _: &mut History) {
        if std::mem::take(&mut self.watches_lost) {
            let of = |children: bool, there: bool| -> Vec<String> {
                let ours = self.watches.iter().filter(|((_, child), existed)| (*child, **existed) == (children, there));
                ours.map(|((path, _), _)| path.clone()).collect()
            };
            let (data, exist, child) = (of(false, true), of(false, false), of(true, true));
            self.waiting.push_front(OpRequest::SetWatches { since: self.newest_zxid, data, exist, child });
        }
        while let Some(request) = self.waiting.pop_front() {
            let (out, xid) = connection.request();
            script::append(out, xid, &request);
            connection.sent(InFlight { intended: now, sent: now, tag: 0, kind: OpKind::Get });
            self.in_flight.push_back((now, request));
        }
    }

    fn received(&mut self, arrived: ConnectionEvent<'_>, now: Nanos, history: &mut History) -> CheckResult {
        match arrived {
            ConnectionEvent::Reply { zxid, err, body, .. } => {
                let Some((called, request)) = self.in_flight.pop_front() else {
                    return Err("reply to a request that was not sent".into());
                };
                let response = script::response(&request, err, body)
                    .map_err(|error| format!("reply to {request} of {} bytes: {error}", body.len()))?;
                let err = script::code(err, &response);
                // Under memory pressure a request is rejected unexecuted: it shows no state, and leaves no watch.
                if err == ErrorCode::ThrottledOp.wire() {
                    return Ok(());
                }
                self.newest_zxid = self.newest_zxid.max(zxid);
                self.learn(&request, err, &response);
                let op = Op { returned: Some(now), zxid, err, response, ..self.unanswered(called, request) };
                history.note(Entry::Op(op));
            }
            ConnectionEvent::Event { zxid, event } => {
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
            ConnectionEvent::SessionClosed { zxid } => {
                if let Some((called, request)) = self.in_flight.pop_front() {
                    history.note(Entry::Op(Op { returned: Some(now), zxid, ..self.unanswered(called, request) }));
                }
            }
            ConnectionEvent::Session | ConnectionEvent::Pong { .. } => {}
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
