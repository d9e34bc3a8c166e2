//! The budget of an iteration, and the queues in which connections wait for their share of something.

mod congestion;
mod held_reads;
mod queue;
mod scheduler;
mod write_window;

pub use congestion::Congestion;
pub use held_reads::HeldReads;
pub use scheduler::Scheduler;
pub use write_window::WriteWindow;
