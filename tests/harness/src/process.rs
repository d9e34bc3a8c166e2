//! Child processes that do not outlive their test.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

/// A child process that is killed when this value is dropped, also by a failing test.
pub struct KillOnDrop(pub Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Makes the kernel kill the process when the thread that starts it exits.
pub fn kill_with_parent(command: &mut Command) {
    // SAFETY: prctl is async-signal-safe and touches only the new process.
    unsafe { command.pre_exec(|| checked(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL))) };
}

/// Turns the result of a system call into a `Result`.
pub fn checked(result: libc::c_int) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
