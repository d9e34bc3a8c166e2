//! A single setting, with the source of its value.

use super::key_type::ENV_PREFIX;
use std::fmt;
use std::path::PathBuf;

/// Source of a value. The order in `sources::collect` determines the precedence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The setting was not given.
    Default,
    /// The value follows from other settings, or from a file such as `myid`; the text names the origin.
    Derived(String),
    /// A JVM option in a variable or script that ZooKeeper's start scripts read, with its location:
    /// `java.env:2, -Djute.maxbuffer`.
    Java(String),
    File {
        /// Path as the user wrote it.
        path: PathBuf,
        /// Line number, counted from 1.
        line: u32,
    },
    /// An environment variable, by its name.
    Env(String),
    /// A command-line flag as the user wrote it.
    Flag(String),
}

impl Source {
    /// Returns true for variables with this server's prefix, false for those of ZooKeeper's images.
    pub(crate) fn is_ringkeeper_variable(&self) -> bool {
        matches!(self, Source::Env(name) if name.starts_with(ENV_PREFIX))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Default => f.write_str("default"),
            Source::Derived(from) | Source::Java(from) => f.write_str(from),
            Source::File { path, line } => write!(f, "{}:{line}", path.display()),
            Source::Env(name) => write!(f, "environment {name}"),
            Source::Flag(flag) => write!(f, "flag {flag}"),
        }
    }
}

/// A name and a value, with their source.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    /// The name as given. Once stored in `Settings`, it has no `zookeeper.` prefix.
    pub name: String,
    /// The value as given, trimmed; normalized once stored in `Settings`. It may be a secret, so messages use
    /// `Setting::printable` instead.
    pub value: String,
    pub source: Source,
}

impl fmt::Display for Setting {
    /// Shows the source, too, if the setting was given: `zoo.cfg:3: tickTime=2000`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !matches!(self.source, Source::Default | Source::Derived(_)) {
            write!(f, "{}: ", self.source)?;
        }
        f.write_str(&self.printable())
    }
}
