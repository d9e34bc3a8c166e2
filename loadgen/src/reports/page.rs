//! The page of a report, as HTML or as Markdown.

use super::draw::{CHARTS, Chart, DARK_VARIABLES, VARIABLES, escape, series};
use super::markup::Format;
use super::report_data::Conclusions;
use super::sections::{Section, Source};
use super::subject::{self, Document};
use super::table;
use crate::results::verdict::RULE;
use itertools::Itertools;
use serde_json::Value;
use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

const STYLE: &str = "\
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
    /// The charts of the whole, and those of each section.
    pub opening: &'p [Chart],
    pub charts: &'p [Vec<Chart>],
    pub conclusions: &'p Conclusions,
}

impl Page<'_> {
    pub fn html(&self) -> String {
        let circumstances = Format::Html.part(self.is_concluded(), "How it was measured", &circumstances(self.sources));
        head(self.title) + &self.body(Format::Html) + &circumstances + "</body>\n</html>\n"
    }

    /// A comparison has its own conclusions, and they are all that most readers need: the rest is folded.
    fn is_concluded(&self) -> bool {
        !self.conclusions.verdicts.is_empty()
    }

    pub fn body(&self, format: Format) -> String {
        let (Conclusions { verdicts, advice, findings, .. }, folds) = (self.conclusions, self.is_concluded());
        let mut text = self.first_screen(format);
        text.extend(advice.iter().map(|_| format.part(true, "Verdicts", &format.list(verdicts))));
        text += &format.part(folds, "Throughput and latency", &figures(format, self.opening.iter().skip(1)));
        text += &format.part(folds, "Findings", &self.findings(format));
        for (section, charts) in self.sections.iter().zip(self.charts) {
            let remarks = section.systems.iter().flat_map(|system| {
                let remarks = system.measurements.iter().flat_map(|measurement| &measurement.remarks);
                remarks.map(|remark| format.paragraph("remark", &format!("{}: {remark}", system.label)))
            });
            let remarks: String = remarks.collect();
            let mark = if folds && !remarks.is_empty() { " (with warnings)" } else { "" };
            let tables = [table::summary, table::kinds, table::phases].map(|table| table(format, section)).concat();
            text +=
                &format.part(folds, &(heading(section) + mark), &(remarks + &tables + &figures(format, charts.iter())));
        }
        text + &format.part(true, "All pairs and metrics", &format.list(findings))
    }

    /// Returns the warnings, the recommendation, and one chart with the advice or the verdicts next to it.
    fn first_screen(&self, format: Format) -> String {
        let Conclusions { warnings, omissions, advice, verdicts, .. } = self.conclusions;
        let mut text = format.heading(1, self.title) + &format.paragraph("lead", &lead(self.sources));
        let warnings = warnings.iter().chain(omissions).map(String::as_str).chain(simultaneous(self.sources));
        text.extend(warnings.map(|warning| format.paragraph("warning", &format!("Warning: {warning}"))));
        text.extend(advice.iter().map(|advice| format.paragraph("answer", &advice.recommendation)));
        text +=
            format.only_html(&format!("<div class=\"top\">\n{}<div>\n", figures(format, self.opening.iter().take(1))));
        for disk in advice.iter().flat_map(|advice| &advice.disks) {
            let items = disk.items.iter().map(|item| (&item.heading[..], &item.text[..], &item.lines[..]));
            text += &(format.heading(3, &disk.disk) + &format.headed_list(items));
        }
        if advice.is_none() && self.is_concluded() {
            text += &(format.heading(3, "Verdicts") + &format.list(verdicts));
        }
        text.extend(self.conclusions.undecided.map(|_| format.paragraph("rule", RULE)));
        text + format.only_html("</div></div>\n")
    }

    /// Returns the findings of the sections that have no conclusions of their own.
    fn findings(&self, format: Format) -> String {
        let has_own = self.is_concluded() || !self.conclusions.findings.is_empty();
        let open = self.sections.iter().filter(|section| section.command != "compare" || !has_own);
        let found = open.map(|section| (section, table::findings(section))).filter(|(_, found)| !found.is_empty());
        let text = found.map(|(section, found)| format.heading(3, &heading(section)) + &format.list(&found)).join("");
        if text.is_empty() { text } else { text + &format.paragraph("rule", RULE) }
    }
}

fn figures<'c>(format: Format, charts: impl Iterator<Item = &'c Chart>) -> String {
    let class = |chart: &Chart| if chart.is_narrow() { " class=\"narrow\"" } else { "" };
    let charts = charts.filter(|_| format == Format::Html);
    charts.map(|chart| format!("<figure{}>\n{}</figure>\n", class(chart), chart.inline())).join("")
}

/// Warns of runs that overlap in time: as repetitions, each would show only a part of the load.
fn simultaneous(sources: &[Source]) -> Option<&'static str> {
    let runs = sources.iter().map(|source| &source.document).filter(|document| document.command == "run");
    let span = |run: &Document| {
        let seconds = run.result["seconds"].as_f64()? + run.settings.get("warmup")?.as_f64()?;
        Some((run.started_ms as f64, run.started_ms as f64 + seconds * 1e3, run.settings.get("servers")?.clone()))
    };
    let spans: Vec<(f64, f64, Value)> = runs.filter_map(span).collect();
    spans.iter().tuple_combinations().any(|(a, b)| a.2 == b.2 && a.0 < b.1 && b.0 < a.1).then_some(
        "Some runs loaded the same servers at the same time. Their rates are not added here: use loadgen run \
         --generator for one result from several load machines.",
    )
}

fn head(title: &str) -> String {
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n<title>{}</title>\n\
         <style>:root{VARIABLES}@media(prefers-color-scheme:dark){{:root{DARK_VARIABLES}}}\
         {STYLE}{CHARTS}{}</style>\n</head>\n<body>\n",
        escape(title),
        series()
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
const MOST_SERVERS: usize = 9;

/// Returns a sentence on the contents of the page.
fn lead(sources: &[Source]) -> String {
    let times = || sources.iter().map(|source| source.document.started_ms);
    let (first, last) = (moment(times().min().unwrap_or(0)), moment(times().max().unwrap_or(0)));
    let when = if first == last { first } else { format!("{first} to {last}") };
    let servers = sources.iter().flat_map(|source| subject::servers(&source.document.settings)).unique().collect_vec();
    match servers.len() {
        0 => format!("Measured {when}"),
        1..=MOST_SERVERS => format!("Measured {when} on {}", servers.join(", ")),
        count => format!("Measured {when} on {count} servers, which the settings below name"),
    }
}

/// Formats milliseconds since 1970 as a date and time in UTC.
fn moment(ms: u64) -> String {
    // Far later than any clock, and within the range of the calendar.
    let ms = Duration::from_millis(ms.min(200_000_000_000_000));
    let text = humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + ms).to_string();
    text.replace('T', " ").replace('Z', " UTC")
}

/// Returns the settings and machines.
fn circumstances(sources: &[Source]) -> String {
    let mut html = String::from("<h3>Machine that loadgen ran on</h3>\n");
    let (all, machines) = (sources.iter().collect::<Vec<_>>(), "Differences between the machines");
    html.push_str(&table::contrast(&all, |source| &source.document.environment, machines));
    for command in sources.iter().map(|source| source.document.command.as_str()).unique() {
        let of_command: Vec<&Source> = sources.iter().filter(|source| source.document.command == command).collect();
        let _ = writeln!(html, "<h3>Settings of {}</h3>", escape(command));
        let settings = "Differences between the settings";
        html.push_str(&table::contrast(&of_command, |source| &source.document.settings, settings));
    }
    html
}
