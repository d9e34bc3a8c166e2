//! Measures the time from waking a sleeping thread until it runs.

use super::disk;
use anyhow::{Context, Result};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use loadgen_driver::engine::{CheckResult, Clock, ConnectOptions, Connection, ConnectionEvent, Nanos, Stop, nanos};
use loadgen_driver::keyspace::Random;
use loadgen_driver::security::Security;
use loadgen_driver::times::Times;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use serde::Serialize;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// Wake-ups by a timer, per second.
const TIMER_RATE: f64 = 10_000.0;

#[derive(Clone, Debug, Serialize)]
pub struct WakeResults {
    /// Half of the round trip of two threads on different cores that wake each other; `None` on one core.
    pub other_core_us: Option<Times>,
    /// Half of the round trip of two threads on one core.
    pub same_core_us: Option<Times>,
    /// Lateness of a thread that sleeps until a set time.
    pub timer_us: Option<Times>,
}

pub fn measure(trips: u32, stop: &Stop) -> WakeResults {
    let cores = allowed_cores();
    let first = cores.first().copied();
    WakeResults {
        other_core_us: first.zip(cores.get(1).copied()).and_then(|pair| half_trips(pair, trips, stop)),
        same_core_us: first.and_then(|core| half_trips((core, core), trips, stop)),
        timer_us: disk::lateness(u64::from(trips), TIMER_RATE, stop).ok(),
    }
}

/// Measures two threads that wake each other in turn. `turn` is even while it is the caller's turn.
fn half_trips((here, there): (usize, usize), trips: u32, stop: &Stop) -> Option<Times> {
    const OVER: u32 = u32::MAX;
    let turn = AtomicU32::new(0);
    // This side has a thread of its own, too: the caller's thread must not stay bound to a core.
    thread::scope(|scope| {
        let caller = scope.spawn(|| {
            bind_to(here);
            let (me, turn) = (thread::current(), &turn);
            let other = scope.spawn(move || {
                bind_to(there);
                answer(turn, &me, OVER);
            });
            let mut times = Times::default();
            for trip in (0..trips).take_while(|_| !stop.is_set()) {
                let began = Instant::now();
                turn.store(2 * trip + 1, Ordering::Release);
                other.thread().unpark();
                while turn.load(Ordering::Acquire) != 2 * trip + 2 {
                    thread::park();
                }
                times.record(nanos(began.elapsed()) / 2);
            }
            turn.store(OVER, Ordering::Release);
            other.thread().unpark();
            times
        });
        caller.join().ok()
    })
}

fn answer(turn: &AtomicU32, caller: &Thread, over: u32) {
    loop {
        match turn.load(Ordering::Acquire) {
            now if now == over => return,
            now if now % 2 == 1 => {
                turn.store(now + 1, Ordering::Release);
                caller.unpark();
            }
            _ => thread::park(),
        }
    }
}

pub fn allowed_cores() -> Vec<usize> {
    let Ok(set) = sched_getaffinity(None) else { return Vec::new() };
    (0..CpuSet::MAX_CPU).filter(|&core| set.is_set(core)).collect()
}

/// Binds this thread to a core. If that fails, the kernel places the thread, and the metric is for that.
fn bind_to(core: usize) {
    let mut set = CpuSet::new();
    set.set(core);
    let _ = sched_setaffinity(None, &set);
}

// Round trips.

/// Length of a message over loopback: similar to a small request.
const MESSAGE: usize = 64;
const IO_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Serialize)]
pub struct WakeLatency {
    pub trips: u64,
    pub latency_us: Times,
}

#[derive(Clone, Debug, Serialize)]
pub struct ServerTrip {
    pub server: String,
    #[serde(flatten)]
    pub trip: WakeLatency,
}

/// Measures round trips between two threads that wait in the kernel, by TCP over loopback.
pub fn over_loopback(trips: u32, stop: &Stop) -> Result<WakeLatency> {
    let listener = TcpListener::bind("127.0.0.1:0").context("loopback")?;
    let mut here = TcpStream::connect(listener.local_addr().context("loopback")?).context("loopback")?;
    let (mut there, _) = listener.accept().context("loopback")?;
    here.set_nodelay(true)?;
    there.set_nodelay(true)?;
    let echo = std::thread::spawn(move || -> io::Result<()> {
        let mut message = [0; MESSAGE];
        // The loop ends when the other side closes the connection.
        loop {
            there.read_exact(&mut message)?;
            there.write_all(&message)?;
        }
    });
    let (mut message, mut times) = ([0; MESSAGE], Times::default());
    for _ in (0..trips).take_while(|_| !stop.is_set()) {
        let began = Instant::now();
        here.write_all(&message).and_then(|()| here.read_exact(&mut message)).context("loopback")?;
        times.record(nanos(began.elapsed()));
    }
    drop(here);
    // The thread ended by the close, which it sees as an error.
    let _ = echo.join();
    Ok(WakeLatency { trips: times.0.len(), latency_us: times })
}

/// Measures pings on a session of its own.
pub fn to_server(address: SocketAddr, security: &Security, trips: u32, stop: &Stop) -> Result<WakeLatency> {
    let options = ConnectOptions::new(vec![address], security, 2 * IO_TIMEOUT, IO_TIMEOUT);
    let session = ReconnectingSession::new(Pinger, 0, Random::new(0));
    let mut pool = SessionPool::new(options, [session], Times::default(), Clock::start())?;
    pool.reconnects = false;
    pool.connect_all(nanos(IO_TIMEOUT), 1, stop, |_| {})?;
    while pool.observations.0.len() < u64::from(trips) && !stop.is_set() {
        pool.pass(Nanos::MAX)?;
    }
    // The measurement is complete. A session that cannot be closed ends by its timeout.
    let _ = pool.close(nanos(IO_TIMEOUT));
    Ok(WakeLatency { trips: pool.observations.0.len(), latency_us: pool.observations })
}

struct Pinger;

impl SessionHandler for Pinger {
    type Observations = Times;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, _: &mut Times) {
        connection.ping(now);
    }

    fn received(&mut self, arrived: ConnectionEvent<'_>, now: Nanos, times: &mut Times) -> CheckResult {
        if let ConnectionEvent::Pong { sent } = arrived {
            times.record(now.saturating_sub(sent));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wake_ups_are_timed_on_the_cores_that_there_are() {
        let found = measure(50, &Stop::default());
        let cores = allowed_cores().len();
        assert!(cores >= 1);
        assert_eq!(found.other_core_us.is_some(), cores > 1);
        assert!(found.same_core_us.unwrap().percentiles().unwrap().p50 > 0.0);
    }

    #[test]
    fn interrupt_stops_the_wake_up_probe() {
        let stop = Stop::default();
        stop.now();
        assert_eq!(measure(u32::MAX / 4, &stop).same_core_us.unwrap().0.len(), 0);
    }
}
