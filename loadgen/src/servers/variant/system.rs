//! The program that runs a variant's servers.

use super::commands::Commands;
use super::software::Software;
use crate::arguments::serialize::redacted_list;
use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Class path of Debian's packages, unless the environment sets another.
const DEFAULT_CLASS_PATH: &str = "/usr/share/java/slf4j-simple.jar:/usr/share/java/zookeeper.jar:/usr/share/java/*";
const CLASS_PATH_VARIABLE: &str = "ZOOKEEPER_CLASS_PATH";

/// The software of a variant, and how it is started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
pub enum System {
    Ringkeeper {
        #[serde(default = "default_binary")]
        binary: PathBuf,
    },
    ZooKeeper {
        #[serde(default = "default_java")]
        java: PathBuf,
        #[serde(default = "default_class_path")]
        class_path: String,
        #[serde(default, serialize_with = "redacted_list")]
        jvm: Vec<String>,
    },
    Command(Commands),
}

impl System {
    /// Returns false for commands that do not pass the settings on.
    pub fn takes_settings(&self) -> bool {
        match self {
            System::Command(commands) => commands.takes_settings(),
            System::Ringkeeper { .. } | System::ZooKeeper { .. } => true,
        }
    }

    pub fn software(&self) -> Software {
        match self {
            System::Ringkeeper { .. } => Software::Ringkeeper,
            System::ZooKeeper { .. } => Software::ZooKeeper,
            System::Command(commands) => commands.software,
        }
    }

    pub(super) fn check(&self) -> Result<()> {
        match self {
            System::Ringkeeper { binary } => check_program_exists(binary),
            System::ZooKeeper { java, class_path, .. } => {
                check_program_exists(java)?;
                let exists = |part: &str| Path::new(part.trim_end_matches('*')).exists();
                let Some(part) = class_path.split(':').find(|part| !exists(part)) else { return Ok(()) };
                bail!(
                    "class path entry {part} does not exist: install Debian's libzookeeper-java, or set class_path or \
                     {CLASS_PATH_VARIABLE}"
                )
            }
            System::Command(commands) => commands.check(),
        }
    }
}

fn default_java() -> PathBuf {
    "java".into()
}

fn default_class_path() -> String {
    std::env::var(CLASS_PATH_VARIABLE).unwrap_or_else(|_| DEFAULT_CLASS_PATH.into())
}

/// Returns the `ringkeeper` in the directory of this executable, or else the one on the PATH.
pub fn default_binary() -> PathBuf {
    let sibling = std::env::current_exe().map(|loadgen| loadgen.with_file_name("ringkeeper"));
    sibling.ok().filter(|program| program.exists()).unwrap_or_else(|| "ringkeeper".into())
}

/// Checks that the program exists, by its path or on the PATH.
pub fn check_program_exists(program: &Path) -> Result<()> {
    if program.components().count() > 1 {
        ensure!(program.is_file(), "cannot find the program {}", program.display());
    } else {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let is_on_path = std::env::split_paths(&path).any(|dir| dir.join(program).is_file());
        ensure!(is_on_path, "cannot find the program {} on the PATH", program.display());
    }
    Ok(())
}
