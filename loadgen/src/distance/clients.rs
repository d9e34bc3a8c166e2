//! Clients at each region: one that writes and one that reads, both connected to their own server and to no other.

use crate::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use crate::engine::{
    Arrival, CheckResult, Clock, ConnectOptions, Connection, ConnectionEvent, Failure, InFlight, Nanos, Pacer, Result,
    SECOND, State, Stop,
};
use crate::keyspace::Random;
use crate::results::{OpKind, error_name};
use crate::workload::check_body;
use ringkeeper_protocol::jute::{Request, SetData, append_request};
use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

/// Limit for a server on the same machine. Opening a session takes as long as a write, though.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const VALUE: [u8; 100] = [b'x'; 100];

/// The node that the clients of a region write and read.
pub fn node(region: usize) -> String {
    format!("{PREFIX}/{region}")
}

pub const PREFIX: &str = "/distance";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sample {
    pub region: usize,
    pub kind: OpKind,
    pub intended: Nanos,
    pub answered: Nanos,
}

/// Results of all clients.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// Operations that succeeded, in the order of their answers.
    pub samples: Vec<Sample>,
    pub errors: BTreeMap<String, u64>,
    /// Region and time of each lost connection.
    pub losses: Vec<(usize, Nanos)>,
    /// Region and time of each session that had expired when its client came back.
    pub expired: Vec<(usize, Nanos)>,
    /// Newest epoch of a transaction: each new leader begins one.
    pub epoch: i64,
}

#[derive(Debug)]
pub struct Client {
    region: usize,
    kind: OpKind,
    /// Intended times of operations that wait because there is no connection.
    waiting: VecDeque<Nanos>,
}

impl SessionHandler for Client {
    type Observations = Observations;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, _: &mut Observations) {
        while let Some(intended) = self.waiting.pop_front() {
            let (out, xid) = connection.request();
            let path = Cow::Owned(node(self.region));
            let request = match self.kind {
                OpKind::Set => Request::SetData(SetData { path, data: Some(&VALUE), version: -1 }),
                _ => Request::GetData { path, watch: false },
            };
            append_request(out, xid, &request);
            connection.sent(InFlight { intended, sent: now, tag: 0, kind: self.kind });
        }
    }

    fn received(&mut self, arrived: ConnectionEvent<'_>, now: Nanos, observations: &mut Observations) -> CheckResult {
        match arrived {
            ConnectionEvent::Reply { op, zxid, err, body } => {
                check_body(op.kind, err, body)?;
                observations.epoch = observations.epoch.max(zxid >> 32);
                if err == 0 {
                    let (region, kind, intended) = (self.region, self.kind, op.intended);
                    observations.samples.push(Sample { region, kind, intended, answered: now });
                } else {
                    *observations.errors.entry(error_name(err)).or_default() += 1;
                }
                Ok(())
            }
            ConnectionEvent::Event { .. } => Err("received an event for a watch that was not set".into()),
            _ => Ok(()),
        }
    }

    fn lost(&mut self, connection: &Connection, _: &Failure, now: Nanos, observations: &mut Observations) {
        if connection.state != State::Closing {
            observations.losses.push((self.region, now));
        }
    }

    fn expired(&mut self, now: Nanos, observations: &mut Observations) {
        observations.expired.push((self.region, now));
    }
}

/// All clients, with the schedule of each.
pub struct Clients {
    pub pool: SessionPool<Client>,
    pacers: Vec<Pacer>,
}

impl Clients {
    pub fn new(servers: Vec<SocketAddr>, session_timeout: Duration, clock: Clock) -> Result<Clients> {
        let regions = servers.len();
        let client = |number: usize| {
            let (region, kind) = (number / 2, [OpKind::Set, OpKind::Get][number % 2]);
            let client = Client { region, kind, waiting: VecDeque::new() };
            ReconnectingSession::new(client, region, Random::of_party(1, number as u64))
        };
        let connect_options = ConnectOptions::new(servers, session_timeout, CONNECT_TIMEOUT);
        let pool = SessionPool::new(connect_options, (0..regions * 2).map(client), Observations::default(), clock)?;
        Ok(Clients { pool, pacers: Vec::new() })
    }

    /// Starts the load: from now on each client writes, or reads, `rate` times a second.
    pub fn begin_load(&mut self, rate: f64) {
        let (clients, now) = (self.pool.clients.len(), self.pool.now());
        let pacer = |number| Pacer::new(Arrival::Fixed, rate * clients as f64, number, clients, now, Random::new(0));
        self.pacers = (0..clients).map(pacer).collect();
    }

    /// Lets the clients work until the condition holds, `deadline` has passed or an interrupt came. Returns true if the
    /// condition holds.
    pub fn work_until(
        &mut self,
        deadline: Nanos,
        stop: &Stop,
        so: impl Fn(&Observations, Nanos) -> bool,
    ) -> Result<bool> {
        loop {
            let now = self.pool.now();
            if so(&self.pool.observations, now) {
                return Ok(true);
            }
            if now >= deadline || stop.is_set() {
                return Ok(false);
            }
            let mut wake = deadline.min(now + SECOND / 100);
            for (client, pacer) in self.pool.clients.iter_mut().zip(&mut self.pacers) {
                while pacer.next() <= now {
                    client.handler.waiting.push_back(pacer.take());
                }
                wake = wake.min(pacer.next());
            }
            self.pool.pass(wake)?;
        }
    }
}
