//! The daemon's `error!`, `warn!`, `info!` and `debug!`: those of `tracing`, with targets that begin with
//! `ringkeeper::`.
//!
//! Targets appear in the log, and operators name them in `logging.level`, so they must not follow the name of this
//! crate. For the same reason, a module whose target differs from its path calls `tracing` with an explicit `target:`.
//! `.ci/layers` rejects a call without one.

const CRATE: &str = env!("CARGO_CRATE_NAME");
const PROGRAM: &str = "ringkeeper";
/// A longer target fails to compile.
const MAX_TARGET_BYTES: usize = 96;

/// A module's path, with the name of the program instead of this crate's.
pub(crate) struct Target {
    bytes: [u8; MAX_TARGET_BYTES],
    len: usize,
}

impl Target {
    pub(crate) const fn for_module(module_path: &str) -> Target {
        let below_crate = module_path.as_bytes().split_at(CRATE.len()).1;
        let mut target = Target { bytes: [0; _], len: PROGRAM.len() + below_crate.len() };
        let (program, rest) = target.bytes.split_at_mut(target.len).0.split_at_mut(PROGRAM.len());
        program.copy_from_slice(PROGRAM.as_bytes());
        rest.copy_from_slice(below_crate);
        target
    }

    pub(crate) const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.len).0) {
            Ok(target) => target,
            Err(_) => panic!("a module path is UTF-8"),
        }
    }
}

/// The log target of the calling module, as a constant.
macro_rules! log_target {
    () => {{
        const TARGET: &str =
            $crate::log_macros::Target::as_str(&$crate::log_macros::Target::for_module(module_path!()));
        TARGET
    }};
}

macro_rules! error {
    ($($entry:tt)+) => { tracing::event!(target: log_target!(), tracing::Level::ERROR, $($entry)+) };
}

macro_rules! warn {
    ($($entry:tt)+) => { tracing::event!(target: log_target!(), tracing::Level::WARN, $($entry)+) };
}

macro_rules! info {
    ($($entry:tt)+) => { tracing::event!(target: log_target!(), tracing::Level::INFO, $($entry)+) };
}

macro_rules! debug {
    ($($entry:tt)+) => { tracing::event!(target: log_target!(), tracing::Level::DEBUG, $($entry)+) };
}

#[cfg(test)]
mod tests {
    #[test]
    fn targets_begin_with_the_name_of_the_program() {
        assert_eq!(log_target!(), "ringkeeper::log_macros::tests");
    }
}
