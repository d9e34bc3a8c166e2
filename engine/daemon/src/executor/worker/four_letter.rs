//! Serves four-letter words. A word that needs only counters is served on the executor. Any other is collected,
//! formatted and freed by a thread, and sent in chunks.

use super::Worker;
use crate::executor::context::ServerContext;
use crate::executor::hooks::StatusRequest;
use crate::executor::queries::{AdminCommand, Lane};
use crate::executor::race::{Either, race};
use ringkeeper_config::four_letter::{Whitelist, Word};
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::text::Notice;
use ringkeeper_event_loop::Clock as _;
use ringkeeper_monitoring::four_letter::format_response;
use ringkeeper_monitoring::{Needs, Reset, ServerStatus};
use ringkeeper_runtime::{sleep, yield_to_io};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Adds the table of namespaces to hotp. Without it, the response stays the one table that scripts expect.
const USAGE_ARGUMENT: &[u8; 8] = b" --usage";
/// Bytes of a response that are sent, and encrypted, at once.
const CHUNK_BYTES: usize = 256 << 10;
/// Timeout for one response of an executor.
const EXECUTOR_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which a client that reads nothing of a long response is disconnected: it holds up its lane.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between checks whether a client has read the last chunk.
const READ_POLL_INTERVAL: Duration = Duration::from_millis(3);
/// Time between checks whether a waiting client is still connected.
const CONNECTION_POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy)]
struct Request {
    word: Word,
    /// The eight bytes after the word, for stmk and hotp.
    argument: u64,
    whitelist: Whitelist,
    command: Option<AdminCommand>,
}

impl Request {
    fn response(self, context: &ServerContext, server: Option<ServerStatus>) -> Vec<u8> {
        let reason = server.as_ref().filter(|server| !server.serves_reads).and_then(ServerStatus::why_not_serving);
        let server = server.filter(|server| server.serves_reads);
        let mut text = format_response(self.word, self.argument, self.whitelist, &context.environment, server.as_ref());
        // ZooKeeper's tools read only the first line, so an additional one is safe.
        if self.word == Word::Srvr
            && let Some(reason) = reason
        {
            text.push_str(&format!("{}\n", Notice::Reason(&reason)));
        }
        text.into_bytes()
    }
}

impl Worker {
    /// Runs the word's command, if it has one, collects the status, responds, and closes the connection. No command
    /// runs if the word is not whitelisted, or the server is stopping.
    pub(super) async fn serve_word(self: Rc<Self>, conn: ConnId, name: [u8; 4], argument: u64) {
        let Some(word) = Word::from_bytes(name) else { unreachable!("the sockets pass on only known commands") };
        let context = &self.context;
        let snapshot = (word == Word::Csnp).then_some(AdminCommand::TakeSnapshot);
        let command = Reset::for_word(word).map(AdminCommand::Reset).or(snapshot);
        let request = Request { word, argument, whitelist: context.live.current().words, command };
        let mut last_chunk = if !request.whitelist.admits(word) || self.is_stopping.get() {
            request.response(context, None)
        } else if let Some(lane) = Lane::for_request(Needs::for_word(word), command) {
            // Without a last chunk, the connection is only closed.
            self.send_full_chunks(conn, request, lane).await.unwrap_or_default()
        } else {
            let server = self.executors.query(Needs::for_word(word), command).response().await;
            let server = server.map(|server| context.add_process_status(server, Needs::for_word(word)));
            let successors = server.as_ref().map(|server| server.successors(word)).unwrap_or_default();
            if !successors.is_empty() {
                context.monitoring.transfer_leadership(successors, &context.progress);
            }
            request.response(context, server)
        };
        self.clients.sockets().send(conn, &mut last_chunk, true);
        self.due.raise();
    }

    /// Has a thread build the response, and sends all of it but the last chunk, which is returned. Returns `None` if
    /// nothing is left after the full chunks, the thread cannot be started, or the client has left or does not read.
    async fn send_full_chunks(&self, conn: ConnId, request: Request, lane: Lane) -> Option<Vec<u8>> {
        let permit = self.while_open(conn, self.executors.acquire_lane(lane)).await?;
        let (sender, mut chunks) = mpsc::channel(1);
        let context = Arc::clone(&self.context);
        let executors = self.executors.clone();
        let build = move || {
            let bypasses_acls = request.whitelist.bypasses_acls(request.word);
            let namespaces = request.word == Word::Hotp && request.argument.to_be_bytes() == *USAGE_ARGUMENT;
            let needs = Needs { namespaces, ..Needs::for_word(request.word) };
            let command = request.command;
            let status_request = StatusRequest { needs, command, bypasses_acls, timeout: EXECUTOR_TIMEOUT };
            let server = context.monitoring.collect(&context, &executors, status_request);
            let response = request.response(&context, server);
            // Sending fails once the executor has dropped the connection.
            let _ = response.chunks(CHUNK_BYTES).try_for_each(|chunk| sender.blocking_send(chunk.to_vec()));
            drop((response, permit));
        };
        if let Err(error) = ringkeeper_runtime::spawn_thread("four-letter", build) {
            let word = request.word.name();
            tracing::warn!(%error, word, "cannot start a thread for a four-letter command");
            return None;
        }
        let sockets = self.clients.sockets();
        loop {
            let mut chunk = self.while_open(conn, chunks.recv()).await??;
            if chunk.len() < CHUNK_BYTES {
                return Some(chunk);
            }
            let mut unsent = sockets.send(conn, &mut chunk, false);
            let mut last_progress_at = Instant::now();
            yield_to_io().await;
            while unsent > 0 {
                sleep(READ_POLL_INTERVAL).await;
                let remaining = sockets.send(conn, &mut chunk, false);
                if remaining < unsent {
                    unsent = remaining;
                    last_progress_at = Instant::now();
                }
                if !self.keep_open(conn) || last_progress_at.elapsed() >= READ_TIMEOUT {
                    return None;
                }
            }
        }
    }

    /// Waits for the future; `None` if the connection is closed first. The connection does not time out meanwhile.
    async fn while_open<T>(&self, conn: ConnId, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        loop {
            let outcome = race(future.as_mut(), sleep(CONNECTION_POLL_INTERVAL)).await;
            match outcome {
                _ if !self.keep_open(conn) => return None,
                Either::Left(output) => return Some(output),
                Either::Right(()) => {}
            }
        }
    }

    /// Restarts the connection's timeout. Returns false if it is closed.
    fn keep_open(&self, conn: ConnId) -> bool {
        self.with_frontend(|frontend| frontend.keep_open(self.clock.now(), conn))
    }
}
