//! Executors: threads with an event loop each, whose tasks stay on them. They run on epoll or on glommio; code above
//! this crate need not know on which.
//!
//! They provide tasks, sleep, and waiting for one file descriptor. Wakers may be used from any thread. File I/O is not
//! included: the log has drivers of its own.

mod all_cores;
mod async_fd;
mod epoll;
mod executor;
mod glommio_executor;
mod placement;
mod probe;
mod runtime;
mod scheduler;
mod signal;
mod task;
mod timers;

pub use all_cores::{AllCores, IoThreads};
pub use async_fd::AsyncFd;
pub use executor::{Executor, ExecutorError, set_busy_poll};
pub use placement::{allowed_cpus, pin, place_kernel_workers, set_background_cpus, spawn_thread};
pub use probe::{MEMLOCK_BYTES, Unavailable, prepare_glommio, probe_ring};
pub use runtime::Runtime;
pub use task::{Task, sleep, spawn_local, yield_now, yield_to_io};
