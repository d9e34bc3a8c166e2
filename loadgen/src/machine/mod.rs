//! The machine that loadgen runs on: its description, its baseline latencies, and the CPU time of its processes.

pub mod affinity;
pub mod cpu;
pub mod description;
pub mod disk;
pub mod environment;
pub mod round_trip;
pub mod storage;
mod sysfs;
pub mod timer;
mod uring;
pub mod wake;
