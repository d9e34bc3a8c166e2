//! Counters of client connections, for metrics.

/// Counters since start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SocketStats {
    /// Connections accepted, rejected ones included.
    pub accepted: u64,
    /// Connections closed at once because of [`crate::ConnectionLimits`].
    pub refused: u64,
    /// Connections closed because their peer did not read, or stalled within a frame while others waited for memory.
    pub too_slow: u64,
    /// Connections closed because of a framing `Fault`, or of a valid frame that exceeds the input memory limit.
    pub bad_frames: u64,
    /// Connections that the peer closed, or that failed, while they were in use.
    pub left: u64,
    /// Times that a connection was not read because the service did not accept input, or for lack of memory.
    pub held_back: u64,
    /// Connections without TLS from a loopback address, if the server has TLS.
    pub plain_local: u64,
    /// Connections without TLS from any other address, if the server has TLS.
    pub plain_remote: u64,
    /// TLS handshakes that failed, timed out or were abandoned.
    pub handshakes_failed: u64,
    /// Connections closed because there were too many handshakes in progress.
    pub handshakes_exceeded: u64,
}

impl SocketStats {
    /// Adds the counters of another set of connections.
    pub fn merge(&mut self, other: &SocketStats) {
        self.accepted += other.accepted;
        self.refused += other.refused;
        self.too_slow += other.too_slow;
        self.bad_frames += other.bad_frames;
        self.left += other.left;
        self.held_back += other.held_back;
        self.plain_local += other.plain_local;
        self.plain_remote += other.plain_remote;
        self.handshakes_failed += other.handshakes_failed;
        self.handshakes_exceeded += other.handshakes_exceeded;
    }
}
