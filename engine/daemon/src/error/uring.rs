//! Explains why io_uring cannot be used, with the steps that fix it.

use ringkeeper_runtime::Unavailable;
use thiserror::Error;

/// A setting asks for io_uring, and the machine does not offer it.
#[derive(Debug, Error)]
#[error("{setting}: {cause}. {hint}", hint = uring_hint(.cause, *.is_runtime))]
pub struct UringUnavailable {
    /// Reason why there is no io_uring.
    pub(crate) cause: Unavailable,
    /// Setting that asks for it, with its source and value.
    pub(crate) setting: String,
    /// True for the setting `runtime`, false for the log's driver.
    pub(crate) is_runtime: bool,
}

fn uring_hint(cause: &Unavailable, is_runtime: bool) -> String {
    let hint = match cause {
        Unavailable::Denied(_) => {
            "In a container, the usual cause is the seccomp profile: allow io_uring_setup, io_uring_enter and \
             io_uring_register (docker run --security-opt seccomp=PROFILE, or =unconfined for a test). Otherwise, \
             check sysctl kernel.io_uring_disabled (0 allows io_uring) and the kernel version (5.8 or later)"
        }
        Unavailable::TooOld(_) => "Upgrade to Linux 5.8 or later",
        Unavailable::Memlock(_) => {
            "Raise the limit with ulimit -l, LimitMEMLOCK= in a systemd unit, or docker run --ulimit memlock=-1"
        }
    };
    let alternative = if is_runtime {
        "Alternatively, set runtime=auto, which selects epoll"
    } else {
        "Alternatively, set log.driver=auto, which does not require io_uring"
    };
    format!("{hint}. {alternative}")
}
