//! Answers four-letter words. A word that needs only counters is answered on the executor. Any other is collected,
//! formatted and freed by a thread, and sent in chunks.

use super::Worker;
use crate::executor::context::ServerContext;
use crate::executor::hooks::StatusRequest;
use crate::executor::queries::{AdminCommand, Lane};
use crate::executor::{Either, until_first};
use ringkeeper_config::four_letter::{ConnectionPrefix, Whitelist, Word};
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::text::Notice;
use ringkeeper_node::Clock as _;
use ringkeeper_runtime::{sleep, yield_to_io};
use ringkeeper_status::four_letter::answer;
use ringkeeper_status::{Needs, Reset, ServerStatus};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Log filters name this target, so it does not follow the path of the module.
const LOG_TARGET: &str = "ringkeeper::executor::worker::words";

/// Bytes of a response that are sent, and encrypted, at once.
const CHUNK: usize = 256 << 10;
/// Timeout for one answer of an executor.
const EXECUTOR_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which a client that reads nothing of a long response is disconnected: it holds up its lane.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between checks whether a client has read the last chunk.
const READ_POLL: Duration = Duration::from_millis(3);
/// Time between checks whether a waiting client is still connected.
const CONNECTION_POLL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy)]
struct Request {
    word: Word,
    /// Argument of stmk.
    mask: u64,
    whitelist: Whitelist,
    command: Option<AdminCommand>,
}

impl Request {
    fn response(self, status: &ServerContext, server: Option<ServerStatus>) -> Vec<u8> {
        let reason = server.as_ref().filter(|server| !server.serves_reads).and_then(ServerStatus::why_not_serving);
        let server = server.filter(|server| server.serves_reads);
        let mut text = answer(self.word, self.mask, self.whitelist, &status.environment, server.as_ref());
        // ZooKeeper's tools look only at the line before.
        if let Some(reason) = reason.filter(|_| self.word == Word::Srvr) {
            text.push_str(&format!("{}\n", Notice::Reason(&reason)));
        }
        text.into_bytes()
    }
}

impl Worker {
    /// Collects the facts that the word shows, responds, and closes the connection.
    pub(super) async fn answer_word(self: Rc<Self>, conn: ConnId, name: [u8; 4], mask: u64) {
        let ConnectionPrefix::Word(word) = ConnectionPrefix::of(name) else {
            unreachable!("the sockets know the words of the same table")
        };
        let status = &self.status;
        let snapshot = (word == Word::Csnp).then_some(AdminCommand::TakeSnapshot);
        let command = Reset::of(word).map(AdminCommand::Reset).or(snapshot);
        let request = Request { word, mask, whitelist: status.live.current().words, command };
        let mut last = if !request.whitelist.admits(word) || self.is_stopping.get() {
            request.response(status, None)
        } else if let Some(lane) = Lane::of(Needs::of(word), command) {
            self.stream(conn, request, lane).await.unwrap_or_default()
        } else {
            let facts = self.executors.query(Needs::of(word), command).answered().await;
            let server = facts.map(|facts| status.add_process_status(facts, Needs::of(word)));
            let successors = server.as_ref().map(|server| server.successors(word)).unwrap_or_default();
            if !successors.is_empty() {
                status.monitoring.transfer_leadership(successors, &status.progress);
            }
            request.response(status, server)
        };
        if let Some(sockets) = self.sockets.get() {
            sockets.send(conn, &mut last, true);
        }
        self.due.raise();
    }

    /// Has a thread build the response, and sends all of it but the last chunk, which is returned. Returns `None` if the
    /// client has left or does not read.
    async fn stream(&self, conn: ConnId, request: Request, lane: Lane) -> Option<Vec<u8>> {
        let permit = self.while_open(conn, self.executors.enter(lane)).await?;
        let (sender, mut chunks) = mpsc::channel(1);
        let (status, executors) = (Arc::clone(&self.status), self.executors.clone());
        let build = move || {
            let bypasses_acls = request.whitelist.bypasses_acls(request.word);
            let (needs, command) = (Needs::of(request.word), request.command);
            let wanted = StatusRequest { needs, command, bypasses_acls, timeout: EXECUTOR_TIMEOUT };
            let server = status.monitoring.collect(&status, &executors, wanted);
            let response = request.response(&status, server);
            // Sending fails once the executor has dropped the connection.
            let _ = response.chunks(CHUNK).try_for_each(|chunk| sender.blocking_send(chunk.to_vec()));
            drop((response, permit));
        };
        if let Err(error) = ringkeeper_runtime::spawn_thread("four-letter", build) {
            let word = request.word.name();
            tracing::warn!(target: LOG_TARGET, %error, word, "cannot start a thread for a four-letter command");
            return None;
        }
        let sockets = self.sockets.get()?;
        loop {
            let mut chunk = self.while_open(conn, chunks.recv()).await??;
            if chunk.len() < CHUNK {
                return Some(chunk);
            }
            let (mut unsent, mut progress) = (sockets.send(conn, &mut chunk, false), Instant::now());
            yield_to_io().await;
            while unsent > 0 {
                sleep(READ_POLL).await;
                let left = sockets.send(conn, &mut chunk, false);
                if left < unsent {
                    (unsent, progress) = (left, Instant::now());
                }
                if !self.keep_open(conn) || progress.elapsed() >= READ_TIMEOUT {
                    return None;
                }
            }
        }
    }

    /// Waits for the future; `None` if the connection is closed first. The connection does not time out meanwhile.
    async fn while_open<T>(&self, conn: ConnId, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        loop {
            let first = until_first(future.as_mut(), sleep(CONNECTION_POLL)).await;
            match first {
                _ if !self.keep_open(conn) => return None,
                Either::Left(output) => return Some(output),
                Either::Right(()) => {}
            }
        }
    }

    fn keep_open(&self, conn: ConnId) -> bool {
        self.with_frontend(|frontend| frontend.keep_open(self.clock.now(), conn))
    }
}
