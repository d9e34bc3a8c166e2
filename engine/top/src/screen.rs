//! Draws the screen: headlines, the table of servers, details of the selected server, the hottest paths, the
//! busiest clients, and transactions per second over time.

use crate::columns::{self, Column, format_rate, line, table};
use crate::model::{Model, Row};
use crate::output;
use crate::ranking::{Entry, Ranking};
use crate::sample::{MemoryUsage, Sample};
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Paragraph, Sparkline};
use ringkeeper_base::units::bytes_compact as bytes;
use ringkeeper_protocol::text::escape_controls;

/// The user's choices in the view.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ViewState {
    /// Index of the selected server.
    pub selected: usize,
    pub paused: bool,
    /// True if colours may be used. Colour alone never carries information.
    pub colours: bool,
}

// Heights of the fixed parts of the screen, in lines.
const HEADLINE_HEIGHT: u16 = 3;
const DETAILS_HEIGHT: u16 = 5;
const KEYS_HEIGHT: u16 = 1;

/// With fewer lines, including its title, the transaction history is not drawn.
const MIN_GRAPH_HEIGHT: u16 = 3;
/// Largest height of the transaction history in lines.
const MAX_GRAPH_HEIGHT: u16 = 10;

/// Largest number of servers whose warnings are shown.
const MAX_WARNINGS: usize = 3;
/// Largest number of hottest paths shown.
const MAX_PATHS: usize = 10;
/// Largest number of busiest clients shown.
const MAX_CLIENTS: usize = 5;
/// Largest number of top-level znodes shown.
const MAX_NAMESPACES: usize = 5;

pub(crate) fn draw(frame: &mut Frame<'_>, model: &Model, view_state: &ViewState) {
    let rows = model.rows();
    let paths = model.hot().map(|hot| ranking_lines(&hot, MAX_PATHS)).unwrap_or_default();
    let clients = ranking_lines(&model.clients(), MAX_CLIENTS);
    let namespaces = ranking_lines(&model.namespaces(), MAX_NAMESPACES);
    let lines = |n: usize| u16::try_from(n).unwrap_or(u16::MAX);
    let warning = |text: &String| Line::styled(format!("warning: {}", escape_controls(text)), alarm_style(view_state));
    let warnings: Vec<Line<'_>> = model.summary().warnings.iter().take(MAX_WARNINGS).map(warning).collect();
    // The titles and an empty line add two lines to the table.
    let table_height = lines(rows.len() + 2);
    let remaining =
        frame.area().height.saturating_sub(HEADLINE_HEIGHT + DETAILS_HEIGHT + KEYS_HEIGHT).saturating_sub(table_height);
    let warnings_height = lines(warnings.len()).min(remaining);
    let remaining = remaining - warnings_height;
    // The lists share the remaining lines equally; odd lines go to the paths.
    let lists = if namespaces.is_empty() { 2 } else { 3 };
    let height = |list: &[Line<'_>]| if list.is_empty() { 0 } else { lines(list.len() + 1).min(remaining / lists) };
    let (clients_height, namespaces_height) = (height(&clients), height(&namespaces));
    let paths_height = lines(paths.len() + 1).min(remaining / lists + remaining % lists);
    let history_height = (remaining - paths_height - clients_height - namespaces_height).min(MAX_GRAPH_HEIGHT);
    let constraints = [
        Constraint::Length(HEADLINE_HEIGHT),
        Constraint::Max(table_height),
        Constraint::Length(DETAILS_HEIGHT),
        Constraint::Length(paths_height),
        Constraint::Length(clients_height),
        Constraint::Length(namespaces_height),
        Constraint::Length(history_height),
        // Remaining lines stay empty, above the keys.
        Constraint::Min(0),
        Constraint::Length(warnings_height),
        Constraint::Length(KEYS_HEIGHT),
    ];
    let [headlines, servers, detail, paths_area, clients_area, namespaces_area, history, _, warnings_area, keys] =
        Layout::vertical(constraints).areas(frame.area());
    frame.render_widget(headline(model, view_state), headlines);
    frame.render_widget(server_table(&rows, servers, view_state), servers);
    if let Some(row) = rows.get(view_state.selected) {
        frame.render_widget(Paragraph::new(details(row)), detail);
    }
    for (list, area) in [(paths, paths_area), (clients, clients_area), (namespaces, namespaces_area)] {
        // The last line stays empty.
        frame.render_widget(Paragraph::new(list), Rect { height: area.height.saturating_sub(1), ..area });
    }
    draw_history(frame, model, history, view_state);
    frame.render_widget(Paragraph::new(warnings), warnings_area);
    frame.render_widget(Paragraph::new("q quit   ↑ ↓ select server   space pause"), keys);
}

/// Returns the entries of a ranking under an underlined title, or the reason for having none.
fn ranking_lines<T: Entry>(ranking: &Ranking<T>, limit: usize) -> Vec<Line<'static>> {
    let mut lines: Vec<Line<'_>> = ranking.lines(limit).into_iter().map(Line::from).collect();
    if let [title, _, ..] = &mut lines[..] {
        *title = std::mem::take(title).style(Style::new().add_modifier(Modifier::UNDERLINED));
    }
    lines
}

fn headline(model: &Model, view_state: &ViewState) -> Paragraph<'static> {
    let summary = model.summary();
    let title = if view_state.paused { "ringkeeper top (paused)" } else { "ringkeeper top" };
    let is_healthy = summary.serving == summary.servers && summary.leader.is_some() && summary.warnings.is_empty();
    let style = if is_healthy { Style::new() } else { alarm_style(view_state) };
    let [servers, load] = output::headlines(&summary);
    let title = Span::styled(title, Style::new().add_modifier(Modifier::BOLD));
    Paragraph::new(vec![Line::from(title), Line::from(Span::styled(servers, style)), Line::from(load)])
}

fn server_table(rows: &[Row], area: Rect, view_state: &ViewState) -> Paragraph<'static> {
    // Two characters in front mark the selected row.
    let width = usize::from(area.width).saturating_sub(2);
    let lines = table(rows, Some(width));
    let lines = lines.iter().enumerate().map(|(at, cells)| {
        let Some(at) = at.checked_sub(1) else {
            let titles = format!("  {}", line(cells, None));
            return Line::from(Span::styled(titles, Style::new().add_modifier(Modifier::UNDERLINED)));
        };
        let row = rows.get(at);
        let mark = if at == view_state.selected { "> " } else { "  " };
        let style = match row {
            Some(row) if !row.serves => alarm_style(view_state),
            Some(row) if row.state == "leader" => Style::new().add_modifier(Modifier::BOLD),
            _ => Style::new(),
        };
        Line::from(Span::styled(format!("{mark}{}", line(cells, row)), style))
    });
    Paragraph::new(lines.collect::<Vec<_>>())
}

fn alarm_style(view_state: &ViewState) -> Style {
    let style = Style::new().add_modifier(Modifier::BOLD);
    if view_state.colours { style.fg(Color::Red) } else { style }
}

/// Returns the details of a server; they do not depend on the table's width.
fn details(row: &Row) -> Vec<Line<'static>> {
    let version = row.sample.as_ref().and_then(|sample| sample.version.clone()).unwrap_or_default();
    let mut lines = vec![Line::from(format!("{}  {version}", row.server))];
    let Some(sample) = &row.sample else {
        lines.push(Line::from(format!("  {}", row.state_label())));
        return lines;
    };
    let from_column = |column: Column| format!("{} {}", column.title.to_lowercase(), column.value(row));
    let labelled =
        |name: &str, value: Option<u64>| value.map_or(format!("{name} -"), |value| format!("{name} {value}"));
    let parts = [
        [columns::ROLE, columns::ZXID, columns::BEHIND, columns::SYNC].map(from_column),
        [
            from_column(columns::NODES),
            from_column(columns::WATCHES),
            labelled("ephemerals", sample.ephemerals),
            labelled("sessions", sample.sessions),
        ],
        [
            from_column(columns::DATA),
            memory(&from_column(columns::MEMORY), sample),
            labelled("descriptors", sample.descriptors),
            from_column(columns::UP),
        ],
    ];
    lines.extend(parts.map(|parts| Line::from(format!("  {}", parts.join("   ")))));
    lines
}

/// Returns the resident memory, then the memory that counts against the limit. The two differ: the limit ignores memory
/// that the system could reclaim.
fn memory(resident: &str, sample: &Sample) -> String {
    let Some(MemoryUsage { used, limit, short }) = sample.memory_usage else { return resident.to_owned() };
    let short = if short { " (memory pressure)" } else { "" };
    format!("{resident}, {} of {} allowed{short}", bytes(used), bytes(limit))
}

fn draw_history(frame: &mut Frame<'_>, model: &Model, area: Rect, view_state: &ViewState) {
    if area.height < MIN_GRAPH_HEIGHT {
        return;
    }
    let [title, graph] = Layout::vertical([Constraint::Length(1), Constraint::Min(1)]).areas(area);
    let bar_count = usize::from(graph.width).min(model.transaction_rates().len());
    let rates: Vec<u64> = model.transaction_rates().rev().take(bar_count).rev().map(|rate| rate as u64).collect();
    let peak = rates.iter().copied().max().unwrap_or(0);
    frame.render_widget(
        Paragraph::new(format!("transactions per second (newest on the right), peak {}", format_rate(peak as f64))),
        title,
    );
    let style = if view_state.colours { Style::new().fg(Color::Cyan) } else { Style::new() };
    let right = Rect { x: graph.right().saturating_sub(bar_count as u16), width: bar_count as u16, ..graph };
    frame.render_widget(Sparkline::default().data(&rates).max(peak.max(1)).style(style), right);
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::clients::Clients;
    use crate::hot_paths::{HotPath, HotPaths};
    use crate::model::{Model, PollResult, epoch};
    use crate::sample::{Followers, Latency, Sample};
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use std::time::Duration;

    /// An ensemble of which one server is down.
    pub(crate) fn ensemble() -> Model {
        let sample = |role: &str, zxid: u64, received: u64| Sample {
            member_ids: None,
            is_leaders_view: false,
            is_upgrade_pending: false,
            is_takeover_pending: false,
            version: Some("3.9.5-ringkeeper-0.1.0".into()),
            role: Some(role.into()),
            zxid: Some(zxid),
            epoch: Some(epoch(zxid)),
            received: Some(received),
            sent: Some(received + 7),
            latency: Latency { avg: Some(0.3512), max: Some(14.0) },
            connections: Some(120),
            outstanding: Some(3),
            nodes: Some(1_234_567),
            watches: Some(512),
            ephemerals: Some(48),
            sessions: Some(240),
            data_bytes: Some(48_000_000),
            non_voting_followers: None,
            memory_bytes: None,
            memory_usage: Some(MemoryUsage { used: 230 << 20, limit: 1 << 30, short: role == "leader" }),
            hot: HotPaths::Ranked(vec![HotPath {
                path: "/app/config".into(),
                reads_per_second: 1_250.0,
                writes_per_second: 0.4,
            }]),
            clients: Clients::parse("estimated_load\tconnections\taddress\n0.25\t3\t10.0.0.7\n"),
            namespaces: Ranking::parse(
                "znodes\tbytes\treads_per_second\twrites_per_second\tpath\n7\t900\t50\t0.5\t/app\n",
            ),
            descriptors: Some(200),
            uptime_ms: Some(3_600_000),
            clock_ms: Some(-12),
            followers: (role == "leader").then_some(Followers { learners: 1, synced: 1 }),
            warnings: Vec::from_iter((role == "leader").then(|| "memory pressure".to_owned())),
            notes: Vec::new(),
        };
        let mut model =
            Model::new(&["zk1.example.com:2181", "zk2.example.com:2181", "10.0.0.3:2181"].map(str::to_owned));
        for at in 1..=2 {
            let time = Duration::from_secs(at);
            model.record(
                0,
                time,
                PollResult::Serving(Box::new(sample("leader", 0x5_0001_0000 + at * 4096, at * 40_000))),
            );
            model.record(
                1,
                time,
                PollResult::Serving(Box::new(sample("follower", 0x5_0001_0000 + at * 4095, at * 20_000))),
            );
            model.record(2, time, PollResult::Unreachable("Connection refused".into()));
            model.end_interval();
        }
        model
    }

    fn drawn(width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| draw(frame, &ensemble(), &ViewState { selected: 1, ..ViewState::default() })).unwrap();
        let buffer = terminal.backend().buffer();
        let row = |y: u16| (0..width).map(|x| buffer[(x, y)].symbol()).collect::<String>().trim_end().to_owned();
        (0..height).map(|y| row(y) + "\n").collect()
    }

    #[test]
    fn the_servers_warnings_and_clock_skew_are_shown() {
        let mut model = ensemble();
        let slow = Sample { warnings: vec!["slow disk".to_owned()], ..Sample::default() };
        for (at, sample) in [(0, slow), (1, Sample { clock_ms: Some(-3_600_000), ..Sample::default() })] {
            model.record(at, Duration::from_secs(3), PollResult::Serving(Box::new(sample)));
        }
        let expected = "warning: zk1.example.com:2181: slow disk\nwarning: synchronize the clock of zk2.example.com";
        assert!(output::text(&model).contains(expected), "{}", output::text(&model));
    }

    #[test]
    fn a_small_terminal_shows_the_important_things() {
        let screen = drawn(80, 24);
        let lines: Vec<&str> = screen.lines().collect();
        assert_eq!(lines[1], "2 of 3 servers serving, leader zk1.example.com:2181, epoch 5");
        assert!(lines[3].ends_with("CONN"), "{screen}");
        assert!(lines[5].starts_with("> zk2.example.com:2181 follower       2   20000"), "{screen}");
        assert_eq!(lines[6], "  10.0.0.3:2181        down: Connection refused");
        assert!(screen.contains("zxid 5:11ffe") && screen.contains("ephemerals 48"), "{screen}");
        assert!(screen.contains("memory -, 230M of 1024M allowed   descriptors 200"), "{screen}");
        assert_eq!(lines[13..15], ["READS/S WRITES/S  HOTTEST PATH", "   2500      0.8  /app/config"], "{screen}");
        assert!(lines[16].contains("BUSIEST CLIENT") && lines[17] == "  50.0%        6  10.0.0.7", "{screen}");
        assert!(lines[20].split_whitespace().eq(["100", "1.0", "7", "900B", "/app"]), "{screen}");
        assert!(lines[22].starts_with("warning: zk1.example.com:2181: memory pressure"), "{screen}");
        assert!(lines[23].starts_with("q quit"), "{screen}");
    }

    #[test]
    fn wide_terminal_shows_every_column_and_a_tiny_one_does_not_panic() {
        assert!(drawn(200, 50).contains("SYNC"));
        for (width, height) in [(1, 1), (10, 3), (20, 8), (300, 4)] {
            let _ = drawn(width, height);
        }
    }

    #[test]
    fn a_short_screen_shows_every_server_before_the_graph() {
        for height in 14..40 {
            let mut terminal = Terminal::new(TestBackend::new(100, height)).unwrap();
            terminal.draw(|frame| draw(frame, &ensemble(), &ViewState::default())).unwrap();
            assert!(terminal.backend().to_string().contains("10.0.0.3:2181"), "{height} lines");
        }
    }
}
