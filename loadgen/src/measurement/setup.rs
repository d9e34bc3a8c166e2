//! The preconditions of a measurement: enough file descriptors, running server processes, and no interrupt.

use crate::arguments::output::OutputArgs;
use crate::machine::cpu;
use anyhow::{Result, bail};
use loadgen_driver::engine::{Failure, Stop};

/// File descriptors for everything but connections: standard streams, epoll, timers and result files.
const RESERVED_FDS: usize = 32;

/// Raises the limit of open files, and checks that it is enough and that the server processes exist.
pub fn prepare_resources(connections: usize, output: &OutputArgs) -> Result<()> {
    raise_open_file_limit(connections)?;
    cpu::of_processes(&output.server_pid)?;
    Ok(())
}

/// Fails with [`Failure::Interrupted`] if `stop` is set: by SIGINT or SIGTERM, or by a load that failed.
pub fn check_interrupt(stop: &Stop) -> Result<(), Failure> {
    if stop.is_set() { Err(Failure::Interrupted) } else { Ok(()) }
}

/// Raises the limit of open files to the user's maximum, and checks that it is enough.
pub fn raise_open_file_limit(needed: usize) -> Result<()> {
    // If the limit cannot be raised, the old one stays, and connecting reports whether it is too low.
    if let Ok(limit) = ringkeeper_net::raise_fd_limit()
        && (limit as usize) < needed + RESERVED_FDS
    {
        bail!(
            "{needed} connections need more file descriptors than the limit of {limit}: raise the hard limit \
             (`ulimit -Hn`), which requires root"
        );
    }
    Ok(())
}
