//! The page of a report, as HTML or as Markdown.

use super::document::Document;
use super::draw::{CHART_CSS, Chart, DARK_THEME, LIGHT_THEME, escape, series_css};
use super::markup::Format;
use super::model::Conclusions;
use super::sections::{Section, Source};
use super::{settings, table};
use crate::results::verdict::RULE;
use itertools::Itertools;
use serde_json::Value;
use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

const PAGE_CSS: &str = "\
body{margin:0 auto;max-width:1240px;padding:16px;background:var(--ground);color:var(--ink);font:15px/1.5 system-ui,sans-serif}\
h1{font-size:22px;line-height:1.2;margin:0 0 4px}h2{font-size:20px;margin:40px 0 8px;border-top:1px solid var(--grid);padding-top:16px}\
h3{font-size:16px;margin:12px 0 4px}.lead,caption,dt{color:var(--soft)}.lead{margin:0}\
figure{margin:12px 0;overflow-x:auto}svg{display:block;width:100%;min-width:640px;max-width:860px;height:auto}\
.narrow{margin:4px -8px}.narrow svg{min-width:0;max-width:460px}\
.wide{overflow-x:auto}table{border-collapse:collapse;margin:10px 0;font-size:14px;font-variant-numeric:tabular-nums}\
caption{text-align:left;padding-bottom:4px}th,td{padding:3px 10px 3px 0;text-align:right;white-space:nowrap;border-bottom:1px solid var(--grid)}\
thead th{white-space:normal;vertical-align:bottom;color:var(--soft);font-weight:500}\
tbody th,thead th:first-child{text-align:left;font-weight:600;white-space:normal;min-width:140px}\
.top{display:flex;flex-wrap:wrap;gap:0 24px}.top figure{flex:2 1 640px}.top .narrow{flex:0 1 460px}\
.top div{flex:1 1 320px;min-width:0}ul{margin:4px 0;padding-left:20px}body{overflow-wrap:break-word}\
.answer{font-size:17px;font-weight:600;margin:8px 0}code{display:block;font-weight:600}\
.warning{border-left:4px solid var(--warn);padding-left:10px;margin:8px 0;color:var(--warn)}\
dl{display:grid;grid-template-columns:max-content 1fr;gap:2px 16px;margin:8px 0}dd{margin:0;overflow-wrap:anywhere}\
li{margin:4px 0}.remark{color:var(--warn)}summary{cursor:pointer;padding:8px 0;border-top:1px solid var(--grid)}a{color:var(--s0)}small,.rule{display:block;color:var(--soft);font-size:12px}\
@media print{details{display:block}}";

/// Everything that a report shows.
pub struct Page<'p> {
    pub title: &'p str,
    pub sources: &'p [Source],
    pub sections: &'p [Section],
    /// Charts that span all sections.
    pub overview_charts: &'p [Chart],
    /// The charts of each section.
    pub charts: &'p [Vec<Chart>],
    pub conclusions: &'p Conclusions,
}

impl Page<'_> {
    pub fn html(&self) -> String {
        let setup = Format::Html.section(self.has_verdicts(), "How it was measured", &describe_setup(self.sources));
        html_head(self.title) + &self.body(Format::Html) + &setup + "</body>\n</html>\n"
    }

    /// Returns true if the report contains the verdicts of a comparison. Most readers need no more, so the other
    /// sections are then folded.
    fn has_verdicts(&self) -> bool {
        !self.conclusions.verdicts.is_empty()
    }

    /// Returns the results without the HTML head and the description of the setup.
    pub fn body(&self, format: Format) -> String {
        let Conclusions { verdicts, advice, findings, .. } = self.conclusions;
        let is_folded = self.has_verdicts();
        let mut text = self.first_screen(format);
        if advice.is_some() {
            text += &format.section(true, "Verdicts", &format.list(verdicts));
        }
        text += &format.section(
            is_folded,
            "Throughput and latency",
            &embed_charts(format, self.overview_charts.iter().skip(1)),
        );
        text += &format.section(is_folded, "Findings", &self.findings(format));
        for (section, charts) in self.sections.iter().zip(self.charts) {
            let remarks = section.systems.iter().flat_map(|system| {
                let remarks = system.measurements.iter().flat_map(|measurement| &measurement.remarks);
                remarks.map(|remark| format.paragraph("remark", &format!("{}: {remark}", system.label)))
            });
            let remarks: String = remarks.collect();
            let suffix = if is_folded && !remarks.is_empty() { " (with warnings)" } else { "" };
            let tables = [table::summary, table::kinds, table::phases].map(|table| table(format, section)).concat();
            text += &format.section(
                is_folded,
                &(heading(section) + suffix),
                &(remarks + &tables + &embed_charts(format, charts.iter())),
            );
        }
        text + &format.section(true, "All pairs and metrics", &format.list(findings))
    }

    /// Returns the warnings, the recommendation, and one chart with the advice or the verdicts next to it.
    fn first_screen(&self, format: Format) -> String {
        let Conclusions { warnings, omissions, advice, verdicts, .. } = self.conclusions;
        let mut text = format.heading(1, self.title) + &format.paragraph("lead", &subtitle(self.sources));
        let warnings = warnings.iter().chain(omissions).map(String::as_str).chain(overlap_warning(self.sources));
        text.extend(warnings.map(|warning| format.paragraph("warning", &format!("Warning: {warning}"))));
        text.extend(advice.iter().map(|advice| format.paragraph("answer", &advice.recommendation)));
        text += format.only_html(&format!(
            "<div class=\"top\">\n{}<div>\n",
            embed_charts(format, self.overview_charts.iter().take(1))
        ));
        for disk in advice.iter().flat_map(|advice| &advice.disks) {
            let items = disk.items.iter().map(|item| (&item.heading[..], &item.text[..], &item.lines[..]));
            text += &(format.heading(3, &disk.disk) + &format.headed_list(items));
        }
        if advice.is_none() && self.has_verdicts() {
            text += &(format.heading(3, "Verdicts") + &format.list(verdicts));
        }
        if self.conclusions.undecided.is_some() {
            text += &format.paragraph("rule", RULE);
        }
        text + format.only_html("</div></div>\n")
    }

    /// Returns the findings of the sections that have no conclusions of their own.
    fn findings(&self, format: Format) -> String {
        let has_conclusions = self.has_verdicts() || !self.conclusions.findings.is_empty();
        let remaining = self.sections.iter().filter(|section| section.command != "compare" || !has_conclusions);
        let findings =
            remaining.map(|section| (section, table::findings(section))).filter(|(_, findings)| !findings.is_empty());
        let text =
            findings.map(|(section, findings)| format.heading(3, &heading(section)) + &format.list(&findings)).join("");
        if text.is_empty() { text } else { text + &format.paragraph("rule", RULE) }
    }
}

fn embed_charts<'c>(format: Format, charts: impl Iterator<Item = &'c Chart>) -> String {
    if format != Format::Html {
        return String::new();
    }
    let class = |chart: &Chart| if chart.is_narrow() { " class=\"narrow\"" } else { "" };
    charts.map(|chart| format!("<figure{}>\n{}</figure>\n", class(chart), chart.inline())).join("")
}

/// The period during which a run put load on its servers.
struct RunSpan {
    start_ms: f64,
    end_ms: f64,
    servers: Value,
}

/// Warns of runs that overlap in time: as repetitions, each would show only a part of the load.
fn overlap_warning(sources: &[Source]) -> Option<&'static str> {
    let runs = sources.iter().map(|source| &source.document).filter(|document| document.command == "run");
    let span = |run: &Document| {
        let seconds = run.result["seconds"].as_f64()? + run.settings.get("warmup")?.as_f64()?;
        let start_ms = run.started_ms as f64;
        Some(RunSpan { start_ms, end_ms: start_ms + seconds * 1e3, servers: run.settings.get("servers")?.clone() })
    };
    let spans = runs.filter_map(span).collect_vec();
    let overlap =
        |(a, b): (&RunSpan, &RunSpan)| a.servers == b.servers && a.start_ms < b.end_ms && b.start_ms < a.end_ms;
    spans.iter().tuple_combinations().any(overlap).then_some(
        "Some runs loaded the same servers at the same time. Their rates are not added here: use loadgen run \
         --generator for one result from several load machines.",
    )
}

fn html_head(title: &str) -> String {
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n<title>{}</title>\n\
         <style>:root{LIGHT_THEME}@media(prefers-color-scheme:dark){{:root{DARK_THEME}}}\
         {PAGE_CSS}{CHART_CSS}{}</style>\n</head>\n<body>\n",
        escape(title),
        series_css()
    )
}

fn heading(section: &Section) -> String {
    if ["run", "compare"].contains(&section.command.as_str()) || section.title.starts_with(&section.command) {
        section.title.clone()
    } else {
        format!("{}: {}", section.command, section.title)
    }
}

/// Maximum number of servers that are named below the title.
const MAX_LISTED_SERVERS: usize = 9;

/// Returns when the measurements were made, and on which servers.
fn subtitle(sources: &[Source]) -> String {
    let times = || sources.iter().map(|source| source.document.started_ms);
    let first = format_timestamp(times().min().unwrap_or(0));
    let last = format_timestamp(times().max().unwrap_or(0));
    let when = if first == last { first } else { format!("{first} to {last}") };
    let servers = sources.iter().flat_map(|source| settings::servers(&source.document.settings)).unique().collect_vec();
    match servers.len() {
        0 => format!("Measured {when}"),
        1..=MAX_LISTED_SERVERS => format!("Measured {when} on {}", servers.join(", ")),
        count => format!("Measured {when} on {count} servers, which the settings below name"),
    }
}

/// Formats milliseconds since 1970 as a date and time in UTC.
fn format_timestamp(ms: u64) -> String {
    // The value comes from a file, and formatting fails beyond the year 9999.
    let ms = Duration::from_millis(ms.min(200_000_000_000_000));
    let text = humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + ms).to_string();
    text.replace('T', " ").replace('Z', " UTC")
}

/// Returns the settings and machines.
fn describe_setup(sources: &[Source]) -> String {
    let mut html = String::from("<h3>Machine that loadgen ran on</h3>\n");
    let all = sources.iter().collect_vec();
    html.push_str(&table::compare_fields(
        &all,
        |source| &source.document.environment,
        "Differences between the machines",
    ));
    for command in sources.iter().map(|source| source.document.command.as_str()).unique() {
        let of_command: Vec<&Source> = sources.iter().filter(|source| source.document.command == command).collect();
        let _ = writeln!(html, "<h3>Settings of {}</h3>", escape(command));
        let caption = "Differences between the settings";
        html.push_str(&table::compare_fields(&of_command, |source| &source.document.settings, caption));
    }
    html
}
