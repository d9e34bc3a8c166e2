//! Stops one thread of a server, by ptrace, while its other threads run.

use ringkeeper_test_harness::process::checked;
use std::ptr::null_mut;
use std::{fs, io};

/// A thread that is stopped until this value is dropped.
pub struct StalledThread(libc::pid_t);

impl StalledThread {
    pub fn stop(pid: u32, name: &str) -> io::Result<StalledThread> {
        let tasks = fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
        let named =
            tasks.filter(|task| fs::read_to_string(task.path().join("comm")).is_ok_and(|c| c.starts_with(name)));
        // Threads that an executor starts inherit its name.
        let tid = named.filter_map(|task| task.file_name().to_str()?.parse().ok()).min();
        let tid: libc::pid_t = tid.ok_or(io::ErrorKind::NotFound)?;
        for request in [libc::PTRACE_SEIZE, libc::PTRACE_INTERRUPT] {
            // SAFETY: a thread of this test's own child; neither request uses its pointers.
            checked(unsafe { libc::ptrace(request, tid, null_mut::<u8>(), null_mut::<u8>()) } as libc::c_int)?;
        }
        // SAFETY: waits for the stop of that thread, without a status.
        unsafe { libc::waitpid(tid, null_mut(), libc::__WALL) };
        Ok(StalledThread(tid))
    }
}

impl Drop for StalledThread {
    fn drop(&mut self) {
        // SAFETY: the thread is traced by this one; neither call uses its pointers.
        unsafe {
            if libc::ptrace(libc::PTRACE_DETACH, self.0, null_mut::<u8>(), null_mut::<u8>()) != 0 {
                // The server has died, and cannot be waited for until its tracer has reaped this thread.
                libc::waitpid(self.0, null_mut(), libc::__WALL);
            }
        }
    }
}
