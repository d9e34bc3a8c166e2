//! Fans the changes of a transaction out to the connections that watch them.
//!
//! The number of events can be the product of changes and watchers. So a transaction is only matched at once, which
//! costs their sum; each connection then gets a [`Delivery`], which produces its events one by one, whenever there is time.

use super::{EventType, ONE_SHOT, WatchKind, WatchTable};
use crate::acl::AclRef;
use crate::ids::Zxid;
use crate::tree::{Applied, path};
use core::cmp::Reverse;
use core::ops::Range;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// Length of an encoded event without its path.
const ENCODED_BYTES: usize = 32;

/// The events of one transaction that some connection watches, shared by all their deliveries.
#[derive(Debug)]
pub struct Notifications {
    pub zxid: Zxid,
    /// Paths of the events.
    text: String,
    /// Most transactions have one event in one list, and a burst queues many transactions.
    events: SmallVec<Event, 1>,
    lists: SmallVec<EventList, 1>,
}

#[derive(Debug)]
pub struct Event {
    pub kind: EventType,
    path: Range<usize>,
    /// Only clients that may read the znode are notified.
    pub acl: AclRef,
    /// Connections that were notified so far.
    notified: AtomicU32,
}

/// The events that concern the watchers of one path.
#[derive(Debug)]
struct EventList {
    entry: u32,
    /// Index of each event, and the kinds of watches that it fires.
    matches: SmallVec<(u32, u8), 2>,
    /// Length of those events when they are encoded.
    bytes: usize,
}

/// A watcher's position in a list. Ordered by the next event.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Cursor {
    event: u32,
    list: u32,
    position: u32,
    /// Kinds of watches that the connection still holds at this position.
    kinds: u8,
}

impl WatchTable {
    /// Returns the events of a transaction that match a watched path; `None` if there are none.
    pub fn matching(&self, applied: &Applied) -> Option<Notifications> {
        let mut all =
            Notifications { zxid: applied.zxid, text: String::new(), events: SmallVec::new(), lists: SmallVec::new() };
        let mut list_of: HashMap<u32, usize> = HashMap::new();
        let mut offer = |kind: EventType, path: &str, acl: &AclRef| {
            let (index, mut is_watched) = (all.events.len() as u32, false);
            self.entries_for(kind, path, |entry, kinds| {
                let list = *list_of.entry(entry).or_insert_with(|| {
                    all.lists.push(EventList { entry, matches: SmallVec::new(), bytes: 0 });
                    all.lists.len() - 1
                });
                all.lists[list].matches.push((index, kinds));
                all.lists[list].bytes += ENCODED_BYTES + path.len();
                is_watched = true;
            });
            if is_watched {
                let start = all.text.len();
                all.text.push_str(path);
                all.events.push(Event { kind, path: start..all.text.len(), acl: acl.clone(), notified: 0.into() });
            }
        };
        for change in &applied.changes {
            let node = applied.path(&change.path);
            offer(change.kind, node, &change.acl);
            if matches!(change.kind, EventType::NodeCreated | EventType::NodeDeleted) {
                offer(EventType::NodeChildrenChanged, path::parent(node), &change.parent_acl);
            }
        }
        (!all.events.is_empty()).then_some(all)
    }

    /// Uses up the one-shot watches that the events fire, and returns each connection's cursors. The table must not have
    /// changed since [`WatchTable::matching`].
    pub fn trigger(&mut self, all: &Notifications, cursors: &mut Vec<(u32, Cursor)>) {
        for (list, EventList { entry, matches, .. }) in (0..).zip(&all.lists) {
            let fired = matches.iter().fold(0, |all, (_, kinds)| all | kinds);
            self.fire_at(*entry, fired, |conn, kinds| {
                cursors.push((conn, Cursor { event: matches[0].0, list, position: 0, kinds: kinds & fired }));
            });
        }
    }
}

impl Notifications {
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    pub fn path(&self, event: &Event) -> &str {
        &self.text[event.path.clone()]
    }

    /// Returns the approximate memory use.
    pub fn bytes(&self) -> usize {
        size_of::<Notifications>()
            + self.text.capacity()
            + (self.events.capacity() + self.lists.capacity()) * size_of::<Event>()
    }

    /// Returns the most bytes of events that the cursors of one connection produce.
    pub fn encoded_bytes(&self, cursors: impl Iterator<Item = Cursor>) -> usize {
        let sum: usize = cursors.map(|cursor| self.lists[cursor.list as usize].bytes).sum();
        sum.min(self.events.len() * ENCODED_BYTES + self.text.len())
    }
}

impl Event {
    pub fn notified(&self) -> u32 {
        self.notified.load(Ordering::Relaxed)
    }

    pub fn count_notified(&self) {
        self.notified.fetch_add(1, Ordering::Relaxed);
    }
}

/// One-shot watches of one connection that have fired, and whose events are to be cancelled.
#[derive(Debug, Default)]
pub struct FiredWatches(HashMap<Box<str>, u8>);

impl FiredWatches {
    pub fn insert(&mut self, path: &str, kind: WatchKind) {
        *self.0.entry(path.into()).or_default() |= kind.bit();
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The events of one transaction that one connection has not been sent yet.
#[derive(Debug)]
pub struct Delivery {
    source: Arc<Notifications>,
    cursors: BinaryHeap<Reverse<Cursor>>,
    /// The event that was returned last: a change is one event, however many of the connection's watches it fires.
    last: Option<u32>,
    watches: usize,
}

impl Delivery {
    pub fn new(source: Arc<Notifications>, cursor: Cursor) -> Delivery {
        Delivery { source, cursors: [Reverse(cursor)].into(), last: None, watches: 1 }
    }

    pub fn source(&self) -> &Arc<Notifications> {
        &self.source
    }

    pub fn into_source(self) -> Arc<Notifications> {
        self.source
    }

    /// Adds another of the connection's watches.
    pub fn add(&mut self, cursor: Cursor) {
        self.cursors.push(Reverse(cursor));
        self.watches += 1;
    }

    /// Removes the watches that both this delivery and `fired` have from both. Other watches still get their events.
    pub fn cancel(&mut self, fired: &mut FiredWatches) {
        let mut cursors = core::mem::take(&mut self.cursors).into_vec();
        for Reverse(cursor) in cursors.iter_mut().filter(|cursor| cursor.0.kinds & ONE_SHOT != 0) {
            // An event that fires a one-shot watch has the watched path.
            let matches = &self.source.lists[cursor.list as usize].matches;
            let Some((event, _)) = matches.iter().find(|(_, kinds)| kinds & ONE_SHOT != 0) else { continue };
            if let Some(kinds) = fired.0.get_mut(self.source.path(&self.source.events[*event as usize])) {
                (cursor.kinds, *kinds) = (cursor.kinds & !*kinds, *kinds & !cursor.kinds);
            }
        }
        self.cursors = cursors.into();
    }

    /// Returns the number of cursors that were added.
    pub fn watches(&self) -> usize {
        self.watches
    }

    pub fn is_done(&self) -> bool {
        self.cursors.is_empty()
    }

    /// Advances by one match, in the order of the changes. Returns the index of its event if that is to be sent.
    pub fn step(&mut self) -> Option<usize> {
        let Reverse(mut cursor) = self.cursors.pop()?;
        let matches = &self.source.lists[cursor.list as usize].matches;
        let (event, kinds) = matches[cursor.position as usize];
        let fires = cursor.kinds & kinds != 0;
        cursor.kinds &= !(kinds & ONE_SHOT);
        cursor.position += 1;
        if let Some((next, _)) = matches.get(cursor.position as usize).filter(|_| cursor.kinds != 0) {
            self.cursors.push(Reverse(Cursor { event: *next, ..cursor }));
        }
        (fires && self.last.replace(event) != Some(event)).then_some(event as usize)
    }
}
