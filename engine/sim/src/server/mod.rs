//! A simulated server.

mod cable;
mod clock;

pub use cable::{Cable, Leaving};
pub use clock::ServerClock;
