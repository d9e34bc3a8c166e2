//! Measures the memory of this process against its limit. Executors measure at every tick: at full speed, clients could
//! add hundreds of megabytes between two checks of the operator's thread.

mod allocator;
mod pressure_causes;
mod trim_schedule;
mod watch;

pub(crate) use pressure_causes::PressureCauses;
pub(crate) use watch::MemoryWatch;

use allocator::Allocator;
use parking_lot::Mutex;
use ringkeeper_core::memory::{Contents, MemoryBound, MemoryLimits, Pressure, PressureReport};
use ringkeeper_core::workers::Workers as _;
use ringkeeper_monitoring::MemoryUse;
use ringkeeper_net::ConnectionLimiter;
use ringkeeper_runtime::AllCores;
use std::fs::File;
use std::os::unix::fs::FileExt;
use tracing::{error, info};

/// The kernel's memory for an idle connection: socket, inode, file and epoll entry. It counts towards a cgroup's limit.
const SOCKET_BYTES: u64 = 4 << 10;

#[derive(Debug)]
pub(crate) struct MemoryMeter {
    connections: ConnectionLimiter,
    /// `/proc/self/statm`. It stays open: a read then costs one system call, and works when descriptors have run out.
    statm: Option<File>,
    state: Mutex<State>,
}

/// The inputs of the next measurement, and the result of the last.
#[derive(Debug, Default)]
struct State {
    bound: MemoryBound,
    contents: Contents,
    followers: Vec<PressureReport>,
    limits: MemoryLimits,
    allocator: Allocator,
}

impl MemoryMeter {
    pub(crate) fn new(connections: ConnectionLimiter) -> MemoryMeter {
        MemoryMeter { connections, statm: File::open("/proc/self/statm").ok(), state: Mutex::default() }
    }

    pub(crate) fn limits(&self) -> MemoryLimits {
        self.state.lock().limits
    }

    pub(crate) fn last_usage(&self) -> MemoryUse {
        let MemoryLimits { bound, used, lasting, pressure, .. } = self.limits();
        MemoryUse { used, lasting, limit: bound.limit, short: pressure != Pressure::None, level: pressure.level() }
    }

    /// See [`Contents::freed`].
    pub(crate) fn freed(&self) -> u64 {
        self.state.lock().contents.freed
    }

    /// Replaces the bound from the next measurement on.
    pub(crate) fn set_bound(&self, bound: MemoryBound) {
        self.state.lock().bound = bound;
    }

    pub(crate) fn set_contents(&self, contents: Contents, followers: Vec<PressureReport>) {
        let state = &mut *self.state.lock();
        (state.contents, state.followers) = (contents, followers);
    }

    /// Measures the memory in use. If that fails, the last value stays, so that memory pressure does not end. Without
    /// `/proc` it is always 0: the server then runs without a limit, which it has no means to enforce.
    pub(crate) fn measure(&self) -> MemoryLimits {
        let sockets = SOCKET_BYTES * u64::from(self.connections.open_connections());
        self.record(self.read_used_bytes().map_or_else(|| self.limits().used, |used| used + sockets))
    }

    /// Returns the resident anonymous memory of this process in bytes. Swapped pages do not count.
    fn read_used_bytes(&self) -> Option<u64> {
        // The file has seven numbers of up to 20 digits, in pages: total size, resident, file-backed, and others.
        let mut text = [0; 160];
        let length = self.statm.as_ref()?.read_at(&mut text, 0).ok()?;
        let mut pages = str::from_utf8(&text[..length]).ok()?.split(' ').skip(1).map(str::parse::<u64>);
        let (resident, file_backed) = (pages.next()?.ok()?, pages.next()?.ok()?);
        Some(resident.saturating_sub(file_backed) * rustix::param::page_size() as u64)
    }

    /// Records that `used` bytes are in use, and logs it if the level of pressure changes.
    fn record(&self, used: u64) -> MemoryLimits {
        let mut state = self.state.lock();
        let limits = state.limits.next(state.bound, used, state.contents, &state.followers);
        let before = std::mem::replace(&mut state.limits, limits);
        state.allocator.set_limit(limits.bound.limit, limits.is_tight());
        drop(state);
        let (used_mib, lasting_mib, limit_mib) = (used >> 20, limits.lasting >> 20, limits.bound.limit >> 20);
        let pressure_level = limits.pressure.level();
        match limits.pressure {
            _ if pressure_level == before.pressure.level() => {}
            Pressure::Moderate { .. } | Pressure::High { .. } => error!(
                pressure_level,
                used_mib,
                lasting_mib,
                limit_mib,
                "memory pressure: rejecting the writes of applications that keep growing; delete their znodes, give \
                 the server more memory, or adjust memory.refuse.percent and memory.limit.bytes"
            ),
            Pressure::Severe => error!(
                pressure_level,
                used_mib,
                lasting_mib,
                limit_mib,
                "memory pressure: rejecting new sessions and writes that add data until memory is freed; delete \
                 znodes, give the server more memory, or adjust memory.refuse.percent and memory.limit.bytes. Clients \
                 on this machine can still open a few sessions to read and delete"
            ),
            Pressure::None => {
                info!(used_mib, limit_mib, "memory usage is back to normal: accepting new sessions and writes again")
            }
        }
        limits
    }

    /// Returns free memory to the system, which can stall the executors, and measures what is still in use.
    pub(crate) fn trim(&self) -> MemoryUse {
        AllCores.release_free_memory();
        self.measure();
        self.last_usage()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_measurement_continues_from_the_last() {
        let meter = MemoryMeter::new(ConnectionLimiter::default());
        meter.set_bound(MemoryBound { limit: 1000, percent: 90 });
        for (used, level) in [(880, 0), (930, 1), (990, 3), (880, 0)] {
            meter.record(used);
            assert_eq!(meter.last_usage(), MemoryUse { used, lasting: 880, limit: 1000, short: level > 0, level });
        }
    }

    #[test]
    fn memory_in_use_is_measured() {
        let block = std::hint::black_box(vec![1u8; 64 << 20]);
        let (used, limit) = (
            MemoryMeter::new(ConnectionLimiter::default()).measure().used,
            ringkeeper_host::cgroup::memory_limit().unwrap(),
        );
        assert!(used > block.len() as u64 && used < limit, "{used} of {limit}");
    }
}
