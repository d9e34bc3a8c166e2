//! Formats the output of commands as text, as `zkCli.sh` prints it.

use crate::acl::format_permissions;
use crate::command::DataFormat;
use crate::output::Output;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use ringkeeper_client::{Acl, Child, Event, Stat};
use ringkeeper_protocol::text::{escape_controls, escape_controls_in_lines};
use std::fmt::Write as _;

/// Width of the middle column of a hex dump: three characters for each of 16 bytes, and a final space.
const HEX_COLUMN_WIDTH: usize = 49;

/// The properties of the environment that affect the text.
#[derive(Clone, Debug)]
pub struct Style {
    /// Time zone in which timestamps are printed.
    pub zone: TimeZone,
    /// True if a terminal shows the text. `get` then replaces invalid UTF-8, and escapes control characters other than
    /// newline and tab.
    pub terminal: bool,
}

/// Formats an output as newline-terminated lines. The result need not be UTF-8, because znode data is passed through.
pub fn render(output: &Output, style: &Style) -> Vec<u8> {
    let stat_of = |stat: &Option<Stat>| stat.as_ref().map_or_else(String::new, |stat| format_stat(stat, style));
    let text = match output {
        Output::Data { data, format, stat, .. } => {
            let data = format_data(data.as_deref().unwrap_or(b"null"), *format, style);
            return [data, format!("\n{}", stat_of(stat)).into_bytes()].concat();
        }
        Output::Created { path } => format!("Created {path}\n"),
        Output::Children { names, stat, .. } => format!("[{}]\n{}", escape_controls(&names.join(", ")), stat_of(stat)),
        Output::Listing { children, .. } => format_listing(children, style),
        Output::Node { path } => format!("{}\n", escape_controls(path)),
        Output::Stat { stat, .. } => format_stat(stat, style),
        Output::Acl { acl, stat, .. } => {
            // zkCli.sh also breaks each entry into two lines.
            let line = |entry: &Acl| {
                let identity = format!("'{},'{}", entry.scheme, escape_jute_csv(&entry.id));
                format!("{}\n: {}\n", escape_controls(&identity), format_permissions(entry.perms))
            };
            acl.iter().map(line).chain([stat_of(stat)]).collect()
        }
        Output::Count { count, .. } => format!("{count}\n"),
        Output::Ephemerals { paths } => format!("[{}]\n", escape_controls(&paths.join(", "))),
        Output::Quota { path, limits, used } => {
            format!("Output quota for {path} {limits}\nOutput stat for {path} {used}\n")
        }
        Output::NoQuota { path } => format!("Quota does not exist for {path}\n"),
        Output::QuotaExceeded { resource, used } => {
            let used = used.usage(*resource);
            format!("[Warning]: the {resource} quota you create is less than the existing {resource}:{used}\n")
        }
        Output::Identities { identities } => {
            let lines: String =
                identities.iter().map(|(scheme, user)| format!("{scheme}: {}\n", escape_controls(user))).collect();
            format!("Auth scheme: User\n{lines}")
        }
        Output::Synced { .. } => "Sync is OK\n".to_owned(),
        Output::Config { text, stat, committed } => {
            let title = if *committed { "Committed new configuration:\n" } else { "" };
            format!("{title}{text}\n{}", stat_of(stat))
        }
        Output::Connect { version, servers } => format!("{version} {servers}\n"),
        Output::Deleted { .. } => String::new(),
        Output::Notice(message) | Output::Text(message) => format!("{message}\n"),
    };
    escape_controls_in_lines(&text).into_owned().into_bytes()
}

pub fn render_event(event: &Event) -> String {
    format!("\nWATCHER::\n\n{}\n", escape_controls(&event.to_string()))
}

/// Returns a table of children. Names come last, since they may have any length.
fn format_listing(children: &[Child], style: &Style) -> String {
    let mut text =
        format!("{:>7} {:>8} {:>8}  {:28}  {:18}  name\n", "version", "bytes", "children", "modified", "owner");
    for Child { name, stat, .. } in children {
        let owner = if stat.ephemeral_owner == 0 { "-".to_owned() } else { format!("{:#x}", stat.ephemeral_owner) };
        let (version, bytes, child_count) = (stat.version, stat.data_length, stat.num_children);
        let name = escape_controls(name);
        let time = format_date(stat.mtime, &style.zone);
        let _ = writeln!(text, "{version:>7} {bytes:>8} {child_count:>8}  {time:28}  {owner:18}  {name}");
    }
    text
}

fn format_stat(stat: &Stat, style: &Style) -> String {
    let lines = [
        format!("cZxid = {:#x}\n", stat.czxid),
        format!("ctime = {}\n", format_date(stat.ctime, &style.zone)),
        format!("mZxid = {:#x}\n", stat.mzxid),
        format!("mtime = {}\n", format_date(stat.mtime, &style.zone)),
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
fn format_date(millis: i64, zone: &TimeZone) -> String {
    match Timestamp::from_millisecond(millis) {
        Ok(time) => time.to_zoned_datetime(zone.clone()).strftime("%a %b %d %H:%M:%S %Z %Y").to_string(),
        // A server may send any number.
        Err(_) => format!("{millis} ms"),
    }
}

fn format_data(data: &[u8], format: DataFormat, style: &Style) -> Vec<u8> {
    match format {
        DataFormat::Base64 => STANDARD.encode(data).into_bytes(),
        DataFormat::Hex => hex_dump(data).into_bytes(),
        DataFormat::Plain if style.terminal => {
            escape_controls_in_lines(&String::from_utf8_lossy(data)).into_owned().into_bytes()
        }
        DataFormat::Plain => data.to_vec(),
    }
}

/// Returns a table of 16 bytes a row, with offsets and the printable characters, as `get -x` of zkCli.sh draws it.
fn hex_dump(data: &[u8]) -> String {
    if data.is_empty() {
        return String::new();
    }
    let rule = format!("+--------+{}+----------------+", "-".repeat(HEX_COLUMN_WIDTH));
    let columns: String = (0..16).map(|column| format!("  {column:x}")).collect();
    let mut text = format!("{:9}+{}+\n{:9}|{columns} |\n{rule}", "", "-".repeat(HEX_COLUMN_WIDTH), "");
    for (row, bytes) in data.chunks(16).enumerate() {
        let hex: String = bytes.iter().map(|byte| format!(" {byte:02x}")).collect();
        let printable = |byte: &u8| if (0x20..0x7f).contains(byte) { char::from(*byte) } else { '.' };
        let characters: String = bytes.iter().map(printable).collect();
        let _ = write!(text, "\n|{:08x}|{hex:48} |{characters:16}|", row * 16);
    }
    format!("{text}\n{rule}")
}

/// Escapes a text as ZooKeeper does in its records, in which a comma would end the field.
///
/// Source: `ToStringOutputArchive`
fn escape_jute_csv(text: &str) -> String {
    let is_special = |c: char| matches!(c, '\0' | '\n' | '\r' | '%' | ',' | '}');
    text.chars().map(|c| if is_special(c) { format!("%{:02X}", c as u32) } else { c.to_string() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Limit;
    use crate::quota_format::{Quota, Resource};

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
        limits.set(Limit::Count, 5);
        let used = Quota::new(6, 16);
        let data = |format| Output::Data { path: path(), data: Some(b"x y".to_vec()), format, stat: None };
        let cases = [
            ("create", Output::Created { path: path() }),
            ("ls", Output::Children { path: path(), names: names(), stat: None }),
            ("ls of nothing", Output::Children { path: path(), names: Vec::new(), stat: None }),
            ("get", data(DataFormat::Plain)),
            ("get -b", data(DataFormat::Base64)),
            ("get -x", data(DataFormat::Hex)),
            ("get of null", Output::Data { path: path(), data: None, format: DataFormat::Plain, stat: None }),
            (
                "get -s",
                Output::Data {
                    path: path(),
                    data: Some(b"x y".to_vec()),
                    format: DataFormat::Plain,
                    stat: Some(stat()),
                },
            ),
            ("getAcl", Output::Acl { path: path(), acl, stat: None }),
            ("getEphemerals", Output::Ephemerals { paths: vec!["/a/eph".into(), "/a/e-0000000002".into()] }),
            ("getAllChildrenNumber", Output::Count { path: path(), count: 4 }),
            ("listquota", Output::Quota { path: path(), limits, used: used.clone() }),
            ("setquota below use", Output::QuotaExceeded { resource: Resource::Count, used }),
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
            format: DataFormat::Plain,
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
        assert_eq!(format_date(i64::MAX, &TimeZone::UTC), format!("{} ms", i64::MAX));
        assert_eq!(format_date(0, &TimeZone::UTC), "Thu Jan 01 00:00:00 UTC 1970");
    }
}
