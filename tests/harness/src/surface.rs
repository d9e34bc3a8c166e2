//! List of the released names on which users' scripts, configurations and dashboards may rely. Names can be added, and
//! none may disappear.

use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Returns every command of a program with its flags, and its exit statuses, according to its help.
pub fn command_line(program: &Path) -> BTreeSet<String> {
    let name = program.file_name().unwrap().to_str().unwrap().to_owned();
    let mut all = BTreeSet::new();
    let mut commands = vec![Vec::new()];
    while let Some(words) = commands.pop() {
        // `--help` may show only the common flags.
        let help = Command::new(program).arg("help").args(&words).output().unwrap();
        assert!(help.status.success(), "{name} help {words:?}");
        let help = String::from_utf8(help.stdout).unwrap();
        let command = [vec![name.clone()], words.clone()].concat().join(" ");
        all.extend(flags(&help).map(|flag| format!("{command} {flag}")));
        all.extend(section(&help, "Exit status:").map(|status| format!("{name} exit status {status}")));
        for word in section(&help, "Commands:").filter(|word| *word != "help") {
            all.insert(format!("{command} {word}"));
            commands.push([words.clone(), vec![word.to_owned()]].concat());
        }
    }
    all
}

/// Returns the flags at the beginning of the lines of options: `-s`, `--servers`.
fn flags(help: &str) -> impl Iterator<Item = &str> {
    // A wrapped description is indented further, and can begin with a dash too: `-127 (throttled)`.
    let entries = help.lines().filter(|line| line.len() - line.trim_start().len() <= 6);
    let options = entries.map(str::trim_start).filter(|line| line.starts_with('-'));
    options.flat_map(|line| {
        line.split("  ")
            .next()
            .unwrap_or_default()
            .split([' ', ',', '=', '['])
            .filter(|word| word.starts_with('-') && word.len() > 1)
    })
}

/// Returns the first words of the entries below a heading.
fn section<'a>(help: &'a str, heading: &'a str) -> impl Iterator<Item = &'a str> {
    let lines = help.lines().skip_while(move |line| *line != heading).skip(1).take_while(|line| !line.is_empty());
    // Entries have a small indentation, their further lines a large one.
    lines.filter(|line| line.len() - line.trim_start().len() <= 4).filter_map(|line| line.split_whitespace().next())
}

/// Checks that every name in `file` is still there. With `WRITE_SURFACE=1` new ones are added to it.
pub fn must_contain(now: &BTreeSet<String>, file: &Path) {
    let released: BTreeSet<String> =
        std::fs::read_to_string(file).unwrap_or_default().lines().map(str::to_owned).collect();
    let gone: Vec<&String> = released.difference(now).collect();
    assert!(gone.is_empty(), "no longer there, though released: {gone:#?}");
    let new: Vec<&String> = now.difference(&released).collect();
    if std::env::var_os("WRITE_SURFACE").is_some() {
        let all: Vec<&str> = now.iter().map(String::as_str).collect();
        std::fs::write(file, all.join("\n") + "\n").unwrap();
    } else {
        assert!(new.is_empty(), "add these to {} with WRITE_SURFACE=1: {new:#?}", file.display());
    }
}

/// Collects the names of a document's fields, without ids, paths and addresses. Of a list only the first item counts.
pub fn fields(at: &str, value: &Value, all: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields.iter().filter(|(name, _)| is_name(name)) {
                let path = format!("{at}.{name}");
                self::fields(&path, value, all);
                all.insert(path);
            }
        }
        Value::Array(items) => items.iter().take(1).for_each(|item| fields(at, item, all)),
        _ => {}
    }
}

fn is_name(field: &str) -> bool {
    field.starts_with(|c: char| c.is_ascii_alphabetic()) && !field.contains(['/', ':', ' '])
}
