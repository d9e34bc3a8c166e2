//! One round of `watch`, and the sessions that take part in it.

use crate::measurement::error_codes::error_name;
use crate::measurement::setup::check_interrupt;
use anyhow::{Result, bail};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use loadgen_driver::engine::{CheckResult, Connection, ConnectionEvent, InFlight, Nanos, OpKind, SECOND, Stop};
use ringkeeper_protocol::jute::{Request, SetData};
use std::borrow::Cow;

/// Time limit for a round.
const ROUND_TIMEOUT: Nanos = 30 * SECOND;

/// Runs one round: all sessions but the first set a watch, the first changes the node, and the others get an event.
pub fn round(pool: &mut SessionPool<Watcher>, stop: &Stop) -> Result<()> {
    let watches = |watcher: &Watcher| watcher.changes || watcher.ready_at.is_some();
    until(pool, "watches", stop, |client| client.is_connected() && watches(&client.handler))?;
    pool.clients.iter_mut().for_each(|client| client.handler.told_at = None);
    let writer = &mut pool.clients[0].handler;
    (writer.to_do, writer.ready_at) = (true, None);
    let knows =
        |watcher: &Watcher| if watcher.changes { watcher.ready_at.is_some() } else { watcher.told_at.is_some() };
    until(pool, "events", stop, |client| knows(&client.handler))
}

/// Waits until the condition holds for all sessions.
fn until(
    pool: &mut SessionPool<Watcher>,
    what: &str,
    stop: &Stop,
    so: impl Fn(&ReconnectingSession<Watcher>) -> bool,
) -> Result<()> {
    if !pool.await_all(pool.now() + ROUND_TIMEOUT, stop, &so)? {
        check_interrupt(stop)?;
        let n = pool.clients.iter().filter(|client| !so(client)).count();
        let why = pool.clients.iter().map(ReconnectingSession::last_error).find(|why| !why.is_empty());
        bail!("{what}: {n} sessions are still waiting after {} s {}", ROUND_TIMEOUT / SECOND, why.unwrap_or(""));
    }
    Ok(())
}

/// Session of `watch`: the first one changes the node, the others watch it.
#[derive(Default)]
pub struct Watcher {
    pub changes: bool,
    pub persistent: bool,
    /// A request is waiting to be sent.
    pub to_do: bool,
    /// Time at which the watch was set, or the change was answered.
    pub ready_at: Option<Nanos>,
    pub sent: Nanos,
    pub told_at: Option<Nanos>,
}

impl SessionHandler for Watcher {
    /// Path of the node.
    type Observations = String;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, node: &mut String) {
        if std::mem::take(&mut self.to_do) {
            let path = Cow::Borrowed(node.as_str());
            let request = match (self.changes, self.persistent) {
                (true, _) => Request::SetData(SetData { path, data: Some(b"changed"), version: -1 }),
                (false, true) => Request::AddWatch { path, mode: 0 },
                (false, false) => Request::GetData { path, watch: true },
            };
            connection.send(&request, InFlight { intended: now, sent: now, tag: 0, kind: OpKind::Get });
            self.sent = now;
        }
    }

    fn established(&mut self, _: &Connection, _: Nanos, _: &mut String) {
        self.to_do = !self.changes;
    }

    fn received(&mut self, arrived: ConnectionEvent<'_>, now: Nanos, _: &mut String) -> CheckResult {
        match arrived {
            ConnectionEvent::Reply { err: 0, .. } => self.ready_at = Some(now),
            ConnectionEvent::Reply { err, .. } => {
                return Err(format!("setting a watch returned {}", error_name(err)));
            }
            ConnectionEvent::Event { .. } if self.told_at.is_some() => {
                return Err("duplicate watch event".into());
            }
            ConnectionEvent::Event { .. } => {
                self.told_at = Some(now);
                if !self.persistent {
                    (self.ready_at, self.to_do) = (None, true);
                }
            }
            ConnectionEvent::Session | ConnectionEvent::Pong { .. } | ConnectionEvent::SessionClosed { .. } => {}
        }
        Ok(())
    }
}
