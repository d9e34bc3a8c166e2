//! Settings and memory limits of client connections.

use crate::accept::{ConnectionLimiter, SocketOptions};
use crate::framer::Rules;
use crate::tls::TlsEndpoint;

/// Settings of an executor's connections.
#[derive(Clone, Debug)]
pub struct SocketsConfig {
    /// The frame limit and the four-letter words.
    pub rules: Rules,
    /// Counts and limits connections; shared by all executors of a server.
    pub limiter: ConnectionLimiter,
    /// Options of accepted sockets.
    pub options: SocketOptions,
    /// Makes TLS connections; shared by all executors of a server. `None` if no port speaks TLS.
    pub tls: Option<TlsEndpoint>,
    /// A connection with more unsent output than this is closed if its peer has stopped reading.
    pub max_unsent: usize,
}

/// Soft limits on the input of an executor's connections, in bytes. They follow the memory that the server has left.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryLimits {
    /// Input that the service has not taken, mostly incomplete frames; `input.rs` divides it into shares. When a share
    /// is used up, reads shrink or frames wait in the kernel.
    pub input: usize,
    /// A frame that is longer than both this limit and one read closes its connection.
    pub longest_frame: usize,
    /// Input between two ticks; beyond it only small frames are read. It bounds what clients can add to the server's
    /// memory before that is measured again.
    pub input_per_tick: usize,
    /// If false, frames that must reserve more than 32 KiB wait in the kernel, unless they have their memory already.
    pub accepts_long_frames: bool,
    /// They also wait while all executors together have reserved so much for such frames.
    pub all_long_frames: usize,
}

impl MemoryLimits {
    /// No limits.
    pub const NONE: MemoryLimits = MemoryLimits {
        input: usize::MAX,
        longest_frame: usize::MAX,
        input_per_tick: usize::MAX,
        accepts_long_frames: true,
        all_long_frames: usize::MAX,
    };
}
