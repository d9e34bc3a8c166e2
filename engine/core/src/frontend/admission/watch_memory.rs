//! Divides the last memory for watches among the connections, so that those with the most lose new ones first.
//!
//! A connection may grow only while several times its size is left, so each leak leaves room for all that are smaller.
//! This is the dynamic threshold of a switch's shared buffer (Choudhury and Hahne). The size that a connection has
//! reached stays granted, for the watches that it renews.

use crate::defect::{Defects, inject_bug};
use crate::ids::SessionId;
use crate::memory::MemoryLimits;
use core::net::SocketAddr;

/// A connection may grow while this multiple of its size is left, besides the allowance.
const GROWTH_FACTOR: usize = 4;
/// Bytes by which a connection may exceed its granted size, for some dozens of locks and elections.
const SLACK_BYTES: usize = 8 << 10;
/// It may do so while this multiple of the excess is left, with the allowance.
const SLACK_FACTOR: usize = 32;

/// The largest connection that was denied a watch for lack of memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LargestWatcher {
    pub peer: SocketAddr,
    pub session: SessionId,
    pub paths: usize,
}

/// A connection's request for more watches. Sizes are in bytes.
#[derive(Clone, Copy)]
pub struct WatchDemand {
    pub slot: u32,
    /// The connection's watches; see [`WatchTable::bytes_of`](crate::watch::WatchTable::bytes_of).
    pub own: usize,
    pub added: usize,
    /// All watches of the server.
    pub total: usize,
    /// The session has had these watches on its last connection.
    pub is_restored: bool,
}

#[derive(Clone, Copy, Debug)]
struct Ceiling {
    /// The size that all watches of the server may reach, with the allowance.
    bytes: usize,
    allowance: usize,
    /// Only the allowance was left. The ceiling then stays, so that the allowance is given once.
    is_fixed: bool,
}

#[derive(Debug, Default)]
pub struct WatchMemory {
    /// `None` while memory is ample.
    ceiling: Option<Ceiling>,
    /// The granted size of each connection, by slot.
    granted: Vec<usize>,
    /// Slot and size of the [`LargestWatcher`].
    largest: Option<(u32, usize)>,
    /// The largest watcher, if it was closed before the driver could ask for it.
    pub closed_largest: Option<LargestWatcher>,
    defects: Defects,
}

impl WatchMemory {
    /// `total`: the bytes of all watches of the server.
    pub fn set_limits(&mut self, limits: &MemoryLimits, total: usize) {
        self.ceiling = limits.watch_room(total as u64).map(|room| {
            let (allowance, is_fixed) = (room.allowance as usize, room.bytes == 0);
            let kept = self.ceiling.filter(|last| last.is_fixed && is_fixed && last.allowance == allowance);
            kept.unwrap_or(Ceiling { bytes: total + room.bytes as usize + allowance, allowance, is_fixed })
        });
        self.largest.take_if(|_| self.ceiling.is_none());
        self.defects = limits.defects;
    }

    pub fn is_ample(&self) -> bool {
        self.ceiling.is_none()
    }

    /// Returns true if the connection may have these watches.
    pub fn admits(&mut self, demand: WatchDemand) -> bool {
        let (slot, size) = (demand.slot as usize, demand.own + demand.added);
        if self.granted.len() <= slot {
            self.granted.resize(slot + 1, 0);
        }
        let granted = &mut self.granted[slot];
        let Some(Ceiling { bytes, allowance, .. }) = self.ceiling else {
            *granted = size.max(*granted);
            return true;
        };
        let (room, excess) = (bytes.saturating_sub(demand.total), size.saturating_sub(*granted));
        inject_bug!(self.defects, WatchLeakTakesAllRoom => return room > 0);
        let may_grow = match demand.is_restored {
            true => demand.added + size.min(allowance / 2) / 2 <= room,
            false => allowance > 0 && GROWTH_FACTOR * size + allowance <= room,
        };
        if may_grow {
            *granted = size.max(*granted);
            return true;
        }
        let may_exceed = allowance > 0 && excess <= SLACK_BYTES;
        // A flood of new connections must leave some for the established ones, and those some for renewals.
        let kept = if *granted == 0 { allowance / 2 } else { allowance / 4 };
        if excess == 0 && room > 0 || may_exceed && SLACK_FACTOR * excess + kept < room {
            return true;
        }
        if allowance > 0 && size > SLACK_BYTES && self.largest.is_none_or(|(_, largest)| size > largest) {
            self.largest = Some((demand.slot, size));
        }
        false
    }

    /// Returns the slot of the [`LargestWatcher`].
    pub fn largest(&self) -> Option<u32> {
        self.largest.map(|(slot, _)| slot)
    }

    /// Forgets a closed connection.
    pub fn remove(&mut self, slot: u32) {
        self.granted.get_mut(slot as usize).into_iter().for_each(|granted| *granted = 0);
        self.largest.take_if(|(largest, _)| *largest == slot);
    }
}
