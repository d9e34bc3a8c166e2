//! Turns termination signals into a request for a graceful shutdown.

use ringkeeper_config::exit::Status;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Flag that SIGTERM and SIGINT raise. It is read at every tick, so the handlers need not wake an executor.
#[derive(Clone, Debug)]
pub(crate) struct StopRequest(Arc<AtomicBool>);

impl StopRequest {
    /// Installs the signal handlers. A second signal ends the process at once.
    pub(crate) fn install() -> io::Result<StopRequest> {
        let is_requested = Arc::new(AtomicBool::new(false));
        for signal in [SIGTERM, SIGINT] {
            // The order matters: the first signal must find the flag unset.
            flag::register_conditional_shutdown(signal, Status::ForcedStop.number().into(), Arc::clone(&is_requested))?;
            flag::register(signal, Arc::clone(&is_requested))?;
        }
        // SIGXFSZ must not end the process: a write beyond the limit on file sizes fails, and is handled like a full
        // disk.
        flag::register(libc::SIGXFSZ, Arc::default())?;
        Ok(StopRequest(is_requested))
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
