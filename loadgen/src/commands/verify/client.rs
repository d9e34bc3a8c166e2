//! A client of `verify`: sends requests, restores its watches after a reconnect, and records what it observes in the
//! history. Requests that the server throttled are neither recorded nor retried.

use super::history::{Entry, Op, OpRequest, OpResponse, WatchKind};
use super::script::Script;
use super::storage::History;
use super::wire;
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler};
use loadgen_driver::engine::{CheckResult, Connection, ConnectionEvent, Failure, InFlight, Nanos, OpKind, State};
use loadgen_driver::random::Random;
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::WatcherEvent;
use std::collections::{BTreeMap, VecDeque};

/// Client that records its requests and observations.
#[derive(Default)]
pub struct Client {
    number: u32,
    /// ID of the current or last session; 0 before the first one.
    session: i64,
    /// Operations in flight, with the time of sending.
    in_flight: VecDeque<(Nanos, OpRequest)>,
    /// Operations that wait to be sent.
    unsent: VecDeque<OpRequest>,
    /// Watches that have not fired. The value is true if the node existed when the watch was set.
    watches: BTreeMap<(String, WatchKind), bool>,
    /// The watches must be set again on the new connection.
    watches_lost: bool,
    /// Newest zxid of any response in this session; `setWatches` asks for the events after it.
    newest_zxid: i64,
    script: Option<Script>,
    /// The client reads the data and the children of each node that it finds in a list.
    is_recursive: bool,
}

impl Client {
    /// Creates a client that follows a script, advanced by `queue_next_step`. It connects to `server` first.
    pub fn with_script(number: u32, server: usize, script: Script, random: Random) -> ReconnectingSession<Client> {
        let mut client =
            ReconnectingSession::new(Client { number, script: Some(script), ..Client::default() }, server, random);
        client.unpin();
        client
    }

    /// Creates a client that sends these operations to `server`.
    pub fn with_requests(number: u32, server: usize, requests: Vec<OpRequest>) -> ReconnectingSession<Client> {
        let client = Client { number, unsent: requests.into(), ..Client::default() };
        ReconnectingSession::new(client, server, Random::new(0))
    }

    /// Makes the client read every node that it finds in a list of children.
    pub fn enable_recursive_reads(&mut self) {
        self.is_recursive = true;
    }

    pub fn queue_next_step(&mut self, now: Nanos) {
        if let Some(script) = &mut self.script {
            self.unsent.extend(script.next(now));
        }
    }

    pub fn discard_unsent(&mut self) {
        self.unsent.clear();
    }

    /// Tracks a `closeSession`, which the pool sends on the client's behalf.
    pub fn on_close_sent(&mut self, now: Nanos) {
        self.in_flight.push_back((now, OpRequest::Close));
    }

    /// Returns the number of operations that are unsent or in flight.
    pub fn unfinished(&self) -> usize {
        self.unsent.len() + self.in_flight.len()
    }

    /// Returns the request that restores the watches on a new connection.
    fn set_watches_request(&self) -> OpRequest {
        let mut data = Vec::new();
        let mut exist = Vec::new();
        let mut child = Vec::new();
        for ((path, kind), node_existed) in &self.watches {
            match kind {
                WatchKind::Data if *node_existed => data.push(path.clone()),
                WatchKind::Data => exist.push(path.clone()),
                WatchKind::Child => child.push(path.clone()),
            }
        }
        OpRequest::SetWatches { since: self.newest_zxid, data, exist, child }
    }

    /// Returns the record of an operation without a response.
    fn op_without_response(&self, called: Nanos, request: OpRequest) -> Op {
        let (client, session) = (self.number, self.session);
        Op { client, session, called, returned: None, zxid: 0, err: 0, request, response: OpResponse::Nothing }
    }

    /// Records the operations in flight with an unknown outcome.
    pub fn record_unknown_outcomes(&mut self, history: &mut History) {
        while let Some((called, request)) = self.in_flight.pop_front() {
            history.record(Entry::Op(self.op_without_response(called, request)));
        }
    }

    /// Updates the client's watches and its further requests from a response.
    fn apply_response(&mut self, request: &OpRequest, err: i32, response: &OpResponse) {
        match request {
            // A get of a missing node leaves no watch.
            OpRequest::Get { path, watch: true } if err == 0 => {
                self.watches.insert((path.clone(), WatchKind::Data), true);
            }
            OpRequest::Exists { path, watch: true } => {
                self.watches.insert((path.clone(), WatchKind::Data), err == 0);
            }
            OpRequest::Children { path, watch: true } if err == 0 => {
                self.watches.insert((path.clone(), WatchKind::Child), true);
            }
            _ => {}
        }
        if let Some(script) = &mut self.script {
            match (request, response) {
                (OpRequest::Create { sequential: true, .. }, OpResponse::Created(path, _)) => {
                    script.record_sequential(path)
                }
                (
                    OpRequest::Get { path, .. } | OpRequest::Set { path, .. },
                    OpResponse::Data(_, stat) | OpResponse::Stat(stat),
                ) => {
                    script.record_version(path, stat.version);
                }
                _ => {}
            }
        }
        if self.is_recursive
            && let (OpRequest::Children { path, .. }, OpResponse::Children(names, _)) = (request, response)
        {
            for name in names {
                let path = format!("{path}/{name}");
                self.unsent.extend([
                    OpRequest::Get { path: path.clone(), watch: false },
                    OpRequest::Children { path, watch: false },
                ]);
            }
        }
    }
}

impl SessionHandler for Client {
    type Observations = History;

    fn on_established(&mut self, connection: &Connection, now: Nanos, history: &mut History) {
        if self.session != connection.session() {
            self.session = connection.session();
            self.newest_zxid = 0;
            self.watches.clear();
        }
        self.watches_lost = !self.watches.is_empty();
        history.record(Entry::Session {
            client: self.number,
            session: self.session,
            at: now,
            timeout_ms: connection.timeout() / 1_000_000,
            server: connection.server.to_string(),
        });
    }

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, _: &mut History) {
        if std::mem::take(&mut self.watches_lost) {
            self.unsent.push_front(self.set_watches_request());
        }
        while let Some(request) = self.unsent.pop_front() {
            let (out, xid) = connection.request_buffer();
            wire::encode_request(out, xid, &request);
            // The kind and the tag are unused: `self.in_flight` identifies the reply.
            connection.mark_sent(InFlight { intended: now, sent: now, tag: 0, kind: OpKind::Get });
            self.in_flight.push_back((now, request));
        }
    }

    fn on_received(&mut self, event: ConnectionEvent<'_>, now: Nanos, history: &mut History) -> CheckResult {
        match event {
            ConnectionEvent::Reply { zxid, err, body, .. } => {
                let Some((called, request)) = self.in_flight.pop_front() else {
                    return Err("reply to a request that was not sent".into());
                };
                let response = wire::decode_response(&request, err, body)
                    .map_err(|error| format!("reply to {request} of {} bytes: {error}", body.len()))?;
                let err = wire::error_code(err, &response);
                // Under memory pressure a request is rejected unexecuted: it reads no state, and sets no watch.
                if err == ErrorCode::ThrottledOp.wire() {
                    return Ok(());
                }
                self.newest_zxid = self.newest_zxid.max(zxid);
                self.apply_response(&request, err, &response);
                let op = Op { returned: Some(now), zxid, err, response, ..self.op_without_response(called, request) };
                history.record(Entry::Op(op));
            }
            ConnectionEvent::Event { zxid, event } => {
                let (path, kind) = (event.path.into_owned(), event.kind);
                if kind != WatcherEvent::CHILDREN_CHANGED {
                    self.watches.remove(&(path.clone(), WatchKind::Data));
                }
                if [WatcherEvent::DELETED, WatcherEvent::CHILDREN_CHANGED].contains(&kind) {
                    self.watches.remove(&(path.clone(), WatchKind::Child));
                }
                history.record(Entry::Event { client: self.number, session: self.session, at: now, zxid, kind, path });
            }
            ConnectionEvent::SessionClosed { zxid } => {
                if let Some((called, request)) = self.in_flight.pop_front() {
                    history.record(Entry::Op(Op {
                        returned: Some(now),
                        zxid,
                        ..self.op_without_response(called, request)
                    }));
                }
            }
            ConnectionEvent::Session | ConnectionEvent::Pong { .. } => {}
        }
        Ok(())
    }

    fn on_lost(&mut self, connection: &Connection, failure: &Failure, now: Nanos, history: &mut History) {
        self.record_unknown_outcomes(history);
        if connection.state != State::Closing {
            let (client, session) = (self.number, self.session);
            history.record(Entry::Lost { client, session, at: now, why: failure.kind().into() });
        }
    }

    fn on_expired(&mut self, now: Nanos, history: &mut History) {
        history.record(Entry::Expired { client: self.number, session: self.session, at: now });
    }
}
