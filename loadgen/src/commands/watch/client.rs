//! A session of `watch`, which either changes the znode or watches it.

use crate::measurement::error_codes::error_name;
use loadgen_driver::engine::pool::SessionHandler;
use loadgen_driver::engine::{CheckResult, Connection, ConnectionEvent, InFlight, Nanos, OpKind};
use ringkeeper_protocol::jute::{Request, SetData};
use std::borrow::Cow;

/// ZooKeeper's `AddWatchMode.PERSISTENT`.
const PERSISTENT_MODE: i32 = 0;
/// The version of an unconditional write.
const ANY_VERSION: i32 = -1;

/// What a session does in each round.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Writer,
    /// Sets its watch again after each event.
    OneShotWatcher,
    PersistentWatcher,
}

pub struct Client {
    pub role: Role,
    /// A request is waiting to be sent.
    pub has_request: bool,
    /// Time at which the watch or the change was acknowledged.
    pub replied_at: Option<Nanos>,
    /// Time at which the last request was sent.
    pub sent_at: Nanos,
    /// Time at which this round's event arrived.
    pub notified_at: Option<Nanos>,
}

impl Client {
    pub fn new(role: Role) -> Client {
        Client { role, has_request: false, replied_at: None, sent_at: 0, notified_at: None }
    }

    /// Returns true if the watch is set. The writer is always ready.
    pub fn is_ready_for_change(&self) -> bool {
        self.role == Role::Writer || self.replied_at.is_some()
    }

    /// Returns true if the writer has its reply, or a watcher its event.
    pub fn has_seen_change(&self) -> bool {
        if self.role == Role::Writer { self.replied_at.is_some() } else { self.notified_at.is_some() }
    }
}

impl SessionHandler for Client {
    /// The sessions share only the path of the znode.
    type Observations = String;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, node: &mut String) {
        if std::mem::take(&mut self.has_request) {
            let path = Cow::Borrowed(node.as_str());
            let request = match self.role {
                Role::Writer => Request::SetData(SetData { path, data: Some(b"changed"), version: ANY_VERSION }),
                Role::PersistentWatcher => Request::AddWatch { path, mode: PERSISTENT_MODE },
                Role::OneShotWatcher => Request::GetData { path, watch: true },
            };
            // The kind and the tag are unused: the role identifies the reply.
            connection.send(&request, InFlight { intended: now, sent: now, tag: 0, kind: OpKind::Get });
            self.sent_at = now;
        }
    }

    fn on_established(&mut self, _: &Connection, _: Nanos, _: &mut String) {
        self.has_request = self.role != Role::Writer;
    }

    fn on_received(&mut self, event: ConnectionEvent<'_>, now: Nanos, _: &mut String) -> CheckResult {
        match event {
            ConnectionEvent::Reply { err: 0, .. } => self.replied_at = Some(now),
            ConnectionEvent::Reply { err, .. } => {
                let action = if self.role == Role::Writer { "changing the znode" } else { "setting a watch" };
                return Err(format!("{action} returned {}", error_name(err)));
            }
            ConnectionEvent::Event { .. } if self.notified_at.is_some() => {
                return Err("duplicate watch event".into());
            }
            ConnectionEvent::Event { .. } => {
                self.notified_at = Some(now);
                if self.role == Role::OneShotWatcher {
                    self.replied_at = None;
                    self.has_request = true;
                }
            }
            ConnectionEvent::Session | ConnectionEvent::Pong { .. } | ConnectionEvent::SessionClosed { .. } => {}
        }
        Ok(())
    }
}
