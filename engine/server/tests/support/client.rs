//! A raw connection, which sends any bytes and returns replies and events in order, and a client on top of it for tests
//! that use operations.

use super::wire::{self, Acl, ConnectRequest, ConnectResponse, Dec, Enc, Event, ReplyHeader, Stat, op};
use super::{TIMEOUT, retry_interrupted};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

/// Stream below a connection, with or without TLS.
pub trait Stream: Read + Write + Send {}
impl<T: Read + Write + Send> Stream for T {}

/// A connection that splits the received bytes into frames.
pub struct Conn {
    stream: Box<dyn Stream>,
    socket: TcpStream,
    buf: Vec<u8>,
    start: usize,
    /// True if a silent server fails the test; otherwise it counts as a closed connection.
    panics_on_timeout: bool,
    timed_out: bool,
}

impl Conn {
    /// # Panics
    /// If the server does not listen.
    pub fn open(addr: SocketAddr) -> Conn {
        Conn::try_open(addr).unwrap_or_else(|e| panic!("connect {addr}: {e}"))
    }

    pub fn try_open(addr: SocketAddr) -> io::Result<Conn> {
        let socket = TcpStream::connect(addr)?;
        socket.set_nodelay(true)?;
        let stream = Box::new(socket.try_clone()?);
        Ok(Conn::over(stream, socket))
    }

    /// Returns a connection over a stream that uses this socket.
    pub fn over(stream: Box<dyn Stream>, socket: TcpStream) -> Conn {
        let mut conn = Conn { stream, socket, buf: Vec::new(), start: 0, panics_on_timeout: true, timed_out: false };
        conn.reset_timeout();
        conn
    }

    /// From now on a server that is silent for `timeout` counts as gone; [`Conn::has_timed_out`] distinguishes it from one that
    /// has closed.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.panics_on_timeout = false;
        self.socket.set_read_timeout(Some(timeout)).unwrap();
    }

    /// The opposite of [`Conn::set_timeout`].
    pub fn reset_timeout(&mut self) {
        self.panics_on_timeout = true;
        self.socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    }

    /// Returns true if a read has timed out.
    pub fn has_timed_out(&self) -> bool {
        self.timed_out
    }

    /// Sends bytes as they are. If the server has closed the connection, only the next read shows it.
    pub fn send(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes).and_then(|()| self.stream.flush());
    }

    /// Returns the next frame without its length; `None` when the server has closed the connection.
    ///
    /// # Panics
    /// If the server is silent for very long.
    pub fn frame(&mut self) -> Option<Vec<u8>> {
        loop {
            let have = &self.buf[self.start..];
            if let Some((length, rest)) = have.split_first_chunk() {
                let length = usize::try_from(i32::from_be_bytes(*length)).expect("a length");
                if rest.len() >= length {
                    let frame = rest[..length].to_vec();
                    self.start += 4 + length;
                    return Some(frame);
                }
            }
            self.buf.drain(..self.start);
            self.start = 0;
            let mut chunk = [0; 64 << 10];
            match retry_interrupted(|| self.stream.read(&mut chunk)) {
                Ok(n @ 1..) => self.buf.extend_from_slice(&chunk[..n]),
                Err(e) if matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                    assert!(!self.panics_on_timeout, "the server is silent");
                    self.timed_out = true;
                    return None;
                }
                Ok(0) | Err(_) => return None,
            }
        }
    }

    /// Reads until the server closes the connection. Returns all frames.
    pub fn drain(&mut self) -> Vec<Vec<u8>> {
        std::iter::from_fn(|| self.frame()).collect()
    }

    /// Returns a second handle of the same socket, for a thread that only writes.
    pub fn writer(&self) -> TcpStream {
        self.socket.try_clone().unwrap()
    }
}

/// A message from the server on a connection with a session, or the end of the connection.
#[derive(Clone, Debug)]
pub enum Item {
    Reply(ReplyHeader, Vec<u8>),
    Event(Event),
    Closed,
}

impl Conn {
    /// Returns the next message on a connection with a session.
    pub fn item(&mut self) -> Item {
        let Some(frame) = self.frame() else { return Item::Closed };
        let (header, body) = wire::reply(&frame).expect("a reply header");
        if header.xid != -1 {
            return Item::Reply(header, body.to_vec());
        }
        assert_eq!(header.err, 0, "an event has no error");
        let mut d = Dec(body);
        let event =
            Event { zxid: header.zxid, kind: d.i32().unwrap(), state: d.i32().unwrap(), path: d.str().unwrap() };
        d.end().unwrap();
        Item::Event(event)
    }
}

/// A connection with a session.
pub struct Client {
    pub conn: Conn,
    pub session: i64,
    pub passwd: Vec<u8>,
    xid: i32,
    events: Vec<Event>,
}

/// An error code of the server, or the connection is gone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    Code(i32),
    Closed,
}

/// Reason for a connection without a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectError {
    /// The server is not there, or does not respond, or closes the connection.
    NoResponse,
    /// The server says that there is no such session.
    NoSession,
}

type Res<T> = Result<T, Fault>;

impl Client {
    /// Opens a connection and a new session.
    pub fn connect(addr: SocketAddr) -> Client {
        Client::connect_with(addr, &ConnectRequest::default()).expect("the server accepts a new session")
    }

    /// Sends `request`; `None` if the server closed the connection or responded that the session is gone.
    pub fn connect_with(addr: SocketAddr, request: &ConnectRequest) -> Option<Client> {
        Client::over(Conn::open(addr), request).ok()
    }

    /// Does the same at a server that may be gone. A server that is silent for `timeout` counts as gone, now and later.
    ///
    /// # Errors
    /// Returns the reason if the server grants no session.
    pub fn try_connect(addr: SocketAddr, request: &ConnectRequest, timeout: Duration) -> Result<Client, ConnectError> {
        let mut conn = Conn::try_open(addr).map_err(|_| ConnectError::NoResponse)?;
        conn.set_timeout(timeout);
        Client::over(conn, request)
    }

    /// Does the same over an open connection.
    ///
    /// # Errors
    /// Returns the reason if the server grants no session.
    pub fn over(mut conn: Conn, request: &ConnectRequest) -> Result<Client, ConnectError> {
        conn.send(&request.framed());
        let response =
            ConnectResponse::decode(&conn.frame().ok_or(ConnectError::NoResponse)?).expect("a connect response");
        if response.timeout_ms <= 0 {
            return Err(ConnectError::NoSession);
        }
        let ConnectResponse { session, passwd, .. } = response;
        Ok(Client { conn, session, passwd, xid: 0, events: Vec::new() })
    }

    /// Returns the request that attaches this client's session.
    pub fn reattach_request(&self) -> ConnectRequest {
        ConnectRequest { session: self.session, passwd: Some(self.passwd.clone()), ..ConnectRequest::default() }
    }

    /// Returns true if anyone who knows the session's ID can compute its password.
    pub fn has_derived_password(&self) -> bool {
        self.passwd == ringkeeper_core::session::password(ringkeeper_core::ids::SessionId(self.session))
    }

    /// Attaches the session to a new connection, perhaps at another server; `None` if the server refuses.
    pub fn reattach(&self, addr: SocketAddr) -> Option<Client> {
        Client::connect_with(addr, &self.reattach_request())
    }

    pub fn next_xid(&mut self) -> i32 {
        self.xid += 1;
        self.xid
    }

    /// Sends one request and returns its number.
    pub fn send(&mut self, op: i32, body: &[u8]) -> i32 {
        let xid = self.next_xid();
        self.conn.send(&wire::request(xid, op, body));
        xid
    }

    /// Returns the next message.
    pub fn item(&mut self) -> Item {
        self.conn.item()
    }

    /// Waits for the next reply; events on the way are kept for [`Client::take_events`].
    pub fn reply(&mut self) -> Res<(ReplyHeader, Vec<u8>)> {
        loop {
            match self.item() {
                Item::Reply(header, body) => return Ok((header, body)),
                Item::Event(event) => self.events.push(event),
                Item::Closed => return Err(Fault::Closed),
            }
        }
    }

    /// Sends a request, waits for its reply.
    pub fn call(&mut self, op: i32, body: Enc) -> Res<Vec<u8>> {
        self.call_full(op, body).and_then(|(h, b)| if h.err == 0 { Ok(b) } else { Err(Fault::Code(h.err)) })
    }

    /// Like [`Client::call`], with the header.
    pub fn call_full(&mut self, op: i32, body: Enc) -> Res<(ReplyHeader, Vec<u8>)> {
        let xid = self.send(op, &body.0);
        let (header, body) = self.reply()?;
        assert_eq!(header.xid, xid, "replies come in the order of the requests");
        Ok((header, body))
    }

    /// Returns the events that have come so far.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// Returns the events of all changes up to now: they arrive before the reply to a sync.
    pub fn events_until_now(&mut self) -> Vec<Event> {
        self.sync("/").expect("sync");
        self.take_events()
    }

    /// Returns the next event; waits for it.
    pub fn event(&mut self) -> Event {
        if !self.events.is_empty() {
            return self.events.remove(0);
        }
        match self.item() {
            Item::Event(event) => event,
            other => panic!("expected an event, got {other:?}"),
        }
    }

    // ----- operations

    pub fn create(&mut self, path: &str, data: &[u8], flags: i32) -> Res<String> {
        self.create_acl(path, data, &wire::open_acl(), flags)
    }

    pub fn create_acl(&mut self, path: &str, data: &[u8], acl: &[Acl], flags: i32) -> Res<String> {
        let body = self.call(op::CREATE, create_body(path, data, acl, flags))?;
        Ok(Dec(&body).str().expect("a path"))
    }

    /// Creates a node that the server removes when it has not changed for `ttl_ms`.
    pub fn create_ttl(&mut self, path: &str, data: &[u8], ttl_ms: i64) -> Res<()> {
        const PERSISTENT_WITH_TTL: i32 = 5;
        let body = create_body(path, data, &wire::open_acl(), PERSISTENT_WITH_TTL).i64(ttl_ms);
        self.call(op::CREATE_TTL, body).map(drop)
    }

    pub fn delete(&mut self, path: &str, version: i32) -> Res<()> {
        self.call(op::DELETE, Enc::new().str(path).i32(version)).map(drop)
    }

    pub fn exists(&mut self, path: &str, watch: bool) -> Res<Stat> {
        let body = self.call(op::EXISTS, Enc::new().str(path).bool(watch))?;
        Ok(Dec(&body).stat().expect("a stat"))
    }

    pub fn get(&mut self, path: &str, watch: bool) -> Res<(Option<Vec<u8>>, Stat)> {
        let body = self.call(op::GET_DATA, Enc::new().str(path).bool(watch))?;
        let mut d = Dec(&body);
        Ok((d.buf().expect("data").map(<[u8]>::to_vec), d.stat().expect("a stat")))
    }

    pub fn set(&mut self, path: &str, data: &[u8], version: i32) -> Res<Stat> {
        let body = self.call(op::SET_DATA, Enc::new().str(path).buf(Some(data)).i32(version))?;
        Ok(Dec(&body).stat().expect("a stat"))
    }

    /// Changes the members of the ensemble. Returns the new text of `/zookeeper/config`.
    pub fn reconfig(&mut self, change: &Reconfig<'_>) -> Res<(String, Stat)> {
        let body = self.call(op::RECONFIG, change.body())?;
        let mut d = Dec(&body);
        let response = (d.str().expect("a text"), d.stat().expect("a stat"));
        d.end().expect("nothing else");
        Ok(response)
    }

    /// Lets the servers with these entries catch up before they are members.
    pub fn invite(&mut self, entries: &str) -> Res<()> {
        let request = Reconfig { joining: Some(entries), leaving: Some("invite"), ..Reconfig::default() };
        self.call(op::RECONFIG, request.body()).map(drop)
    }

    /// Returns the names in order.
    pub fn children(&mut self, path: &str, watch: bool) -> Res<Vec<String>> {
        let body = self.call(op::GET_CHILDREN, Enc::new().str(path).bool(watch))?;
        let mut names = Dec(&body).strs().expect("names").expect("names");
        names.sort();
        Ok(names)
    }

    pub fn set_acl(&mut self, path: &str, acl: &[Acl], version: i32) -> Res<Stat> {
        let body = self.call(op::SET_ACL, Enc::new().str(path).acl(Some(acl)).i32(version))?;
        Ok(Dec(&body).stat().expect("a stat"))
    }

    pub fn sync(&mut self, path: &str) -> Res<()> {
        self.call(op::SYNC, Enc::new().str(path)).map(drop)
    }

    pub fn ping(&mut self) -> Res<ReplyHeader> {
        self.conn.send(&wire::request(-2, op::PING, &[]));
        let (header, _) = self.reply()?;
        assert_eq!(header.xid, -2, "a ping is answered as a ping");
        Ok(header)
    }

    pub fn add_watch(&mut self, path: &str, mode: i32) -> Res<()> {
        self.call(op::ADD_WATCH, Enc::new().str(path).i32(mode)).map(drop)
    }

    pub fn remove_watches(&mut self, path: &str, kind: i32) -> Res<()> {
        self.call(op::REMOVE_WATCHES, Enc::new().str(path).i32(kind)).map(drop)
    }

    pub fn check_watches(&mut self, path: &str, kind: i32) -> Res<()> {
        self.call(op::CHECK_WATCHES, Enc::new().str(path).i32(kind)).map(drop)
    }

    /// Adds an identity to the connection.
    pub fn auth(&mut self, scheme: &str, data: &[u8]) -> Res<()> {
        self.conn.send(&wire::request(-4, op::AUTH, &Enc::new().i32(0).str(scheme).buf(Some(data)).0));
        let (header, _) = self.reply()?;
        assert_eq!(header.xid, -4);
        if header.err == 0 { Ok(()) } else { Err(Fault::Code(header.err)) }
    }

    /// Ends the session and waits until the server has closed the connection.
    pub fn close(mut self) {
        let _ = self.call(op::CLOSE_SESSION, Enc::new());
        self.conn.drain();
    }
}

/// A request to change the members of an ensemble.
#[derive(Clone, Copy, Debug)]
pub struct Reconfig<'a> {
    /// Server lines, separated by commas.
    pub joining: Option<&'a str>,
    /// Ids, separated by commas.
    pub leaving: Option<&'a str>,
    /// All server lines, instead of the two others.
    pub members: Option<&'a str>,
    /// The version that the present text must have; -1 for any.
    pub version: i64,
}

impl Default for Reconfig<'_> {
    fn default() -> Self {
        Reconfig { joining: None, leaving: None, members: None, version: -1 }
    }
}

impl Reconfig<'_> {
    pub fn body(&self) -> Enc {
        Enc::new().opt_str(self.joining).opt_str(self.leaving).opt_str(self.members).i64(self.version)
    }
}

/// The body of create and create2.
pub fn create_body(path: &str, data: &[u8], acl: &[Acl], flags: i32) -> Enc {
    Enc::new().str(path).buf(Some(data)).acl(Some(acl)).i32(flags)
}

/// The body of getData without a watch, and of other requests that have the same.
pub fn get_body(path: &str) -> Enc {
    Enc::new().str(path).bool(false)
}

/// Returns the body of setData for any version.
pub fn set_body(path: &str, data: &[u8]) -> Enc {
    Enc::new().str(path).buf(Some(data)).i32(-1)
}

#[test]
fn an_interrupted_read_is_not_a_closed_connection() {
    /// Every other read fails as if a signal had arrived.
    struct Interrupted(TcpStream, bool);

    impl Read for Interrupted {
        fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
            self.1 = !self.1;
            if self.1 { Err(io::ErrorKind::Interrupted.into()) } else { self.0.read(buf) }
        }
    }

    impl Write for Interrupted {
        fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
            self.0.write(buf)
        }

        fn flush(&mut self) -> io::Result<()> {
            self.0.flush()
        }
    }

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    listener.accept().unwrap().0.write_all(b"\0\0\0\x02ok").unwrap();
    let mut conn = Conn::over(Box::new(Interrupted(socket.try_clone().unwrap(), false)), socket);
    assert_eq!(conn.drain(), [b"ok"]);
}
