//! The conditions under which servers are judged: which of them suffer a fault, and how slow the machine is.
//!
//! No check uses the wall clock for a deadline. The clocks here are advanced by the clients' event loop, and so stand
//! still while that gets no CPU.

use crate::overload::Disconnection;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

pub const TICK: Duration = Duration::from_millis(50);
/// A client that is kept from its socket for this long is not healthy: servers may drop it after a few seconds.
pub const STARVED: Duration = Duration::from_secs(2);
/// Time for which the consequences of a fault or of starvation may still arrive.
const AFTERMATH: Duration = Duration::from_secs(3);
/// Above this traffic, in bytes per second, a request may be waiting for its turn or for memory.
const BUSY: f64 = 1e6;

pub struct Conditions {
    pub addrs: Vec<SocketAddr>,
    state: Mutex<State>,
}

struct State {
    now: Duration,
    starved_at: Option<Instant>,
    servers: Vec<ServerState>,
    disconnections: Vec<Disconnection>,
    is_load_over: bool,
}

#[derive(Clone, Default)]
struct ServerState {
    pid: Option<u32>,
    is_disturbed: bool,
    recovered_at: Option<Instant>,
    idle_time: Duration,
    /// Traffic since the last tick.
    bytes: usize,
    answered_at: Duration,
}

impl Conditions {
    pub fn new(addrs: Vec<SocketAddr>) -> Conditions {
        let servers = vec![ServerState::default(); addrs.len()];
        let state =
            State { now: Duration::ZERO, starved_at: None, servers, disconnections: Vec::new(), is_load_over: false };
        Conditions { addrs, state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Advances the clocks after a sleep of one [`TICK`] that took `elapsed`.
    pub fn tick(&self, elapsed: Duration) {
        let mut state = self.state();
        state.now += TICK;
        if elapsed > STARVED {
            state.starved_at = Some(Instant::now());
        }
        let now = state.now;
        // Servers wait for each other, so traffic at one can delay all.
        let bytes: usize = state.servers.iter_mut().map(|server| std::mem::take(&mut server.bytes)).sum();
        if (bytes as f64) < BUSY * TICK.as_secs_f64() {
            for server in state.servers.iter_mut().filter(|server| !server.is_disturbed) {
                // A server that answers nobody may only be short of CPU, and gets more time.
                let answers_others = now - server.answered_at < Duration::from_secs(5);
                server.idle_time += if answers_others { TICK } else { TICK / 3 };
            }
        }
    }

    /// Returns the length of the run so far, without the test's own scheduling delays.
    pub fn now(&self) -> Duration {
        self.state().now
    }

    /// Returns the time so far in which a server had no reason to delay a request.
    pub fn idle_time(&self, server: usize) -> Duration {
        self.state().servers[server].idle_time
    }

    pub fn record_traffic(&self, server: usize, bytes: usize, is_answer: bool) {
        let mut state = self.state();
        state.servers[server].bytes += bytes;
        if is_answer {
            state.servers[server].answered_at = state.now;
        }
    }

    /// Marks a server as affected by a fault, until [`Conditions::recover`].
    pub fn disturb(&self, server: usize) {
        self.state().servers[server].is_disturbed = true;
    }

    pub fn recover(&self) {
        for server in self.state().servers.iter_mut().filter(|server| server.is_disturbed) {
            (server.is_disturbed, server.recovered_at) = (false, Some(Instant::now()));
        }
    }

    pub fn is_disturbed(&self, server: usize) -> bool {
        self.state().servers[server].is_disturbed
    }

    pub fn was_disturbed_since(&self, server: usize, since: Instant) -> bool {
        let server = &self.state().servers[server];
        server.is_disturbed || server.recovered_at.is_some_and(|at| at + AFTERMATH > since)
    }

    pub fn was_starved_since(&self, since: Instant) -> bool {
        self.state().starved_at.is_some_and(|at| at + AFTERMATH > since)
    }

    /// Keeps a disconnection until the end of the run: a server may log its reason later.
    pub fn report(&self, disconnection: Disconnection) {
        self.state().disconnections.push(disconnection);
    }

    pub fn take_disconnections(&self) -> Vec<Disconnection> {
        std::mem::take(&mut self.state().disconnections)
    }

    pub fn pid(&self, server: usize) -> Option<u32> {
        self.state().servers[server].pid
    }

    pub fn set_pid(&self, server: usize, pid: Option<u32>) {
        self.state().servers[server].pid = pid;
    }

    /// Makes the clients finish their rounds and leave.
    pub fn end_load(&self) {
        self.state().is_load_over = true;
    }

    pub fn is_load_over(&self) -> bool {
        self.state().is_load_over
    }
}
