//! Tests of the translation, on a machine whose files and variables are in memory.

mod accounting;
mod files;
mod operators;
mod protections;
mod settings;

use super::machine::Machine;
use super::{ClickHouseConfigError, Loss, Translated, translate_on};
use crate::properties;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Default)]
struct Fake {
    files: BTreeMap<PathBuf, Vec<u8>>,
    variables: BTreeMap<&'static str, &'static str>,
}

impl Fake {
    fn with(files: &[(&str, &str)]) -> Fake {
        let files = files.iter().map(|(path, text)| (path.into(), text.as_bytes().to_vec())).collect();
        Fake { files, ..Fake::default() }
    }

    fn translate(&self, given: &[&str], accepted: &[Loss]) -> Result<Translated, ClickHouseConfigError> {
        let given: Vec<_> =
            given.iter().map(|path| ((*path).to_owned(), self.files[Path::new(path)].clone())).collect();
        translate_on(self, &given, accepted)
    }
}

impl Machine for Fake {
    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        self.files.get(file).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn files_in(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(self.files.keys().rev().filter(|path| path.parent() == Some(directory)).cloned().collect())
    }

    fn is_file(&self, path: &Path) -> bool {
        self.files.contains_key(path)
    }

    fn is_directory(&self, path: &Path) -> bool {
        !self.is_file(path) && self.files.keys().any(|file| file.starts_with(path))
    }

    fn canonical(&self, path: &Path) -> PathBuf {
        path.to_owned()
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).map(|value| (*value).to_owned())
    }
}

impl Translated {
    /// Returns a value as the server reads it.
    fn get(&self, key: &str) -> Option<String> {
        let mut entries = properties::parse(&self.text).unwrap();
        entries.retain(|entry| entry.key == key);
        assert!(entries.len() <= 1, "{key} is repeated: {}", self.text);
        entries.pop().map(|entry| entry.value)
    }

    /// Checks settings, given as `key=value` with spaces between them. An empty value means that the key is absent.
    #[track_caller]
    fn assert_has(&self, settings: &str) -> &Translated {
        for (key, value) in settings.split_whitespace().map(|setting| setting.split_once('=').unwrap()) {
            assert_eq!(self.get(key).unwrap_or_default(), value, "{key} in\n{}", self.text);
        }
        self
    }

    fn warns(&self, part: &str) -> bool {
        self.warnings().any(|warning| warning.contains(part))
    }

    #[track_caller]
    fn assert_warns(&self, part: &str) -> &Translated {
        assert!(self.warns(part), "{part} in {:#?}", self.warnings().collect::<Vec<_>>());
        self
    }
}

/// Returns a file with this content below the root and below `keeper_server`.
fn xml(top: &str, keeper_server: &str) -> String {
    format!("<clickhouse>{top}<keeper_server><tcp_port>9181</tcp_port>{keeper_server}</keeper_server></clickhouse>")
}

/// Returns the elements of server 2 of three, with more content in `raft_configuration` and in the last server.
fn raft(first: &str, last: &str) -> String {
    let server = |id, more| format!("<server><id>{id}</id><hostname>k{id}</hostname><port>9444</port>{more}</server>");
    let servers = [server(1, ""), server(2, ""), server(3, last)].concat();
    format!("<server_id>2</server_id><raft_configuration>{first}{servers}</raft_configuration>")
}

fn attempt(text: &str, accepted: &[Loss]) -> Result<Translated, ClickHouseConfigError> {
    Fake::with(&[("/k/keeper.xml", text)]).translate(&["/k/keeper.xml"], accepted)
}

#[track_caller]
fn converted(top: &str, keeper_server: &str) -> Translated {
    attempt(&xml(top, keeper_server), &[]).unwrap()
}

#[track_caller]
fn rejection(top: &str, keeper_server: &str) -> String {
    attempt(&xml(top, keeper_server), &[]).unwrap_err().to_string()
}
