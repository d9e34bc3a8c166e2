//! Builds the `LD_PRELOAD` libraries of `tests/interposers`.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Compiles `tests/interposers/NAME.c` into a directory. Returns the path of the library.
pub fn compile(name: &str, dir: &Path) -> PathBuf {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../interposers/{name}.c"));
    let library = dir.join(format!("{name}.so"));
    let output = Command::new("cc").args(["-shared", "-fPIC", "-O1", "-o"]).arg(&library).arg(source).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    library
}
