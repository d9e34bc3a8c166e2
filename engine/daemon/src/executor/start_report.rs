//! Reports the progress of a slow start: in the log, to the admin server, and to `ringkeeper context`.
//!
//! No executor runs yet, so a thread answers `srvr`. Other connections wait for the start, as they would in the
//! listening socket.

use super::ServerContext;
use ringkeeper_config::four_letter::Word;
use ringkeeper_core::progress::{LOG_INTERVAL, Progress};
use ringkeeper_core::text::{NotServing, Notice};
use ringkeeper_net::{ListenerProtocol, Listening};
use ringkeeper_status::four_letter::answer;
use ringkeeper_txnlog::config::RecoveryProgress;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Clients of a start that is faster than this get their responses from the running server.
const RESPOND_AFTER: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of accepted connections that wait. They take file descriptors, which the start needs, too. Beyond
/// that the oldest are closed, whose clients have most likely timed out.
const MAX_WAITING: usize = 256;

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
            let began = Instant::now();
            let mut logged_at = began;
            let mut current_stage = None;
            let mut stage_began = began;
            while stop_receiver.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let Some((stage, done, total)) = recovery.get() else { continue };
                if current_stage != Some(stage) {
                    current_stage = Some(stage);
                    stage_began = Instant::now() - POLL_INTERVAL;
                }
                let progress = Progress { stage, done, total: Some(total), elapsed: stage_began.elapsed() };
                context.progress.set_loading(Some(progress));
                if logged_at.elapsed() >= LOG_INTERVAL {
                    logged_at = Instant::now();
                    info!("{progress}");
                }
                if began.elapsed() >= RESPOND_AFTER {
                    let plain = listeners.iter_mut().filter(|listening| listening.protocol != ListenerProtocol::Tls);
                    plain.for_each(|listening| serve(listening, &context, &progress));
                }
            }
            context.progress.set_loading(None);
            listeners
        };
        Ok(StartReport { stop_sender, thread: ringkeeper_runtime::spawn_thread("start-report", report)? })
    }

    /// Returns the listeners, with the connections that wait.
    pub(super) fn end(self) -> Vec<Listening> {
        drop(self.stop_sender);
        self.thread.join().expect("a panic ends the process")
    }
}

fn serve(listening: &mut Listening, context: &ServerContext, progress: &Progress) {
    if listening.socket.set_nonblocking(true).is_err() {
        return;
    }
    let accepted = listening.socket.incoming().take(MAX_WAITING / 4).map_while(Result::ok);
    listening.accepted.extend(accepted.filter(|stream| stream.set_nonblocking(true).is_ok()));
    listening.accepted.retain_mut(|stream| {
        let mut first = [0; 4];
        match stream.peek(&mut first) {
            Ok(4) if first == Word::Srvr.bytes() => {
                // The client may have left.
                let _ = respond(stream, context, progress);
                false
            }
            Ok(len) => len > 0,
            Err(error) => error.kind() == io::ErrorKind::WouldBlock,
        }
    });
    listening.accepted.drain(..listening.accepted.len().saturating_sub(MAX_WAITING));
}

fn respond(stream: &mut TcpStream, context: &ServerContext, progress: &Progress) -> io::Result<()> {
    // Closing a connection with unread input would reset it.
    let _word_and_newline = stream.read(&mut [0; 64])?;
    let text = answer(Word::Srvr, 0, context.live.current().words, &context.environment, None);
    let reason = NotServing::Starting(&progress.to_string()).to_string();
    stream.write_all(format!("{text}{}\n", Notice::Reason(&reason)).as_bytes())
}
