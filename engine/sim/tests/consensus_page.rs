//! The consensus page and the code that it describes.

use std::fs;
use std::path::{Path, PathBuf};

fn core_source() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../core/src")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a source directory").map(|entry| entry.expect("an entry").path());
    entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

#[test]
fn each_safety_rule_names_a_function_and_a_test() {
    let zab = core_source().join("zab");
    let page = read(&core_source().join("../../../docs/internals/consensus.md"));
    let section = page.split("\n## ").find(|section| section.starts_with("Safety rules")).expect("the section");
    let all_source: String = files_below(&zab).iter().map(|path| read(path)).collect();
    let rules: Vec<&str> = section.split("\n- **").skip(1).collect();
    assert!(rules.len() > 10, "only {} rules were found", rules.len());
    for rule in rules {
        let quoted = |label: &str| -> Vec<&str> {
            let line = rule.lines().find_map(|line| line.strip_prefix(label)).unwrap_or_default();
            line.split('`').skip(1).step_by(2).collect()
        };
        let (code, test) = (quoted("  - Code: "), quoted("  - Test: "));
        let ([function, file], [test]) = (&code[..], &test[..]) else { panic!("no function or no test: {rule}") };
        assert!(read(&zab.join(file)).contains(&format!("fn {function}(")), "{file} has no function {function}");
        assert!(all_source.contains(&format!("#[test]\nfn {test}(")), "there is no test {test}");
    }
}

#[test]
fn bugs_are_injected_only_by_statements_of_their_own() {
    for path in files_below(&core_source()) {
        if path.extension().is_none_or(|extension| extension != "rs") || path.ends_with("defect.rs") {
            continue;
        }
        for line in read(&path).lines().map(str::trim_start).filter(|line| !line.starts_with("//")) {
            let is_hidden = line.contains("is_injected(") || line.find("inject_bug!").is_some_and(|at| at > 0);
            assert!(!is_hidden, "{}: {line}", path.display());
        }
    }
}
