//! Sends output in bounded steps, and closes connections whose unsent output exceeds a limit.

use crate::connection::Connection;
use crate::sockets::Sockets;
use crate::transport::Transport;
use ringkeeper_base::work::{self, Work};
use std::io;

/// Maximum bytes of one system call; the kernel copies them in about a millisecond.
const SEND_BYTES: usize = 2 << 20;
/// Maximum bytes that are encrypted in one step.
const ENCRYPT_BYTES: usize = 256 << 10;

pub(crate) const NOT_READING: &str = "client is not reading its responses (connection.unsent.bytes): closing";
const NO_MEMORY: &str = "not enough memory, and this client has the most unread output (memory.limit.bytes): closing";

impl Sockets {
    /// Sends the first step of `bytes`, and queues the rest. The buffer may be taken.
    pub(crate) fn send_on(&self, conn: &Connection, bytes: &mut Vec<u8>) {
        if self.send_or_queue(conn, bytes).is_err() {
            return self.kill(conn);
        }
        if conn.unsent_without_longest_frame() > self.config.max_unsent {
            return self.give_up(conn, NOT_READING);
        }
        self.account_output(conn);
    }

    fn send_or_queue(&self, conn: &Connection, bytes: &mut Vec<u8>) -> io::Result<()> {
        let is_tls = conn.is_tls();
        let step = &bytes[..bytes.len().min(if is_tls { ENCRYPT_BYTES } else { SEND_BYTES })];
        let (taken, has_room) = if conn.unsent() > 0 {
            (0, false)
        } else if is_tls {
            self.encrypt_and_send(conn, step)?;
            (step.len(), conn.unsent() == 0)
        } else {
            let taken = conn.send_now(step)?;
            (taken, taken == step.len())
        };
        if taken < bytes.len() {
            conn.change_unsent(|unsent| {
                unsent.note_frames(bytes);
                if is_tls { &mut unsent.unencrypted } else { &mut unsent.ready }.append(bytes, taken);
            });
            if has_room {
                // The kernel reports room only after a send that it did not take completely.
                self.rearm(conn);
            }
        }
        Ok(())
    }

    /// Sends unsent output until the socket is full or the pass has done enough work.
    pub(crate) fn flush(&self, conn: &Connection) -> io::Result<()> {
        while conn.unsent() > 0 {
            if self.is_pass_exhausted() {
                self.rearm(conn);
                break;
            }
            let (has_room, work) = conn.change_unsent(|unsent| -> io::Result<(bool, Work)> {
                let mut work = work::SEND;
                if unsent.ready.is_empty() {
                    let Transport::Tls(session) = &mut *conn.transport.borrow_mut() else {
                        unreachable!("only TLS has unencrypted output")
                    };
                    let (plain, wire) = (unsent.unencrypted.front(ENCRYPT_BYTES), &mut *self.wire.borrow_mut());
                    let count = plain.len();
                    session.seal(plain, wire);
                    unsent.unencrypted.consume(count);
                    unsent.ready.append(wire, 0);
                    wire.clear();
                    work += work::bytes(count);
                }
                let step = unsent.ready.front(SEND_BYTES);
                let (offered, taken) = (step.len(), conn.send_now(step)?);
                unsent.ready.consume(taken);
                Ok((taken == offered, work + work::bytes(taken)))
            })?;
            self.charge_pass(work);
            if !has_room {
                break;
            }
        }
        Ok(())
    }

    /// Updates the total after the connection's unsent output has changed. If it has grown beyond a limit, closes the
    /// connections with the largest backlog.
    pub(crate) fn account_output(&self, conn: &Connection) {
        let after = conn.unsent_size();
        let before = conn.accounted.replace(after);
        if after != before {
            self.backlog.borrow_mut().update(conn.token, before, after);
            if after.bytes > before.bytes {
                self.enforce_total();
            }
        }
    }

    fn enforce_total(&self) {
        loop {
            let total = self.backlog.borrow().total();
            let message = if total.bytes > self.config.max_unsent_together() {
                NOT_READING
            } else if total.allocated > self.limits.get().unsent {
                NO_MEMORY
            } else {
                return;
            };
            let largest = self.backlog.borrow().largest().and_then(|token| self.table.borrow().by_token(token));
            self.give_up(&largest.expect("unsent output belongs to a connection"), message);
        }
    }

    /// Closes a connection whose peer does not read, and frees its output.
    pub(crate) fn give_up(&self, conn: &Connection, message: &str) {
        let unsent = conn.unsent();
        tracing::warn!(peer = %conn.peer, unsent, "{message}");
        self.count(|stats| stats.too_slow += 1);
        conn.reset_on_close();
        self.drop_output(conn);
        self.kill(conn);
    }

    /// Frees the output of a connection that is lost.
    pub(crate) fn drop_output(&self, conn: &Connection) {
        conn.drop_unsent();
        self.account_output(conn);
    }
}
