//! Pins executors to CPUs, and keeps background work off the replica's.

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::io;
use std::sync::OnceLock;
use std::thread::{Builder, JoinHandle};

/// CPUs for threads and kernel workers that are not executors. It is set only if executors are pinned.
static BACKGROUND_CPUS: OnceLock<Vec<usize>> = OnceLock::new();

/// Returns the CPUs that the calling thread may use.
pub fn allowed_cpus() -> io::Result<Vec<usize>> {
    let set = sched_getaffinity(None)?;
    Ok((0..CpuSet::MAX_CPU).filter(|cpu| set.is_set(*cpu)).collect())
}

/// Restricts the calling thread to these CPUs. A pinned thread must start threads with [`spawn_thread`], after
/// [`set_background_cpus`].
pub fn pin(cpus: &[usize]) -> io::Result<()> {
    let mut set = CpuSet::new();
    cpus.iter().for_each(|cpu| set.set(*cpu));
    Ok(sched_setaffinity(None, &set)?)
}

/// Sets the CPUs for [`spawn_thread`] and [`place_kernel_workers`]. Only the first call has an effect.
pub fn set_background_cpus(cpus: Vec<usize>) {
    let _ = BACKGROUND_CPUS.set(cpus);
}

/// Starts a named thread that does not inherit the pinning of the calling one, whose CPU it would take.
pub fn spawn_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    Builder::new().name(name.to_owned()).spawn(move || {
        // It fails only if none of those CPUs is allowed any more, and then the kernel has moved the thread already.
        let _ = BACKGROUND_CPUS.get().map(|cpus| pin(cpus));
        work()
    })
}

/// Moves the future io_uring workers of the calling thread to the background CPUs.
///
/// Linux intersects their CPUs with those of the thread, unless that leaves none. So the set must exclude the CPU to
/// which the thread is pinned.
pub fn place_kernel_workers(ring: &io_uring::IoUring) {
    let Some(cpus) = BACKGROUND_CPUS.get() else { return };
    // SAFETY: the type is an array of integers.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    // SAFETY: the function sets one bit, and checks the bounds.
    cpus.iter().for_each(|cpu| unsafe { libc::CPU_SET(*cpu, &mut set) });
    // It fails before Linux 5.14, whose workers do not inherit the pinning.
    let _ = ring.submitter().register_iowq_aff(&set);
}
