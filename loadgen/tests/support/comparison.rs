//! The files of one `loadgen compare`.

use super::{Ran, loadgen};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;

/// Directory of a comparison: its definition, its results, and its servers' data.
pub struct Comparison(tempfile::TempDir);

impl Comparison {
    pub fn new() -> Comparison {
        Comparison(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn arguments(&self, definition: &str) -> String {
        fs::write(self.path("compare.toml"), definition).unwrap();
        let [toml, out, data] = ["compare.toml", "out", "data"].map(|name| self.path(name));
        format!("compare {} -o {} --dir {}", toml.display(), out.display(), data.display())
    }

    pub fn compare(&self, definition: &str) -> Ran {
        loadgen(&self.arguments(definition))
    }

    pub fn document(&self) -> Value {
        serde_json::from_str(&fs::read_to_string(self.path("out/compare.json")).unwrap()).unwrap()
    }

    pub fn page(&self) -> String {
        fs::read_to_string(self.path("out/compare.md")).unwrap()
    }

    /// Asserts that no server is running, and no data is left.
    pub fn assert_clean(&self) {
        assert_eq!(fs::read_dir(self.path("data")).unwrap().count(), 0);
        let mark = self.path("data").display().to_string();
        for entry in fs::read_dir("/proc").unwrap().flatten() {
            let line =
                String::from_utf8_lossy(&fs::read(entry.path().join("cmdline")).unwrap_or_default()).into_owned();
            assert!(!line.contains(&mark), "{line} runs still");
        }
    }
}
