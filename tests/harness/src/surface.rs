//! List of the names that the help and the reference pages show, so that none is added or removed by accident.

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

/// Checks that `file` lists exactly these names. With `WRITE_SURFACE=1`, it is rewritten first.
pub fn must_contain(now: &BTreeSet<String>, file: &Path) {
    if std::env::var_os("WRITE_SURFACE").is_some() {
        let all: Vec<&str> = now.iter().map(String::as_str).collect();
        std::fs::write(file, all.join("\n") + "\n").unwrap();
    }
    let recorded: BTreeSet<String> = std::fs::read_to_string(file).unwrap().lines().map(str::to_owned).collect();
    let gone: Vec<&String> = recorded.difference(now).collect();
    let new: Vec<&String> = now.difference(&recorded).collect();
    assert!(
        gone.is_empty() && new.is_empty(),
        "update {} with WRITE_SURFACE=1; a released name that is removed needs an upgrade step in the changelog\n\
         removed: {gone:#?}\nadded: {new:#?}",
        file.display()
    );
}
