//! Finds the comparison files and workloads that are installed with loadgen, by their paths in the source tree.

use std::path::{Path, PathBuf};

/// The files' root, relative to the parent of loadgen's directory: in the Debian package, and in the release archive.
const ROOTS: [&str; 2] = ["share/ringkeeper", "."];
const DIRECTORIES: [&str; 2] = ["bench-results", "loadgen/workloads"];

/// Returns the installed file with this path, unless the working directory has one. So the manual's commands work
/// anywhere, and so does a comparison that names a workload.
pub fn find(path: &Path) -> PathBuf {
    let is_shipped = DIRECTORIES.iter().any(|directory| path.starts_with(directory));
    let program = std::env::current_exe().ok().filter(|_| is_shipped && !path.exists());
    let prefix = program.as_deref().and_then(|program| program.ancestors().nth(2));
    let mut candidates = prefix.into_iter().flat_map(|prefix| ROOTS.map(|root| prefix.join(root).join(path)));
    candidates.find(|candidate| candidate.is_file()).unwrap_or_else(|| path.to_owned())
}
