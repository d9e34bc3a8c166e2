//! The columns of the table of servers: their titles, the formatting of their values, and which of them fit.

use crate::model::{Lag, Row, counter, epoch};
use crate::sample::{MemoryUsage, Sample};
use ringkeeper_base::units::bytes_compact as bytes;

/// Text is aligned left, and numbers right.
#[derive(Clone, Copy)]
enum Align {
    Left,
    Right,
}

#[derive(Clone, Copy)]
pub struct Column {
    pub title: &'static str,
    /// Smallest width in characters.
    pub width: usize,
    align: Align,
    /// True if a server that is not serving has this cell, too.
    is_in_every_row: bool,
    value: fn(&Row) -> Option<String>,
}

const fn column(title: &'static str, width: usize, align: Align, value: fn(&Row) -> Option<String>) -> Column {
    Column { title, width, align, is_in_every_row: false, value }
}

// The columns that also appear in the details of the selected server.
pub const ROLE: Column = column("ROLE", 9, Align::Left, |row| Some(row.state_label().to_owned()));
pub const BEHIND: Column = column("BEHIND", 6, Align::Right, |row| row.behind.map(format_lag));
pub const ZXID: Column = column("ZXID", 12, Align::Right, |row| row.sample.as_ref()?.zxid.map(format_zxid));
pub const NODES: Column = column("NODES", 7, Align::Right, |row| row.sample.as_ref()?.nodes.map(format_count));
pub const WATCHES: Column = column("WATCHES", 7, Align::Right, |row| row.sample.as_ref()?.watches.map(format_count));
pub const DATA: Column = column("DATA", 6, Align::Right, |row| row.sample.as_ref()?.data_bytes.map(bytes));
pub const MEMORY: Column = column("MEMORY", 6, Align::Right, |row| row.sample.as_ref()?.memory_bytes.map(bytes));
pub const SYNC: Column =
    column("SYNC", 12, Align::Left, |row| row.sample.as_ref().map(|sample| sync_state(row, sample)));
pub const UP: Column = column("UP", 6, Align::Right, |row| row.sample.as_ref()?.uptime_ms.map(format_uptime));

/// All columns, the most important ones first.
pub const COLUMNS: [Column; 19] = [
    Column { is_in_every_row: true, ..column("SERVER", 15, Align::Left, |row| Some(row.server.clone())) },
    ROLE,
    BEHIND,
    column("REQ/S", 7, Align::Right, |row| row.request_rate.map(format_rate)),
    column("REPLY/S", 7, Align::Right, |row| row.reply_rate.map(format_rate)),
    column("AVG ms", 6, Align::Right, |row| row.sample.as_ref()?.latency.avg.map(|avg| format!("{avg:.2}"))),
    column("MAX ms", 6, Align::Right, |row| row.sample.as_ref()?.latency.max.map(|max| format!("{max:.0}"))),
    column("CONN", 5, Align::Right, |row| row.sample.as_ref()?.connections.map(format_count)),
    column("OUTST", 5, Align::Right, |row| row.sample.as_ref()?.outstanding.map(format_count)),
    ZXID,
    NODES,
    WATCHES,
    column("EPHEM", 6, Align::Right, |row| row.sample.as_ref()?.ephemerals.map(format_count)),
    DATA,
    MEMORY,
    column("MEM%", 5, Align::Right, |row| row.sample.as_ref()?.memory_usage.map(format_memory_percent)),
    SYNC,
    UP,
    column("CLOCK s", 7, Align::Right, |row| {
        row.sample.as_ref()?.clock_ms.map(|ms| format!("{:+.1}", ms as f64 / 1_000.0))
    }),
];

impl Column {
    /// The value of a row; `-` if it is not known.
    pub fn value(&self, row: &Row) -> String {
        (self.value)(row).unwrap_or_else(|| "-".to_owned())
    }
}

/// Returns the table as text cells: the titles, then one line per row, each cell as wide as its column. Has as many
/// columns as fit into `width`, from the first on, but at least one; all columns if `width` is `None`.
pub fn table(rows: &[Row], width: Option<usize>) -> Vec<Vec<String>> {
    let widths: Vec<usize> = COLUMNS.iter().map(|column| column_width(column, rows)).collect();
    let mut remaining = width.unwrap_or(usize::MAX);
    let fitting = widths.iter().take_while(|width| {
        let fits = **width <= remaining;
        remaining = remaining.saturating_sub(**width + 1);
        fits
    });
    let column_count = fitting.count().max(1);
    let columns = || COLUMNS[..column_count].iter().zip(&widths);
    let titles = columns().map(|(column, width)| aligned(column.title, column.align, *width)).collect();
    let lines = rows
        .iter()
        .map(|row| columns().map(|(column, width)| aligned(&column.value(row), column.align, *width)).collect());
    std::iter::once(titles).chain(lines).collect()
}

/// Returns the width that a column needs. A long reason for not serving does not widen the column of roles: that row
/// has no other cells.
fn column_width(column: &Column, rows: &[Row]) -> usize {
    let rows_with_cell = rows.iter().filter(|row| row.serves || column.is_in_every_row);
    let longest = rows_with_cell.map(|row| column.value(row).chars().count()).max().unwrap_or(0);
    longest.max(column.width)
}

/// Returns a line of the table. A server that does not serve has only its name and the reason.
pub fn line(cells: &[String], row: Option<&Row>) -> String {
    match row {
        Some(row) if !row.serves => format!("{} {}", cells.first().map_or("", String::as_str), row.state_label()),
        _ => cells.join(" ").trim_end().to_owned(),
    }
}

fn aligned(text: &str, align: Align, width: usize) -> String {
    match align {
        Align::Left => format!("{text:width$}"),
        Align::Right => format!("{text:>width$}"),
    }
}

/// Formats a lag in transactions, or in epochs.
fn format_lag(behind: Lag) -> String {
    match behind {
        Lag::Transactions(n) => format_count(n),
        Lag::Epochs(n) => format!("{n} ep."),
    }
}

fn sync_state(row: &Row, sample: &Sample) -> String {
    match (sample.followers, row.behind) {
        // The leader reports only connected learners.
        (Some(followers), _) => format!("{} of {} synced", followers.synced, followers.learners.max(row.others)),
        (None, Some(Lag::Epochs(_))) => "old epoch".to_owned(),
        (None, _) if sample.role.as_deref() == Some("read-only") => "no quorum".to_owned(),
        (None, _) => "serving".to_owned(),
    }
}

/// Formats a zxid as epoch and counter: `5:1a2b`.
fn format_zxid(zxid: u64) -> String {
    format!("{:x}:{:x}", epoch(zxid), counter(zxid))
}

/// Formats a rate, with one decimal below 10.
pub fn format_rate(rate: f64) -> String {
    match rate {
        rate if rate <= 0.0 => "0".to_owned(),
        rate if rate < 10.0 => format!("{rate:.1}"),
        rate => format_count(rate as u64),
    }
}

/// Formats a count. From 100,000 on, it is rounded down and gets the suffix `k`, `M` or `G`.
fn format_count(n: u64) -> String {
    match n {
        0..=99_999 => n.to_string(),
        100_000..=9_999_999 => format!("{}k", n / 1000),
        10_000_000..=9_999_999_999 => format!("{}M", n / 1_000_000),
        _ => format!("{}G", n / 1_000_000_000),
    }
}

/// Returns the used share of the memory limit; `!` marks a server that rejects requests that need more.
fn format_memory_percent(memory_usage: MemoryUsage) -> String {
    let percent = memory_usage.used.saturating_mul(100).checked_div(memory_usage.limit).unwrap_or(0);
    format!("{}{percent}%", if memory_usage.short { "!" } else { "" })
}

fn format_uptime(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0..=119 => format!("{seconds}s"),
        120..=7199 => format!("{}m", seconds / 60),
        7200..=172_799 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::screen::tests::ensemble;

    fn text(width: Option<usize>) -> String {
        let rows = ensemble().rows();
        let lines = table(&rows, width);
        let of_row = |at: usize| at.checked_sub(1).and_then(|at| rows.get(at));
        lines.iter().enumerate().map(|(at, cells)| line(cells, of_row(at)) + "\n").collect()
    }

    #[test]
    fn a_narrow_table_has_the_important_columns() {
        assert_eq!(
            text(Some(80)),
            "SERVER               ROLE      BEHIND   REQ/S REPLY/S AVG ms MAX ms  CONN OUTST\n\
             zk1.example.com:2181 leader         0   40000   40000   0.35     14   120     3\n\
             zk2.example.com:2181 follower       2   20000   20000   0.35     14   120     3\n\
             10.0.0.3:2181        down: Connection refused\n"
        );
        assert!(text(Some(10)).starts_with("SERVER"));
    }

    #[test]
    fn a_wide_table_has_all_columns() {
        let wide = text(None);
        assert!(COLUMNS.iter().all(|column| wide.contains(column.title)), "{wide}");
        assert!(wide.contains("5:12000   1234k     512     48    45M      -  !22% 1 of 2 synced    60m"), "{wide}");
    }

    #[test]
    fn numbers_stay_short() {
        let shown = [0, 99_999, 100_000, 9_999_999, 10_000_000, u64::MAX / 1_000_000_000].map(format_count);
        assert_eq!(shown, ["0", "99999", "100k", "9999k", "10M", "18G"]);
        assert_eq!([0, 9_999, 10_000, 48_000_000, 20 << 30].map(bytes), ["0B", "9999B", "9K", "45M", "20G"]);
        assert_eq!([0.0, 0.25, 9.99, 10.4, 123_456.0].map(format_rate), ["0", "0.2", "10.0", "10", "123k"]);
        assert_eq!([59_000, 7_100_000, 172_000_000, 999_000_000].map(format_uptime), ["59s", "118m", "47h", "11d"]);
    }
}
