//! Checks that the machine has what the configured runtime and log driver need.

use crate::error::UringUnavailable;
use ringkeeper_config::{Config, RuntimeChoice, keys, needs_uring};
use ringkeeper_runtime::{Runtime, Unavailable};

/// Returns the runtime of the server's executors. Fails if the machine lacks what the settings require.
pub(crate) fn choose(config: &Config) -> Result<Runtime, UringUnavailable> {
    // The first probe forks, which is slow once a large tree is loaded. So it runs now, whatever the settings. The
    // log's driver probes again without a fork.
    let ring_probe = ringkeeper_runtime::probe_ring();
    if needs_uring(config.log.driver) {
        let setting = config.settings.named(&keys::LOG_DRIVER);
        ring_probe.map_err(|cause| UringUnavailable { cause, setting, is_runtime: false })?;
    }
    match config.runtime {
        RuntimeChoice::Epoll => Ok(Runtime::Epoll),
        RuntimeChoice::Glommio => {
            ringkeeper_runtime::prepare_glommio(config.executor_count()).map(|()| Runtime::Glommio).map_err(|cause| {
                UringUnavailable { cause, setting: config.settings.named(&keys::RUNTIME), is_runtime: true }
            })
        }
    }
}

/// Returns the error number with which io_uring is denied to the log; `None` if the log can use it. A kernel that is
/// too old yields `ENOSYS`, and too little lockable memory `ENOMEM`.
pub fn probe_uring_error() -> Option<i32> {
    ringkeeper_runtime::probe_ring().err().map(|cause| match cause {
        Unavailable::Denied(error) => error.raw_os_error().unwrap_or(libc::EPERM),
        Unavailable::TooOld(_) => libc::ENOSYS,
        Unavailable::Memlock(_) => libc::ENOMEM,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[test]
    fn io_uring_errors_name_the_setting_and_the_fix() {
        let unavailable =
            |cause| UringUnavailable { cause, setting: "runtime=glommio".to_owned(), is_runtime: true }.to_string();
        let blocked = unavailable(Unavailable::Denied(io::Error::from_raw_os_error(libc::EPERM)));
        let words = ["runtime=glommio", "seccomp", "kernel.io_uring_disabled", "docker run", "runtime=auto"];
        assert!(words.iter().all(|word| blocked.contains(word)), "{blocked}");
        assert!(unavailable(Unavailable::Memlock(64)).contains("64 KiB, but 512 KiB are needed"));
    }
}
