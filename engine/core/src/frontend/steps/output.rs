//! Moves a connection's output towards the driver, and notes how much of it the client has read.

use super::Frontend;
use crate::frontend::connection::{Conn, Next, Phase};
use crate::frontend::protocol::Dialect;
use crate::ids::ConnId;
use crate::tree::Tree;
use crate::work::{self, Work};

/// Output that the driver must write to a connection.
#[derive(Debug)]
pub struct Output<'a> {
    pub conn: ConnId,
    /// Bytes to send; the driver empties the buffer.
    pub bytes: &'a mut Vec<u8>,
    /// Close when all is sent. The connection does not exist any more after this output.
    pub close: bool,
}

impl Frontend {
    /// Returns the next connection with output. The driver sends and empties `bytes`. It keeps bytes that the socket
    /// does not take, and reports their number by [`Frontend::unsent`].
    pub fn next_output(&mut self) -> Option<Output<'_>> {
        let conn = self.outputs.next(&mut self.conns, self.config.iteration_work)?;
        let (id, close) = (conn.id(), conn.phase() == Phase::Closing && !conn.output.has_queued());
        if close {
            self.remove(id);
        } else if conn.output.set_stalled(false) {
            self.scheduler.schedule(conn);
        }
        let bytes = self.outputs.lent();
        self.counters.measures.bytes_sent += bytes.len() as u64;
        Some(Output { conn: id, bytes, close })
    }

    /// Sets the number of output bytes that could not be written to the socket yet. A client that reads them counts as
    /// alive even if it sends nothing: it may be unable to send before it has the whole reply.
    pub fn unsent(&mut self, id: ConnId, bytes: usize) {
        if self.conns.get(id).is_some_and(|conn| self.awaits_client(conn)) {
            self.conns[id].requests.note_awaited_client(self.now);
        }
        let Some(conn) = self.conns.get_mut(id) else { return };
        if conn.output.set_unsent(bytes) {
            if conn.output.unread() <= self.congestion.output_limit() && conn.output.set_stalled(false) {
                self.scheduler.schedule(conn);
            }
            self.liveness.hear(id);
        }
    }

    /// Sets the memory of the output that the driver has taken and not sent. It may be less than the sum of
    /// [`Frontend::unsent`]: equal responses can share their bytes.
    pub fn set_unsent_memory(&mut self, bytes: usize) {
        self.congestion.set_unsent(bytes);
    }

    /// Returns true if output fills its share of the memory.
    pub fn is_congested(&self) -> bool {
        self.congestion.is_congested()
    }

    /// Lists the connection for the driver, and charges it the system call.
    pub(super) fn list_output(&mut self, id: ConnId) {
        let conn = &mut self.conns[id];
        if self.outputs.list(conn) {
            conn.add_work(work::SEND);
            self.scheduler.spend(work::SEND);
        }
    }

    /// Prepares for a reply, which the caller appends to the connection's reply buffer.
    pub(super) fn begin_reply(&mut self, id: ConnId) -> &mut Conn {
        if !self.conns[id].output.has_queued() {
            self.list_output(id);
        }
        &mut self.conns[id]
    }

    /// Appends a reply to the connection's output, and returns its length.
    pub(super) fn write_reply(&mut self, id: ConnId, write: impl FnOnce(&mut Vec<u8>, Dialect)) -> usize {
        self.counters.count_sent(&mut self.conns[id].traffic, 1);
        let conn = self.begin_reply(id);
        let out = conn.output.reply_buffer();
        let start = out.len();
        write(out, conn.handshake.dialect());
        out.len() - start
    }

    /// Makes queued output ready for the driver, until the iteration's work reaches `until`. A long read continues only
    /// with a tree. Returns true if there is more to do.
    pub(super) fn serve_output(&mut self, id: ConnId, until: Work, tree: Option<&Tree>) -> bool {
        loop {
            let output = &mut self.conns[id].output;
            match output.advance(self.congestion.event_output_limit()) {
                Next::Nothing | Next::BlockedReplies => return false,
                Next::Replies => self.list_output(id),
                Next::BlockedEvents => {
                    if output.is_socket_full() {
                        // Other long reads must not wait for this client.
                        self.long_reads.stop_favouring(id.slot);
                    }
                    return false;
                }
                Next::Events | Next::LongRead if self.scheduler.spent() >= until => return true,
                Next::Events => self.deliver(id, until),
                Next::LongRead => {
                    let Some(tree) = tree else { return true };
                    if !self.continue_long_read(id, tree) {
                        return false;
                    }
                }
            }
        }
    }
}
