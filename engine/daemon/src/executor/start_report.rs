//! Reports the progress of a slow start: in the log, to the admin server, and to `ringkeeper status`.
//!
//! No executor runs yet, so a thread responds to `srvr` on the ports that accept plaintext. It closes requests for a
//! session if the load is long and other servers can grant them. Other connections wait for the start; if there are too
//! many, the oldest are closed.

use super::ServerContext;
use ringkeeper_config::four_letter::Word;
use ringkeeper_core::progress::{LOG_INTERVAL, Progress};
use ringkeeper_core::session::{HANDSHAKE_HOLD, SHORT_START_BYTES};
use ringkeeper_core::text::{NotServing, Notice};
use ringkeeper_monitoring::four_letter::format_response;
use ringkeeper_net::{EarlyConnection, ListenerProtocol, Listening};
use ringkeeper_txnlog::recovery_progress::{RecoveryProgress, StageProgress};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tracing::info;

/// In a start that is faster than this, `srvr` gets its response from the running server.
const RESPONSE_DELAY: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of accepted connections that wait, per listener. They take file descriptors, which the start needs,
/// too. Beyond that the oldest are closed, whose clients have most likely timed out.
const MAX_WAITING_CONNECTIONS: usize = 256;
/// Gives a new connection a few polls to send its request before newer ones displace it.
const MAX_ACCEPTS_PER_POLL: usize = MAX_WAITING_CONNECTIONS / 4;

/// The reporting thread, which has the client listeners until the data is loaded.
pub(super) struct StartReport {
    /// Dropping it ends the thread.
    stop_sender: Sender<()>,
    thread: JoinHandle<Vec<Listening>>,
}

impl StartReport {
    /// `hold_clients`: the time after which even a start with little to load closes handshakes.
    pub(super) fn begin(
        recovery: Arc<RecoveryProgress>,
        context: Arc<ServerContext>,
        mut listeners: Vec<Listening>,
        hold_clients: Duration,
    ) -> io::Result<StartReport> {
        let (stop_sender, stop_receiver) = channel();
        let has_other_voters =
            context.ensemble.as_ref().is_some_and(|ensemble| ensemble.voter_ids().any(|id| id != ensemble.id));
        let report = move || {
            let began_at = Instant::now();
            let mut logged_at = began_at;
            let mut current_stage = None;
            let mut stage_began_at = began_at;
            while stop_receiver.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let srvr_response = context.progress.loading().filter(|_| began_at.elapsed() >= RESPONSE_DELAY);
                let is_long = recovery.known_bytes() > SHORT_START_BYTES || began_at.elapsed() >= hold_clients;
                let closes_handshakes = has_other_voters && is_long && began_at.elapsed() >= HANDSHAKE_HOLD;
                for listening in &mut listeners {
                    if closes_handshakes || srvr_response.is_some() && listening.protocol != ListenerProtocol::Tls {
                        serve(listening, &context, srvr_response.as_ref(), closes_handshakes);
                    }
                }
                let Some(StageProgress { stage, done, total }) = recovery.get() else { continue };
                if current_stage != Some(stage) {
                    current_stage = Some(stage);
                    // The stage has begun at some time since the last poll.
                    stage_began_at = Instant::now() - POLL_INTERVAL;
                }
                let progress = Progress { stage, done, total: Some(total), elapsed: stage_began_at.elapsed() };
                context.progress.set_loading(Some(progress));
                if logged_at.elapsed() >= LOG_INTERVAL {
                    logged_at = Instant::now();
                    info!("{progress}");
                }
            }
            context.progress.set_loading(None);
            listeners
        };
        Ok(StartReport { stop_sender, thread: ringkeeper_runtime::spawn_thread("start-report", report)? })
    }

    /// Stops the thread and waits for it. Returns the listeners, with the connections that wait.
    pub(super) fn end(self) -> Vec<Listening> {
        drop(self.stop_sender);
        self.thread.join().expect("a panic ends the process")
    }
}

/// Accepts connections, responds to `srvr` with the `progress`, and keeps those that it does not close for the running
/// server. Socket errors are ignored: the report is optional, and must not fail the start.
fn serve(listening: &mut Listening, context: &ServerContext, progress: Option<&Progress>, closes_handshakes: bool) {
    if listening.socket.set_nonblocking(true).is_err() {
        return;
    }
    let accepted = listening.socket.incoming().take(MAX_ACCEPTS_PER_POLL).map_while(Result::ok);
    listening.accepted.extend(accepted.filter_map(|stream| EarlyConnection::new(stream, listening.protocol).ok()));
    let tls = context.tls.as_ref().filter(|_| closes_handshakes);
    listening.accepted.retain_mut(|connection| match (connection.peek(tls), connection.plain(), progress) {
        // A handshake begins with its length.
        (Ok(Some([0, ..])), plain, _) if closes_handshakes => {
            plain.into_iter().for_each(discard_input);
            false
        }
        (Ok(Some(word)), Some(stream), Some(progress)) if word == Word::Srvr.bytes() => {
            // The client may have left.
            let _ = respond(stream, context, progress);
            false
        }
        (peeked, ..) => peeked.is_ok(),
    });
    listening.accepted.drain(..listening.accepted.len().saturating_sub(MAX_WAITING_CONNECTIONS));
}

/// Closing a connection with unread input would reset it.
fn discard_input(mut stream: &TcpStream) {
    let _request_or_error = stream.read(&mut [0; 256]);
}

fn respond(mut stream: &TcpStream, context: &ServerContext, progress: &Progress) -> io::Result<()> {
    discard_input(stream);
    // Only `stmk` uses the mask.
    let trace_mask = 0;
    let text = format_response(Word::Srvr, trace_mask, context.live.current().words, &context.environment, None);
    let reason = NotServing::Starting(&progress.to_string()).to_string();
    stream.write_all(format!("{text}{}\n", Notice::Reason(&reason)).as_bytes())
}
