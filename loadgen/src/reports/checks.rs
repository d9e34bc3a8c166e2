//! The results of `check` in a report: the screen of one, or several in one table.

use super::markup::{Cell, Format};
use super::sections::Source;
use crate::results::check::{INTRODUCTION, LINE_COLUMNS, Line, SERVER_COLUMNS, Screen, ServerRow, Verdict, metrics};
use crate::results::verdict::format_ratio;
use itertools::Itertools;
use serde_json::Value;

/// Smallest ratio that counts as a difference. A check is a single run, so its noise is not known.
const MIN_RATIO: f64 = 1.2;
const CAVEAT: &str = "Each check is a single run, so ratios below 1.2 count as similar. For confidence intervals, use \
                      `loadgen compare`.";

/// Returns the screen of a check, with the conclusion and the advice first.
pub fn single(format: Format, screen: &Screen) -> String {
    let mut text = format.paragraph("answer", &screen.conclusion);
    text += &format.paragraph("lead", &format!("The servers run {}.", screen.software()));
    text += &failures(format, "", screen);
    // The name of a line heads its row.
    let [verdict, name, measured, limit] = LINE_COLUMNS.map(str::to_owned);
    let row = |line: &Line| {
        let verdict = Cell { class: line.verdict.name(), text: line.verdict.name().into() };
        vec![Cell::plain(&line.name), verdict, Cell::plain(&line.measured), Cell::plain(&line.fails_if)]
    };
    text += &format.styled_table("", &[name, verdict, measured, limit], &screen.lines.iter().map(row).collect_vec());
    let servers = screen.servers.iter().map(|row| row.cells().to_vec()).collect_vec();
    text + &format.table(INTRODUCTION, &SERVER_COLUMNS.map(str::to_owned), &servers) + &format.list(&screen.notes)
}

/// Returns which check is better, a table with a column for each and the ratios to the first, and their failures.
/// `checks` has a screen for each source that is a check.
pub fn compared(format: Format, sources: &[Source], checks: &[(String, Screen)]) -> String {
    let sources = sources.iter().filter(|source| source.document.command == "check").collect_vec();
    let columns = names(&sources).into_iter().zip(&sources).zip(checks);
    let columns =
        columns.map(|((name, source), (_, screen))| Column::new(name, screen, &source.document.result)).collect_vec();
    let Some((first, others)) = columns.split_first() else { return String::new() };

    let mut head = vec![String::new()];
    head.extend(columns.iter().map(|column| column.name.clone()));
    head.extend(others.iter().map(|other| format!("{} vs. {}", other.name, first.name)));
    let row = |name: &str, cell: &dyn Fn(&Column<'_>) -> Cell| {
        let mut cells = vec![Cell::plain(name)];
        cells.extend(columns.iter().map(cell));
        cells.extend(others.iter().map(|other| ratio_cell(other.times_better(first, name))));
        cells
    };
    let mut rows = vec![
        row("software", &|column: &Column<'_>| Cell::plain(column.screen.software())),
        row("durability", &|column: &Column<'_>| durability_cell(column.screen)),
    ];
    let row_names = columns.iter().flat_map(Column::row_names).unique();
    rows.extend(row_names.map(|name| row(name, &|column: &Column<'_>| column.cell(name))));

    let mut text: String = others.iter().map(|other| format.paragraph("answer", &conclusion(first, other))).collect();
    text += &(format.styled_table("", &head, &rows) + &format.paragraph("rule", CAVEAT));
    text.extend(columns.iter().map(|column| failures(format, &format!("{}: ", column.name), column.screen)));
    text
}

/// Returns the failed lines with their advice.
fn failures(format: Format, prefix: &str, screen: &Screen) -> String {
    let failed = screen.lines.iter().filter(|line| line.verdict == Verdict::Fail);
    let mut text = String::new();
    for (advice, lines) in &failed.chunk_by(|line| line.advice.as_deref().unwrap_or_default()) {
        let names = lines.map(|line| &line.name).join(", ");
        text += &format.paragraph("warning", &format!("{prefix}FAIL: {names}. {advice}"));
    }
    text
}

/// Returns the user's labels or the stems of the files, or their paths unless those names are all different.
fn names(sources: &[&Source]) -> Vec<String> {
    let stem = |source: &Source| source.file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let names = sources.iter().map(|source| source.label.clone().unwrap_or_else(|| stem(source))).collect_vec();
    if names.iter().all_unique() {
        return names;
    }
    sources.iter().map(|source| source.file.display().to_string()).collect()
}

/// One of several checks.
struct Column<'c> {
    name: String,
    screen: &'c Screen,
    entries: Vec<Entry<'c>>,
}

/// A line of a check in the table. The lines of all servers' commit latencies share a row.
struct Entry<'c> {
    line: &'c Line,
    row: String,
    text: String,
    /// A time, or the inverse of a throughput. `None` for a count, and without a result.
    cost: Option<f64>,
}

impl<'c> Entry<'c> {
    fn new(line: &'c Line, result: &Value) -> Entry<'c> {
        let (row, percentile) = match line.metric.as_str() {
            "commit" => ("p50 commit latency of the slowest server".to_owned(), ".p50"),
            "load" => (format!("p99 {}", line.name), ".p99"),
            _ => (line.name.clone(), ""),
        };
        let key = format!("{}{percentile}", line.metric);
        let metric = metrics().into_iter().find(|metric| metric.key == key && !metric.lacks_samples(result));
        let measured = metric.and_then(|metric| Some((metric.unit, metric.value_in(result)?)));
        let measured = measured.filter(|(_, value)| *value > 0.0 && line.verdict != Verdict::Skip && !is_count(line));
        let text = match measured {
            Some((unit, value)) if !percentile.is_empty() => unit.show(value),
            _ => line.measured.clone(),
        };
        let cost = measured.map(|(_, value)| if key == "throughput" { value.recip() } else { value });
        Entry { line, row, text, cost }
    }
}

/// Returns true if a line counts problems, so that it has no ratio.
fn is_count(line: &Line) -> bool {
    matches!(line.metric.as_str(), "down" | "errors" | "lost")
}

impl<'c> Column<'c> {
    fn new(name: String, screen: &'c Screen, result: &Value) -> Column<'c> {
        Column { name, screen, entries: screen.lines.iter().map(|line| Entry::new(line, result)).collect() }
    }

    fn row_names(&self) -> Vec<&str> {
        self.entries.iter().map(|entry| entry.row.as_str()).unique().collect()
    }

    /// Returns the entry with the worst verdict in a row.
    fn entry(&self, row: &str) -> Option<&Entry<'c>> {
        self.entries.iter().filter(|entry| entry.row == row).max_by_key(|entry| entry.line.verdict)
    }

    fn cell(&self, row: &str) -> Cell {
        let Some(Entry { line, text, .. }) = self.entry(row) else { return Cell::plain("–") };
        let class = line.verdict.name();
        let limit = if line.verdict == Verdict::Fail { format!("\n{}", line.fails_if) } else { String::new() };
        Cell { class, text: format!("{text} · {class}{limit}") }
    }

    fn times_better(&self, other: &Column<'_>, row: &str) -> Option<f64> {
        Some(other.entry(row)?.cost? / self.entry(row)?.cost?)
    }

    /// Returns the rows in which this check is better than the other, with their ratios.
    fn wins(&self, other: &Column<'_>) -> Vec<String> {
        let win = |row: &str| {
            let ratio = self.times_better(other, row).filter(|ratio| *ratio >= MIN_RATIO)?;
            Some(format!("{row} ({}×)", format_ratio(ratio)))
        };
        self.row_names().into_iter().filter_map(win).collect()
    }

    /// Returns what keeps faster servers from being better.
    fn flaws(&self) -> Vec<String> {
        let failed = self.screen.lines.iter().filter(|line| line.verdict == Verdict::Fail && is_count(line));
        let failed = failed.map(|line| format!("it fails the check of {}", line.name));
        self.screen.durability_caveat().map(str::to_owned).into_iter().chain(failed).collect()
    }
}

/// Says which of two checks is better in more results, and by how much.
fn conclusion(first: &Column<'_>, second: &Column<'_>) -> String {
    let total = first.row_names().into_iter().filter_map(|row| first.times_better(second, row)).count();
    let (first_wins, second_wins) = (first.wins(second), second.wins(first));
    let [first_title, second_title] = [(&first.name, first.screen), (&second.name, second.screen)]
        .map(|(name, screen)| format!("{name} ({})", screen.software()));
    let (winner, loser, flaws, won, lost) = if first_wins.len() > second_wins.len() {
        (first_title, second_title, first.flaws(), first_wins, second_wins)
    } else {
        (second_title, first_title, second.flaws(), second_wins, first_wins)
    };
    if total == 0 {
        return format!("{winner} and {loser} have no results in common.");
    }
    if won.is_empty() {
        return format!("{winner} and {loser} are similar in speed.");
    }
    if won.len() == lost.len() {
        let (won, lost) = (won.join("; "), lost.join("; "));
        return format!("The results are mixed. {winner} leads in: {won}. {loser} leads in: {lost}.");
    }
    let (better, but) = if flaws.is_empty() {
        ("better", String::new())
    } else {
        ("faster", format!(" But {}.", flaws.join(", and ")))
    };
    let worse = if lost.is_empty() { String::new() } else { format!(" It is worse in: {}.", lost.join("; ")) };
    format!("{winner} is {better} than {loser} in {} of {total} results: {}.{worse}{but}", won.len(), won.join("; "))
}

fn durability_cell(screen: &Screen) -> Cell {
    let class = if screen.durability_caveat().is_some() { "remark" } else { "" };
    Cell { class, text: screen.voters().map(ServerRow::durability_name).unique().join(", ") }
}

fn ratio_cell(times_better: Option<f64>) -> Cell {
    let text = match times_better {
        Some(ratio) if ratio >= MIN_RATIO => format!("{}× better", format_ratio(ratio)),
        Some(ratio) if ratio.recip() >= MIN_RATIO => format!("{}× worse", format_ratio(ratio.recip())),
        Some(_) => "similar".into(),
        None => String::new(),
    };
    Cell { class: "ratio", text }
}
