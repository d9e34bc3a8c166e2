//! The commands that need no running server: `import`, `export`, `snapshot` and `log`. `backup` and `restore` share
//! their flags, their output and their handling of directories.

mod diff;
pub(super) mod export;
pub(super) mod flags;
pub(super) mod import;
pub(super) mod locate;
pub(super) mod lockout;
pub(super) mod log;
mod log_scan;
pub(super) mod output;
pub(super) mod snapshot;
mod snapshot_check;
mod stats;
pub(super) mod target;
pub(super) mod tree;
