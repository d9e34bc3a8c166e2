//! Obstacles outside a server's configuration: a machine that refuses io_uring, as containers do, or allows little locked memory.

use crate::support::server::checked;
use std::io;

/// The calls of io_uring, which Docker's default profile refuses with EPERM.
pub const URING: [libc::c_long; 3] = [libc::SYS_io_uring_setup, libc::SYS_io_uring_enter, libc::SYS_io_uring_register];

/// Returns the action of a seccomp filter that rejects calls with this error.
pub const fn refuse(errno: i32) -> u32 {
    libc::SECCOMP_RET_ERRNO | errno as u32
}

/// Installs a filter that gives these calls another action, for the calling thread and all that it starts. Only makes
/// system calls, so it may be used between fork and exec.
///
/// # Errors
/// If the kernel has no seccomp, or does not allow a filter.
pub fn set_action<const N: usize>(calls: [libc::c_long; N], action: u32) -> io::Result<()> {
    const MOST: usize = 8;
    let statement = |code: u32, k: u32| libc::sock_filter { code: code as u16, jt: 0, jf: 0, k };
    let mut filter = [statement(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ALLOW); MOST];
    // The number of the system call is the first field of seccomp_data.
    filter[0] = statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0);
    for (at, call) in calls.into_iter().enumerate() {
        let is_it = statement(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, call as u32);
        // Jumps over the statement that allows all other calls, to the last one.
        filter[1 + at] = libc::sock_filter { jt: (N - at) as u8, ..is_it };
    }
    filter[2 + N] = statement(libc::BPF_RET | libc::BPF_K, action);
    let program = libc::sock_fprog { len: (3 + N) as u16, filter: filter.as_mut_ptr() };
    // SAFETY: `program` and the filter that it points to live through the calls.
    unsafe {
        checked(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))?;
        checked(libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program))
    }
}

/// Allows hardly any locked memory.
pub fn lock_little_memory() -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: 64 << 10, rlim_max: 64 << 10 };
    // SAFETY: `limit` is valid for the call.
    checked(unsafe { libc::setrlimit(libc::RLIMIT_MEMLOCK, &raw const limit) })
}
