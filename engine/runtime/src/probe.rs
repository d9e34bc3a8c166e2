//! Checks that io_uring is available, for the log and for glommio. The checks run before either is started, so that the
//! server can fall back or suggest a fix, and is not killed by a sandbox.

use crate::glommio_executor::{EXECUTOR_RINGS, RING_DEPTH};
use io_uring::{IoUring, Probe, opcode};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Resource, Rlimit, WaitOptions, getrlimit, setrlimit, waitpid};
use std::io;
use std::sync::OnceLock;
use thiserror::Error;

/// Locked memory without which glommio does not start.
pub const MEMLOCK_BYTES: u64 = 512 << 10;

/// Reason that io_uring is missing or insufficient.
#[derive(Debug, Error)]
pub enum Unavailable {
    /// The kernel, or the sandbox that the process is in, denies it.
    #[error("the kernel denies access to io_uring ({0})")]
    Denied(io::Error),
    /// The kernel's io_uring lacks operations that are needed; 5.8 has them.
    #[error("the kernel's io_uring is too old: it lacks {0}")]
    TooOld(&'static str),
    /// The process may lock too little memory. The value is the limit in KiB.
    #[error(
        "the locked memory limit (RLIMIT_MEMLOCK) is {0} KiB, but {need} KiB are needed", need = MEMLOCK_BYTES >> 10
    )]
    Memlock(u64),
}

/// Operations that glommio checks for when it starts, whether or not Ringkeeper uses them.
const GLOMMIO_OPERATIONS: [(u8, &str); 24] = [
    (opcode::Nop::CODE, "IORING_OP_NOP"),
    (opcode::Readv::CODE, "IORING_OP_READV"),
    (opcode::Writev::CODE, "IORING_OP_WRITEV"),
    (opcode::Fsync::CODE, "IORING_OP_FSYNC"),
    (opcode::ReadFixed::CODE, "IORING_OP_READ_FIXED"),
    (opcode::WriteFixed::CODE, "IORING_OP_WRITE_FIXED"),
    (opcode::PollAdd::CODE, "IORING_OP_POLL_ADD"),
    (opcode::PollRemove::CODE, "IORING_OP_POLL_REMOVE"),
    (opcode::SendMsg::CODE, "IORING_OP_SENDMSG"),
    (opcode::RecvMsg::CODE, "IORING_OP_RECVMSG"),
    (opcode::Timeout::CODE, "IORING_OP_TIMEOUT"),
    (opcode::TimeoutRemove::CODE, "IORING_OP_TIMEOUT_REMOVE"),
    (opcode::Accept::CODE, "IORING_OP_ACCEPT"),
    (opcode::LinkTimeout::CODE, "IORING_OP_LINK_TIMEOUT"),
    (opcode::Connect::CODE, "IORING_OP_CONNECT"),
    (opcode::Fallocate::CODE, "IORING_OP_FALLOCATE"),
    (opcode::OpenAt::CODE, "IORING_OP_OPENAT"),
    (opcode::Close::CODE, "IORING_OP_CLOSE"),
    (opcode::Statx::CODE, "IORING_OP_STATX"),
    (opcode::Read::CODE, "IORING_OP_READ"),
    (opcode::Write::CODE, "IORING_OP_WRITE"),
    (opcode::Send::CODE, "IORING_OP_SEND"),
    (opcode::Recv::CODE, "IORING_OP_RECV"),
    (opcode::AsyncCancel::CODE, "IORING_OP_ASYNC_CANCEL"),
];

/// Returns an error if no ring can write and sync files. For glommio, use `prepare_glommio` instead.
pub fn probe_ring() -> Result<(), Unavailable> {
    check_setup_is_not_fatal()?;
    let mut ring = IoUring::new(1).map_err(Unavailable::Denied)?;
    check_operations(&ring, &[(opcode::Fsync::CODE, "IORING_OP_FSYNC"), (opcode::Write::CODE, "IORING_OP_WRITE")])?;
    complete_nop(&mut ring).map_err(Unavailable::Denied)
}

/// Returns an error if this number of executors cannot run on glommio. Raises the soft limit on locked memory if
/// glommio needs that.
pub fn prepare_glommio(executors: usize) -> Result<(), Unavailable> {
    check_setup_is_not_fatal()?;
    // This comes first: if io_uring is denied altogether, raising a limit would not help.
    let mut ring = IoUring::new(RING_DEPTH).map_err(Unavailable::Denied)?;
    ensure_memlock_limit()?;
    check_operations(&ring, &GLOMMIO_OPERATIONS)?;
    // `io_uring_setup` alone proves little: a sandbox may deny the other calls.
    complete_nop(&mut ring).map_err(Unavailable::Denied)?;
    // Before Linux 5.12 rings count as locked memory: all of them have to fit. `ring` is the first.
    let rings = (1..executors * EXECUTOR_RINGS).map(|_| IoUring::new(RING_DEPTH));
    let rings: io::Result<Vec<IoUring>> = rings.collect();
    rings.map(drop).map_err(Unavailable::Denied)
}

fn check_operations(ring: &IoUring, needed: &[(u8, &'static str)]) -> Result<(), Unavailable> {
    let mut probe = Probe::new();
    // Kernels before 5.6 do not have this call.
    ring.submitter().register_probe(&mut probe).map_err(|error| match error.raw_os_error() {
        Some(libc::EINVAL) => Unavailable::TooOld("IORING_REGISTER_PROBE"),
        _ => Unavailable::Denied(error),
    })?;
    let missing = needed.iter().find(|(code, _)| !probe.is_supported(*code));
    missing.map_or(Ok(()), |(_, name)| Err(Unavailable::TooOld(name)))
}

fn complete_nop(ring: &mut IoUring) -> io::Result<()> {
    // SAFETY: a NOP refers to no buffer or descriptor that would have to outlive it.
    unsafe { ring.submission().push(&opcode::Nop::new().build()) }.map_err(io::Error::other)?;
    while ring.completion().next().is_none() {
        match ring.submit_and_wait(1) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Raises the soft limit on locked memory to [`MEMLOCK_BYTES`] if it is lower. Fails if the process may not do that.
fn ensure_memlock_limit() -> Result<(), Unavailable> {
    let limit = getrlimit(Resource::Memlock);
    if limit.current.is_none_or(|bytes| bytes >= MEMLOCK_BYTES) {
        return Ok(());
    }
    let raised = limit.maximum.map_or(MEMLOCK_BYTES, |bytes| bytes.min(MEMLOCK_BYTES));
    // If this fails, the check below reports it.
    let _ = setrlimit(Resource::Memlock, Rlimit { current: Some(raised), ..limit });
    match getrlimit(Resource::Memlock).current {
        Some(bytes) if bytes < MEMLOCK_BYTES => Err(Unavailable::Memlock(bytes >> 10)),
        _ => Ok(()),
    }
}

/// Some sandboxes kill a process that sets up io_uring instead of returning an error, so a child process tries first.
/// It does so only once: forking takes long when a tree of gigabytes is loaded.
fn check_setup_is_not_fatal() -> Result<(), Unavailable> {
    static SURVIVED: OnceLock<bool> = OnceLock::new();
    match SURVIVED.get_or_init(child_survives) {
        true => Ok(()),
        false => Err(Unavailable::Denied(io::Error::other("a process that uses it is killed"))),
    }
}

/// Returns false only if a child process that calls `io_uring_setup` is killed by a signal.
fn child_survives() -> bool {
    // SAFETY: between fork and `_exit` the child only makes system calls, which is allowed whatever other threads do.
    let child = unsafe { libc::fork() };
    match child {
        0 => {
            // A killed child should leave no core file. The check works without this, too.
            let _ = setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) });
            // SAFETY: the kernel rejects an io_uring without parameters, so the call touches no memory.
            unsafe {
                libc::syscall(libc::SYS_io_uring_setup, 0u32, std::ptr::null_mut::<libc::c_void>());
                libc::_exit(0)
            }
        }
        // Without a child process the check cannot be made.
        ..0 => true,
        _ => {
            let exited = retry_on_intr(|| waitpid(Pid::from_raw(child), WaitOptions::empty()));
            !matches!(exited, Ok(Some((_, status))) if status.signaled())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_on_locked_memory_is_named() {
        assert_eq!(
            Unavailable::Memlock(64).to_string(),
            "the locked memory limit (RLIMIT_MEMLOCK) is 64 KiB, but 512 KiB are needed"
        );
    }
}
