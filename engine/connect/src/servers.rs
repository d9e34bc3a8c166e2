//! The value of `--server`: a connect string, or a server's configuration file.

use crate::directories::command_inputs;
use ringkeeper_client::HostList;
use ringkeeper_config::secret::{is_file_content, may_be_secret};
use ringkeeper_config::{ClientView, user_file};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The error for an address that may contain a secret.
pub const NO_CREDENTIALS: &str = "expected HOST:PORT without credentials; pass those with --auth or --login";

/// The servers to connect to.
#[derive(Clone, Debug)]
pub enum Servers {
    Hosts(HostList),
    File(PathBuf, Arc<ClientView>),
}

impl Servers {
    /// Returns true if the text begins with `/` or `.`, or names an existing file and looks like a path. A bare name
    /// does not count, so that a file does not hide a host of the same name.
    pub fn is_path(text: &str) -> bool {
        let may_be_path = text.contains('/') || [".cfg", ".conf", ".properties"].iter().any(|end| text.ends_with(end));
        text.starts_with(['/', '.']) || may_be_path && Path::new(text).is_file()
    }

    /// Parses the value of `--server`. If it is a path, reads that file as [`Servers::read`] does.
    pub fn parse(text: &str) -> Result<Servers, String> {
        if Servers::is_path(text) {
            return Servers::read(Path::new(text));
        }
        // A key would pass for a host name with a chroot.
        if may_be_secret(text) && (HostList::parse(text).is_err() || !text.contains(':') && is_file_content(text)) {
            return Err(NO_CREDENTIALS.to_owned());
        }
        HostList::parse(text).map(Servers::Hosts).map_err(|error| error.to_string())
    }

    /// Reads a server's configuration file. Finding its directories may run `systemctl` or the image's script.
    pub fn read(path: &Path) -> Result<Servers, String> {
        let bytes =
            user_file::read(path).map_err(|error| format!("cannot read it as a configuration file: {error}"))?;
        // An empty file, such as /dev/null, counts as no file, so the variables of ZooKeeper's images apply.
        let file = (!bytes.is_empty()).then(|| (path.to_owned(), bytes));
        let inputs = command_inputs(file, Vec::new())?;
        Ok(Servers::File(path.to_owned(), Arc::new(ClientView::read(&inputs)?)))
    }
}

impl fmt::Display for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Servers::Hosts(hosts) => hosts.fmt(f),
            Servers::File(path, _) => path.display().fmt(f),
        }
    }
}
