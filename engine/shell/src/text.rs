//! Output as text, in the words of `zkCli.sh`.

use crate::failure::{Failure, status};
use crate::quotas::Quota;
use crate::table::{DataFormat, Limit};
use crate::{json, text};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use ringkeeper_client::{Acl, Child, Event, Stat};
use std::fmt::Write as _;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use thiserror::Error;

#[derive(Clone, Debug)]
pub struct Style {
    pub zone: TimeZone,
    /// True if a terminal shows the text: control characters in data are escaped then.
    pub terminal: bool,
}

/// Returns the text of an output, each line with its end. The text need not be UTF-8: data is passed on unchanged.
pub fn render(output: &Output, style: &Style) -> Vec<u8> {
    let stat_of = |stat: &Option<Stat>| stat.as_ref().map_or_else(String::new, |stat| stat_lines(stat, style));
    let text = match output {
        Output::Data { data, form, stat, .. } => {
            let data = data_as(data.as_deref().unwrap_or(b"null"), *form, style);
            return [data, format!("\n{}", stat_of(stat)).into_bytes()].concat();
        }
        Output::Created { path } => format!("Created {path}\n"),
        Output::Children { names, stat, .. } => format!("[{}]\n{}", names.join(", "), stat_of(stat)),
        Output::Listing { children, .. } => listing(children, style),
        Output::Node { path } => format!("{path}\n"),
        Output::Stat { stat, .. } => stat_lines(stat, style),
        Output::Acl { acl, stat, .. } => {
            // The end of line in the middle is zkCli.sh's.
            let line =
                |entry: &Acl| format!("'{},'{}\n: {}\n", entry.scheme, jute_csv(&entry.id), letters(entry.perms));
            acl.iter().map(line).chain([stat_of(stat)]).collect()
        }
        Output::Count { count, .. } => format!("{count}\n"),
        Output::Ephemerals { paths } => format!("[{}]\n", paths.join(", ")),
        Output::Quota { path, limits, used } => {
            format!("Output quota for {path} {limits}\nOutput stat for {path} {used}\n")
        }
        Output::NoQuota { path } => format!("Quota does not exist for {path}\n"),
        Output::QuotaExceeded { what, used } => {
            let used = used.get(if *what == "count" { Limit::Count } else { Limit::Bytes });
            format!("[Warning]: the {what} quota you create is less than the existing {what}:{used}\n")
        }
        Output::Identities { identities } => {
            let lines: String = identities.iter().map(|(scheme, user)| format!("{scheme}: {user}\n")).collect();
            format!("Auth scheme: User\n{lines}")
        }
        Output::Synced { .. } => "Sync is OK\n".to_owned(),
        Output::Config { text, stat, committed } => {
            let title = if *committed { "Committed new configuration:\n" } else { "" };
            format!("{title}{text}\n{}", stat_of(stat))
        }
        Output::Connect { version, servers } => format!("{version} {servers}\n"),
        Output::Deleted { .. } => String::new(),
        Output::Notice(words) | Output::Text(words) => format!("{words}\n"),
    };
    text.into_bytes()
}

pub fn render_event(event: &Event) -> String {
    format!("\nWATCHER::\n\n{event}\n")
}

/// Returns a table of children. Names come last, since they may have any length.
fn listing(children: &[Child], style: &Style) -> String {
    let mut text =
        format!("{:>7} {:>8} {:>8}  {:28}  {:18}  name\n", "version", "bytes", "children", "modified", "owner");
    for Child { name, stat, .. } in children {
        let owner = if stat.ephemeral_owner == 0 { "-".to_owned() } else { format!("{:#x}", stat.ephemeral_owner) };
        let (version, bytes, below) = (stat.version, stat.data_length, stat.num_children);
        let time = date(stat.mtime, &style.zone);
        let _ = writeln!(text, "{version:>7} {bytes:>8} {below:>8}  {time:28}  {owner:18}  {name}");
    }
    text
}

fn stat_lines(stat: &Stat, style: &Style) -> String {
    let lines = [
        format!("cZxid = {:#x}\n", stat.czxid),
        format!("ctime = {}\n", date(stat.ctime, &style.zone)),
        format!("mZxid = {:#x}\n", stat.mzxid),
        format!("mtime = {}\n", date(stat.mtime, &style.zone)),
        format!("pZxid = {:#x}\n", stat.pzxid),
        format!("cversion = {}\n", stat.cversion),
        format!("dataVersion = {}\n", stat.version),
        format!("aclVersion = {}\n", stat.aversion),
        format!("ephemeralOwner = {:#x}\n", stat.ephemeral_owner),
        format!("dataLength = {}\n", stat.data_length),
        format!("numChildren = {}\n", stat.num_children),
    ];
    lines.concat()
}

/// Formats a time as Java does: `Thu Nov 26 12:50:18 UTC 2026`.
fn date(millis: i64, zone: &TimeZone) -> String {
    match Timestamp::from_millisecond(millis) {
        Ok(time) => time.to_zoned_datetime(zone.clone()).strftime("%a %b %d %H:%M:%S %Z %Y").to_string(),
        // A server may send any number.
        Err(_) => format!("{millis} ms"),
    }
}

fn data_as(data: &[u8], form: DataFormat, style: &Style) -> Vec<u8> {
    match form {
        DataFormat::Base64 => STANDARD.encode(data).into_bytes(),
        DataFormat::Hex => hex_dump(data).into_bytes(),
        DataFormat::Plain if style.terminal => escape_control_characters(&String::from_utf8_lossy(data)).into_bytes(),
        DataFormat::Plain => data.to_vec(),
    }
}

/// Escapes the characters that would control a terminal.
fn escape_control_characters(text: &str) -> String {
    let keep = |c: char| !c.is_control() || matches!(c, '\n' | '\t');
    text.chars().map(|c| if keep(c) { c.to_string() } else { c.escape_unicode().to_string() }).collect()
}

/// Returns a table of 16 bytes a row, with offsets and the printable characters, as `get -x` of zkCli.sh draws it.
fn hex_dump(data: &[u8]) -> String {
    if data.is_empty() {
        return String::new();
    }
    let rule = format!("+--------+{}+----------------+", "-".repeat(49));
    let columns: String = (0..16).map(|column| format!("  {column:x}")).collect();
    let mut text = format!("{:9}+{}+\n{:9}|{columns} |\n{rule}", "", "-".repeat(49), "");
    for (row, bytes) in data.chunks(16).enumerate() {
        let hex: String = bytes.iter().map(|byte| format!(" {byte:02x}")).collect();
        let seen = |byte: &u8| if (0x20..0x7f).contains(byte) { char::from(*byte) } else { '.' };
        let characters: String = bytes.iter().map(seen).collect();
        let _ = write!(text, "\n|{:08x}|{hex:48} |{characters:16}|", row * 16);
    }
    format!("{text}\n{rule}")
}

/// Escapes a text as ZooKeeper does in its records, in which a comma would end the field.
///
/// Source: `ToStringOutputArchive`
fn jute_csv(text: &str) -> String {
    let is_special = |c: char| matches!(c, '\0' | '\n' | '\r' | '%' | ',' | '}');
    text.chars().map(|c| if is_special(c) { format!("%{:02X}", c as u32) } else { c.to_string() }).collect()
}

// Output of commands, before it is formatted.

/// One result of a command. Most commands have one; `ls -R` has one for each node as it is found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    Created { path: String },
    Children { path: String, names: Vec<String>, stat: Option<Stat> },
    // Children with their stats and data.
    Listing { path: String, children: Vec<Child> },
    Node { path: String },
    Data { path: String, data: Option<Vec<u8>>, form: DataFormat, stat: Option<Stat> },
    // Stat of a node, when it was asked for.
    Stat { path: String, stat: Stat },
    Acl { path: String, acl: Vec<Acl>, stat: Option<Stat> },
    Count { path: String, count: i32 },
    Ephemerals { paths: Vec<String> },
    // Quota of a node, and what it has in use.
    Quota { path: String, limits: Quota, used: Quota },
    NoQuota { path: String },
    // The new quota is below what is in use.
    QuotaExceeded { what: &'static str, used: Quota },
    Identities { identities: Vec<(String, String)> },
    Synced { path: String },
    // The ensemble's configuration; `committed` if it was just changed.
    Config { text: String, stat: Option<Stat>, committed: bool },
    // The configuration as its version and a connect string.
    Connect { version: String, servers: String },
    // A subtree of `nodes` nodes was deleted. (zkCli.sh prints nothing.)
    Deleted { path: String, nodes: usize },
    // A message on the way, which is no result.
    Notice(String),
    // Text that does not depend on the server: help, history, version.
    Text(String),
}

// Output of a shell: results go to standard output, errors and notices to standard error; with `--json` all go to standard
// output.

/// Prints a text above the line that is being edited.
pub(crate) type AbovePrompt = Box<dyn FnMut(String) + Send>;

/// Format of a shell's output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// zkCli.sh's words, with remedies; for scripts only the results.
    Text,
    /// One JSON object a line.
    Json,
    /// Line for line the output that zkCli.sh has for scripts, on the same channels: with its greeting, events of the session,
    /// and prompts.
    ZkCli,
}

/// The output of a shell; shared with the session's thread, which prints events.
pub(crate) struct Screen {
    format: Format,
    style: Style,
    above: Mutex<Option<AbovePrompt>>,
    closed: AtomicBool,
}

impl Screen {
    pub(crate) fn new(format: Format) -> Screen {
        let style = Style { zone: TimeZone::system(), terminal: io::stdout().is_terminal() };
        Screen { format, style, above: Mutex::new(None), closed: AtomicBool::new(false) }
    }

    /// Prints later events with `above`, since a line is being edited at the terminal.
    pub(crate) fn print_above(&self, above: AbovePrompt) {
        *self.above.lock().unwrap_or_else(PoisonError::into_inner) = Some(above);
    }

    /// Returns true if the output has no reader any more, as after `| head`.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    pub(crate) fn result(&self, output: &Output) -> Result<(), Failure> {
        match (self.format, output) {
            // Programs have no use for notices.
            (Format::Json, Output::Notice(_)) => {}
            (_, Output::Notice(words)) => self.notice(words),
            (Format::ZkCli, Output::Created { path }) => self.notice(&format!("Created {path}")),
            (Format::Json, _) => self.print(format!("{}\n", json::render(output)).as_bytes())?,
            _ => self.print(&text::render(output, &self.style))?,
        }
        Ok(())
    }

    /// Prints bytes to standard output.
    pub(crate) fn print(&self, bytes: &[u8]) -> Result<(), Failure> {
        self.write(bytes)
            .map_err(|error| Failure::new(status::FAILED, format!("cannot write the output: {error}"), None))
    }

    pub(crate) fn failure(&self, failure: &Failure) {
        if self.format == Format::Json {
            // If this fails, too, the failure cannot be reported.
            let _ = self.write(format!("{}\n", json::render_failure(failure)).as_bytes());
            return;
        }
        let hint = failure.hint.as_ref().filter(|_| self.format == Format::Text);
        let hint = hint.map_or_else(String::new, |hint| format!("\n  hint: {hint}"));
        let _ = writeln!(io::stderr(), "{}{hint}", failure.message);
    }

    pub(crate) fn notice(&self, words: &str) {
        let _ = writeln!(io::stderr(), "{words}");
    }

    pub(crate) fn event(&self, event: &Event) {
        let text = match self.format {
            Format::Text => text::render_event(event),
            Format::Json => format!("{}\n", json::render_event(event)),
            Format::ZkCli => format!("{} zxid: {}\n", text::render_event(event).trim_end(), event.zxid),
        };
        let mut above = self.above.lock().unwrap_or_else(PoisonError::into_inner);
        match above.as_mut() {
            Some(print) => print(text),
            None => drop(self.write(text.as_bytes())),
        }
    }

    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let mut out = io::stdout().lock();
        out.write_all(bytes).and_then(|()| out.flush()).inspect_err(|error| {
            if error.kind() == ErrorKind::BrokenPipe {
                self.closed.store(true, Ordering::Relaxed);
            }
        })
    }
}

// ACLs as text: `scheme:id:perms`, separated by commas.

/// Letters and bits of the permissions, in the order in which they are printed.
const PERMS: [(char, i32); 5] = [('c', 4), ('d', 8), ('r', 1), ('w', 2), ('a', 16)];

/// Reason why a text is not an ACL. `zkCli.sh` ignores the parts that it does not understand; an ACL with a part missing protects
/// nothing, so this shell refuses it.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum AclError {
    #[error("{0} does not have the form scheme:id:perm")]
    Syntax(String),
    #[error("Unknown perm type: {0}")]
    Perm(char),
}

/// Parses an ACL. The id may contain colons, as that of the scheme digest does.
pub fn parse(text: &str) -> Result<Vec<Acl>, AclError> {
    text.split(',').map(entry).collect()
}

fn entry(text: &str) -> Result<Acl, AclError> {
    let bad = || AclError::Syntax(text.to_owned());
    let (scheme, rest) = text.split_once(':').ok_or_else(bad)?;
    let (id, perms) = rest.rsplit_once(':').ok_or_else(bad)?;
    let bit =
        |letter| PERMS.iter().find(|(known, _)| *known == letter).map(|(_, bit)| *bit).ok_or(AclError::Perm(letter));
    let perms = perms.chars().map(bit).try_fold(0, |all, bit| bit.map(|bit| all | bit))?;
    Ok(Acl { perms, scheme: scheme.to_owned(), id: id.to_owned() })
}

/// Returns the permission bits as letters.
pub fn letters(perms: i32) -> String {
    PERMS.iter().filter(|(_, bit)| perms & bit != 0).map(|(letter, _)| letter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quotas::Quota;
    use ringkeeper_client::Acl;

    fn style() -> Style {
        Style { zone: TimeZone::UTC, terminal: false }
    }

    fn text(output: &Output) -> String {
        String::from_utf8(render(output, &style())).unwrap()
    }

    /// Output of `zkCli.sh` 3.8, but for `get -x`, which is of 3.9.
    const FIXTURES: &str = include_str!("fixtures/zkcli.txt");

    fn fixture(name: &str) -> String {
        let start = format!("== {name}\n");
        let (_, rest) = FIXTURES.split_once(&start).unwrap_or_else(|| panic!("no fixture {name}"));
        rest.split_once("== ").map_or(rest, |(text, _)| text).to_owned()
    }

    fn stat() -> Stat {
        Stat {
            czxid: 0x27,
            mzxid: 0x27,
            pzxid: 0x27,
            ctime: 1_795_697_418_000,
            mtime: 1_795_697_418_000,
            data_length: 3,
            ..Stat::default()
        }
    }

    #[test]
    fn output_matches_zkcli() {
        let path = || "/a".to_owned();
        let names = || ["b", "e-0000000002", "eph"].map(str::to_owned).to_vec();
        let acl = vec![Acl { perms: 31, scheme: "world".into(), id: "anyone".into() }];
        let mut limits = Quota::unlimited();
        limits.set(crate::table::Limit::Count, 5);
        let used = Quota::new(6, 16);
        let data = |form| Output::Data { path: path(), data: Some(b"x y".to_vec()), form, stat: None };
        let cases = [
            ("create", Output::Created { path: path() }),
            ("ls", Output::Children { path: path(), names: names(), stat: None }),
            ("ls of nothing", Output::Children { path: path(), names: Vec::new(), stat: None }),
            ("get", data(DataFormat::Plain)),
            ("get -b", data(DataFormat::Base64)),
            ("get -x", data(DataFormat::Hex)),
            ("get of null", Output::Data { path: path(), data: None, form: DataFormat::Plain, stat: None }),
            (
                "get -s",
                Output::Data { path: path(), data: Some(b"x y".to_vec()), form: DataFormat::Plain, stat: Some(stat()) },
            ),
            ("getAcl", Output::Acl { path: path(), acl, stat: None }),
            ("getEphemerals", Output::Ephemerals { paths: vec!["/a/eph".into(), "/a/e-0000000002".into()] }),
            ("getAllChildrenNumber", Output::Count { path: path(), count: 4 }),
            ("listquota", Output::Quota { path: path(), limits, used: used.clone() }),
            ("setquota below use", Output::QuotaExceeded { what: "count", used }),
            ("delquota of none", Output::NoQuota { path: "/nope".into() }),
            ("whoami", Output::Identities { identities: vec![("ip".into(), "127.0.0.1".into())] }),
            ("sync", Output::Synced { path: path() }),
        ];
        for (name, output) in cases {
            assert_eq!(text(&output), fixture(name), "{name}");
        }
    }

    #[test]
    fn data_is_printed_raw_but_escaped_on_a_terminal() {
        let output = Output::Data {
            path: "/a".into(),
            data: Some(b"\xff\x1b[2J".to_vec()),
            form: DataFormat::Plain,
            stat: None,
        };
        assert_eq!(render(&output, &style()), b"\xff\x1b[2J\n");
        let terminal = Style { terminal: true, ..style() };
        assert_eq!(String::from_utf8(render(&output, &terminal)).unwrap(), "\u{fffd}\\u{1b}[2J\n");
    }

    #[test]
    fn rows_of_the_hex_dump_have_one_width() {
        assert_eq!(hex_dump(b""), "");
        for len in [1, 15, 16, 17, 40] {
            let dump = hex_dump(&vec![0x41; len]);
            assert!(dump.lines().skip(2).all(|line| line.len() == 77), "{dump}");
            assert_eq!(dump.lines().count(), 4 + len.div_ceil(16));
        }
    }

    #[test]
    fn out_of_range_time_is_printed_as_milliseconds() {
        assert_eq!(date(i64::MAX, &TimeZone::UTC), format!("{} ms", i64::MAX));
        assert_eq!(date(0, &TimeZone::UTC), "Thu Jan 01 00:00:00 UTC 1970");
    }

    #[test]
    fn acls_are_read() {
        let acl = parse("world:anyone:cdrwa,digest:u:x9=:r,auth::rw").unwrap();
        let entries: Vec<_> = acl.iter().map(|acl| (acl.scheme.as_str(), acl.id.as_str(), acl.perms)).collect();
        assert_eq!(entries, [("world", "anyone", 31), ("digest", "u:x9=", 1), ("auth", "", 3)]);
        assert_eq!(parse("ip:::1:r").unwrap()[0].id, "::1");
        assert_eq!(parse("world:anyone:").unwrap()[0].perms, 0);
    }

    #[test]
    fn invalid_acls_are_rejected() {
        for bad in ["bogus", "world:anyone", "", "world:anyone:r,"] {
            assert!(matches!(parse(bad), Err(AclError::Syntax(_))), "{bad}");
        }
        assert_eq!(parse("world:anyone:rz"), Err(AclError::Perm('z')));
    }

    #[test]
    fn permissions_are_printed_in_zookeepers_order() {
        assert_eq!(letters(31), "cdrwa");
        assert_eq!(letters(3), "rw");
        assert_eq!(letters(0), "");
    }
}
