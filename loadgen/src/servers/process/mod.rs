//! Processes on this machine.

mod launch_command;
mod listener;
mod logged;
mod pid;

pub use launch_command::LaunchCommand;
pub use listener::listening_on;
pub use logged::{logged_command, remove_settings};
pub use pid::{has_exited, parent, process_group, signal};
