//! Emulates a WAN with TCP proxies. They delay the bytes between two servers, and hold back all bytes from and to a
//! partitioned region.
//!
//! Each server reaches each port of each other server through a separate proxy port ([`Routes::add`]), so both ends of
//! every connection are known. One thread forwards all data. As in TCP, late bytes hold up those that follow.

use super::link::LinkProperties;
use super::network::{EventLoop, Network, TIMER, WAKER};
use anyhow::{Context, Result};
use loadgen_driver::engine::{Clock, Nanos};
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Registry, Token};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown};

const MAX_EVENTS: usize = 256;
const READ_BUFFER_BYTES: usize = 256 << 10;
/// Maximum number of bytes in transit in one direction: more than any TCP window, so that this does not limit
/// throughput.
const MAX_BYTES_IN_TRANSIT: usize = 64 << 20;
/// One-way delays until a new connection delivers its first data: SYN, SYN-ACK and ACK.
const HANDSHAKE_LEGS: u64 = 3;

/// Starts the thread that forwards the connections of `routes`.
pub fn start(mut routes: Routes, properties: LinkProperties, clock: Clock, seed: u64) -> Result<Network> {
    let event_loop = EventLoop::new(properties, clock, seed)?;
    // The listening sockets have the first tokens.
    for (index, route) in routes.0.iter_mut().enumerate() {
        let registered = event_loop.poll.registry().register(&mut route.listener, Token(index), Interest::READABLE);
        registered.context("cannot register a proxy port with epoll")?;
    }
    let connections = BTreeMap::new();
    let scratch = vec![0; READ_BUFFER_BYTES];
    let next_token = routes.0.len().next_multiple_of(2);
    event_loop.start(move |event_loop| {
        Forwarder { event_loop, routes, partitioned: None, connections, next_token, scratch }.forward()
    })
}

/// Path from one server to a port of another.
#[derive(Debug)]
struct Route {
    from: usize,
    to: usize,
    /// Port at which the first server reaches the other one.
    proxy_port: u16,
    /// Port on which the other server listens.
    server_port: u16,
    listener: TcpListener,
}

/// All routes. They are created before the servers start, because the servers' configuration names the proxy ports.
#[derive(Debug, Default)]
pub struct Routes(Vec<Route>);

impl Routes {
    /// Adds a route to a port of server `to`. Returns the proxy port at which server `from` reaches it.
    pub fn add(&mut self, from: usize, to: usize, server_port: u16) -> Result<u16> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0).into())
            .context("cannot open a proxy port between two servers")?;
        let proxy_port = listener.local_addr().context("cannot read the address of a proxy port")?.port();
        self.0.push(Route { from, to, proxy_port, server_port, listener });
        Ok(proxy_port)
    }

    /// Replaces the address that a server announces for itself by the one at which the other server reaches it.
    /// ZooKeeper's servers are called back at the announced address when they begin an election; without this, the call
    /// would bypass the network. The length must stay the same, so nothing is replaced if the two ports differ in their
    /// number of digits. Normally both have five.
    fn rewrite_announced_address(&self, route: usize, handshake: &mut [u8]) {
        let (from, to) = (self.0[route].from, self.0[route].to);
        for reverse in self.0.iter().filter(|other| (other.from, other.to) == (to, from)) {
            let [announced, replacement] =
                [reverse.server_port, reverse.proxy_port].map(|port| format!("{}:{port}", Ipv4Addr::LOCALHOST));
            let offset = handshake.windows(announced.len()).position(|part| part == announced.as_bytes());
            if let Some(index) = offset
                && announced.len() == replacement.len()
            {
                handshake[index..index + replacement.len()].copy_from_slice(replacement.as_bytes());
            }
        }
    }
}

/// Bytes in transit in one direction.
#[derive(Debug, Default)]
struct DelayQueue {
    /// Arrival time and bytes of each chunk; an empty chunk is the end of the stream.
    chunks: VecDeque<(Nanos, Vec<u8>)>,
    bytes: usize,
    /// Bytes of the first chunk that were already delivered.
    delivered: usize,
    /// The end of the stream was read from the sender.
    input_closed: bool,
    /// The end of the stream was delivered, or the receiver is gone.
    output_closed: bool,
}

impl DelayQueue {
    fn has_capacity(&self) -> bool {
        !self.input_closed && self.bytes < MAX_BYTES_IN_TRANSIT
    }

    /// Queues bytes that arrive at `arrival`, but never before bytes that were sent earlier.
    fn send(&mut self, arrival: Nanos, bytes: &[u8]) {
        let latest = self.chunks.back().map_or(0, |(latest, _)| *latest);
        self.bytes += bytes.len();
        self.input_closed |= bytes.is_empty();
        self.chunks.push_back((arrival.max(latest), bytes.to_vec()));
    }

    /// Delays all bytes in transit until `time` at least.
    fn hold_until(&mut self, time: Nanos) {
        self.chunks.iter_mut().for_each(|(arrival, _)| *arrival = time.max(*arrival));
    }

    /// Writes the bytes that have arrived to `out`. Returns false if `out` did not take all of them.
    fn deliver(&mut self, now: Nanos, out: &mut impl Write) -> io::Result<bool> {
        while let Some((_, chunk)) = self.chunks.front().filter(|(arrival, _)| *arrival <= now) {
            if chunk.is_empty() {
                self.output_closed = true;
                return Ok(true);
            }
            match out.write(&chunk[self.delivered..]) {
                Ok(written) => self.delivered += written,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
            if self.delivered == chunk.len() {
                self.bytes -= self.delivered;
                self.delivered = 0;
                self.chunks.pop_front();
            }
        }
        Ok(true)
    }

    /// Returns the arrival time of the next bytes; `Nanos::MAX` if there are none.
    fn next_arrival(&self) -> Nanos {
        if self.output_closed {
            return Nanos::MAX;
        }
        self.chunks.front().map_or(Nanos::MAX, |(arrival, _)| *arrival)
    }
}

/// A socket and its readiness, which must be remembered because epoll is edge-triggered.
#[derive(Debug)]
struct Endpoint {
    socket: TcpStream,
    readable: bool,
    writable: bool,
}

impl Endpoint {
    fn new(mut socket: TcpStream, registry: &Registry, token: Token) -> io::Result<Endpoint> {
        registry.register(&mut socket, token, Interest::READABLE | Interest::WRITABLE)?;
        socket.set_nodelay(true)?;
        Ok(Endpoint { socket, readable: false, writable: false })
    }
}

#[derive(Debug)]
struct Connection {
    route: usize,
    /// Socket of the connecting server.
    client: Endpoint,
    /// Socket of the other server; `None` until the connection is made there.
    server: Option<Endpoint>,
    /// Time at which the connection is made at the other server.
    connect_at: Nanos,
    to_server: DelayQueue,
    to_client: DelayQueue,
    /// Nothing has been read from the connecting server yet, so its handshake comes next.
    is_first_read: bool,
}

/// State of the network's thread.
struct Forwarder {
    event_loop: EventLoop,
    routes: Routes,
    partitioned: Option<usize>,
    /// Connections by the token of the connecting server's socket, which is even; the other socket has the next one.
    connections: BTreeMap<usize, Connection>,
    /// Key of the next connection. The lowest tokens belong to the routes' listeners.
    next_token: usize,
    scratch: Vec<u8>,
}

impl Forwarder {
    fn forward(&mut self) -> Result<()> {
        let mut events = Events::with_capacity(MAX_EVENTS);
        while !self.event_loop.control.is_stopped() {
            self.apply_partition_change();
            let wake_at = self.transfer();
            self.event_loop.wait(&mut events, wake_at)?;
            for event in events.iter().filter(|event| ![TIMER, WAKER].contains(&event.token())) {
                let token = event.token().0;
                if token < self.routes.0.len() {
                    self.accept(token)?;
                } else if let Some(connection) = self.connections.get_mut(&(token & !1)) {
                    let endpoint =
                        if token & 1 == 0 { Some(&mut connection.client) } else { connection.server.as_mut() };
                    if let Some(endpoint) = endpoint {
                        endpoint.readable |= event.is_readable() || event.is_read_closed() || event.is_error();
                        endpoint.writable |= event.is_writable() || event.is_write_closed() || event.is_error();
                    }
                }
            }
        }
        Ok(())
    }

    fn accept(&mut self, route: usize) -> Result<()> {
        loop {
            let socket = match self.routes.0[route].listener.accept() {
                Ok((socket, _)) => socket,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                // The client closed the connection before it was accepted.
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => continue,
                Err(error) => return Err(error).context("cannot accept a proxied connection between two servers"),
            };
            let token = self.next_token;
            self.next_token += 2;
            let client = Endpoint::new(socket, self.event_loop.poll.registry(), Token(token));
            let client = client.context("cannot set up a proxied connection between two servers")?;
            let Route { from, to, .. } = self.routes.0[route];
            let connect_at = self.event_loop.clock.now()
                + self.event_loop.properties.topology.round_trip(from, to) / 2 * HANDSHAKE_LEGS;
            let (to_server, to_client) = (DelayQueue::default(), DelayQueue::default());
            self.connections.insert(
                token,
                Connection { route, client, server: None, connect_at, to_server, to_client, is_first_read: true },
            );
        }
    }

    /// Applies a new or healed partition. Data that a partition held back takes the full one-way delay after it heals.
    fn apply_partition_change(&mut self) {
        let current = self.event_loop.control.partitioned_region();
        if current == self.partitioned {
            return;
        }
        let before = std::mem::replace(&mut self.partitioned, current);
        let now = self.event_loop.clock.now();
        for connection in self.connections.values_mut() {
            let Route { from, to, .. } = self.routes.0[connection.route];
            if [from, to].map(Some).contains(&before) {
                let one_way = self.event_loop.properties.topology.round_trip(from, to) / 2;
                connection.connect_at = connection.connect_at.max(now + one_way * HANDSHAKE_LEGS);
                connection.to_server.hold_until(now + one_way);
                connection.to_client.hold_until(now + one_way);
            }
        }
    }

    /// Reads sent data and delivers data that has arrived. Returns the time at which it must be called again;
    /// `Nanos::MAX` if only an event can bring more work.
    fn transfer(&mut self) -> Nanos {
        let mut wake_at = Nanos::MAX;
        let mut finished = Vec::new();
        for (token, connection) in &mut self.connections {
            let Route { from, to, server_port, .. } = self.routes.0[connection.route];
            if [from, to].map(Some).contains(&self.partitioned) {
                continue;
            }
            let now = self.event_loop.clock.now();
            if connection.server.is_none() && connection.connect_at <= now {
                let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, server_port).into());
                match socket.and_then(|socket| Endpoint::new(socket, self.event_loop.poll.registry(), Token(token + 1)))
                {
                    Ok(server) => connection.server = Some(server),
                    // The server may not be listening yet. Its peer sees the connection close, and retries.
                    Err(_) => finished.push(*token),
                }
            }
            let mut draw_arrival =
                |now| now + self.event_loop.properties.draw_delivery_time(from, to, &mut self.event_loop.random);
            let Connection { client, server, to_server, to_client, is_first_read, route, .. } = connection;
            read_into_queue(client, to_server, &mut self.scratch, self.event_loop.clock, &mut draw_arrival, |bytes| {
                if std::mem::take(is_first_read) {
                    self.routes.rewrite_announced_address(*route, bytes);
                }
            });
            let Some(server) = server else {
                wake_at = wake_at.min(connection.connect_at);
                continue;
            };
            read_into_queue(server, to_client, &mut self.scratch, self.event_loop.clock, &mut draw_arrival, |_| {});
            write_arrived(to_server, server, self.event_loop.clock.now());
            write_arrived(to_client, client, self.event_loop.clock.now());
            for (queue, endpoint) in [(&*to_server, &*server), (&*to_client, &*client)] {
                // A full socket needs no timer: epoll reports when it is writable again.
                if endpoint.writable {
                    wake_at = wake_at.min(queue.next_arrival());
                }
            }
            // A queue was full and has capacity again. epoll does not repeat its event for the unread data, so poll
            // again at once.
            if client.readable && to_server.has_capacity() || server.readable && to_client.has_capacity() {
                wake_at = now;
            }
            if to_server.output_closed && to_client.output_closed {
                finished.push(*token);
            }
        }
        for token in finished {
            self.connections.remove(&token);
        }
        wake_at
    }
}

/// Reads the data that a server has sent, and queues it with its arrival time.
fn read_into_queue(
    endpoint: &mut Endpoint,
    queue: &mut DelayQueue,
    scratch: &mut [u8],
    clock: Clock,
    draw_arrival: &mut impl FnMut(Nanos) -> Nanos,
    mut rewrite: impl FnMut(&mut [u8]),
) {
    while endpoint.readable && queue.has_capacity() {
        match endpoint.socket.read(scratch) {
            Ok(read) if read > 0 => {
                rewrite(&mut scratch[..read]);
                queue.send(draw_arrival(clock.now()), &scratch[..read]);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => endpoint.readable = false,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            // The server is gone. The other one learns of it with the same delay as of any data.
            Ok(_) | Err(_) => queue.send(draw_arrival(clock.now()), &[]),
        }
    }
}

fn write_arrived(queue: &mut DelayQueue, endpoint: &mut Endpoint, now: Nanos) {
    if !endpoint.writable || queue.output_closed {
        return;
    }
    match queue.deliver(now, &mut endpoint.socket) {
        Ok(wrote_all) => endpoint.writable = wrote_all,
        // The receiver is gone.
        Err(_) => queue.output_closed = true,
    }
    if queue.output_closed {
        // The socket may be closed already.
        let _ = endpoint.socket.shutdown(Shutdown::Write);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::distance::flag_values::{Jitter, Regions, RoundTrips};
    use crate::commands::distance::topology::Topology;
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
        let (mut queue, mut out) = (DelayQueue::default(), Narrow(Vec::new()));
        queue.send(100, b"first, ");
        queue.send(50, b"second");
        queue.send(200, b"");
        assert!(queue.deliver(99, &mut out).unwrap() && out.0.is_empty(), "nothing is early");
        assert!(queue.deliver(100, &mut out).unwrap());
        assert_eq!((out.0.as_slice(), queue.bytes, queue.next_arrival()), (b"first, second".as_slice(), 0, 200));
        assert!(!queue.output_closed);
        assert!(queue.deliver(200, &mut out).unwrap());
        assert!(queue.output_closed, "the end comes last");
    }

    #[test]
    fn hold_until_postpones_only_earlier_arrivals() {
        let mut queue = DelayQueue::default();
        queue.send(100, b"a");
        queue.send(900, b"b");
        queue.hold_until(500);
        assert_eq!(queue.chunks.iter().map(|(arrival, _)| *arrival).collect::<Vec<_>>(), [500, 900]);
    }

    /// Makes a network of three regions, with a connection from the first to each of the others.
    fn network(rtt: &str, jitter: &str) -> (Network, [(std::net::TcpStream, std::net::TcpStream); 2]) {
        let topology = Topology::new(&RoundTrips::parse(rtt).unwrap(), Some(&Regions::parse("3").unwrap())).unwrap();
        let listeners = [1, 2].map(|to| (to, std::net::TcpListener::bind("127.0.0.1:0").unwrap()));
        let mut routes = Routes::default();
        let entrances = listeners
            .each_ref()
            .map(|(to, endpoint)| routes.add(0, *to, endpoint.local_addr().unwrap().port()).unwrap());
        let properties = LinkProperties { topology, jitter: Jitter::parse(jitter).unwrap(), loss: 0.0 };
        let network = start(routes, properties, Clock::start(), 1).unwrap();
        let client = entrances.map(|port| std::net::TcpStream::connect(("127.0.0.1", port)).unwrap());
        let mut server = listeners.into_iter().map(|(_, listener)| listener.accept().unwrap().0);
        (network, client.map(|client| (client, server.next().unwrap())))
    }

    #[test]
    fn bytes_come_in_order_and_never_early() {
        let (_network, [(mut client, mut server), _]) = network("20ms", "50%");
        let began = Instant::now();
        let echo = std::thread::spawn(move || {
            let (mut all, mut chunk) = (Vec::<u8>::new(), [0; 7]);
            while let Ok(read @ 1..) = server.read(&mut chunk) {
                all.extend(&chunk[..read]);
                server.write_all(&chunk[..read]).unwrap();
            }
            all
        });
        let sent: Vec<u8> = (0..=255).cycle().take(5_000).collect();
        // Each chunk is read, and so delayed, on its own, unless the network is behind.
        for chunk in sent.chunks(50) {
            client.write_all(chunk).unwrap();
            std::thread::yield_now();
        }
        let mut first = [0; 1];
        client.read_exact(&mut first).unwrap();
        assert!(
            began.elapsed() >= Duration::from_millis(20),
            "{:?} is less than the way there and back",
            began.elapsed()
        );
        client.shutdown(Shutdown::Write).unwrap();
        let mut rest = Vec::new();
        client.read_to_end(&mut rest).unwrap();
        assert_eq!([first.as_slice(), &rest].concat(), sent);
        assert_eq!(echo.join().unwrap(), sent);
    }

    #[test]
    fn partitioned_region_receives_nothing_until_healed() {
        let (network, [(mut client, mut server), (mut other_near, mut other_far)]) = network("2ms", "0");
        network.partition(1).unwrap();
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
        client.write_all(b"held").unwrap();
        (0..3).for_each(|_| round_trip());
        server.set_nonblocking(true).unwrap();
        let mut held = [0; 4];
        assert_eq!(server.read(&mut held).unwrap_err().kind(), ErrorKind::WouldBlock);
        server.set_nonblocking(false).unwrap();
        network.heal().unwrap();
        server.read_exact(&mut held).unwrap();
        assert_eq!(&held, b"held");
    }

    #[test]
    fn callback_address_in_a_handshake_is_rewritten_to_the_proxy() {
        let mut routes = Routes::default();
        let to_server = routes.add(0, 1, 20_001).unwrap();
        let to_client = routes.add(1, 0, 20_000).unwrap();
        assert_ne!(to_server, to_client);
        let mut handshake = b"\x00\x0f127.0.0.1:20000 and so on".to_vec();
        routes.rewrite_announced_address(0, &mut handshake);
        assert_eq!(handshake, format!("\x00\x0f127.0.0.1:{to_client} and so on").into_bytes());
    }
}
