//! Progress of a measurement on standard error: one live line on a terminal, plain lines elsewhere.

mod leader;
mod live_line;
mod stderr;
mod steps;

pub use live_line::LiveLine;
pub use steps::Progress;
