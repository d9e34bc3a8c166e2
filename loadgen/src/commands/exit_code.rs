//! The exit codes that are specific to loadgen. `loadgen --help` documents them.

pub const EXIT_ERROR_REPLIES: u8 = 3;
pub const EXIT_THRESHOLD_VIOLATED: u8 = 4;
/// 128 + SIGINT, as shells report it.
pub const EXIT_INTERRUPTED: u8 = 130;
