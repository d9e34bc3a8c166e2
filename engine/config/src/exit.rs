//! Exit statuses of the program: one for each kind of reason, so that a service manager or a script can tell whether a
//! restart would help. Numbers from 64 to 78 have the meaning that `sysexits.h` gives them.

use std::fmt::Write;
use std::process::ExitCode;

macro_rules! statuses {
    ($($status:ident = $number:literal, $restart_may_help:literal, $meaning:literal;)*) => {
        /// Reason why the program exits.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Status {
            $($status = $number,)*
        }

        impl Status {
            pub const ALL: [Status; [$($number),*].len()] = [$(Status::$status),*];

            /// Describes the reason in a few words.
            pub const fn meaning(self) -> &'static str {
                match self {
                    $(Status::$status => $meaning,)*
                }
            }

            /// Returns true if a restart can help: the reason may pass by itself, or the operator may mount a disk or
            /// correct the server ID, and the server should then start without another command. Returns false if a
            /// restart would be pointless or could do harm: the server must not start on a directory that the operator
            /// is about to restore from a backup.
            pub const fn restart_may_help(self) -> bool {
                match self {
                    $(Status::$status => $restart_may_help,)*
                }
            }
        }
    };
}

// Number, whether a restart can help, and meaning. (Clap exits with `Usage`.)
statuses! {
    Stopped = 0, false, "stopped by SIGTERM or SIGINT; for other commands: success";
    Failed = 1, true, "failed while running, or could not start for a reason not listed below";
    Usage = 2, false, "invalid command line";
    Damaged = 65, false, "stored data is corrupt or incomplete";
    File = 66, false, "the configuration file cannot be read";
    Name = 68, true, "a host name cannot be resolved";
    Address = 69, true, "cannot listen on an address (for example, the port is in use)";
    Machine = 71, false, "the machine lacks a required feature (io_uring, locked memory)";
    Directory = 73, true, "a directory cannot be created, read or written";
    InUse = 75, true, "the data directory is in use by another process";
    Configuration = 78, false, "the configuration is invalid";
    Identity = 79, true, "the server ID (myid, --id) is missing, invalid or conflicting";
    Foreign = 80, true, "the directory holds the data of another server, another ensemble or ZooKeeper";
    Newer = 81, false, "the data was written by a newer version of Ringkeeper";
    Mismatch = 82, true, "data and transaction log do not belong together, or one of them is missing";
    ForcedStop = 130, false, "stopped immediately by a second stop signal";
}

impl Status {
    pub const fn number(self) -> u8 {
        self as u8
    }
}

impl From<Status> for ExitCode {
    fn from(status: Status) -> ExitCode {
        ExitCode::from(status.number())
    }
}

/// Lists the statuses for `--help`.
pub fn help() -> String {
    let mut text = "Exit status:".to_owned();
    for status in Status::ALL {
        let _ = write!(text, "\n  {:>3}  {}", status.number(), status.meaning());
    }
    text
}

/// Returns the statuses as a table for the documentation.
pub fn table() -> String {
    let mut text = "| Status | Meaning | Restart may help |\n|---|---|---|\n".to_owned();
    for status in Status::ALL {
        let may_help = if status.restart_may_help() { "yes" } else { "no" };
        let _ = writeln!(text, "| {} | {} | {may_help} |", status.number(), status.meaning());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_statuses_are_sorted_and_documented() {
        assert!(Status::ALL.is_sorted_by_key(|status| status.number()));
        assert!(help().contains("\n   69  cannot listen on an address"));
        assert!(table().contains("| 75 | the data directory is in use by another process | yes |"));
    }
}
