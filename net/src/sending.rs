//! Sends output in bounded steps. The service must bound queued output.

use crate::connection::{Connection, Transport};
use crate::nonblocking;
use crate::sockets::Sockets;
use ringkeeper_base::work::{self, Work};
use std::io;

/// Maximum bytes of one system call; the kernel copies them in about a millisecond.
const MAX_SEND_BYTES: usize = 2 << 20;
/// Bytes that are encrypted in one step. What the socket does not take of them cannot be shared with other connections.
const ENCRYPT_CHUNK_BYTES: usize = 64 << 10;
/// Maximum bytes of new output that are encrypted immediately. The rest is queued as plaintext.
const MAX_EAGER_ENCRYPT_BYTES: usize = 4 * ENCRYPT_CHUNK_BYTES;
/// Cost of encrypting one short TLS record.
const RECORD_WORK: Work = 300;

impl Sockets {
    /// Sends the first part of `frames`, and queues the rest. The buffer may be taken.
    pub(crate) fn send_or_queue(&self, conn: &Connection, frames: &mut Vec<u8>) -> io::Result<()> {
        let is_tls = conn.is_tls();
        let mut taken = 0;
        let mut is_writable = conn.unsent_bytes() == 0;
        if is_tls {
            while is_writable && taken < frames.len().min(MAX_EAGER_ENCRYPT_BYTES) {
                let chunk = &frames[taken..frames.len().min(taken + ENCRYPT_CHUNK_BYTES)];
                self.encrypt_and_send(conn, chunk)?;
                taken += chunk.len();
                is_writable = conn.unsent_bytes() == 0;
            }
        } else if is_writable {
            let chunk = &frames[..frames.len().min(MAX_SEND_BYTES)];
            taken = nonblocking::send(conn.fd(), chunk)?;
            is_writable = taken == chunk.len();
        }
        if taken < frames.len() {
            conn.update_unsent(&self.output, |unsent| {
                let queue = if is_tls { &mut unsent.unencrypted } else { &mut unsent.sendable };
                queue.append_frames(frames, taken);
            });
            if is_writable {
                // The socket is not full, so edge-triggered epoll would not report it as writable again.
                self.rearm(conn);
            }
        }
        Ok(())
    }

    /// Sends unsent output until the socket is full or the pass has done enough work.
    pub(crate) fn flush(&self, conn: &Connection) -> io::Result<()> {
        while conn.unsent_bytes() > 0 {
            if self.is_pass_exhausted() {
                self.rearm(conn);
                break;
            }
            let (is_writable, work) = conn.update_unsent(&self.output, |unsent| -> io::Result<(bool, Work)> {
                let mut work = work::SEND;
                if unsent.sendable.is_empty() {
                    let Transport::Tls(session) = &mut *conn.transport.borrow_mut() else {
                        unreachable!("only TLS has unencrypted output")
                    };
                    let plain = unsent.unencrypted.front(ENCRYPT_CHUNK_BYTES);
                    let wire = &mut *self.wire.borrow_mut();
                    let plain_len = plain.len();
                    let messages = session.encrypt(plain, wire);
                    unsent.unencrypted.consume(plain_len);
                    unsent.sendable.append_copy(wire);
                    wire.clear();
                    work += work::bytes(plain_len) + messages * RECORD_WORK;
                }
                let chunk = unsent.sendable.front(MAX_SEND_BYTES);
                let offered = chunk.len();
                let taken = nonblocking::send(conn.fd(), chunk)?;
                unsent.sendable.consume(taken);
                Ok((taken == offered, work + work::bytes(taken)))
            })?;
            self.charge_pass(work);
            if !is_writable {
                break;
            }
        }
        Ok(())
    }

    /// Sends TLS records after those that are unsent, and queues what the kernel does not take. Empties the buffer.
    pub(crate) fn send_records(&self, conn: &Connection, records: &mut Vec<u8>) -> io::Result<()> {
        let sent =
            if records.is_empty() || conn.has_unsent_records() { Ok(0) } else { nonblocking::send(conn.fd(), records) };
        let queued = sent.map(|taken| {
            if taken < records.len() {
                conn.update_unsent(&self.output, |unsent| unsent.sendable.append_copy(&records[taken..]));
            }
        });
        records.clear();
        queued
    }
}
