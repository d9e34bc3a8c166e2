//! The results of `check` as one screen of text.

use super::results::CheckResults;
use crate::results::check::{INTRODUCTION, LINE_COLUMNS, Line, SERVER_COLUMNS, ServerRow};
use crate::results::summary::{footer, wrap};
use itertools::Itertools;

/// Aligns advice and notes with the second column of the lines.
const INDENT: &str = "      ";

pub fn summary(results: &CheckResults) -> String {
    let screen = &results.screen;
    let mut text = wrap(INTRODUCTION, "", "") + "\n";
    text.extend(align(SERVER_COLUMNS, screen.servers.iter().map(ServerRow::cells)));
    text.push('\n');
    let mut rows = align(LINE_COLUMNS, screen.lines.iter().map(Line::cells)).into_iter();
    text.extend(rows.next());
    for (row, advice) in rows.zip(screen.advice()) {
        text += &row;
        text.extend(advice.map(|advice| wrap(advice, INDENT, INDENT)));
    }
    text.push('\n');
    text.extend(screen.durability_warning.iter().chain(&screen.notes).map(|note| wrap(note, "NOTE  ", INDENT)));
    text + &footer(results.status, &results.failures) + &screen.conclusion + "\n"
}

/// Returns the lines of a table, with its header first.
fn align<const N: usize>(header: [&str; N], rows: impl Iterator<Item = [String; N]>) -> Vec<String> {
    let rows = [header.map(str::to_owned)].into_iter().chain(rows).collect_vec();
    let widths: [usize; N] =
        std::array::from_fn(|at| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0));
    let format_row =
        |row: &[String; N]| row.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}")).join("  ");
    rows.iter().map(|row| format_row(row).trim_end().to_owned() + "\n").collect()
}
