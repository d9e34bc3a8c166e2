//! Measures round-trip times: over loopback, and to a server.

use anyhow::{Context, Result};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use loadgen_driver::engine::{CheckResult, Clock, ConnectOptions, Connection, ConnectionEvent, Nanos, Stop, nanos};
use loadgen_driver::random::Random;
use loadgen_driver::security::Security;
use loadgen_driver::times::Times;
use serde::Serialize;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

/// Length of a message over loopback: similar to a small request.
const MESSAGE_BYTES: usize = 64;
const IO_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Serialize)]
pub struct RoundTripLatency {
    pub trips: u64,
    pub latency_us: Times,
}

#[derive(Clone, Debug, Serialize)]
pub struct ServerRoundTrip {
    pub server: String,
    #[serde(flatten)]
    pub trip: RoundTripLatency,
}

/// Measures round trips between two threads that wait in the kernel, by TCP over loopback.
pub fn over_loopback(trips: u32, stop: &Stop) -> Result<RoundTripLatency> {
    let listener = TcpListener::bind("127.0.0.1:0").context("cannot listen on loopback")?;
    let mut client = listener.local_addr().and_then(TcpStream::connect).context("cannot connect over loopback")?;
    let (mut server, _) = listener.accept().context("cannot accept a connection over loopback")?;
    client.set_nodelay(true).and_then(|()| server.set_nodelay(true)).context("cannot set TCP_NODELAY")?;
    let echo = std::thread::spawn(move || -> io::Result<()> {
        let mut message = [0; MESSAGE_BYTES];
        // The loop ends when the other side closes the connection.
        loop {
            server.read_exact(&mut message)?;
            server.write_all(&message)?;
        }
    });
    let mut message = [0; MESSAGE_BYTES];
    let mut times = Times::default();
    for _ in (0..trips).take_while(|_| !stop.is_set()) {
        let start = Instant::now();
        client
            .write_all(&message)
            .and_then(|()| client.read_exact(&mut message))
            .context("round trip over loopback")?;
        times.record(nanos(start.elapsed()));
    }
    drop(client);
    // The echo thread always ends with an error, because the connection was closed.
    let _ = echo.join();
    Ok(RoundTripLatency { trips: times.0.len(), latency_us: times })
}

/// Measures pings on a new session.
pub fn to_server(address: SocketAddr, security: &Security, trips: u32, stop: &Stop) -> Result<RoundTripLatency> {
    let options = ConnectOptions::new(vec![address], security, 2 * IO_TIMEOUT, IO_TIMEOUT);
    let session = ReconnectingSession::new(Pinger, 0, Random::new(0));
    let mut pool = SessionPool::new(options, [session], Times::default(), Clock::start())?;
    pool.reconnects = false;
    pool.connect_all(nanos(IO_TIMEOUT), 1, stop, |_| {})?;
    while pool.observations.0.len() < u64::from(trips) && !stop.is_set() {
        pool.run_once(Nanos::MAX)?;
    }
    // The measurement is complete. A session that cannot be closed ends by its timeout.
    let _ = pool.close(nanos(IO_TIMEOUT));
    Ok(RoundTripLatency { trips: pool.observations.0.len(), latency_us: pool.observations })
}

/// Keeps one ping in flight, and records its round-trip time.
struct Pinger;

impl SessionHandler for Pinger {
    type Observations = Times;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, _: &mut Times) {
        connection.ping(now);
    }

    fn on_received(&mut self, event: ConnectionEvent<'_>, now: Nanos, times: &mut Times) -> CheckResult {
        if let ConnectionEvent::Pong { sent } = event {
            times.record(now.saturating_sub(sent));
        }
        Ok(())
    }
}
