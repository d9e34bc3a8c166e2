//! The body of a watch notification.

use super::primitive::{ReadError, Reader, Writer};
use std::borrow::Cow;

/// Body of a watch notification.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatcherEvent<'a> {
    /// Kind of event: one of the constants, or a number that only clients make.
    pub kind: i32,
    /// State of the connection: always [`WatcherEvent::SYNC_CONNECTED`] from a server.
    pub state: i32,
    pub path: Cow<'a, str>,
}

impl<'a> WatcherEvent<'a> {
    pub const CREATED: i32 = 1;
    pub const DELETED: i32 = 2;
    pub const DATA_CHANGED: i32 = 3;
    /// A child of the node was created or deleted.
    pub const CHILDREN_CHANGED: i32 = 4;
    /// The only state that a server sends.
    pub const SYNC_CONNECTED: i32 = 3;

    pub fn decode(body: &'a [u8]) -> Result<WatcherEvent<'a>, ReadError> {
        let mut r = Reader::new(body);
        Ok(WatcherEvent { kind: r.i32()?, state: r.i32()?, path: r.required_string()? })
    }

    pub fn encode(&self, w: &mut Writer<'_>) {
        w.i32(self.kind);
        w.i32(self.state);
        w.string(&self.path);
    }
}
