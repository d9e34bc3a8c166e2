//! Reads a single ZooKeeper snapshot file, without its transaction logs.

use ringkeeper_core::tree::Tree;
use ringkeeper_zookeeper as files;
use ringkeeper_zookeeper::Finding;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub(super) fn read_zookeeper_snapshot(path: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<(Tree, Vec<Finding>)> {
    let files::Loaded { tree, mut report } = files::load(&SingleFile(path), None, progress)?;
    let (tree, repairs) = files::into_tree(tree)?;
    // A snapshot that needs its log is normal, and its digest cannot be compared without that log.
    let is_fuzzy = report.fuzzy_through.take().is_some();
    let mut findings = if is_fuzzy { Vec::new() } else { report.findings() };
    findings.extend(repairs.findings());
    if is_fuzzy || repairs != files::Repairs::default() {
        findings.push(Finding::warning(
            "ZooKeeper writes a snapshot while it applies transactions, so the log may have what this file lacks: pass \
             its zoo.cfg to read both"
                .to_owned(),
        ));
    }
    Ok((tree, findings))
}

/// A single file as if it were alone in its directory.
struct SingleFile<'a>(&'a Path);

impl files::Files for SingleFile<'_> {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.0.file_name().map(|name| name.to_string_lossy().into_owned()).into_iter().collect())
    }

    fn open(&self, _: &str) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(File::open(self.0)?))
    }
}
