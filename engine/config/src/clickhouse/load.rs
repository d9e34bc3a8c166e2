//! Finds the files of a Keeper configuration and merges them into one document, in ClickHouse's order.

use super::budget::Budget;
use super::element::{Element, Unresolved, printable};
use super::machine::Machine;
use super::substitute::Substituter;
use super::{ClickHouseConfigError, xml, yaml};
use crate::user_file;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// File with the targets of `incl`, unless `include_from` names another.
const DEFAULT_INCLUDES: &str = "/etc/metrika.xml";

/// Returns the document that Keeper would read. Each given file is followed by those in its override directories.
pub(super) fn read_and_merge(
    machine: &dyn Machine,
    files: &[(String, Vec<u8>)],
) -> Result<Element, ClickHouseConfigError> {
    let Some((main, _)) = files.first() else { return Ok(Element::default()) };
    let mut budget = Budget::new();
    let mut document = None;
    // A file that is also given explicitly is merged once, at its place among the given files.
    let mut seen: BTreeSet<PathBuf> = files.iter().map(|(file, _)| machine.canonical(Path::new(file))).collect();
    for (file, bytes) in files {
        merge_file(&mut document, Path::new(file), bytes, &mut budget)?;
        for path in override_files(machine, Path::new(file))? {
            if seen.insert(machine.canonical(&path)) {
                let bytes = machine.read(&path).map_err(|error| unreadable(&path, &error))?;
                merge_file(&mut document, &path, &bytes, &mut budget)?;
            }
        }
    }
    let mut document = document.unwrap_or_default();
    let includes = read_includes(machine, Path::new(main), &mut document, &mut budget)?;
    let mut substituter = Substituter { machine, includes: includes.as_ref(), budget: &mut budget };
    substituter.resolve(&mut document, 0).map_err(|reason| unmergeable(Path::new(main), reason))?;
    Ok(document)
}

/// Returns the files in `NAME.d` and `conf.d` next to `NAME.xml`, sorted by their whole path.
fn override_files(machine: &dyn Machine, file: &Path) -> Result<Vec<PathBuf>, ClickHouseConfigError> {
    let mut paths = Vec::new();
    for directory in [file.with_extension("d"), file.with_file_name("conf.d")] {
        paths.extend(machine.files_in(&directory).map_err(|error| unreadable(&directory, &error))?);
    }
    paths.retain(|path| {
        let is_hidden = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        !is_hidden && ["xml", "conf", "yaml", "yml"].contains(&extension(path).as_str())
    });
    paths.sort_by(|one, other| one.as_os_str().cmp(other.as_os_str()));
    Ok(paths)
}

fn merge_file(
    document: &mut Option<Element>,
    path: &Path,
    bytes: &[u8],
    budget: &mut Budget,
) -> Result<(), ClickHouseConfigError> {
    let mut root = parse(path, bytes, budget)?;
    if root.name == "yandex" {
        root.name = "clickhouse".to_owned();
    }
    let Some(document) = document else {
        *document = Some(root);
        return Ok(());
    };
    if root.name != document.name {
        let (found, expected) = (printable(&root.name), printable(&document.name));
        return Err(unmergeable(path, format!("its root element is <{found}> instead of <{expected}>")));
    }
    document.merge(root).map_err(|reason| unmergeable(path, reason))
}

fn parse(path: &Path, bytes: &[u8], budget: &mut Budget) -> Result<Element, ClickHouseConfigError> {
    let file = path.display().to_string();
    let text = user_file::decode(bytes);
    // The YAML parser would take NUL for the end of the file.
    if let Err(error) = user_file::check_no_nul(&text) {
        return Err(ClickHouseConfigError::Text { file, reason: error.with_hint() });
    }
    // XML also comes in `.conf` files and pipes. No YAML configuration begins with `<`.
    if extension(path) == "xml" || text.trim_start().starts_with('<') {
        xml::parse(&text, budget).map_err(|reason| ClickHouseConfigError::Xml { file, reason })
    } else {
        yaml::parse(&text, budget).map_err(|reason| ClickHouseConfigError::Yaml { file, reason })
    }
}

/// Reads the file that `incl` attributes refer to. A missing file matters only if Keeper's settings refer to it.
fn read_includes(
    machine: &dyn Machine,
    main: &Path,
    document: &mut Element,
    budget: &mut Budget,
) -> Result<Option<Element>, ClickHouseConfigError> {
    let mut path = PathBuf::from(DEFAULT_INCLUDES);
    if let Some(element) = document.children.iter_mut().find(|child| child.name == "include_from") {
        Substituter { machine, includes: None, budget }
            .resolve(element, 1)
            .map_err(|reason| unmergeable(main, reason))?;
        path = element.text.trim().into();
        // Keeper's working directory is unknown, so a relative path is also tried next to the main file.
        if !machine.is_file(&path) {
            path = main.with_file_name("").join(path);
        }
        if element.has_content() && !machine.is_file(&path) {
            let reason = "names a file that does not exist or is not accessible";
            element.unresolved = Some(Unresolved { reason, has_fallback: true });
        }
    }
    if !machine.is_file(&path) {
        return Ok(None);
    }
    let bytes = machine.read(&path).map_err(|error| unreadable(&path, &error))?;
    parse(&path, &bytes, budget).map(Some)
}

fn extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

fn unreadable(path: &Path, error: &std::io::Error) -> ClickHouseConfigError {
    ClickHouseConfigError::Unreadable { file: path.display().to_string(), reason: error.to_string() }
}

fn unmergeable(path: &Path, reason: String) -> ClickHouseConfigError {
    ClickHouseConfigError::Merge { file: path.display().to_string(), reason }
}
