//! Loads a server's configuration into this process, from its file, the environment and flags.

use super::Failure;
use clap::Args;
use ringkeeper_config::exit::Status;
use ringkeeper_config::secret::{NOT_SHOWN, may_be_secret};
use ringkeeper_config::{Config, Cores, Inputs, Problems, SettingFlag, keys, user_file};
use ringkeeper_connect::directories;
use ringkeeper_daemon::sasl;
use ringkeeper_host::container::is_unconfined_container;
use ringkeeper_host::procfs::Host;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

#[derive(Args)]
pub(super) struct ConfigFile {
    /// Configuration file in ZooKeeper's format (optional)
    #[arg(id = "file", value_name = "zoo.cfg")]
    path: Option<PathBuf>,
}

impl ConfigFile {
    pub(super) fn read(&self) -> Result<Option<(PathBuf, Vec<u8>)>, Failure> {
        self.path.as_deref().map(read_config_file).transpose()
    }
}

/// Parses and validates the configuration. Returns it with its warnings.
pub(super) fn load_config(inputs: &Inputs) -> Result<(Config, Problems), Failure> {
    Ok(Config::load(inputs, available_cores())?)
}

/// Returns the cores that this process may use, by its CPU set and its cgroup's quota; one if that is unknown.
pub(super) fn available_cores() -> Cores {
    // Counted once, because a reload may run on a thread that pinning has confined to fewer CPUs.
    static CORES: LazyLock<Cores> = LazyLock::new(|| {
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        Cores { count, are_contended: is_unconfined_container(&Host, count) }
    });
    *CORES
}

/// Gathers the sources of settings for a command other than `serve`: file, environment and flags.
pub(super) fn read_inputs(file: &ConfigFile, flags: &[SettingFlag]) -> Result<Inputs, Failure> {
    directories::command_inputs(file.read()?, flags.to_vec()).map_err(|error| Failure::new(Status::Failed, error))
}

/// Applies `java.security.krb5.conf`. This sets an environment variable, so call it before any thread starts.
/// Returns a warning if the setting is ignored.
pub(super) fn configure_kerberos(config: &Config) -> Option<String> {
    sasl::use_configuration(Path::new(config.settings.text(&keys::KERBEROS_FILE)?)).err()
}

fn read_config_file(path: &Path) -> Result<(PathBuf, Vec<u8>), Failure> {
    user_file::read(path).map(|bytes| (path.to_owned(), bytes)).map_err(|error| {
        let hint = match error.kind() {
            io::ErrorKind::NotFound => "correct the path, or omit it and pass --data-dir DIR",
            io::ErrorKind::IsADirectory => "pass the path of the file, not of its directory",
            io::ErrorKind::PermissionDenied => "make it readable by the user that the server runs as",
            io::ErrorKind::FileTooLarge => "correct the path",
            _ => "pass a readable file",
        };
        let path = path.to_string_lossy();
        let path = if may_be_secret(&path) { NOT_SHOWN } else { &path };
        Failure::new(Status::File, format!("{path}: the configuration file cannot be read: {error}; {hint}"))
    })
}
