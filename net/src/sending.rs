//! Sends output in bounded steps. How much output there is, is for the service to limit.

use crate::connection::Connection;
use crate::nonblocking;
use crate::sockets::Sockets;
use crate::transport::Transport;
use ringkeeper_base::work::{self, Work};
use std::io;

/// Maximum bytes of one system call; the kernel copies them in about a millisecond.
const SEND_BYTES: usize = 2 << 20;
/// Bytes that are encrypted in one step. What the socket does not take of them cannot be shared with other connections.
const ENCRYPT_BYTES: usize = 64 << 10;
/// Maximum bytes of new output that are encrypted at once.
const ENCRYPTED_AT_ONCE: usize = 4 * ENCRYPT_BYTES;

impl Sockets {
    /// Sends the first part of `frames`, and queues the rest. The buffer may be taken.
    pub(crate) fn send_or_queue(&self, conn: &Connection, frames: &mut Vec<u8>) -> io::Result<()> {
        let is_tls = conn.is_tls();
        let (mut taken, mut has_room) = (0, conn.unsent() == 0);
        if is_tls {
            while has_room && taken < frames.len().min(ENCRYPTED_AT_ONCE) {
                let step = &frames[taken..frames.len().min(taken + ENCRYPT_BYTES)];
                self.encrypt_and_send(conn, step)?;
                (taken, has_room) = (taken + step.len(), conn.unsent() == 0);
            }
        } else if has_room {
            let step = &frames[..frames.len().min(SEND_BYTES)];
            taken = nonblocking::send(conn.fd(), step)?;
            has_room = taken == step.len();
        }
        if taken < frames.len() {
            conn.change_unsent(&self.output, |unsent| {
                if is_tls { &mut unsent.unencrypted } else { &mut unsent.ready }.append_frames(frames, taken);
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
            let (has_room, work) = conn.change_unsent(&self.output, |unsent| -> io::Result<(bool, Work)> {
                let mut work = work::SEND;
                if unsent.ready.is_empty() {
                    let Transport::Tls(session) = &mut *conn.transport.borrow_mut() else {
                        unreachable!("only TLS has unencrypted output")
                    };
                    let (plain, wire) = (unsent.unencrypted.front(ENCRYPT_BYTES), &mut *self.wire.borrow_mut());
                    let count = plain.len();
                    session.seal(plain, wire);
                    unsent.unencrypted.consume(count);
                    unsent.ready.copy(wire);
                    wire.clear();
                    work += work::bytes(count);
                }
                let step = unsent.ready.front(SEND_BYTES);
                let (offered, taken) = (step.len(), nonblocking::send(conn.fd(), step)?);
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

    /// Sends TLS records behind those that are unsent, and queues what the kernel does not take. Empties the buffer.
    pub(crate) fn send_records(&self, conn: &Connection, records: &mut Vec<u8>) -> io::Result<()> {
        let sent =
            if records.is_empty() || conn.has_unsent_records() { Ok(0) } else { nonblocking::send(conn.fd(), records) };
        let queued = sent.map(|taken| {
            if taken < records.len() {
                conn.change_unsent(&self.output, |unsent| unsent.ready.copy(&records[taken..]));
            }
        });
        records.clear();
        queued
    }
}
