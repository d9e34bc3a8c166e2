//! What this machine can run: containers often block io_uring. The tests of other crates include this file by its path.

#![allow(dead_code, reason = "each test program uses a part of it")]

use crate::skip::skipped;
use ringkeeper_runtime::{Runtime, Unavailable, prepare_glommio, probe_ring};

/// Returns true if the log's io_uring drivers work here; otherwise reports `test` as skipped.
pub fn has_io_uring(test: &str) -> bool {
    is_available(&format!("{test} with io_uring"), probe_ring())
}

/// Returns true if glommio works here; otherwise reports `test` as skipped.
pub fn has_glommio(test: &str) -> bool {
    is_available(&format!("{test} on glommio"), prepare_glommio(1))
}

/// Returns the runtimes that work here, and reports `test` as skipped on the others.
pub fn runtimes(test: &str) -> Vec<Runtime> {
    [Runtime::Epoll].into_iter().chain(has_glommio(test).then_some(Runtime::Glommio)).collect()
}

fn is_available(test: &str, probed: Result<(), Unavailable>) -> bool {
    probed.inspect_err(|cause| skipped(test, &cause.to_string())).is_ok()
}
