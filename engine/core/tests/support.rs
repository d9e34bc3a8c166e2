//! A whole server without a machine: replica, tree and frontend driven by hand. The test decides when the log is
//! durable and when time passes.

use ringkeeper_base::rng::SplitMix64;
use ringkeeper_core::exchange::Inbox;
use ringkeeper_core::frame::FrameBatch;
use ringkeeper_core::frontend::{Frontend, FrontendConfig};
use ringkeeper_core::ids::{ConnId, Instant, ServerId, WallMs, Zxid};
use ringkeeper_core::jute::{
    AuthPacket, ConnectRequest, ConnectResponse, Create, List, OPEN_ACL, OpCode, PREFIX_LEN, ReplyHeader, Request,
    Response, SetData, WatcherEvent, append_connect_request, append_request, first_payload,
};
use ringkeeper_core::memory::MemoryLimits;
use ringkeeper_core::replica::{Effect, Input, Replica, ReplicaConfig};
use ringkeeper_core::tree::Tree;
use ringkeeper_core::work::{ITERATION, Work};
use ringkeeper_core::zab::{Epochs, LinkTraits, Message, RoleChange};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

pub const MAX_FRAME: usize = 1 << 20;

pub struct Server {
    pub replica: Replica,
    pub tree: Tree,
    pub frontend: Frontend,
    pub now: Instant,
    pub wall: WallMs,
    /// The epochs that were saved last.
    pub epochs: Epochs,
    memory_limits: MemoryLimits,
    inbox: Inbox,
    pub inputs: Vec<Input>,
    appended: Option<Zxid>,
    pub sent: HashMap<ConnId, Vec<u8>>,
    pub closed: Vec<ConnId>,
    pub unlinked: Vec<ServerId>,
    pub snapshots_asked: usize,
    pub halted: Option<String>,
    pub outbox: Vec<(ServerId, Message)>,
    /// Everything that was appended to the log.
    pub batches: Vec<Arc<FrameBatch>>,
}

/// Reply or event that a client reads from its socket.
#[derive(Debug, PartialEq)]
pub enum Read {
    Reply { xid: i32, zxid: i64, err: i32, body: Vec<u8> },
    Event { kind: i32, path: String, zxid: i64 },
}

/// Keeps a server from finalizing itself, so that a test's own transactions are the only ones. A takeover has that
/// effect, and no other one unless the server has a key for passwords.
pub fn without_finalization(config: ReplicaConfig) -> ReplicaConfig {
    ReplicaConfig { took_over: config.took_over || config.password_key.is_none(), ..config }
}

impl Server {
    pub fn start() -> Server {
        Server::start_with(ReplicaConfig::default(), FrontendConfig::default())
    }

    pub fn start_with(config: ReplicaConfig, frontend: FrontendConfig) -> Server {
        Server::recover(config, frontend, Epochs::default(), Tree::new())
    }

    pub fn recover(config: ReplicaConfig, frontend: FrontendConfig, epochs: Epochs, tree: Tree) -> Server {
        let mut server = Server {
            replica: Replica::new(without_finalization(config), epochs, &tree, Vec::new(), Default::default()),
            tree,
            frontend: Frontend::new(FrontendConfig {
                iteration_work: frontend.iteration_work.min(ITERATION),
                ..frontend
            }),
            now: Instant(1_000_000_000),
            wall: WallMs(1_700_000_000_000),
            epochs,
            memory_limits: MemoryLimits::default(),
            inbox: Inbox::new(),
            inputs: Vec::new(),
            appended: None,
            sent: HashMap::new(),
            closed: Vec::new(),
            unlinked: Vec::new(),
            snapshots_asked: 0,
            halted: None,
            outbox: Vec::new(),
            batches: Vec::new(),
        };
        server.iterate();
        server
    }

    /// Changes the frontend's limits on memory.
    pub fn limit_memory(&mut self, change: impl FnOnce(&mut MemoryLimits)) {
        change(&mut self.memory_limits);
        self.frontend.set_memory_limits(&self.memory_limits, 1 << 20);
    }

    /// Runs iterations until no work is left; the log stays as it is.
    pub fn iterate(&mut self) {
        self.iteration();
        while self.is_due() {
            self.iteration();
        }
    }

    pub fn is_due(&self) -> bool {
        self.frontend.has_requests() || self.frontend.is_due() || self.replica.is_due() || !self.inputs.is_empty()
    }

    /// Runs one iteration, and returns the work of the frontend in it.
    pub fn iteration(&mut self) -> Work {
        self.frontend.settle(&self.tree);
        self.frontend.take_requests(&mut self.inbox);
        let mut effects = Vec::new();
        self.replica.step(
            self.now,
            self.wall,
            &mut self.tree,
            &mut self.inbox,
            &mut self.inputs,
            &mut self.frontend,
            &mut effects,
        );
        self.act(effects);
        while let Some(output) = self.frontend.next_output() {
            self.sent.entry(output.conn).or_default().append(output.bytes);
            if output.close {
                self.closed.push(output.conn);
            }
        }
        let work = self.frontend.budget().spent();
        self.frontend.end_iteration();
        assert_eq!(self.frontend.invariants().and(self.replica.invariants()), Ok(()));
        work
    }

    fn act(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::SaveEpochs(epochs) => {
                    self.epochs = *epochs;
                    self.inputs.push(Input::EpochsSaved(epochs));
                }
                Effect::Append(batch) => {
                    self.appended = Some(batch.last());
                    self.batches.push(batch);
                }
                Effect::TakeSnapshot => self.snapshots_asked += 1,
                Effect::RoleEnded(_) | Effect::Synchronised(_) | Effect::Notice(_) => {}
                Effect::Send(to, message) => self.outbox.push((to, message)),
                Effect::Unlink(peer) => self.unlinked.push(peer),
                Effect::Halt(reason) => self.halted = Some(reason),
                other => unreachable!("no test comes to this: {other:?}"),
            }
        }
    }

    pub fn input(&mut self, input: Input) {
        self.inputs.push(input);
        self.iterate();
    }

    /// Makes all appended frames durable, again and again until nothing is outstanding.
    pub fn sync(&mut self) {
        self.iterate();
        while let Some(through) = self.appended.take() {
            self.input(Input::LogDurable { through, generation: 0 });
        }
    }

    /// Makes the frames durable that have been appended so far, and no more.
    pub fn sync_once(&mut self) {
        if let Some(through) = self.appended.take() {
            self.input(Input::LogDurable { through, generation: 0 });
        }
    }

    /// Tells the next iteration that all appended frames are durable. Returns false if there are none.
    pub fn report_durable(&mut self) -> bool {
        let durable = self.appended.take().map(|through| Input::LogDurable { through, generation: 0 });
        self.inputs.extend(durable.clone());
        durable.is_some()
    }

    pub fn pass(&mut self, time: Duration) {
        self.tick(time);
        self.iterate();
    }

    /// Advances the time for the next iteration.
    pub fn tick(&mut self, time: Duration) {
        self.now = self.now.plus(time);
        self.wall.0 += time.as_millis() as i64;
        self.frontend.tick(self.now);
        self.inputs.push(Input::Tick);
    }

    pub fn open(&mut self) -> ConnId {
        self.frontend.open(self.now, "127.0.0.1:4711".parse().unwrap())
    }

    /// Opens a connection with a new session.
    pub fn client(&mut self) -> ConnId {
        self.client_from([127, 0, 0, 1])
    }

    pub fn client_from(&mut self, address: [u8; 4]) -> ConnId {
        let conn = self.frontend.open(self.now, (address, 4711).into());
        self.connect(conn, 0, &[0; 16]);
        self.sync();
        assert_ne!(self.connected(conn).0, 0);
        conn
    }

    /// Creates znodes without data.
    pub fn create_all(&mut self, conn: ConnId, paths: impl IntoIterator<Item = String>, flags: i32) {
        paths.into_iter().for_each(|path| self.send(conn, 77, &create(&path, b"", flags)));
        self.sync();
        assert!(self.reads(conn).iter().all(|read| matches!(read, Read::Reply { err: 0, .. })));
    }

    pub fn connect(&mut self, conn: ConnId, session_id: i64, passwd: &[u8]) {
        self.connect_as(conn, session_id, passwd, Some(false));
    }

    pub fn connect_as(&mut self, conn: ConnId, session_id: i64, passwd: &[u8], read_only: Option<bool>) {
        self.receive(conn, &connect_request(0, session_id, passwd, read_only));
    }

    /// Takes the connect response, and returns its session and password.
    pub fn connected(&mut self, conn: ConnId) -> (i64, Vec<u8>) {
        let bytes = self.sent.remove(&conn).unwrap_or_default();
        let payload = first_payload(&bytes, MAX_FRAME).unwrap().expect("a connect response");
        let rest = &bytes[PREFIX_LEN + payload.len()..];
        let response = ConnectResponse::decode(payload).unwrap();
        self.sent.insert(conn, rest.to_vec());
        (response.session_id, response.passwd.to_vec())
    }

    pub fn receive(&mut self, conn: ConnId, bytes: &[u8]) {
        let mut rest = bytes;
        while let Some(payload) = first_payload(rest, MAX_FRAME).unwrap() {
            self.frontend.receive(self.now, conn, payload, &self.tree);
            rest = &rest[PREFIX_LEN + payload.len()..];
        }
        assert!(rest.is_empty());
    }

    pub fn send(&mut self, conn: ConnId, xid: i32, request: &Request<'_>) {
        let mut bytes = Vec::new();
        append_request(&mut bytes, xid, request);
        self.receive(conn, &bytes);
    }

    /// Sends, makes durable, and takes the one reply.
    pub fn call(&mut self, conn: ConnId, request: &Request<'_>) -> Result<Vec<u8>, i32> {
        self.send(conn, 77, request);
        self.sync();
        let mut reads = self.reads(conn);
        match reads.pop() {
            Some(Read::Reply { xid: 77, err: 0, body, .. }) => Ok(body),
            Some(Read::Reply { xid: 77, err, .. }) => Err(err),
            other => panic!("{other:?}"),
        }
    }

    /// Returns everything sent to the connection since the last call.
    pub fn reads(&mut self, conn: ConnId) -> Vec<Read> {
        let bytes = self.sent.remove(&conn).unwrap_or_default();
        reads_of(&bytes)
    }

    /// Returns the xids of the replies sent to the connection since the last call.
    pub fn xids(&mut self, conn: ConnId) -> Vec<i32> {
        let xid = |read| if let Read::Reply { xid, .. } = read { Some(xid) } else { None };
        self.reads(conn).into_iter().filter_map(xid).collect()
    }
}

/// Links servers 1 and 2, and passes on all that they send until one of them leads and the other follows.
pub fn unite(pair: &mut [Server; 2]) {
    pair[0].input(Input::LinkUp(ServerId(2), LinkTraits::CURRENT));
    pair[1].input(Input::LinkUp(ServerId(1), LinkTraits::CURRENT));
    for _ in 0..1000 {
        exchange(pair);
        if pair.iter().all(|server| server.replica.role() != RoleChange::Looking) {
            return;
        }
    }
    panic!("no leader: {} / {}", pair[0].replica.why_no_leader(), pair[1].replica.why_no_leader());
}

/// Lets some time pass at servers 1 and 2, makes their logs durable, and delivers the messages between them.
pub fn exchange(pair: &mut [Server; 2]) {
    for at in 0..2 {
        pair[at].pass(Duration::from_millis(20));
        pair[at].sync();
        for (to, message) in core::mem::take(&mut pair[at].outbox) {
            assert_eq!(usize::from(to.0), 2 - at);
            pair[1 - at].input(Input::Message(ServerId(at as u8 + 1), message));
        }
    }
}

/// Returns the first bytes that a client sends.
pub fn connect_request(last_zxid_seen: i64, session_id: i64, passwd: &[u8], read_only: Option<bool>) -> Vec<u8> {
    let (passwd, mut bytes) = (Some(passwd), Vec::new());
    let request =
        ConnectRequest { protocol_version: 0, last_zxid_seen, timeout_ms: 10_000, session_id, passwd, read_only };
    append_connect_request(&mut bytes, &request);
    bytes
}

/// Returns the replies and events in a stream of bytes.
pub fn reads_of(bytes: &[u8]) -> Vec<Read> {
    let (mut rest, mut reads) = (bytes, Vec::new());
    while let Some(payload) = first_payload(rest, usize::MAX).unwrap() {
        let (header, body) = ReplyHeader::decode(payload).unwrap();
        reads.push(if header.xid == ReplyHeader::NOTIFICATION {
            let event = WatcherEvent::decode(body).unwrap();
            Read::Event { kind: event.kind, path: event.path.into_owned(), zxid: header.zxid }
        } else {
            Read::Reply { xid: header.xid, zxid: header.zxid, err: header.err, body: body.to_vec() }
        });
        rest = &rest[PREFIX_LEN + payload.len()..];
    }
    assert!(rest.is_empty());
    reads
}

pub fn create<'a>(path: &'a str, data: &'a [u8], flags: i32) -> Request<'a> {
    Request::Create(Create {
        op: if flags == 4 { OpCode::CreateContainer } else { OpCode::Create },
        path: Some(Cow::Borrowed(path)),
        data: Some(data),
        acl: Some(OPEN_ACL),
        flags,
        ttl: None,
    })
}

pub fn set<'a>(path: &'a str, data: &'a [u8], version: i32) -> Request<'a> {
    Request::SetData(SetData { path: Cow::Borrowed(path), data: Some(data), version })
}

pub fn get(path: &str, watch: bool) -> Request<'_> {
    Request::GetData { path: Cow::Borrowed(path), watch }
}

pub fn delete(path: &str, version: i32) -> Request<'_> {
    Request::Delete { path: Cow::Borrowed(path), version }
}

pub fn exists(path: &str, watch: bool) -> Request<'_> {
    Request::Exists { path: Cow::Borrowed(path), watch }
}

pub fn auth<'a>(scheme: &'a str, credential: &'a [u8]) -> Request<'a> {
    Request::Auth(AuthPacket { kind: 0, scheme: Some(scheme.into()), auth: Some(credential) })
}

pub fn data_of(body: &[u8]) -> Vec<u8> {
    match Response::decode(OpCode::GetData, body).unwrap() {
        Response::Data { data, .. } => data.unwrap_or_default().to_vec(),
        other => panic!("{other:?}"),
    }
}

pub fn path_of(body: &[u8]) -> String {
    match Response::decode(OpCode::Create, body).unwrap() {
        Response::Path(path) => path.unwrap().into_owned(),
        other => panic!("{other:?}"),
    }
}

pub fn list<'a, T>(items: &'a [T]) -> List<'a, T> {
    List::new(items)
}

/// Draws numbers from the high bits of [`SplitMix64`].
pub struct Rng(SplitMix64);

impl Rng {
    pub fn new(seed: u64) -> Rng {
        Rng(SplitMix64::new(seed))
    }

    pub fn below(&mut self, n: u64) -> u64 {
        (self.0.next_u64() >> 33) % n
    }
}
