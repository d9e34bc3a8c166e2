//! One round of `watch`, and the sessions that take part in it.

use crate::measurement::error_codes::error_name;
use crate::measurement::setup::check_interrupt;
use anyhow::{Result, bail};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use loadgen_driver::engine::{CheckResult, Connection, ConnectionEvent, InFlight, Nanos, OpKind, SECOND, Stop};
use ringkeeper_protocol::jute::{Request, SetData};
use std::borrow::Cow;

/// Time limit for setting the watches of a round, and again for its events.
const PHASE_TIMEOUT: Nanos = 30 * SECOND;
/// ZooKeeper's `AddWatchMode.PERSISTENT`.
const PERSISTENT_MODE: i32 = 0;

/// Runs one round: all sessions but the first set a watch, the first changes the znode, and the others get an event.
pub fn run_round(pool: &mut SessionPool<Watcher>, stop: &Stop) -> Result<()> {
    let is_ready = |watcher: &Watcher| watcher.is_writer || watcher.ready_at.is_some();
    await_all(pool, "watches", stop, |client| client.is_connected() && is_ready(&client.handler))?;
    pool.clients.iter_mut().for_each(|client| client.handler.notified_at = None);
    let writer = &mut pool.clients[0].handler;
    writer.has_request = true;
    writer.ready_at = None;
    let is_done =
        |watcher: &Watcher| if watcher.is_writer { watcher.ready_at.is_some() } else { watcher.notified_at.is_some() };
    await_all(pool, "events", stop, |client| is_done(&client.handler))
}

/// Waits until the condition holds for all sessions.
fn await_all(
    pool: &mut SessionPool<Watcher>,
    what: &str,
    stop: &Stop,
    condition: impl Fn(&ReconnectingSession<Watcher>) -> bool,
) -> Result<()> {
    if !pool.await_all(pool.now() + PHASE_TIMEOUT, stop, &condition)? {
        check_interrupt(stop)?;
        let n = pool.clients.iter().filter(|client| !condition(client)).count();
        let reason = pool.clients.iter().map(ReconnectingSession::last_error).find(|reason| !reason.is_empty());
        bail!("{what}: {n} sessions are still waiting after {} s {}", PHASE_TIMEOUT / SECOND, reason.unwrap_or(""));
    }
    Ok(())
}

/// Session of `watch`: the first one changes the znode, the others watch it.
#[derive(Default)]
pub struct Watcher {
    pub is_writer: bool,
    pub persistent: bool,
    /// A request is waiting to be sent.
    pub has_request: bool,
    /// Time at which the watch was set, or the change was acknowledged.
    pub ready_at: Option<Nanos>,
    /// Time at which the last request was sent.
    pub sent_at: Nanos,
    /// Time at which this round's event arrived.
    pub notified_at: Option<Nanos>,
}

impl SessionHandler for Watcher {
    /// Path of the znode.
    type Observations = String;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, node: &mut String) {
        if std::mem::take(&mut self.has_request) {
            let path = Cow::Borrowed(node.as_str());
            let request = match (self.is_writer, self.persistent) {
                (true, _) => Request::SetData(SetData { path, data: Some(b"changed"), version: -1 }),
                (false, true) => Request::AddWatch { path, mode: PERSISTENT_MODE },
                (false, false) => Request::GetData { path, watch: true },
            };
            connection.send(&request, InFlight { intended: now, sent: now, tag: 0, kind: OpKind::Get });
            self.sent_at = now;
        }
    }

    fn on_established(&mut self, _: &Connection, _: Nanos, _: &mut String) {
        self.has_request = !self.is_writer;
    }

    fn on_received(&mut self, event: ConnectionEvent<'_>, now: Nanos, _: &mut String) -> CheckResult {
        match event {
            ConnectionEvent::Reply { err: 0, .. } => self.ready_at = Some(now),
            ConnectionEvent::Reply { err, .. } => {
                return Err(format!("setting a watch returned {}", error_name(err)));
            }
            ConnectionEvent::Event { .. } if self.notified_at.is_some() => {
                return Err("duplicate watch event".into());
            }
            ConnectionEvent::Event { .. } => {
                self.notified_at = Some(now);
                if !self.persistent {
                    self.ready_at = None;
                    self.has_request = true;
                }
            }
            ConnectionEvent::Session | ConnectionEvent::Pong { .. } | ConnectionEvent::SessionClosed { .. } => {}
        }
        Ok(())
    }
}
