//! Pins executors to CPUs, and keeps the threads that they start from inheriting the pinning.

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::cell::Cell;
use std::io;
use std::thread::{Builder, JoinHandle};

thread_local! {
    /// The CPUs that this thread could use before it was first pinned; `None` if it is not pinned.
    static UNPINNED_CPUS: Cell<Option<CpuSet>> = const { Cell::new(None) };
}

/// Returns the CPUs that the calling thread may use: first one of each physical core, then their siblings.
pub fn allowed_cpus() -> io::Result<Vec<usize>> {
    let set = sched_getaffinity(None)?;
    // A sandbox may hide the topology. Each CPU then counts as a core, which affects only the order.
    let core_of =
        |cpu| std::fs::read_to_string(format!("/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list")).ok();
    Ok(cores_first((0..CpuSet::MAX_CPU).filter(|cpu| set.is_set(*cpu)).map(|cpu| (cpu, core_of(cpu)))))
}

/// Orders CPUs, each given with the name of its core if that is known.
fn cores_first(cpus: impl Iterator<Item = (usize, Option<String>)>) -> Vec<usize> {
    let mut cores = std::collections::BTreeSet::new();
    let mut first = Vec::new();
    let mut siblings = Vec::new();
    for (cpu, core) in cpus {
        if core.is_none_or(|core| cores.insert(core)) {
            first.push(cpu);
        } else {
            siblings.push(cpu);
        }
    }
    [first, siblings].concat()
}

/// Pins the calling thread. From now on it must start threads with [`spawn_thread`].
pub fn pin(cpu: usize) -> io::Result<()> {
    let former = sched_getaffinity(None)?;
    let mut only = CpuSet::new();
    only.set(cpu);
    sched_setaffinity(None, &only)?;
    UNPINNED_CPUS.set(UNPINNED_CPUS.get().or(Some(former)));
    Ok(())
}

/// Starts a named thread that does not inherit the pinning of the calling one, whose CPU it would take.
pub fn spawn_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    let former = UNPINNED_CPUS.get();
    Builder::new().name(name.to_owned()).spawn(move || {
        // It fails only if none of those CPUs is allowed any more, and then the kernel has moved the thread already.
        if let Some(former) = former {
            let _ = sched_setaffinity(None, &former);
        }
        work()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn siblings_come_after_all_cores() {
        let cpus = [(2, Some("2-3")), (3, Some("2-3")), (5, Some("4-5")), (6, None), (7, None)];
        assert_eq!(cores_first(cpus.into_iter().map(|(cpu, core)| (cpu, core.map(str::to_owned)))), [2, 5, 6, 7, 3]);
    }

    #[test]
    fn threads_of_a_pinned_thread_are_not_pinned() {
        let all = allowed_cpus().unwrap();
        let last = *all.last().unwrap();
        let pinned = spawn_thread("pinned", move || {
            pin(last).unwrap();
            (allowed_cpus().unwrap(), spawn_thread("free", allowed_cpus).unwrap().join().unwrap().unwrap())
        });
        assert_eq!(pinned.unwrap().join().unwrap(), (vec![last], all));
    }
}
