//! The lines of JSON that `run --generator` and its workers exchange, and how they are written and read.

use crate::machine::cpu::CpuTime;
use anyhow::Result;
use loadgen_driver::engine::Nanos;
use loadgen_driver::recorder::{Interval, LoadEnd, Window};
use serde::{Deserialize, Serialize};
use std::io::{BufRead, BufReader, Read, Write};
use std::sync::mpsc::{Receiver, channel};

/// Must be incremented when the messages change.
pub const PROTOCOL_VERSION: u32 = 1;

/// The first line to a worker.
#[derive(Serialize, Deserialize)]
pub struct Assignment {
    pub protocol: u32,
    /// Options of `loadgen run` for the load of all workers together. They may contain a password.
    pub options: Vec<String>,
    /// Distinguishes the znodes of this measurement from those of others.
    pub id: u32,
    /// Index of this worker among all `workers`.
    pub worker: usize,
    pub workers: usize,
}

impl Assignment {
    pub fn new(options: Vec<String>, id: u32, worker: usize, workers: usize) -> Assignment {
        Assignment { protocol: PROTOCOL_VERSION, options, id, worker, workers }
    }
}

/// The second line to a worker: the window, counted from the receipt of the line. The end of the input stops the
/// worker.
#[derive(Debug, Serialize, Deserialize)]
pub struct Start(pub Window);

/// A line from a worker. Times count from the start of the load.
#[derive(Debug, Serialize, Deserialize)]
pub enum Report {
    /// This many more sessions are open.
    Opened { sessions: usize },
    /// All sessions are open, and the worker waits for [`Start`]. The braces make it a JSON object, like every report.
    Ready {},
    /// The recordings of one interval, and the worker's CPU time in it.
    Interval { interval: Box<Interval>, cpu: CpuTime },
    /// The load has ended.
    Done { ended: LoadEnd, last_reply: Nanos },
    /// The worker has failed, with this many operations in flight.
    Failed { error: String, in_flight: usize },
}

/// Writes a message as one line of JSON, and flushes it.
pub fn send(out: &mut impl Write, message: &impl Serialize) -> Result<()> {
    out.write_all((serde_json::to_string(message)? + "\n").as_bytes())?;
    Ok(out.flush()?)
}

/// Forwards the lines of a stream to a channel. When the stream ends, or a line finds the receiver gone, the thread
/// calls `at_end` and closes the channel.
pub fn spawn_line_reader(
    stream: impl Read + Send + 'static,
    at_end: impl FnOnce() + Send + 'static,
) -> Receiver<String> {
    let (out, lines) = channel();
    std::thread::spawn(move || {
        // A read error means that the other process is gone, like the end of the stream.
        for line in BufReader::new(stream).split(b'\n').map_while(Result::ok) {
            if out.send(String::from_utf8_lossy(&line).into_owned()).is_err() {
                break;
            }
        }
        at_end();
    });
    lines
}
