//! Operations on a process that is known only by its ID.

use anyhow::{Context, Result, anyhow};
use rustix::process::{Pid, Signal, kill_process};
use std::{fs, io};

/// Returns true if a process has exited, even if its parent has not waited for it yet. A process whose `/proc` entry
/// exists but cannot be read counts as running.
pub fn has_exited(pid: u32) -> bool {
    read_has_exited(pid).unwrap_or_else(|error| means_process_is_gone(&error))
}

fn read_has_exited(pid: u32) -> io::Result<bool> {
    let bytes = fs::read(format!("/proc/{pid}/stat"))?;
    let stat = String::from_utf8_lossy(&bytes);
    // The state follows the name, which is in parentheses and may contain any character.
    let is_zombie = stat.rsplit_once(')').is_some_and(|(_, rest)| rest.trim_start().starts_with(['Z', 'X']));
    // The state is that of the first thread. Other threads may still hold the sockets and the files.
    Ok(is_zombie && fs::read_dir(format!("/proc/{pid}/task"))?.count() <= 1)
}

/// `/proc` returns `ESRCH` if the process is reaped between opening and reading its file.
fn means_process_is_gone(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH))
}

pub fn signal(pid: u32, signal: Signal) -> Result<()> {
    let process = i32::try_from(pid).ok().and_then(Pid::from_raw).context("no such process")?;
    kill_process(process, signal).map_err(|cause| anyhow!("cannot signal process {pid}: {cause}"))
}

/// Returns the ID of the parent process; `None` if the process is gone or its `/proc` entry cannot be read.
pub fn parent(pid: u32) -> Option<u32> {
    stat_field(pid, 1)
}

/// Returns the ID of the process group; `None` if the process is gone or its `/proc` entry cannot be read.
pub fn process_group(pid: u32) -> Option<u32> {
    stat_field(pid, 2)
}

/// `index` counts the fields after the name: the state, the parent's ID, the group's ID.
fn stat_field(pid: u32, index: usize) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(')')?.1.split_ascii_whitespace().nth(index)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_process_has_exited_but_an_unreadable_one_has_not() {
        assert!(has_exited(u32::MAX));
        assert!(!has_exited(std::process::id()));
        assert!(!means_process_is_gone(&io::Error::from_raw_os_error(libc::EMFILE)));
    }
}
