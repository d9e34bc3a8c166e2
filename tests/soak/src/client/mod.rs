//! A client that behaves as real ones do, and judges its server: it pings, resumes its session and restores its
//! watches, and reports requests without a reply and disconnections without a reason.
//!
//! The product's client library is not used: it takes threads for each session, and hides its socket.

mod connection;
pub mod link;
pub mod requests;
pub mod watches;

use crate::conditions::Conditions;
use crate::findings::{Failure, Findings};
use crate::overload::Disconnection;
use connection::{Connection, Packet};
use link::Link;
use requests::encode;
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::ids::Stat;
use ringkeeper_protocol::jute::{
    ConnectRequest, ConnectResponse, Reader, ReplyHeader, Request, WatcherEvent, append_connect_request,
};
use std::collections::VecDeque;
use std::fmt::Display;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout, timeout_at};
use watches::Watches;

pub const SESSION_TIMEOUT: Duration = Duration::from_secs(40);
/// A request is never answered if its connection makes no progress for this much of the server's idle time.
const UNANSWERED: Duration = Duration::from_secs(15);
/// Time after which a client leaves a disturbed server that is silent.
const GIVE_UP: Duration = Duration::from_secs(10);

/// What the clients of a group have in common.
pub struct Context<'a> {
    pub name: &'static str,
    pub link: Link,
    /// Memory pressure is no excuse for an error.
    pub is_protected: bool,
    pub conditions: &'a Conditions,
    pub findings: &'a Findings,
}

/// The connection is lost, and the outcome of its requests is unknown. That has been judged already.
pub struct Lost;

pub struct Reply {
    pub zxid: i64,
    pub err: i32,
    /// Beginning of the body.
    pub head: Vec<u8>,
    /// Length of the whole body.
    pub len: usize,
}

impl Reply {
    pub fn is(&self, code: ErrorCode) -> bool {
        self.err == code.wire()
    }

    /// Returns the body of a reply to exists or setData.
    pub fn stat(&self) -> Option<Stat> {
        Reader::new(&self.head).stat().ok()
    }
}

pub struct Client<'a> {
    pub context: &'a Context<'a>,
    pub rng: SplitMix64,
    pub watches: Watches,
    /// Server of the current or next connection.
    pub server: usize,
    /// Number of connections so far. Persistent watches miss the events between two.
    pub connections: u64,
    /// 0 if there is none.
    pub session_id: i64,
    password: Vec<u8>,
    last_zxid: i64,
    last_xid: i32,
    connection: Option<Connection<'a>>,
    /// False during the handshake and the restoration of watches, which a server may refuse.
    is_established: bool,
    /// Requests without a reply: xid, and time of sending.
    pending: VecDeque<(i32, Instant)>,
    pings: VecDeque<Instant>,
    replies: VecDeque<Reply>,
    next_ping: Instant,
    received_at: Instant,
    /// The server's idle time at the last progress.
    progress_at: Duration,
    /// When the last request that got a reply was sent. Nothing before that explains the loss of the connection.
    verified_at: Instant,
    /// True after a handshake without a response. Its server may yet process it, and take the session back.
    has_stray_handshake: bool,
}

impl<'a> Client<'a> {
    pub fn new(context: &'a Context<'a>, server: usize, seed: u64) -> Client<'a> {
        let now = Instant::now();
        Client {
            context,
            rng: SplitMix64::new(seed),
            watches: Watches::default(),
            server,
            connections: 0,
            session_id: 0,
            password: vec![0; 16],
            last_zxid: 0,
            last_xid: 0,
            connection: None,
            is_established: false,
            pending: VecDeque::new(),
            pings: VecDeque::new(),
            replies: VecDeque::new(),
            next_ping: now,
            received_at: now,
            progress_at: Duration::ZERO,
            verified_at: now,
            has_stray_handshake: false,
        }
    }

    pub fn fail(&self, failure: Failure, details: impl Display) {
        self.context.findings.fail(failure, self.context.name, self.describe(details));
    }

    fn describe(&self, details: impl Display) -> String {
        format!("session {:#x} at server {}: {details}", self.session_id, self.server)
    }

    /// Returns true if a request has succeeded. Fails the run for errors other than `allowed` and memory pressure.
    pub fn accept(&self, reply: &Reply, allowed: &[ErrorCode]) -> bool {
        if reply.is(ErrorCode::ThrottledOp) && !self.context.is_protected {
            self.context.findings.count("throttled");
        } else if reply.err != 0 && !allowed.iter().any(|code| reply.is(*code)) {
            self.fail(Failure::WrongReply, format_args!("error {}", reply.err));
        }
        reply.err == 0
    }

    /// Sends a request on the current connection, if there is one.
    pub fn send(&mut self, request: &Request<'_>) {
        self.last_xid += 1;
        self.send_encoded(self.last_xid, encode(self.last_xid, request));
    }

    pub fn send_encoded(&mut self, xid: i32, packet: Packet) {
        let Some(connection) = &mut self.connection else { return };
        connection.send(packet);
        if self.pending.is_empty() && self.pings.is_empty() {
            self.progress_at = self.context.conditions.idle_time(self.server);
        }
        let queue_time = Instant::now();
        match xid {
            ReplyHeader::PING => self.pings.push_back(queue_time),
            _ => self.pending.push_back((xid, queue_time)),
        }
    }

    pub fn ping(&mut self) {
        self.send_encoded(ReplyHeader::PING, encode(ReplyHeader::PING, &Request::Ping));
        self.next_ping = Instant::now() + Duration::from_millis(self.rng.range(2_000..10_000));
    }

    /// Waits for the next reply.
    pub async fn reply(&mut self) -> Result<Reply, Lost> {
        loop {
            if let Some(reply) = self.replies.pop_front() {
                if reply.is(ErrorCode::SessionExpired) || reply.is(ErrorCode::SessionMoved) {
                    return Err(self.lose(format_args!("error {}", reply.err)));
                }
                return Ok(reply);
            }
            self.step().await?;
        }
    }

    /// Waits until more of the next reply has arrived. Returns false once it is complete.
    pub async fn reply_grows(&mut self) -> Result<bool, Lost> {
        let partial_len = |client: &Self| client.connection.as_ref().map(Connection::partial_len);
        let before = partial_len(self);
        while self.replies.is_empty() && partial_len(self) == before {
            self.step().await?;
        }
        Ok(self.replies.is_empty())
    }

    /// Waits until the socket has taken all requests.
    pub async fn flush(&mut self) -> Result<(), Lost> {
        while self.connection.as_ref().is_none_or(Connection::has_unsent) {
            self.step().await?;
        }
        Ok(())
    }

    pub async fn call(&mut self, request: &Request<'_>) -> Result<Reply, Lost> {
        self.connect().await;
        self.send(request);
        self.reply().await
    }

    /// Repeats a request until it gets a reply.
    pub async fn retry(&mut self, request: &Request<'_>) -> Reply {
        loop {
            if let Ok(reply) = self.call(request).await {
                return reply;
            }
        }
    }

    /// Stays connected, pings and receives events until `end` is ready, or `is_done` returns true.
    pub async fn idle_until(&mut self, end: impl Future<Output = ()>, is_done: impl Fn(&Self) -> bool) {
        let mut end = pin!(end);
        while !is_done(self) {
            self.connect().await;
            tokio::select! {
                biased;
                () = &mut end => return,
                _ = self.step() => {}
            }
        }
    }

    /// Idles for a random number of milliseconds below `limit`.
    pub async fn think(&mut self, limit: u64) {
        let time = Duration::from_millis(self.rng.below(limit));
        self.idle_until(sleep(time), |_| false).await;
    }

    /// Drops the connection, and keeps the session.
    pub fn disconnect(&mut self) {
        if let Some(connection) = self.connection.take().filter(|_| self.rng.percent(50)) {
            connection.reset_on_drop();
        }
        self.is_established = false;
        self.pending.clear();
        self.pings.clear();
        self.replies.clear();
    }

    /// Closes the session. The next request opens a new one.
    pub async fn close(&mut self) {
        if self.session_id != 0 {
            self.connect().await;
            // A ping behind the close would make the server reset the connection, which can discard the reply.
            self.next_ping = Instant::now() + SESSION_TIMEOUT;
            let _ = self.call(&Request::CloseSession).await;
            self.disconnect();
            self.forget_session();
        }
    }

    fn forget_session(&mut self) {
        (self.session_id, self.password, self.watches) = (0, vec![0; 16], Watches::default());
    }

    /// Tries one server after another until there is a connection with the session and its watches.
    pub async fn connect(&mut self) {
        let conditions = self.context.conditions;
        let mut refusals = 0;
        while !self.is_established {
            let began = Instant::now();
            if self.handshake().await.is_ok() && self.restore_watches().await.is_ok() {
                self.is_established = true;
                self.connections += 1;
                return;
            }
            self.disconnect();
            // Memory pressure, or a server that is behind the client, explains some refusals, but not a minute of them.
            if !conditions.was_disturbed_since(self.server, began) {
                self.context.findings.count("refused connections");
                refusals += 1;
                if refusals == 120 {
                    self.fail(Failure::Unanswered, "no server admits the client");
                }
            }
            self.server = (self.server + 1) % conditions.addrs.len();
            sleep(Duration::from_millis(self.rng.range(100..1_000))).await;
        }
    }

    async fn handshake(&mut self) -> Result<(), Lost> {
        let (began, conditions) = (Instant::now(), self.context.conditions);
        let opening = Connection::open(&self.context.link, conditions.addrs[self.server], self.rng.next_u64());
        let Ok(Ok(mut connection)) = timeout(GIVE_UP, opening).await else { return Err(Lost) };
        let mut packet = Vec::new();
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.last_zxid,
            timeout_ms: SESSION_TIMEOUT.as_millis() as i32,
            session_id: self.session_id,
            passwd: Some(&self.password),
            read_only: Some(false),
        };
        append_connect_request(&mut packet, &request);
        connection.send(packet.into());
        (self.received_at, self.progress_at) = (began, conditions.idle_time(self.server));
        let mut response = None;
        while response.is_none() {
            let exchange = connection.exchange(|head, _| response = Some(head.to_vec()));
            let result = timeout(Duration::from_secs(1), exchange).await;
            if matches!(result, Ok(Err(_))) || response.is_none() && self.has_waited_too_long("the handshake") {
                self.has_stray_handshake |= conditions.was_disturbed_since(self.server, began);
                return Err(Lost);
            }
        }
        let response = ConnectResponse::decode(response.as_deref().unwrap()).unwrap();
        if response.session_id == 0 {
            self.context.findings.count("expired sessions");
            if self.verified_at.elapsed() < SESSION_TIMEOUT {
                self.fail(Failure::Disconnected, format_args!("expired after {:?}", self.verified_at.elapsed()));
            }
            self.forget_session();
            return Err(Lost);
        }
        (self.session_id, self.password) = (response.session_id, response.passwd.to_vec());
        (self.connection, self.verified_at) = (Some(connection), began);
        self.next_ping = Instant::now() + Duration::from_millis(self.rng.range(2_000..10_000));
        Ok(())
    }

    async fn restore_watches(&mut self) -> Result<(), Lost> {
        let Some(request) = self.watches.restoration(self.last_zxid) else { return Ok(()) };
        self.send_encoded(ReplyHeader::SET_WATCHES, encode(ReplyHeader::SET_WATCHES, &request));
        let reply = self.reply().await?;
        if self.accept(&reply, &[]) { Ok(()) } else { Err(Lost) }
    }

    /// Makes one transfer, or sends a ping if that is due. The future may be dropped at any time.
    async fn step(&mut self) -> Result<(), Lost> {
        if Instant::now() >= self.next_ping {
            self.ping();
        }
        let connection = self.connection.as_mut().ok_or(Lost)?;
        let (mut answers, mut pongs, mut wrong) = (0, 0, None);
        let exchange = connection.exchange(|head, len| match ReplyHeader::decode(head) {
            Ok((ReplyHeader { xid: ReplyHeader::NOTIFICATION, .. }, body)) => match WatcherEvent::decode(body) {
                Ok(event) => self.watches.on_event(&event),
                Err(error) => wrong = Some(format!("an event is malformed: {error:?}")),
            },
            Ok((ReplyHeader { xid: ReplyHeader::PING, .. }, _)) => {
                self.verified_at = self.pings.pop_front().map_or(self.verified_at, |at| at.max(self.verified_at));
                pongs += 1;
            }
            Ok((ReplyHeader { xid, zxid, err }, body)) => match self.pending.pop_front() {
                Some((expected, sent_at)) if expected == xid => {
                    (self.verified_at, self.last_zxid) = (self.verified_at.max(sent_at), self.last_zxid.max(zxid));
                    self.replies.push_back(Reply { zxid, err, head: body.to_vec(), len: len - ReplyHeader::LEN });
                    answers += 1;
                }
                expected => wrong = Some(format!("a reply has xid {xid}, but {expected:?} is next")),
            },
            Err(error) => wrong = Some(format!("a reply is malformed: {error:?}")),
        });
        let traffic = match timeout_at(self.next_ping.into(), exchange).await {
            Ok(Ok(traffic)) => traffic,
            Ok(Err(error)) => return Err(self.lose(error)),
            Err(_) => Default::default(),
        };
        if let Some(wrong) = wrong {
            self.fail(Failure::WrongReply, wrong);
            self.disconnect();
            return Err(Lost);
        }
        let conditions = self.context.conditions;
        conditions.record_traffic(self.server, traffic.sent + traffic.received, answers + pongs > 0);
        if traffic.received > 0 {
            self.received_at = Instant::now();
        }
        // Pings overtake requests, so they are no progress for one. With TLS, a ping takes less than 100 bytes.
        let is_progress = traffic.received > 0 && (pongs == 0 || self.pending.is_empty()) || traffic.sent > 100;
        if is_progress || answers > 0 {
            self.progress_at = conditions.idle_time(self.server);
        } else if self.pending.len() + self.pings.len() > 0 {
            let partial = self.connection.as_ref().map_or(0, Connection::partial_len);
            let (requests, pings) = (self.pending.len(), self.pings.len());
            if self.has_waited_too_long(format_args!("{requests} requests and {pings} pings, after {partial} bytes")) {
                self.disconnect();
                return Err(Lost);
            }
        }
        Ok(())
    }

    /// Returns true if the client should leave its server, and fails the run unless a fault is the reason.
    fn has_waited_too_long(&self, what: impl Display) -> bool {
        let (conditions, silence) = (self.context.conditions, self.received_at.elapsed());
        if conditions.idle_time(self.server) - self.progress_at > UNANSWERED {
            self.fail(Failure::Unanswered, format_args!("no reply to {what}; nothing received for {silence:.1?}"));
            return true;
        }
        silence > GIVE_UP + GIVE_UP && conditions.is_disturbed(self.server)
    }

    /// Handles the loss of the connection, and reports it if both sides were healthy.
    fn lose(&mut self, reason: impl Display) -> Lost {
        let (conditions, since) = (self.context.conditions, self.verified_at);
        let starved_at = self.connection.as_ref().and_then(|connection| connection.starved_at);
        if !self.is_established {
            // `connect` counts it as a refusal.
        } else if conditions.was_disturbed_since(self.server, since) || std::mem::take(&mut self.has_stray_handshake) {
            self.context.findings.count("disconnects by faults");
        } else if conditions.was_starved_since(since) || starved_at.is_some_and(|at| at > since) {
            self.context.findings.count("disconnects of starved clients");
        } else {
            let (pending, silence) = (self.pending.len(), self.received_at.elapsed());
            let details = self.describe(format_args!("{reason}; {pending} pending, last read {silence:.1?} ago"));
            let (server, group) = (self.server, self.context.name);
            conditions.report(Disconnection { server, group, verified_at: since, at: Instant::now(), details });
        }
        self.disconnect();
        Lost
    }
}
