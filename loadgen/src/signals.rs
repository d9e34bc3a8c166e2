//! Turns signals into a request to stop, so that a command can clean up and report.

use crate::commands::exit_code::EXIT_INTERRUPTED;
use loadgen_driver::engine::Stop;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::{flag, low_level};
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsRawFd;
use std::sync::Arc;

pub fn install(stop: &Stop) -> io::Result<()> {
    for signal in [SIGINT, SIGTERM] {
        // The first signal makes the command stop and report; the second one exits the process. The shutdown handler is
        // registered first, so that it reads the flag before the same signal sets it.
        flag::register_conditional_shutdown(signal, i32::from(EXIT_INTERRUPTED), Arc::clone(&stop.0))?;
        flag::register(signal, Arc::clone(&stop.0))?;
    }
    // A lost terminal sends this twice, through the shell and the kernel, so a second one does not exit.
    if !is_hangup_ignored() {
        discard_output_after_hangup()?;
        flag::register(SIGHUP, Arc::clone(&stop.0))?;
    }
    Ok(())
}

/// Returns true under `nohup`.
fn is_hangup_ignored() -> bool {
    // SAFETY: all zeros is a valid `sigaction`, and without a new action the call only fills it in.
    unsafe {
        let mut current: libc::sigaction = std::mem::zeroed();
        libc::sigaction(SIGHUP, std::ptr::null(), &raw mut current) == 0 && current.sa_sigaction == libc::SIG_IGN
    }
}

/// Printing to a lost terminal would fail before the result files are written.
fn discard_output_after_hangup() -> io::Result<()> {
    let outputs =
        [(libc::STDOUT_FILENO, io::stdout().is_terminal()), (libc::STDERR_FILENO, io::stderr().is_terminal())];
    if outputs.iter().all(|(_, is_terminal)| !is_terminal) {
        return Ok(());
    }
    let null = File::options().write(true).open("/dev/null")?;
    // SAFETY: the handler makes only the system calls ioctl and dup2, on descriptors that stay open.
    unsafe {
        low_level::register(SIGHUP, move || {
            for (descriptor, _) in
                outputs.into_iter().filter(|(descriptor, was_terminal)| *was_terminal && libc::isatty(*descriptor) == 0)
            {
                libc::dup2(null.as_raw_fd(), descriptor);
            }
        })
    }
    .map(drop)
}
