//! Reports the progress of a slow start: in the log, to the admin server, and to `ringkeeper status`.
//!
//! No executor runs yet, so a thread responds to `srvr` on the ports that accept plaintext. Other connections wait for
//! the start; if there are too many, the oldest are closed.

use super::ServerContext;
use ringkeeper_config::four_letter::Word;
use ringkeeper_core::progress::{LOG_INTERVAL, Progress};
use ringkeeper_core::text::{NotServing, Notice};
use ringkeeper_net::{ListenerProtocol, Listening};
use ringkeeper_status::four_letter::format_response;
use ringkeeper_txnlog::recovery_progress::{RecoveryProgress, StageProgress};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Clients of a start that is faster than this get their responses from the running server.
const RESPONSE_DELAY: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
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
    pub(super) fn begin(
        recovery: Arc<RecoveryProgress>,
        context: Arc<ServerContext>,
        mut listeners: Vec<Listening>,
    ) -> io::Result<StartReport> {
        let (stop_sender, stop_receiver) = channel();
        let report = move || {
            let began_at = Instant::now();
            let mut logged_at = began_at;
            let mut current_stage = None;
            let mut stage_began_at = began_at;
            while stop_receiver.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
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
                if began_at.elapsed() >= RESPONSE_DELAY {
                    let plain = listeners.iter_mut().filter(|listening| listening.protocol != ListenerProtocol::Tls);
                    plain.for_each(|listening| serve(listening, &context, &progress));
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

/// Accepts connections, responds to `srvr`, and keeps the others for the running server. Socket errors are ignored: the
/// report is optional, and must not fail the start.
fn serve(listening: &mut Listening, context: &ServerContext, progress: &Progress) {
    if listening.socket.set_nonblocking(true).is_err() {
        return;
    }
    let accepted = listening.socket.incoming().take(MAX_ACCEPTS_PER_POLL).map_while(Result::ok);
    listening.accepted.extend(accepted.filter(|stream| stream.set_nonblocking(true).is_ok()));
    listening.accepted.retain_mut(|stream| {
        let mut prefix = [0; 4];
        match stream.peek(&mut prefix) {
            Ok(4) if prefix == Word::Srvr.bytes() => {
                // The client may have left.
                let _ = respond(stream, context, progress);
                false
            }
            Ok(len) => len > 0,
            Err(error) => error.kind() == io::ErrorKind::WouldBlock,
        }
    });
    listening.accepted.drain(..listening.accepted.len().saturating_sub(MAX_WAITING_CONNECTIONS));
}

fn respond(stream: &mut TcpStream, context: &ServerContext, progress: &Progress) -> io::Result<()> {
    // Closing a connection with unread input would reset it.
    let _word_and_newline = stream.read(&mut [0; 64])?;
    // Only `stmk` uses the mask.
    let trace_mask = 0;
    let text = format_response(Word::Srvr, trace_mask, context.live.current().words, &context.environment, None);
    let reason = NotServing::Starting(&progress.to_string()).to_string();
    stream.write_all(format!("{text}{}\n", Notice::Reason(&reason)).as_bytes())
}
