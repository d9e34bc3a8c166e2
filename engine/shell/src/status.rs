//! Exit statuses of the shell.

/// The server returned an error that has no dedicated status, or the shell itself failed.
pub const FAILED: u8 = 1;
/// The command line, or a command's flags or operands, are wrong.
pub const USAGE: u8 = 2;
/// There is no connection, or it was lost: the last command may have been executed, or not.
pub const NO_CONNECTION: u8 = 3;
pub const NO_NODE: u8 = 4;
pub const NODE_EXISTS: u8 = 5;
pub const NOT_EMPTY: u8 = 6;
pub const BAD_VERSION: u8 = 7;
/// Permission is lacking, or an identity was not accepted.
pub const NO_AUTH: u8 = 8;
/// The command does not exist. zkCli.sh exits with the same status.
pub const UNKNOWN_COMMAND: u8 = 127;

/// The table of exit statuses for `--help`.
pub const EXIT_STATUSES: &str = "\
Exit status (with several commands, that of the first failure):
    0  success                         5  znode already exists
    1  rejected or failed              6  znode has children
    2  invalid command line or flags   7  version mismatch
    3  connection failed or lost       8  permission denied
    4  znode does not exist          127  unknown command";

/// Converts an exit status to zkCli.sh's, which is 1 for every failure but an unknown command.
pub(crate) fn to_zkcli(status: u8) -> u8 {
    if status == UNKNOWN_COMMAND { status } else { status.min(FAILED) }
}
