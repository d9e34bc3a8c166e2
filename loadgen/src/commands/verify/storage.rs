//! Stores a history, optionally in a file of JSON lines: one entry per line, the entries of each client in order.

use super::history::{Entry, Op, OpRequest};
use anyhow::{Context, Result};
use ringkeeper_config::user_file;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

/// Size limit of a file that is read: tens of millions of operations.
const MAX_FILE_BYTES: u64 = 16 << 30;

/// Collects entries in memory, and writes them to a file if there is one.
#[derive(Default)]
pub struct History {
    entries: Vec<Entry>,
    file: Option<HistoryFile>,
}

struct HistoryFile {
    path: PathBuf,
    writer: BufWriter<File>,
    /// The first write error, after which nothing more is written.
    error: Option<std::io::Error>,
}

impl History {
    /// Starts an empty history. The file at `path`, if one is given, is created or truncated.
    pub fn create(path: Option<&Path>) -> Result<History> {
        let Some(path) = path else { return Ok(History::default()) };
        let file = File::create(path).with_context(|| format!("cannot write {}", path.display()))?;
        let file = HistoryFile { path: path.to_owned(), writer: BufWriter::new(file), error: None };
        Ok(History { entries: Vec::new(), file: Some(file) })
    }

    /// Returns the requested paths of all creates outside multis, whatever their outcome.
    pub fn attempted_create_paths(&self) -> BTreeSet<String> {
        let create_path = |entry: &Entry| match entry {
            Entry::Op(Op { request: OpRequest::Create { path, .. }, .. }) => Some(path.clone()),
            _ => None,
        };
        self.entries.iter().filter_map(create_path).collect()
    }

    /// Appends an entry. A write error is deferred until [`History::close_file`], so that the load continues.
    pub fn record(&mut self, entry: Entry) {
        if let Some(file) = &mut self.file
            && file.error.is_none()
        {
            let written = serde_json::to_writer(&mut file.writer, &entry).map_err(Into::into);
            file.error = written.and_then(|()| file.writer.write_all(b"\n")).err();
        }
        self.entries.push(entry);
    }

    /// Returns all entries, including those that could not be written to the file.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Flushes and closes the file, if there is one. Returns the first error in writing it.
    pub fn close_file(&mut self) -> Result<()> {
        let Some(HistoryFile { path, mut writer, error }) = self.file.take() else { return Ok(()) };
        let flushed = writer.flush();
        error.map_or(flushed, Err).with_context(|| format!("cannot write the history to {}", path.display()))
    }
}

/// Reads a history from a file.
pub fn read_history(path: &Path) -> Result<Vec<Entry>> {
    let name = path.display();
    let file = user_file::open(path, MAX_FILE_BYTES).with_context(|| format!("cannot read {name}"))?;
    let mut entries = Vec::new();
    for (index, line) in user_file::lines(BufReader::new(file)).enumerate() {
        let line = line.with_context(|| format!("cannot read {name}"))?;
        let number = index + 1;
        let entry = serde_json::from_str(&line)
            .with_context(|| format!("{name}, line {number}: not a history written by `loadgen verify`"))?;
        entries.push(entry);
    }
    anyhow::ensure!(!entries.is_empty(), "{name} contains no history: it is empty");
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_outlast_a_write_error() {
        let mut history = History::create(Some(Path::new("/dev/full"))).unwrap();
        history.record(Entry::Expired { client: 1, session: 2, at: 3 });
        assert_eq!(history.close_file().unwrap_err().to_string(), "cannot write the history to /dev/full");
        assert_eq!(history.entries().len(), 1);
    }
}
