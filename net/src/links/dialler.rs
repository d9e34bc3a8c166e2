//! Schedules connections to one peer, and chooses its address. Pure: it is told events and times, and returns the next
//! step.
//!
//! A round tries every known address once; after a failed round there is a pause, which grows. Names are resolved again
//! in each round, in parallel: a name server that does not answer does not delay connections to known addresses.

use crate::links::Links;
use crate::links::config::Peer;
use crate::links::config::{LinkLimits, PeerAddress};
use crate::links::greeting::GREETING_BYTES;
use crate::links::greeting::LinkDown;
use crate::links::identity::Origin;
use crate::links::link::{End, Link, Stage};
use crate::wake::ThreadWaker;
use crossbeam::queue::SegQueue;
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_protocol::ids::ServerId;
use socket2::{Domain, Protocol, Socket, Type};
use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Minimum lifetime of a link that resets the pauses. (Two servers with the same id would otherwise take the link from
/// each other without a pause.)
const STEADY: Duration = Duration::from_secs(1);

/// Next step towards a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// Resolve the names, and report the result to [`Dialler::resolved`].
    Resolve,
    /// Connect, and report the result to [`Dialler::up`] or [`Dialler::failed`].
    Connect(SocketAddr),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// The next attempt is due at this time.
    Waiting(Instant),
    /// No address is known yet.
    Resolving,
    /// There is a connection or a link.
    Connected,
}

/// Schedule of the connections to one peer.
pub(crate) struct Dialler {
    state: State,
    known: Vec<SocketAddr>,
    /// Addresses that this round has not tried.
    untried: VecDeque<SocketAddr>,
    has_names: bool,
    resolving: bool,
    up_since: Option<Instant>,
    failed_rounds: u32,
    connect_timeout: Duration,
    retry_min: Duration,
    retry_max: Duration,
    /// Pause after a refusal by the peer itself, if it should connect to this server; `None`: it should not.
    patience: Option<Duration>,
    jitter: Jitter,
}

impl Dialler {
    pub(crate) fn new(address: &PeerAddress, limits: &LinkLimits, seed: u64, now: Instant) -> Dialler {
        let (known, all) = address.literals();
        Dialler {
            state: State::Waiting(now),
            known,
            untried: VecDeque::new(),
            has_names: !all,
            resolving: false,
            up_since: None,
            failed_rounds: 0,
            connect_timeout: limits.connect_timeout,
            retry_min: limits.retry_min,
            retry_max: limits.retry_max,
            patience: None,
            jitter: Jitter(SplitMix64::new(seed)),
        }
    }

    /// Creates the dialler for a peer that should connect itself. It may not know this server, or have an outdated address, so
    /// this server dials too: after a pause that is a little longer than the peer's, and seldom once the peer has answered that it
    /// will connect.
    pub(crate) fn patient(address: &PeerAddress, limits: &LinkLimits, seed: u64, now: Instant) -> Dialler {
        const TRIES: u32 = 12;
        let patience = limits.retry_max.saturating_mul(TRIES);
        let pause = limits.retry_max.saturating_add(limits.retry_max / 4);
        Dialler {
            state: State::Waiting(now + pause),
            retry_min: pause,
            retry_max: pause,
            patience: Some(patience),
            ..Dialler::new(address, limits, seed, now)
        }
    }

    /// Returns the known addresses of the peer.
    pub(crate) fn known(&self) -> &[SocketAddr] {
        &self.known
    }

    /// Returns the time limit of the next attempt to connect. Most are short: the kernel repeats an unanswered attempt after a
    /// second, and a new one finds a server that is back sooner.
    pub(crate) fn connect_timeout(&self) -> Duration {
        let is_long = self.failed_rounds % 4 == 3;
        if is_long { self.connect_timeout.saturating_mul(4) } else { self.connect_timeout }
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        match self.state {
            State::Waiting(until) => Some(until),
            State::Resolving | State::Connected => None,
        }
    }

    /// Returns the next step that is due. Call it until it returns `None`.
    pub(crate) fn step(&mut self, now: Instant) -> Option<Step> {
        if self.due().is_none_or(|due| due > now) {
            return None;
        }
        if self.untried.is_empty() {
            if self.needs_resolving() {
                return Some(Step::Resolve);
            }
            self.untried.extend(&self.known);
        }
        let address = self.untried.pop_front();
        self.state = if address.is_some() { State::Connected } else { State::Resolving };
        address.map(Step::Connect)
    }

    /// Returns true if the names should be resolved now; then report the result to [`Dialler::resolved`].
    pub(crate) fn needs_resolving(&mut self) -> bool {
        self.has_names && !std::mem::replace(&mut self.resolving, true)
    }

    /// Takes the resolved addresses; none if the names could not be resolved.
    pub(crate) fn resolved(&mut self, addresses: Vec<SocketAddr>, now: Instant) {
        self.resolving = false;
        let found = !addresses.is_empty();
        if found {
            self.known = addresses;
        }
        if self.state == State::Resolving {
            // The new addresses are tried without another look-up.
            self.untried.extend(&self.known);
            self.state = State::Waiting(if found { now } else { now + self.pause() });
        }
    }

    /// There is a link to the peer, whichever side has made it.
    pub(crate) fn up(&mut self, now: Instant) {
        self.state = State::Connected;
        self.up_since = Some(now);
        self.untried.clear();
    }

    /// The connection was not made, did not become a link, or was one and is lost.
    pub(crate) fn failed(&mut self, now: Instant) {
        if self.up_since.take().is_some_and(|since| now.saturating_duration_since(since) >= STEADY) {
            self.failed_rounds = 0;
        }
        let pause = if self.untried.is_empty() { self.pause() } else { Duration::ZERO };
        self.state = State::Waiting(now + pause);
    }

    /// The peer itself has refused the connection. If it should connect to this server, its other addresses are not
    /// tried: they lead to the same answer.
    pub(crate) fn refused(&mut self, now: Instant) {
        self.failed(now);
        if let Some(patience) = self.patience {
            self.untried.clear();
            self.state = State::Waiting(now + self.jitter.half_to_all(patience));
        }
    }

    /// Returns the pause after one more failed round: a random time from half to all of the backoff for this number of
    /// rounds.
    fn pause(&mut self) -> Duration {
        let full = self.retry_min.saturating_mul(1 << self.failed_rounds.min(16)).min(self.retry_max);
        self.failed_rounds = self.failed_rounds.saturating_add(1);
        self.jitter.half_to_all(full)
    }
}

/// Pseudo-random durations.
struct Jitter(SplitMix64);

impl Jitter {
    /// Returns a random time from half of `full` to all of it.
    fn half_to_all(&mut self, full: Duration) -> Duration {
        full / 2 + self.below(full / 2)
    }

    fn below(&mut self, limit: Duration) -> Duration {
        limit.mul_f64(self.0.unit())
    }
}

// Connects to the peers.

impl Links {
    /// Takes the steps that are due towards peers without a link.
    pub(crate) fn dial_due(&self, now: Instant) {
        for peer in self.peers.borrow().values() {
            let Some(entry) = peer.entry() else { continue };
            while self.due(peer).is_some_and(|due| due <= now) {
                let step = entry.dialler.borrow_mut().step(now);
                match step {
                    None => break,
                    Some(Step::Resolve) => self.resolver.start(peer.id, &entry.address),
                    Some(Step::Connect(address)) => {
                        let within = entry.dialler.borrow().connect_timeout();
                        self.dial(peer, address, now, now + within);
                    }
                }
            }
        }
    }

    /// Returns the time of the next step towards a link to a peer.
    pub(crate) fn due(&self, peer: &Peer) -> Option<Instant> {
        peer.due().filter(|_| !self.awaited.get().contains(peer.id))
    }

    pub(crate) fn take_resolved(&self) {
        while let Some(resolved) = self.resolver.take() {
            // The peer may have other addresses by now.
            let Some(peer) = self.peer(resolved.peer) else { continue };
            let Some(entry) = peer.entry().filter(|entry| entry.address == resolved.of) else { continue };
            if let Some(problem) = resolved.problem {
                peer.unreached.borrow_mut().warn(|| {
                    tracing::warn!(server = peer.id.0, problem, "cannot resolve the address of a server: still trying");
                });
                *peer.last_error.borrow_mut() = Some(problem);
            }
            entry.dialler.borrow_mut().resolved(resolved.addresses, Instant::now());
        }
    }

    /// Continues with a connection that the kernel has made, or failed to make.
    pub(crate) fn connected(&self, link: &Rc<Link>) {
        if let Err(error) = link.connect_error() {
            return self.end(link, End::Down(error.into()));
        }
        let Origin::Dialled(peer) = link.origin else {
            return;
        };
        if !self.begin_tls(link, peer) {
            self.await_greeting(link);
            self.greet_first(link, peer);
        }
    }

    /// Waits for the other side's greeting, with a deadline.
    pub(crate) fn await_greeting(&self, link: &Rc<Link>) {
        link.advance(Stage::Greeting);
        link.deadline.set(Instant::now() + self.limits.greeting_timeout);
    }

    pub(crate) fn greet_first(&self, link: &Rc<Link>, peer: ServerId) {
        let logs_in = self.sasl.as_ref().is_some_and(|sasl| sasl.dial);
        link.stream.lock().outbound.push_raw(&self.identity.greeting_to(link.hinted.get(), peer, 0, logs_in));
        if let Err(error) = link.send_queued(GREETING_BYTES) {
            self.end(link, End::Down(error.into()));
        }
    }

    /// Adds a new connection to the table and to the readiness set.
    pub(crate) fn watch(&self, socket: Socket, remote: SocketAddr, origin: Origin, deadline: Instant) -> Rc<Link> {
        let token = self.next_token.replace(self.next_token.get() + 1);
        let link = Rc::new(Link::new(token, socket, remote, origin, deadline));
        self.table.borrow_mut().insert(token, Rc::clone(&link));
        if let Err(error) = self.readiness.add_connection(link.as_fd(), token) {
            self.end(&link, End::Down(error.into()));
        }
        link
    }

    fn dial(&self, peer: &Peer, address: SocketAddr, now: Instant, deadline: Instant) {
        match self.begin_to_connect(address) {
            Ok(socket) => {
                let link = self.watch(socket, address, Origin::Dialled(peer.id), deadline);
                link.peer.set(Some(peer.id));
            }
            Err(error) => not_reached(peer, address, error, now),
        }
    }

    pub(crate) fn begin_to_connect(&self, address: SocketAddr) -> io::Result<Socket> {
        let kind = Type::STREAM.nonblocking().cloexec();
        let socket = Socket::new(Domain::for_address(address), kind, Some(Protocol::TCP))?;
        self.set_options(&socket)?;
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => Err(error),
            _ => Ok(socket),
        }
    }

    /// Messages are assembled per iteration, so Nagle's algorithm could only delay them.
    pub(crate) fn set_options(&self, socket: &Socket) -> io::Result<()> {
        socket.set_tcp_nodelay(true)?;
        if !self.limits.user_timeout.is_zero() {
            socket.set_tcp_user_timeout(Some(self.limits.user_timeout))?;
        }
        Ok(())
    }
}

/// Handles an attempt to connect that failed at once.
fn not_reached(peer: &Peer, address: SocketAddr, error: io::Error, now: Instant) {
    let error = LinkDown::from(error);
    peer.unreached.borrow_mut().warn(|| {
        tracing::warn!(server = peer.id.0, remote = %address, %error, "cannot reach a server: still trying");
    });
    *peer.last_error.borrow_mut() = Some(error.to_string());
    if let Some(entry) = peer.entry() {
        entry.dialler.borrow_mut().failed(now);
    }
}

// Resolves the names of peers on threads of its own: the system's resolver may block for many seconds.

/// Results on their way from the threads to the executor.
pub(crate) struct Resolver {
    done: SegQueue<Resolved>,
    waker: Arc<ThreadWaker>,
}

/// Result of resolving one peer's names.
pub(crate) struct Resolved {
    pub(crate) peer: ServerId,
    /// The address that was resolved, as in the list.
    pub(crate) of: PeerAddress,
    /// Resolved addresses; empty if no name could be resolved.
    pub(crate) addresses: Vec<SocketAddr>,
    /// Error of a name that could not be resolved.
    pub(crate) problem: Option<String>,
}

impl Resolver {
    /// `waker` is used when there is a result.
    pub(crate) fn new(waker: Arc<ThreadWaker>) -> Arc<Resolver> {
        Arc::new(Resolver { done: SegQueue::new(), waker })
    }

    /// Begins to resolve the names in a peer's address.
    pub(crate) fn start(self: &Arc<Self>, peer: ServerId, address: &PeerAddress) {
        let (of, resolver) = (address.clone(), Arc::clone(self));
        let work = move || resolver.finish(resolve(peer, of));
        if let Err(error) = ringkeeper_runtime::spawn_thread("resolver", work) {
            let (of, problem) = (address.clone(), Some(error.to_string()));
            self.finish(Resolved { peer, of, addresses: Vec::new(), problem });
        }
    }

    pub(crate) fn take(&self) -> Option<Resolved> {
        self.done.pop()
    }

    fn finish(&self, resolved: Resolved) {
        self.done.push(resolved);
        self.waker.wake();
    }
}

fn resolve(peer: ServerId, of: PeerAddress) -> Resolved {
    let (mut found, mut problem): (Vec<SocketAddr>, Option<String>) = (Vec::new(), None);
    for host in of.hosts() {
        match host.to_socket_addrs() {
            Ok(addresses) => {
                for address in addresses {
                    if !found.contains(&address) {
                        found.push(address);
                    }
                }
            }
            Err(error) => problem = Some(format!("{host}: {error}")),
        }
    }
    Resolved { peer, of, addresses: found, problem }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dialler(address: &str, now: Instant) -> Dialler {
        Dialler::new(&address.parse().unwrap(), &LinkLimits::default(), 7, now)
    }

    fn addr(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    #[test]
    fn each_address_is_tried_once_in_a_round_and_pauses_grow() {
        let mut now = Instant::now();
        let mut dialler = dialler("10.0.0.1:1|10.0.0.2:2", now);
        let mut last = Duration::ZERO;
        for round in 0..12 {
            assert_eq!(dialler.step(now), Some(Step::Connect(addr("10.0.0.1:1"))));
            assert_eq!(dialler.step(now), None, "one at a time");
            dialler.failed(now);
            assert_eq!(dialler.step(now), Some(Step::Connect(addr("10.0.0.2:2"))));
            dialler.failed(now);
            let pause = dialler.due().unwrap() - now;
            let full = Duration::from_millis((20 << round.min(10)).min(250));
            assert!(pause >= full / 2 && pause <= full, "{pause:?} after round {round}");
            assert!(pause > last / 2);
            assert_eq!(dialler.step(now), None, "pausing");
            (now, last) = (now + pause, pause);
        }
        for (lasted, longest) in [(STEADY, 20), (Duration::ZERO, 40), (Duration::ZERO, 80), (STEADY, 20)] {
            assert!(dialler.step(now).is_some());
            dialler.up(now);
            now += lasted;
            dialler.failed(now);
            let pause = dialler.due().unwrap() - now;
            assert!(
                pause >= Duration::from_millis(longest / 2) && pause <= Duration::from_millis(longest),
                "{pause:?}"
            );
            now += pause;
        }
    }

    #[test]
    fn every_fourth_round_has_time_for_a_far_server() {
        let mut now = Instant::now();
        let mut dialler = dialler("10.0.0.1:1|10.0.0.2:2", now);
        for round in 1..=8 {
            for _ in 0..2 {
                assert!(matches!(dialler.step(now), Some(Step::Connect(_))));
                assert_eq!(dialler.connect_timeout().as_millis(), if round % 4 == 0 { 2_000 } else { 500 });
                dialler.failed(now);
            }
            now = dialler.due().unwrap();
        }
    }

    #[test]
    fn the_server_with_the_lower_id_dials_after_a_pause_and_then_waits() {
        let (now, limits) = (Instant::now(), LinkLimits::default());
        let mut dialler = Dialler::patient(&"10.0.0.1:1|10.0.0.2:2".parse().unwrap(), &limits, 7, now);
        let first = dialler.due().unwrap();
        assert!(first - now > limits.retry_max && first - now < 2 * limits.retry_max);
        assert_eq!(dialler.step(first), Some(Step::Connect(addr("10.0.0.1:1"))));
        dialler.failed(first);
        assert_eq!(dialler.step(first), Some(Step::Connect(addr("10.0.0.2:2"))));
        dialler.failed(first);
        let second = dialler.due().unwrap();
        assert!(second - first < 2 * limits.retry_max);
        assert_eq!(dialler.step(second), Some(Step::Connect(addr("10.0.0.1:1"))));
        dialler.refused(second);
        assert!(
            dialler.due().unwrap() - second >= Duration::from_millis(1500),
            "the other address gives no other answer"
        );
        dialler.up(second);
        assert_eq!(dialler.due(), None, "the peer has connected");
    }

    #[test]
    fn a_name_is_resolved_before_the_first_attempt_and_again_with_each_round() {
        let now = Instant::now();
        let mut dialler = dialler("zoo1:2888", now);
        assert_eq!(dialler.step(now), Some(Step::Resolve));
        assert_eq!((dialler.step(now), dialler.due()), (None, None));
        dialler.resolved(vec![addr("10.0.0.1:2888")], now);
        assert_eq!(dialler.step(now), Some(Step::Connect(addr("10.0.0.1:2888"))));
        dialler.failed(now);
        let later = dialler.due().unwrap();
        assert_eq!(dialler.step(later), Some(Step::Resolve));
        // The name server takes its time: the known address is tried.
        assert_eq!(dialler.step(later), Some(Step::Connect(addr("10.0.0.1:2888"))));
        dialler.resolved(vec![addr("10.0.0.9:2888")], later);
        dialler.failed(later);
        let later = dialler.due().unwrap();
        assert_eq!(dialler.step(later), Some(Step::Resolve));
        assert_eq!(dialler.step(later), Some(Step::Connect(addr("10.0.0.9:2888"))));
    }

    #[test]
    fn unresolvable_name_is_retried_after_a_pause() {
        let now = Instant::now();
        let mut dialler = dialler("zoo1:2888", now);
        assert_eq!((dialler.step(now), dialler.step(now)), (Some(Step::Resolve), None));
        dialler.resolved(Vec::new(), now);
        assert_eq!(dialler.step(now), None);
        let later = dialler.due().unwrap();
        assert!(later > now);
        assert_eq!(dialler.step(later), Some(Step::Resolve));
    }
}
