//! The connections that have output for the driver or are to be closed, and the buffers that they share.

use super::conn::Conn;
use super::table::Connections;
use crate::work::{self, Work};
use std::collections::VecDeque;

/// Budget for each output of an iteration. Each costs a system call, and closing connections has no other bound.
const WORK_PER_OUTPUT: Work = work::SEND / 5;
/// Buffers kept for reuse, and the largest that is kept.
const SPARE_BUFFERS: usize = 256;
const SPARE_CAPACITY: usize = 256 << 10;

#[derive(Debug, Default)]
pub struct Outputs {
    slots: VecDeque<u32>,
    /// Outputs that the driver has taken in this iteration.
    taken: Work,
    /// Buffers of connections that have nothing to send: an idle connection holds none.
    spare: Vec<Vec<u8>>,
    /// The buffer that the driver has got last.
    lent: Vec<u8>,
}

impl Outputs {
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Lists a connection. Returns false if it was listed already.
    pub fn list(&mut self, conn: &mut Conn) -> bool {
        if core::mem::replace(&mut conn.output.is_listed, true) {
            return false;
        }
        self.slots.push_back(conn.id().slot);
        conn.output.borrow_buffer(&mut self.spare);
        true
    }

    /// Takes the next connection, unless the iteration has had enough. [`Outputs::lent`] has its ready bytes then.
    pub fn next<'c>(&mut self, conns: &'c mut Connections, iteration_work: Work) -> Option<&'c mut Conn> {
        let mut buffer = core::mem::take(&mut self.lent);
        if (1..=SPARE_CAPACITY).contains(&buffer.capacity()) && self.spare.len() < SPARE_BUFFERS {
            buffer.clear();
            self.spare.push(buffer);
        }
        if self.taken > iteration_work / WORK_PER_OUTPUT {
            return None;
        }
        let slot = core::iter::from_fn(|| self.slots.pop_front()).find(|slot| conns.in_slot(*slot).is_some())?;
        let conn = conns.in_slot_mut(slot)?;
        (conn.output.is_listed, self.lent) = (false, conn.output.take_ready());
        if let Some(xids) = conn.handshake.wide_xids() {
            xids.widen(&mut self.lent);
        }
        self.taken += 1;
        Some(conn)
    }

    pub fn lent(&mut self) -> &mut Vec<u8> {
        &mut self.lent
    }

    pub fn end_iteration(&mut self) {
        self.taken = 0;
    }
}
