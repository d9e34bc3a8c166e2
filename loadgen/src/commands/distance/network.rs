//! Simulated network between regions that are all on this machine. It delays the bytes between two servers by the time
//! that their route takes, and holds all bytes from and to a region that is cut off.
//!
//! Each server reaches each port of each other server through a port of its own ([`Routes::add`]), so the network knows
//! both ends of each connection. One thread carries all data. Order is kept, as in TCP: late bytes hold up those that
//! follow.

use super::topology::{Jitter, Topology};
use anyhow::{Context, Result};
use loadgen_driver::engine::{Clock, Nanos, SECOND, Timer};
use loadgen_driver::keyspace::Random;
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Registry, Token, Waker};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;

const TIMER: Token = Token(usize::MAX);
const WAKER: Token = Token(usize::MAX - 1);
const EVENTS: usize = 256;
const SCRATCH: usize = 256 << 10;
/// Maximum of bytes in transit in one direction: more than any TCP window, so that this does not limit throughput.
const IN_TRANSIT: usize = 64 << 20;
/// Minimum time until TCP retransmits; otherwise it is a round trip.
const SENT_AGAIN: Nanos = SECOND / 5;
/// Stands for "no region is cut off".
const NOWHERE: usize = usize::MAX;

/// Path from one server to a port of another.
#[derive(Debug)]
struct Route {
    from: usize,
    to: usize,
    /// Port at which the first server reaches the other one.
    entrance: u16,
    /// Port on which the other server listens.
    port: u16,
    listener: TcpListener,
}

/// Routes, laid before the servers start, because their configuration names the ports.
#[derive(Debug, Default)]
pub struct Routes(Vec<Route>);

impl Routes {
    /// Lays a route to a port. Returns the port at which the first server reaches it.
    pub fn add(&mut self, from: usize, to: usize, port: u16) -> Result<u16> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0).into())
            .context("cannot open a proxy port between two servers")?;
        let entrance = listener.local_addr().context("cannot open a proxy port between two servers")?.port();
        self.0.push(Route { from, to, entrance, port, listener });
        Ok(entrance)
    }

    /// Replaces the address that a server announces for itself by the one at which the other server reaches it. ZooKeeper's
    /// servers are called back at the announced address when they begin an election; without this, the call would bypass the
    /// network. All ports have five digits, so the length stays the same.
    fn translate(&self, route: usize, greeting: &mut [u8]) {
        let (from, to) = (self.0[route].from, self.0[route].to);
        for back in self.0.iter().filter(|back| (back.from, back.to) == (to, from)) {
            let [told, meant] = [back.port, back.entrance].map(|port| format!("{}:{port}", Ipv4Addr::LOCALHOST));
            let region = greeting.windows(told.len()).position(|part| part == told.as_bytes());
            if let (Some(at), true) = (region, told.len() == meant.len()) {
                greeting[at..at + meant.len()].copy_from_slice(meant.as_bytes());
            }
        }
    }
}

/// Bytes in transit in one direction.
#[derive(Debug, Default)]
struct Lane {
    /// Arrival time and bytes of each piece; an empty piece is the end of the stream.
    pieces: VecDeque<(Nanos, Vec<u8>)>,
    bytes: usize,
    /// Bytes of the first piece that were already delivered.
    done: usize,
    /// The end of the stream was read from the sender.
    closed: bool,
    /// The end of the stream was delivered, or the receiver is gone.
    over: bool,
}

impl Lane {
    fn has_room(&self) -> bool {
        !self.closed && self.bytes < IN_TRANSIT
    }

    /// Queues bytes that arrive at `arrival`, but never before bytes that were sent earlier.
    fn send(&mut self, arrival: Nanos, bytes: &[u8]) {
        let latest = self.pieces.back().map_or(0, |(latest, _)| *latest);
        self.bytes += bytes.len();
        self.closed |= bytes.is_empty();
        self.pieces.push_back((arrival.max(latest), bytes.to_vec()));
    }

    /// Delays all bytes in transit until `time` at least.
    fn hold_until(&mut self, time: Nanos) {
        self.pieces.iter_mut().for_each(|(arrival, _)| *arrival = time.max(*arrival));
    }

    /// Writes the bytes that have arrived to `out`. Returns false if `out` did not take all of them.
    fn deliver(&mut self, now: Nanos, out: &mut impl Write) -> io::Result<bool> {
        while let Some((_, piece)) = self.pieces.front().filter(|(arrival, _)| *arrival <= now) {
            if piece.is_empty() {
                self.over = true;
                return Ok(true);
            }
            match out.write(&piece[self.done..]) {
                Ok(written) => self.done += written,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
            if self.done == piece.len() {
                self.bytes -= self.done;
                self.done = 0;
                self.pieces.pop_front();
            }
        }
        Ok(true)
    }

    /// Returns the arrival time of the next bytes; `Nanos::MAX` if there are none.
    fn next(&self) -> Nanos {
        self.pieces.front().filter(|_| !self.over).map_or(Nanos::MAX, |(arrival, _)| *arrival)
    }
}

/// Socket of a connection, and its readiness as the kernel reported it. (It reports each change once.)
#[derive(Debug)]
struct End {
    socket: TcpStream,
    readable: bool,
    writable: bool,
}

impl End {
    fn new(mut socket: TcpStream, registry: &Registry, token: Token) -> io::Result<End> {
        registry.register(&mut socket, token, Interest::READABLE | Interest::WRITABLE)?;
        socket.set_nodelay(true)?;
        Ok(End { socket, readable: false, writable: false })
    }
}

#[derive(Debug)]
struct Connection {
    route: usize,
    /// Socket of the connecting server.
    near: End,
    /// Socket of the other server; `None` until the connection is made there.
    far: Option<End>,
    /// Time at which the connection is made at the other server.
    heard: Nanos,
    there: Lane,
    back: Lane,
    /// No data was sent yet.
    fresh: bool,
}

/// Commands for the thread of a network.
#[derive(Debug)]
pub struct Commands {
    cut_off: AtomicUsize,
    ended: AtomicBool,
    waker: Waker,
}

impl Commands {
    pub fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    /// Returns the region that is cut off.
    pub fn cut_off(&self) -> Option<usize> {
        Some(self.cut_off.load(Ordering::Acquire)).filter(|region| *region != NOWHERE)
    }
}

/// Properties of the network: distances, jitter and loss.
#[derive(Clone, Debug)]
pub struct LinkProperties {
    pub topology: Topology,
    pub jitter: Jitter,
    /// Share of the data that must be sent again.
    pub loss: f64,
}

impl LinkProperties {
    /// Draws the time that a packet takes from one region to another.
    pub fn route(&self, from: usize, to: usize, random: &mut Random) -> Nanos {
        let one_way = self.topology.round_trip(from, to) / 2;
        one_way + (random.unit() * self.jitter.most(one_way) as f64) as Nanos
    }

    /// Draws whether a packet is lost.
    pub fn loses(&self, random: &mut Random) -> bool {
        random.unit() < self.loss
    }

    /// Draws the time that data takes from one region to another, if it must perhaps be sent again.
    fn delivery(&self, from: usize, to: usize, random: &mut Random) -> Nanos {
        let route = self.route(from, to, random);
        route + if self.loses(random) { self.topology.round_trip(from, to).max(SENT_AGAIN) } else { 0 }
    }
}

/// A running network. Dropping it ends its connections.
#[derive(Debug)]
pub struct Network {
    commands: Arc<Commands>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl Network {
    pub fn open(mut routes: Routes, properties: LinkProperties, clock: Clock, seed: u64) -> Result<Network> {
        let carrier = Carrier::new(properties, clock, seed)?;
        // The listening sockets have the first tokens.
        for (at, route) in routes.0.iter_mut().enumerate() {
            carrier.poll.registry().register(&mut route.listener, Token(at), Interest::READABLE).context("epoll")?;
        }
        let (connections, scratch) = (BTreeMap::new(), vec![0; SCRATCH]);
        carrier.start(|carrier| Forwarder { carrier, routes, cut_off: None, connections, scratch }.carry())
    }

    /// Cuts off a region: no data gets in or out. Connections stay open, as when a cable is cut.
    pub fn cut_off(&self, region: usize) -> Result<()> {
        self.commands.cut_off.store(region, Ordering::Release);
        self.commands.waker.wake().context("the emulated network")
    }

    /// Reconnects all regions. Data that was held arrives as if it had been sent now.
    pub fn heal(&self) -> Result<()> {
        self.cut_off(NOWHERE)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.commands.ended.store(true, Ordering::Release);
        let woken = self.commands.waker.wake();
        if let (Ok(()), Some(thread)) = (woken, self.thread.take())
            && let Ok(Err(error)) = thread.join()
        {
            eprintln!("loadgen: the emulated network failed: {error:#}");
        }
    }
}

/// Event loop of a network's thread, whether it carries bytes or packets.
pub struct Carrier {
    pub poll: Poll,
    timer: Timer,
    pub clock: Clock,
    pub properties: LinkProperties,
    pub commands: Arc<Commands>,
    pub random: Random,
}

impl Carrier {
    pub fn new(properties: LinkProperties, clock: Clock, seed: u64) -> Result<Carrier> {
        let poll = Poll::new().context("epoll")?;
        let timer = Timer::new(poll.registry(), TIMER).context("timer")?;
        let waker = Waker::new(poll.registry(), WAKER).context("epoll")?;
        let commands = Arc::new(Commands { cut_off: AtomicUsize::new(NOWHERE), ended: AtomicBool::new(false), waker });
        Ok(Carrier { poll, timer, clock, properties, commands, random: Random::new(seed) })
    }

    /// Starts the thread of a network: `carry` handles the commands until it is to end.
    pub fn start(self, carry: impl FnOnce(Carrier) -> Result<()> + Send + 'static) -> Result<Network> {
        let commands = Arc::clone(&self.commands);
        let thread = std::thread::Builder::new().name("network".into()).spawn(move || carry(self));
        Ok(Network { commands, thread: Some(thread.context("cannot start a thread")?) })
    }

    /// Waits for events or a command, until `wake` at the latest. After a signal there are no events.
    pub fn wait(&mut self, events: &mut Events, wake: Nanos) -> Result<()> {
        if wake != Nanos::MAX {
            self.timer.set(self.clock.now(), wake).context("timer")?;
        }
        match self.poll.poll(events, None) {
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
            other => other.context("epoll"),
        }
    }
}

/// State of the network's thread.
struct Forwarder {
    carrier: Carrier,
    routes: Routes,
    cut_off: Option<usize>,
    /// Connections by the token of the connecting server's socket, which is even; the other socket has the next one.
    connections: BTreeMap<usize, Connection>,
    scratch: Vec<u8>,
}

impl Forwarder {
    fn carry(&mut self) -> Result<()> {
        let mut events = Events::with_capacity(EVENTS);
        let mut next_token = self.routes.0.len().next_multiple_of(2);
        while !self.carrier.commands.has_ended() {
            self.handle_commands();
            let wake = self.pass();
            self.carrier.wait(&mut events, wake)?;
            for event in events.iter().filter(|event| ![TIMER, WAKER].contains(&event.token())) {
                let token = event.token().0;
                if token < self.routes.0.len() {
                    self.accept(token, &mut next_token)?;
                } else if let Some(connection) = self.connections.get_mut(&(token & !1)) {
                    let end = if token & 1 == 0 { Some(&mut connection.near) } else { connection.far.as_mut() };
                    if let Some(end) = end {
                        end.readable |= event.is_readable() || event.is_read_closed() || event.is_error();
                        end.writable |= event.is_writable() || event.is_write_closed() || event.is_error();
                    }
                }
            }
        }
        Ok(())
    }

    fn accept(&mut self, route: usize, next_token: &mut usize) -> Result<()> {
        loop {
            let socket = match self.routes.0[route].listener.accept() {
                Ok((socket, _)) => socket,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                // The client gave the connection up before it was accepted.
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => continue,
                Err(error) => return Err(error).context("proxied connection between two servers"),
            };
            let token = *next_token;
            *next_token += 2;
            let near = End::new(socket, self.carrier.poll.registry(), Token(token));
            let near = near.context("proxied connection between two servers")?;
            let Route { from, to, .. } = self.routes.0[route];
            // The connecting server sends nothing until the handshake is complete: its first data arrives after three one-way
            // delays.
            let heard = self.carrier.clock.now() + self.carrier.properties.topology.round_trip(from, to) / 2 * 3;
            let (there, back) = (Lane::default(), Lane::default());
            self.connections.insert(token, Connection { route, near, far: None, heard, there, back, fresh: true });
        }
    }

    /// Applies a change of the cut-off region. Data that was in transit at the cut has the whole distance to go when
    /// the region is back.
    fn handle_commands(&mut self) {
        let now_cut_off = self.carrier.commands.cut_off();
        if now_cut_off == self.cut_off {
            return;
        }
        let (before, now) = (std::mem::replace(&mut self.cut_off, now_cut_off), self.carrier.clock.now());
        for connection in self.connections.values_mut() {
            let Route { from, to, .. } = self.routes.0[connection.route];
            if [from, to].map(Some).contains(&before) {
                let one_way = self.carrier.properties.topology.round_trip(from, to) / 2;
                connection.heard = connection.heard.max(now + one_way * 3);
                connection.there.hold_until(now + one_way);
                connection.back.hold_until(now + one_way);
            }
        }
    }

    /// Reads sent data and delivers data that has arrived. Returns the time of the next arrival.
    fn pass(&mut self) -> Nanos {
        let mut wake = Nanos::MAX;
        let mut over = Vec::new();
        for (token, connection) in &mut self.connections {
            let Route { from, to, port, .. } = self.routes.0[connection.route];
            if [from, to].map(Some).contains(&self.cut_off) {
                continue;
            }
            let now = self.carrier.clock.now();
            if connection.far.is_none() && connection.heard <= now {
                let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port).into());
                match socket.and_then(|socket| End::new(socket, self.carrier.poll.registry(), Token(token + 1))) {
                    Ok(far) => connection.far = Some(far),
                    Err(_) => over.push(*token),
                }
            }
            let mut arrival = |now| now + self.carrier.properties.delivery(from, to, &mut self.carrier.random);
            let Connection { near, far, there, back, fresh, route, .. } = connection;
            take(near, there, &mut self.scratch, self.carrier.clock, &mut arrival, |bytes| {
                if std::mem::take(fresh) {
                    self.routes.translate(*route, bytes);
                }
            });
            let Some(far) = far else {
                wake = wake.min(connection.heard);
                continue;
            };
            take(far, back, &mut self.scratch, self.carrier.clock, &mut arrival, |_| {});
            hand_over(there, far, self.carrier.clock.now());
            hand_over(back, near, self.carrier.clock.now());
            for (lane, end) in [(&*there, &*far), (&*back, &*near)] {
                // If the socket is full, an event will report room.
                wake = if end.writable { wake.min(lane.next()) } else { wake };
            }
            // There was no room for more, and there is now. The sockets have reported that they are readable, and will not do
            // so again.
            if near.readable && there.has_room() || far.readable && back.has_room() {
                wake = now;
            }
            if there.over && back.over {
                over.push(*token);
            }
        }
        for token in over {
            self.connections.remove(&token);
        }
        wake
    }
}

/// Reads the data that a server has sent, and queues it with its arrival time.
fn take(
    end: &mut End,
    lane: &mut Lane,
    scratch: &mut [u8],
    clock: Clock,
    arrival: &mut impl FnMut(Nanos) -> Nanos,
    mut change: impl FnMut(&mut [u8]),
) {
    while end.readable && lane.has_room() {
        match end.socket.read(scratch) {
            Ok(read) if read > 0 => {
                change(&mut scratch[..read]);
                lane.send(arrival(clock.now()), &scratch[..read]);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => end.readable = false,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            // The server is gone. The other one learns of it with the same delay as of any data.
            Ok(_) | Err(_) => lane.send(arrival(clock.now()), &[]),
        }
    }
}

fn hand_over(lane: &mut Lane, end: &mut End, now: Nanos) {
    if !end.writable || lane.over {
        return;
    }
    match lane.deliver(now, &mut end.socket) {
        Ok(all) => end.writable = all,
        // The receiver is gone.
        Err(_) => lane.over = true,
    }
    if lane.over {
        // The socket may be closed already.
        let _ = end.socket.shutdown(Shutdown::Write);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::distance::topology::{Regions, RoundTrips};
    use std::time::{Duration, Instant};

    /// Takes a few bytes at a time.
    struct Narrow(Vec<u8>);

    impl Write for Narrow {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let taken = bytes.len().min(3);
            self.0.extend(&bytes[..taken]);
            Ok(taken)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn early_chunk_waits_for_chunks_sent_before_it() {
        let (mut lane, mut out) = (Lane::default(), Narrow(Vec::new()));
        lane.send(100, b"first, ");
        lane.send(50, b"second");
        lane.send(200, b"");
        assert!(lane.deliver(99, &mut out).unwrap() && out.0.is_empty(), "nothing is early");
        assert!(lane.deliver(100, &mut out).unwrap());
        assert_eq!((out.0.as_slice(), lane.bytes, lane.next()), (b"first, second".as_slice(), 0, 200));
        assert!(!lane.over);
        assert!(lane.deliver(200, &mut out).unwrap());
        assert!(lane.over, "the end comes last");
    }

    #[test]
    fn lost_chunk_arrives_one_round_trip_later() {
        let topology = Topology::new(&RoundTrips::parse("300ms").unwrap(), None).unwrap();
        let properties = LinkProperties { topology, jitter: Jitter::parse("10%").unwrap(), loss: 0.1 };
        let mut random = Random::new(1);
        let routes: Vec<Nanos> = (0..10_000).map(|_| properties.delivery(0, 1, &mut random) / 1_000_000).collect();
        let (lost, others): (Vec<Nanos>, Vec<Nanos>) = routes.iter().partition(|route| **route >= 450);
        assert!(lost.iter().all(|route| *route <= 465) && others.iter().all(|route| (150..=165).contains(route)));
        assert!((900..1_100).contains(&lost.len()), "seed 1: {} of 10,000", lost.len());
    }

    #[test]
    fn hold_until_postpones_only_earlier_arrivals() {
        let mut lane = Lane::default();
        lane.send(100, b"a");
        lane.send(900, b"b");
        lane.hold_until(500);
        assert_eq!(lane.pieces.iter().map(|(arrival, _)| *arrival).collect::<Vec<_>>(), [500, 900]);
    }

    /// Makes a network of three regions, with a connection from the first to each of the others.
    fn network(rtt: &str, jitter: &str) -> (Network, [(std::net::TcpStream, std::net::TcpStream); 2]) {
        let topology = Topology::new(&RoundTrips::parse(rtt).unwrap(), Some(&Regions::parse("3").unwrap())).unwrap();
        let listeners = [1, 2].map(|to| (to, std::net::TcpListener::bind("127.0.0.1:0").unwrap()));
        let mut routes = Routes::default();
        let entrances =
            listeners.each_ref().map(|(to, end)| routes.add(0, *to, end.local_addr().unwrap().port()).unwrap());
        let properties = LinkProperties { topology, jitter: Jitter::parse(jitter).unwrap(), loss: 0.0 };
        let network = Network::open(routes, properties, Clock::start(), 1).unwrap();
        let near = entrances.map(|port| std::net::TcpStream::connect(("127.0.0.1", port)).unwrap());
        let mut far = listeners.into_iter().map(|(_, listener)| listener.accept().unwrap().0);
        (network, near.map(|near| (near, far.next().unwrap())))
    }

    #[test]
    fn bytes_come_in_order_and_never_early() {
        let (_network, [(mut near, mut far), _]) = network("20ms", "50%");
        let began = Instant::now();
        let echo = std::thread::spawn(move || {
            let (mut all, mut piece) = (Vec::<u8>::new(), [0; 7]);
            while let Ok(read @ 1..) = far.read(&mut piece) {
                all.extend(&piece[..read]);
                far.write_all(&piece[..read]).unwrap();
            }
            all
        });
        let sent: Vec<u8> = (0..=255).cycle().take(5_000).collect();
        // Each piece is read, and so delayed, on its own, unless the network is behind.
        for piece in sent.chunks(50) {
            near.write_all(piece).unwrap();
            std::thread::yield_now();
        }
        let mut first = [0; 1];
        near.read_exact(&mut first).unwrap();
        assert!(
            began.elapsed() >= Duration::from_millis(20),
            "{:?} is less than the way there and back",
            began.elapsed()
        );
        near.shutdown(Shutdown::Write).unwrap();
        let mut rest = Vec::new();
        near.read_to_end(&mut rest).unwrap();
        assert_eq!([first.as_slice(), &rest].concat(), sent);
        assert_eq!(echo.join().unwrap(), sent);
    }

    #[test]
    fn partitioned_region_receives_nothing_until_healed() {
        let (network, [(mut near, mut far), (mut other_near, mut other_far)]) = network("2ms", "0");
        network.cut_off(1).unwrap();
        // A round trip to the third region takes as long as the held data would: the command has arrived by then, and
        // so would the data.
        let mut round_trip = || {
            let mut byte = [7];
            other_near.write_all(&byte).unwrap();
            other_far.read_exact(&mut byte).unwrap();
            other_far.write_all(&byte).unwrap();
            other_near.read_exact(&mut byte).unwrap();
        };
        round_trip();
        near.write_all(b"held").unwrap();
        (0..3).for_each(|_| round_trip());
        far.set_nonblocking(true).unwrap();
        let mut held = [0; 4];
        assert_eq!(far.read(&mut held).unwrap_err().kind(), ErrorKind::WouldBlock);
        far.set_nonblocking(false).unwrap();
        network.heal().unwrap();
        far.read_exact(&mut held).unwrap();
        assert_eq!(&held, b"held");
    }

    #[test]
    fn callback_address_in_a_handshake_is_rewritten_to_the_proxy() {
        let mut routes = Routes::default();
        let there = routes.add(0, 1, 20_001).unwrap();
        let back = routes.add(1, 0, 20_000).unwrap();
        assert_ne!(there, back);
        let mut greeting = b"\x00\x0f127.0.0.1:20000 and so on".to_vec();
        routes.translate(0, &mut greeting);
        assert_eq!(greeting, format!("\x00\x0f127.0.0.1:{back} and so on").into_bytes());
    }
}
