//! The settings that a shell is started with.

use crate::screen::Format;
use ringkeeper_client::{HostList, Login, Tls};
use std::io;
use std::time::Duration;

/// Reads the text of a file that a command names. The program supplies it, with its size limit for such files.
pub type ReadFile = fn(&str) -> io::Result<String>;

/// Settings of a shell.
#[derive(Clone)]
pub struct Settings {
    /// The servers, and an optional chroot.
    pub servers: HostList,
    /// Session timeout to request.
    pub session_timeout: Duration,
    /// True if a read-only server is acceptable.
    pub read_only: bool,
    /// True to wait for a server, for about the session timeout, at startup and in each `connect` command.
    pub wait_for_connection: bool,
    /// Format of results and failures.
    pub format: Format,
    /// True if [`Format::ZkCli`] prints a prompt and each line of a script. Kafka's wrapper of that shell prints neither.
    pub echo: bool,
    /// True if commands from a file or a pipe end at the first failure.
    pub stop_on_failure: bool,
    pub read_file: ReadFile,
    pub tls: Option<Tls>,
    /// SASL credentials.
    pub login: Option<Login>,
    /// Scheme and credential to add to each session.
    pub auth: Option<(String, Vec<u8>)>,
    /// Text that the command `version` prints.
    pub version: String,
}
