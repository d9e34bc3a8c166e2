//! Real sockets against the echo service, in the clear and with TLS: framing, closing, limits, back-pressure, handshakes.

use crate::echo::{CLOSE, HOLD, LONG, LONG_REPLY, Server, config, start_limited, start_speaking};
use crate::peers::Authority;
use ringkeeper_net::{
    ConnectionLimiter, ConnectionLimits, Frames, ListenerProtocol, Listening, MemoryLimits, Service, Signal,
    SocketStats, Sockets, SocketsConfig, TlsConfig, TlsEndpoint,
};
use ringkeeper_protocol::ids::ConnId;
use ringkeeper_runtime::{AsyncFd, Executor, Runtime, spawn_local};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::cell::Cell;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(60);

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// A server, and the TLS settings of its clients.
struct Place {
    server: Server,
    client: Arc<ClientConfig>,
    protocol: ListenerProtocol,
}

impl Place {
    fn new(protocol: ListenerProtocol, change: impl FnOnce(TlsConfig) -> TlsConfig) -> Place {
        Place::limited(protocol, MemoryLimits::NONE, change)
    }

    fn limited(protocol: ListenerProtocol, limits: MemoryLimits, change: impl FnOnce(TlsConfig) -> TlsConfig) -> Place {
        let authority = Authority::new();
        // Clients are no servers: their names are not checked.
        let terms = change(TlsConfig { verify_accepted: false, ..authority.terms("localhost", &authority, true) });
        let client = terms.connect.clone().unwrap();
        let tls = Some(TlsEndpoint::new(terms));
        Place { server: start_limited(SocketsConfig { tls, ..config() }, protocol, limits), client, protocol }
    }

    /// One in the clear, and one with TLS.
    fn both() -> [Place; 2] {
        [ListenerProtocol::Plain, ListenerProtocol::Tls].map(|protocol| Place::new(protocol, |terms| terms))
    }

    fn plain(&self) -> TcpStream {
        let stream = TcpStream::connect(self.server.addr).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream
    }

    /// Connects with TLS; the first reply of the service is the certificate.
    fn secure(&self) -> io::Result<StreamOwned<ClientConnection, TcpStream>> {
        let session = ClientConnection::new(Arc::clone(&self.client), ServerName::try_from("localhost").unwrap());
        let mut stream = StreamOwned::new(session.unwrap(), self.plain());
        read_frame(&mut stream).map(|_| stream)
    }

    fn connect(&self) -> Box<dyn Stream> {
        match self.protocol {
            ListenerProtocol::Plain => Box::new(self.plain()),
            _ => Box::new(self.secure().unwrap()),
        }
    }
}

fn frame(payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as i32).to_be_bytes(), payload].concat()
}

fn read_frame(stream: &mut dyn Stream) -> io::Result<Vec<u8>> {
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix)?;
    let mut payload = vec![0; i32::from_be_bytes(prefix) as usize];
    stream.read_exact(&mut payload)?;
    Ok(payload)
}

/// Checks that a frame comes back.
fn echoes(stream: &mut dyn Stream, payload: &[u8]) {
    stream.write_all(&frame(payload)).unwrap();
    assert!(read_frame(stream).unwrap() == payload);
}

/// Everything until the server closes; a reset counts as a close.
fn read_rest(stream: &mut dyn Stream) -> Vec<u8> {
    let mut rest = Vec::new();
    if let Err(error) = stream.read_to_end(&mut rest) {
        assert!(!matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut), "{error}");
    }
    rest
}

fn wait_until_counted(server: &Server, expected: impl Fn(&SocketStats) -> bool) {
    let started = Instant::now();
    while !expected(&server.stats()) {
        assert!(started.elapsed() < PATIENCE, "{:?}", server.stats());
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn frames_of_all_sizes_are_echoed() {
    for place in Place::both() {
        let mut stream = place.connect();
        for size in [0, 1, 100, 16_384, 40_000, 300_000, 0xFFFFF, 5] {
            echoes(&mut *stream, &vec![size as u8; size]);
        }
    }
}

#[test]
fn long_and_held_back_output_is_delivered_before_the_close() {
    for place in Place::both() {
        let mut stream = place.connect();
        let held: Vec<u8> = (0..100).flat_map(|n| [frame(HOLD), frame(&[n])].concat()).collect();
        stream.write_all(&held).unwrap();
        for n in 0..100 {
            assert_eq!([(); 2].map(|()| read_frame(&mut *stream).unwrap()), [HOLD, &[n]]);
        }
        stream.write_all(&[frame(LONG), frame(CLOSE), frame(b"ignored")].concat()).unwrap();
        assert_eq!([(); 2].map(|()| read_frame(&mut *stream).unwrap().len()), [LONG_REPLY; 2]);
        if place.protocol == ListenerProtocol::Tls {
            assert_eq!(stream.read(&mut [0]).unwrap(), 0, "the end of TLS, and not only of the connection");
        }
        assert_eq!(read_rest(&mut *stream), b"");
    }
}

#[test]
fn a_client_that_does_not_read_is_closed_and_others_live() {
    for place in Place::both() {
        let mut greedy = place.connect();
        // The server may have closed already.
        (0..6).for_each(|_| drop(greedy.write_all(&frame(LONG))));
        echoes(&mut *place.connect(), b"hello");
        wait_until_counted(&place.server, |stats| stats.too_slow == 1 && stats.bad_frames == 0);
        assert!(read_rest(&mut *greedy).len() < 6 * LONG_REPLY);
    }
}

/// Their sockets, their memory and their places under the limit per address are free again.
#[test]
fn clients_that_never_read_are_disconnected() {
    for asked in [LONG, CLOSE] {
        let limiter = ConnectionLimiter::new(ConnectionLimits { per_address: 1, total: 0 });
        let server = start_speaking(SocketsConfig { limiter, ..config() }, ListenerProtocol::Plain);
        let mut silent = TcpStream::connect(server.addr).unwrap();
        (0..6).for_each(|_| drop(silent.write_all(&frame(asked))));
        wait_until_counted(&server, |stats| stats.too_slow == 1);
        let started = Instant::now();
        while {
            let mut next = TcpStream::connect(server.addr).unwrap();
            next.write_all(&frame(b"hello")).is_err() || read_frame(&mut next).is_err()
        } {
            assert!(started.elapsed() < PATIENCE, "its place is not free");
        }
    }
}

#[test]
fn impossible_lengths_close_without_a_reply() {
    let place = Place::new(ListenerProtocol::Plain, |terms| terms);
    for prefix in [0x10_0000i32, -1, i32::MIN, i32::MAX] {
        let mut stream = place.plain();
        stream.write_all(&prefix.to_be_bytes()).unwrap();
        assert_eq!(read_rest(&mut stream), b"");
    }
    wait_until_counted(&place.server, |stats| stats.bad_frames == 4 && stats.too_slow == 0);
}

#[test]
fn connections_over_the_limit_are_closed_until_a_slot_is_free() {
    let limiter = ConnectionLimiter::new(ConnectionLimits { per_address: 2, total: 0 });
    let server = start_speaking(SocketsConfig { limiter, ..config() }, ListenerProtocol::Plain);
    let connect = || TcpStream::connect(server.addr).unwrap();
    let [mut first, mut second] = [connect(), connect()];
    for stream in [&mut first, &mut second] {
        echoes(stream, b"in");
    }
    assert_eq!(read_rest(&mut connect()), b"");
    first.write_all(&(-1i32).to_be_bytes()).unwrap();
    assert_eq!(read_rest(&mut first), b"");
    echoes(&mut connect(), b"in");
}

#[test]
fn unified_port_distinguishes_tls_from_plaintext() {
    let place = Place::new(ListenerProtocol::Either, |terms| terms);
    echoes(&mut place.plain(), b"clear");
    echoes(&mut place.secure().unwrap(), b"secret");
    // Words are answered, and the connection is closed.
    let mut word = place.plain();
    word.write_all(b"ruok\n").unwrap();
    assert_eq!(read_rest(&mut word), b"ruok\n");
}

#[test]
fn plaintext_or_stalled_client_on_a_tls_port_is_closed() {
    let brief = Duration::from_millis(50);
    let place = Place::new(ListenerProtocol::Tls, |terms| TlsConfig { handshake_timeout: brief, ..terms });
    for said in [frame(b"clear"), Vec::new(), vec![0x16, 3, 1, 0, 200, 1]] {
        let mut stream = place.plain();
        stream.write_all(&said).unwrap();
        read_rest(&mut stream);
    }
}

#[test]
fn concurrent_tls_handshakes_are_limited() {
    let place = Place::new(ListenerProtocol::Tls, |terms| TlsConfig { max_handshakes: 1, ..terms });
    let first = place.plain();
    // The first connection has the only place.
    read_rest(&mut place.plain());
    drop(first);
    // The place is free again when the server has noticed the end of the first connection.
    assert!((0..1000).any(|_| place.secure().is_ok()));
}

/// Memory for one long frame at a time.
const LITTLE: MemoryLimits =
    MemoryLimits { input: 256 << 10, longest_frame: 256 << 10, input_per_tick: 64 << 10, ..MemoryLimits::NONE };

#[test]
fn frames_that_exceed_the_memory_limit_together_are_received_sequentially() {
    for protocol in [ListenerProtocol::Plain, ListenerProtocol::Tls] {
        let place = Place::limited(protocol, LITTLE, |terms| terms);
        // On a busy machine, the clients of one round may happen to run one after the other.
        for _ in (0..20).take_while(|_| place.server.stats().held_back == 0) {
            std::thread::scope(|scope| {
                for _ in 0..12 {
                    scope.spawn(|| {
                        let mut stream = place.connect();
                        for size in [200_000, 5, 3_000, 30_000, 2_044, 70_000] {
                            echoes(&mut *stream, &vec![size as u8; size]);
                        }
                    });
                }
            });
        }
        wait_until_counted(&place.server, |stats| stats.held_back > 0 && stats.too_slow == 0);
    }
}

#[test]
fn a_client_that_stalls_within_a_frame_delays_only_long_frames_and_not_for_ever() {
    let place = Place::limited(ListenerProtocol::Plain, LITTLE, |terms| terms);
    let long = frame(&[7; 200_000]);
    let mut stalling = [place.plain(), place.plain()];
    stalling.iter_mut().for_each(|stream| stream.write_all(&long[..50_000]).unwrap());
    wait_until_counted(&place.server, |stats| stats.held_back == 1);
    let mut other = place.plain();
    [5, 30_000].into_iter().for_each(|size| echoes(&mut other, &vec![1; size]));
    assert_eq!(place.server.stats().held_back, 1, "short frames did not wait");
    echoes(&mut other, &[1; 200_000]);
    wait_until_counted(&place.server, |stats| stats.too_slow == 2);
}

#[test]
fn short_frames_continue_while_long_ones_are_not_accepted() {
    let limits = MemoryLimits { accepts_long_frames: false, ..LITTLE };
    let place = Place::limited(ListenerProtocol::Plain, limits, |terms| terms);
    let mut waiting = place.plain();
    waiting.write_all(&frame(&[7; 40_000])).unwrap();
    wait_until_counted(&place.server, |stats| stats.held_back == 1);
    let mut other = place.plain();
    [5, 3_000, 30_000].into_iter().for_each(|size| echoes(&mut other, &vec![1; size]));
    waiting.set_nonblocking(true).unwrap();
    assert_eq!(waiting.read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
}

#[test]
fn a_long_frame_waits_for_those_of_other_executors() {
    let (config, limits) = (config(), MemoryLimits { all_long_frames: 40_000, ..MemoryLimits::NONE });
    let servers = [(); 2].map(|()| start_limited(config.clone(), ListenerProtocol::Plain, limits));
    let long = frame(&[7; 40_000]);
    let mut streams = servers.each_ref().map(|server| TcpStream::connect(server.addr).unwrap());
    streams[0].write_all(&long[..39_000]).unwrap();
    // Each echo takes an iteration, in which the first executor reads on.
    let mut other = TcpStream::connect(servers[0].addr).unwrap();
    (0..10).for_each(|_| echoes(&mut other, b"short"));
    streams[1].write_all(&long).unwrap();
    wait_until_counted(&servers[1], |stats| stats.held_back == 1);
    streams[0].write_all(&long[39_000..]).unwrap();
    for stream in &mut streams {
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        assert_eq!(read_frame(stream).unwrap(), [7; 40_000]);
    }
}

#[test]
fn a_frame_that_can_never_fit_closes_its_connection() {
    let place = Place::limited(ListenerProtocol::Plain, LITTLE, |terms| terms);
    let mut stream = place.plain();
    stream.write_all(&frame(&[7; 300_000])).unwrap();
    assert_eq!(read_rest(&mut stream), b"");
    wait_until_counted(&place.server, |stats| stats.bad_frames == 1);
}

#[test]
fn under_congestion_a_slow_reader_stays_and_a_stalled_one_goes() {
    let test = |protocol| {
        let place = Place::new(protocol, |terms| terms);
        let (mut slow, mut stalled) = (place.connect(), place.connect());
        slow.write_all(&[frame(LONG), frame(LONG), frame(LONG)].concat()).unwrap();
        stalled.write_all(&frame(LONG)).unwrap();
        let (mut part, mut left) = (vec![0; 32 << 10], 3 * (4 + LONG_REPLY));
        while place.server.stats().too_slow == 0 {
            slow.read_exact(&mut part).unwrap();
            left -= part.len();
            std::thread::sleep(Duration::from_millis(20));
        }
        slow.read_exact(&mut vec![0; left]).unwrap();
        assert!(read_frame(&mut *stalled).is_err());
    };
    std::thread::scope(|scope| {
        scope.spawn(|| test(ListenerProtocol::Tls));
        test(ListenerProtocol::Plain);
    });
}

#[test]
fn more_connections_are_resumed_than_one_iteration_checks() {
    let place = Place::new(ListenerProtocol::Plain, |terms| terms);
    let mut streams: Vec<TcpStream> = (0..400).map(|_| place.plain()).collect();
    streams.iter_mut().for_each(|stream| stream.write_all(&[frame(HOLD), frame(b"next")].concat()).unwrap());
    for stream in &mut streams {
        assert_eq!([(); 2].map(|()| read_frame(stream).unwrap()), [HOLD, b"next"]);
    }
}

/// Records whether it knew the news when a request came.
#[derive(Default)]
struct Reader {
    news: Signal,
    asked: Signal,
    knows: Cell<bool>,
    knew: Cell<bool>,
    frames: Cell<usize>,
}

impl Service for Reader {
    fn on_opened(&self, _: SocketAddr) -> ConnId {
        ConnId { frontend: 0, slot: 0, generation: 0 }
    }
    fn on_opened_internal(&self) -> ConnId {
        unreachable!("nobody hands over any")
    }
    fn on_tls_established(&self, _: ConnId, _: Option<&[u8]>) {}
    fn has_pending_updates(&self) -> bool {
        self.news.is_raised()
    }
    fn receive(&self, _: ConnId, frames: &mut Frames<'_>) {
        while frames.next().is_some() {
            self.knew.set(self.knows.get());
            self.frames.set(self.frames.get() + 1);
            self.asked.raise();
        }
    }
    fn accepts_input(&self, _: ConnId) -> bool {
        true
    }
    fn on_four_letter_word(&self, _: ConnId, _: [u8; 4], _: &[u8]) {}
    fn on_output_backlog(&self, _: ConnId, _: usize) {}
    fn on_closed(&self, _: ConnId) {}
}

#[test]
fn input_that_arrived_before_a_request_is_processed_before_it() {
    let body = || async {
        let reader = Rc::new(Reader::default());
        let sockets = Sockets::new(config(), Rc::clone(&reader) as Rc<dyn Service>).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        sockets.accept_from(vec![Listening::new(listener, ListenerProtocol::Plain)], 0, Vec::new()).unwrap();
        spawn_local(sockets.run()).detach();
        let (mut teller, told) = UnixStream::pair().unwrap();
        let (hears, learns) = (Rc::clone(&reader), Rc::clone(&reader));
        let told = AsyncFd::new(told.into()).unwrap();
        spawn_local(async move {
            told.wait().await.unwrap();
            hears.news.raise();
        })
        .detach();
        spawn_local(async move {
            learns.news.wait().await;
            learns.knows.set(true);
        })
        .detach();
        let request = [0, 0, 0, 1, 7];
        // After the second request, no event of the connection's beginning is pending.
        for _ in 0..2 {
            client.write_all(&request).unwrap();
            reader.asked.wait().await;
        }
        // News and request are both there when the executor looks again.
        teller.write_all(b"!").unwrap();
        client.write_all(&request).unwrap();
        reader.asked.wait().await;
        assert!(reader.knew.get());
    };
    Executor::start(Runtime::Epoll, "test", body).unwrap().join().unwrap();
}

#[test]
fn a_part_of_a_frame_or_of_a_tls_record_shows_that_its_client_is_alive() {
    let [plain, tls] = Place::both();
    let request = frame(&[7; 1_000]);
    let mut stream = plain.plain();
    stream.write_all(&request[..500]).unwrap();
    plain.server.heard().recv_timeout(PATIENCE).expect("a part of a frame is reported");

    let mut stream = tls.secure().unwrap();
    echoes(&mut stream, b"the handshake is complete");
    tls.server.heard().try_iter().for_each(drop);
    let mut record = Vec::new();
    stream.conn.writer().write_all(&request).unwrap();
    stream.conn.write_tls(&mut record).unwrap();
    stream.sock.write_all(&record[..500]).unwrap();
    tls.server.heard().recv_timeout(PATIENCE).expect("a part of a record is reported");
}

#[test]
fn other_descriptors_are_polled_while_many_connections_have_input() {
    const CLIENTS: usize = 250;
    for runtime in crate::available::runtimes("many connections with input") {
        let body = || async {
            let reader = Rc::new(Reader::default());
            let sockets = Sockets::new(config(), Rc::clone(&reader) as Rc<dyn Service>).unwrap();
            let listener = ringkeeper_net::listen(([127, 0, 0, 1], 0).into(), 1024).unwrap();
            let connect = |_| TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let mut clients: Vec<TcpStream> = (0..CLIENTS).map(connect).collect();
            sockets.accept_from(vec![Listening::new(listener, ListenerProtocol::Plain)], 0, Vec::new()).unwrap();
            spawn_local(sockets.run()).detach();
            let received = async |frames: usize| {
                while reader.frames.get() < frames {
                    reader.asked.wait().await;
                }
            };
            clients.iter_mut().for_each(|client| client.write_all(&frame(b"")).unwrap());
            received(CLIENTS).await;
            let (mut peer, link) = UnixStream::pair().unwrap();
            let link = AsyncFd::new(link.into()).unwrap();
            clients.iter_mut().for_each(|client| client.write_all(&frame(&[7; 32_000])).unwrap());
            received(CLIENTS + 1).await;
            peer.write_all(b"!").unwrap();
            link.wait().await.unwrap();
            assert!(reader.frames.get() < 2 * CLIENTS, "the peer had to wait for all clients");
            received(2 * CLIENTS).await;
        };
        Executor::start(runtime, "test", body).unwrap().join().unwrap();
    }
}

#[test]
fn output_buffers_are_left_for_reuse_unless_memory_is_scarce() {
    let body = || async {
        let sockets = Sockets::new(config(), Rc::new(Reader::default())).unwrap();
        let capacity_after_send = || {
            let mut bytes = frame(&[7; 100_000]);
            sockets.send(ConnId { frontend: 0, slot: 0, generation: 0 }, &mut bytes, false);
            assert!(bytes.is_empty());
            bytes.capacity()
        };
        assert!(capacity_after_send() > 100_000);
        sockets.set_memory_limits(MemoryLimits { input: 4 << 20, ..MemoryLimits::NONE });
        assert_eq!(capacity_after_send(), 0);
    };
    Executor::start(Runtime::Epoll, "test", body).unwrap().join().unwrap();
}
