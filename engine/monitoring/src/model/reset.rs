//! Selects the statistics that a status query resets.

use ringkeeper_config::four_letter::Word;

/// Counters that a four-letter word resets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reset {
    /// Counters and latencies of each connection.
    Connections,
    /// Counters and latencies of the server. Those of sockets, limits, executors and startup are kept.
    Server,
}

impl Reset {
    /// Returns the counters to reset before the response is sent.
    pub const fn for_word(word: Word) -> Option<Reset> {
        match word {
            Word::Crst => Some(Reset::Connections),
            Word::Srst => Some(Reset::Server),
            _ => None,
        }
    }
}
