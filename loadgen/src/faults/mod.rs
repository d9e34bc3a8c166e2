//! Injects a fault (a crash, a pause or a command of the user's) into a server, and undoes it.
//!
//! [`args`] chooses the fault, [`fault`] injects it, and [`effect`] checks that it did something. `failover` calls
//! these steps itself, to time them; other commands let the [`injector`] run them in the background.

pub mod args;
pub mod choice;
pub mod effect;
pub mod fault;
mod guard;
pub mod injector;
pub mod restarted;
pub mod task;
