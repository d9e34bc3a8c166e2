//! Choice of the runtime: the one that the configuration names, or else the ring with epoll as the fallback.

use crate::config::{Config, RuntimeChoice, keys, needs_uring};
use ringkeeper_runtime::{Runtime, Unavailable};
use thiserror::Error;

/// A setting asks for io_uring, and the machine does not offer it.
#[derive(Debug, Error)]
#[error("{setting}: {cause}. {remedy}", remedy = remedy(.cause, *.is_runtime))]
pub struct Unfit {
    /// Reason why there is no io_uring.
    cause: Unavailable,
    /// Setting that asks for it, with its place and value.
    setting: String,
    /// True for the setting `runtime`, false for the log's driver.
    is_runtime: bool,
}

fn remedy(cause: &Unavailable, is_runtime: bool) -> String {
    let remedy = match cause {
        Unavailable::Refused(_) => {
            "In a container, the usual cause is the seccomp profile: allow io_uring_setup, io_uring_enter and \
             io_uring_register (docker run --security-opt seccomp=PROFILE, or =unconfined for a test). Otherwise, \
             check sysctl kernel.io_uring_disabled (0 allows io_uring) and the kernel version (5.8 or later)"
        }
        Unavailable::TooOld(_) => "Upgrade to Linux 5.8 or later",
        Unavailable::Memlock(_) => {
            "Raise the limit with ulimit -l, LimitMEMLOCK= in a systemd unit, or docker run --ulimit memlock=-1"
        }
    };
    let without = if is_runtime {
        "Alternatively, set runtime=auto, which falls back to epoll"
    } else {
        "Alternatively, set log.driver=auto, which does not require io_uring"
    };
    format!("{remedy}. {without}")
}

/// Returns the runtime of the server's executors. Fails if the machine lacks what the settings ask for.
pub(crate) fn choose(config: &Config) -> Result<Runtime, Unfit> {
    let unfit = |key, is_runtime| {
        let setting = config.settings.named(key);
        move |cause| Unfit { cause, setting, is_runtime }
    };
    // Probe in any case, before a large tree is loaded: the first probe forks, which is slow then. The log's driver probes again
    // without a fork.
    let for_log = ringkeeper_runtime::probe_ring().map_err(unfit(&keys::LOG_DRIVER, false));
    if needs_uring(config.log.driver) {
        for_log?;
    }
    let executors = config.executor_count();
    match config.runtime {
        RuntimeChoice::Epoll => Ok(Runtime::Epoll),
        RuntimeChoice::Ring => ringkeeper_runtime::probe_sockets().map(|()| Runtime::Ring),
        RuntimeChoice::Uring => ringkeeper_runtime::probe(executors).map(|()| Runtime::Uring),
        // Operators choose this driver to keep the server from using io_uring.
        RuntimeChoice::Auto
            if config.settings.text(&keys::LOG_DRIVER).is_some_and(|name| name.eq_ignore_ascii_case("thread")) =>
        {
            Ok(Runtime::Epoll)
        }
        RuntimeChoice::Auto => Ok(match ringkeeper_runtime::probe_sockets_as_default(executors) {
            Ok(()) => Runtime::Ring,
            Err(reason) => {
                tracing::info!(%reason, "runtime=auto selects epoll");
                Runtime::Epoll
            }
        }),
    }
    .map_err(unfit(&keys::RUNTIME, true))
}

/// Returns the error number with which io_uring is refused to the log; `None` if the log can use it.
pub(crate) fn uring_refusal() -> Option<i32> {
    ringkeeper_runtime::probe_ring().err().map(|cause| match cause {
        Unavailable::Refused(error) => error.raw_os_error().unwrap_or(libc::EPERM),
        Unavailable::TooOld(_) => libc::ENOSYS,
        Unavailable::Memlock(_) => libc::ENOMEM,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[test]
    fn messages_name_the_setting_and_the_remedy() {
        let unfit = |cause| Unfit { cause, setting: "runtime=io_uring".to_owned(), is_runtime: true }.to_string();
        let blocked = unfit(Unavailable::Refused(io::Error::from_raw_os_error(libc::EPERM)));
        let words = ["runtime=io_uring", "seccomp", "kernel.io_uring_disabled", "docker run", "runtime=auto"];
        assert!(words.iter().all(|word| blocked.contains(word)), "{blocked}");
        assert!(unfit(Unavailable::Memlock(64)).contains("64 KiB, but 512 KiB are needed"));
    }
}
