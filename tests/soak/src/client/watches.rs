//! A session's watches, and the events that it has received.

use ringkeeper_protocol::jute::{List, Request, SetWatches, WatcherEvent};
use std::borrow::Cow;

/// No workload needs more than one watch of a kind.
#[derive(Default)]
pub struct Watches {
    /// A data watch on an existing znode that has not fired.
    pub data: Option<Cow<'static, str>>,
    pub recursive: Option<Cow<'static, str>>,
    pub events: EventDigest,
}

/// Identifies a sequence of events. Hundreds of watchers get thousands each.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct EventDigest {
    count: u64,
    hash: u64,
}

impl Watches {
    pub fn on_event(&mut self, event: &WatcherEvent<'_>) {
        self.data.take_if(|path| *path == event.path);
        self.events.add(event.kind, &event.path);
    }

    /// Returns the request that restores the watches on a new connection, if there are any.
    pub fn restoration(&self, relative_zxid: i64) -> Option<Request<'_>> {
        let none = List::new(&[]);
        (self.data.is_some() || self.recursive.is_some()).then_some(Request::SetWatches2(SetWatches {
            relative_zxid,
            data: List::new(self.data.as_slice()),
            exist: none,
            child: none,
            persistent: none,
            persistent_recursive: List::new(self.recursive.as_slice()),
        }))
    }
}

impl EventDigest {
    pub fn add(&mut self, kind: i32, path: &str) {
        self.count += 1;
        self.hash = self.hash.wrapping_mul(31).wrapping_add(kind as u64);
        for byte in path.as_bytes() {
            self.hash = self.hash.wrapping_mul(0x100_0000_01b3) ^ u64::from(*byte);
        }
    }
}
