//! Measurement with one or several threads: opens the sessions, starts all threads at the same instant, collects their
//! counts every second, and samples CPU time at both ends of the measured window.

mod coordinator;
mod outcome;
mod spec;
mod thread;

pub use outcome::Outcome;
pub use spec::{LoadSpec, Span};
