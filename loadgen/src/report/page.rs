//! HTML page of a report.

use super::draw::{CHARTS, Chart, DARK_VARIABLES, VARIABLES, escape, series};
use super::report_data::{Conclusions, Measurement};
use super::subject::{self, Document, Metric, value};
use super::{find_or_push, table};
use crate::noise;
use crate::spread::Spread;
use itertools::Itertools;
use serde_json::{Map, Value};
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

const STYLE: &str = "\
body{margin:0 auto;max-width:1240px;padding:16px;background:var(--ground);color:var(--ink);font:15px/1.5 system-ui,sans-serif}\
h1{font-size:26px;margin:12px 0 4px}h2{font-size:20px;margin:40px 0 8px;border-top:1px solid var(--grid);padding-top:16px}\
h3{font-size:16px;margin:20px 0 6px}.lead,caption,dt{color:var(--soft)}\
figure{margin:18px 0}svg{display:block;width:100%;max-width:860px;height:auto}\
.wide{overflow-x:auto}table{border-collapse:collapse;margin:10px 0;font-size:14px;font-variant-numeric:tabular-nums}\
caption{text-align:left;padding-bottom:4px}th,td{padding:3px 10px 3px 0;text-align:right;white-space:nowrap;border-bottom:1px solid var(--grid)}\
thead th{white-space:normal;vertical-align:bottom;color:var(--soft);font-weight:500}\
tbody th,thead th:first-child{text-align:left;font-weight:600;white-space:normal;min-width:140px}\
.top{display:flex;flex-wrap:wrap;gap:0 24px}.top figure{flex:2 1 640px}.top div{flex:1 1 320px}.top ul{padding-left:20px}\
dl{display:grid;grid-template-columns:max-content 1fr;gap:2px 16px;margin:8px 0}dd{margin:0;overflow-wrap:anywhere}\
li{margin:4px 0}.remark{color:var(--warn)}summary{cursor:pointer;color:var(--soft)}a{color:var(--s0)}small{display:block;color:var(--soft);font-size:12px}\
@media print{details{display:block}}";

/// Returns the page. `opening` are the charts of the whole, `charts` those of each section.
pub fn page(
    title: &str,
    sources: &[Source],
    sections: &[Section],
    (opening, charts): (&[Chart], &[Vec<Chart>]),
    conclusions: &Conclusions,
) -> String {
    let mut html = head(title);
    let _ = write!(html, "<h1>{}</h1>\n<p class=\"lead\">{}</p>\n", escape(title), escape(&lead(sources)));
    top(&mut html, opening, &conclusions.verdicts);
    simultaneous(&mut html, sources);
    findings(&mut html, sections, &conclusions.findings);
    for (at, (section, charts)) in sections.iter().zip(charts).enumerate() {
        let _ = writeln!(html, "<section id=\"s{}\">\n<h2>{}</h2>", at + 1, escape(&heading(section)));
        remarks(&mut html, section);
        html.extend([table::summary(section), table::kinds(section), table::phases(section)]);
        figures(&mut html, charts);
        html.push_str("</section>\n");
    }
    circumstances(&mut html, sources);
    html.push_str("</body>\n</html>\n");
    html
}

fn figures(html: &mut String, charts: &[Chart]) {
    for chart in charts {
        let _ = write!(html, "<figure>\n{}</figure>\n", chart.inline());
    }
}

/// Appends the first chart with the verdict next to it, and then the other charts of the whole.
fn top(html: &mut String, opening: &[Chart], verdicts: &[String]) {
    let (first, others) = opening.split_at(opening.len().min(1));
    html.push_str("<div class=\"top\">\n");
    figures(html, first);
    if !verdicts.is_empty() {
        html.push_str("<div><h3>Verdict</h3>\n");
        list(html, verdicts);
        let _ = writeln!(html, "<small>{}</small></div>", noise::RULE);
    }
    html.push_str("</div>\n");
    figures(html, others);
}

/// Warns of runs that overlap in time: as repetitions, each would show only a part of the load.
fn simultaneous(html: &mut String, sources: &[Source]) {
    let runs = sources.iter().map(|source| &source.document).filter(|document| document.command == "run");
    let span = |run: &Document| {
        let seconds = run.result["seconds"].as_f64()? + run.settings.get("warmup")?.as_f64()?;
        Some((run.started_ms as f64, run.started_ms as f64 + seconds * 1e3, run.settings.get("servers")?.clone()))
    };
    let spans: Vec<(f64, f64, Value)> = runs.filter_map(span).collect();
    if spans.iter().tuple_combinations().any(|(a, b)| a.2 == b.2 && a.0 < b.1 && b.0 < a.1) {
        html.push_str(
            "<p class=\"remark\">Some runs loaded the same servers at the same time. Their rates are not added here: use \
             loadgen run --generator for one result from several load machines.</p>\n",
        );
    }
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
    if section.command == "run" || section.title.starts_with(&section.command) {
        section.title.clone()
    } else {
        format!("{}: {}", section.command, section.title)
    }
}

/// Returns a sentence on the contents of the page.
fn lead(sources: &[Source]) -> String {
    let commands = sources.iter().map(|source| &source.document.command).sorted().dedup().join(", ");
    let times = || sources.iter().map(|source| source.document.started_ms);
    let (first, last) = (moment(times().min().unwrap_or(0)), moment(times().max().unwrap_or(0)));
    let when = if first == last { first } else { format!("{first} to {last}") };
    let n = sources.len();
    let files = if n == 1 { "1 file".to_owned() } else { format!("{n} files") };
    format!("{files} of loadgen {commands}, measured {when}")
}

/// Formats milliseconds since 1970 as a date and time in UTC.
fn moment(ms: u64) -> String {
    // Far later than any clock, and within the range of the calendar.
    let ms = Duration::from_millis(ms.min(200_000_000_000_000));
    let text = humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + ms).to_string();
    text.replace('T', " ").replace('Z', " UTC")
}

fn findings(html: &mut String, sections: &[Section], conclusions: &[String]) {
    let compared: Vec<(usize, &Section, Vec<String>)> = sections
        .iter()
        .enumerate()
        // A comparison has its own conclusions; they are not computed again.
        .filter(|(_, section)| section.command != "compare" || conclusions.is_empty())
        .map(|(at, section)| (at + 1, section, table::findings(section)))
        .filter(|(_, _, findings)| !findings.is_empty())
        .collect();
    if compared.is_empty() && conclusions.is_empty() {
        return;
    }
    if !conclusions.is_empty() {
        let _ = writeln!(html, "<details><summary>All {} pairwise comparisons</summary>", conclusions.len());
        list(html, conclusions);
        html.push_str("</details>\n");
    }
    if !compared.is_empty() {
        html.push_str("<h2>Findings</h2>\n");
    }
    for (at, section, findings) in compared {
        let _ = writeln!(html, "<h3><a href=\"#s{at}\">{}</a></h3>", escape(&heading(section)));
        list(html, &findings);
    }
}

fn list(html: &mut String, items: &[String]) {
    let items: String = items.iter().map(|item| format!("<li>{}</li>\n", escape(item))).collect();
    let _ = write!(html, "<ul>\n{items}</ul>\n");
}

fn remarks(html: &mut String, section: &Section) {
    for system in &section.systems {
        for remark in system.measurements.iter().flat_map(|measurement| &measurement.remarks) {
            let _ = writeln!(html, "<p class=\"remark\">{}: {}</p>", escape(&system.label), escape(remark));
        }
    }
}

/// Appends the settings and machines.
fn circumstances(html: &mut String, sources: &[Source]) {
    html.push_str("<section>\n<h2>How it was measured</h2>\n<h3>Machine that loadgen ran on</h3>\n");
    let (all, machines) = (sources.iter().collect::<Vec<_>>(), "Differences between the machines");
    html.push_str(&table::contrast(&all, |source| &source.document.environment, machines));
    for command in sources.iter().map(|source| source.document.command.as_str()).unique() {
        let of_command: Vec<&Source> = sources.iter().filter(|source| source.document.command == command).collect();
        let _ = writeln!(html, "<h3>Settings of {}</h3>", escape(command));
        let settings = "Differences between the settings";
        html.push_str(&table::contrast(&of_command, |source| &source.document.settings, settings));
    }
    html.push_str("</section>\n");
}

// Sections: measurements of one workload, grouped by label.

#[derive(Clone, Debug)]
pub struct Source {
    pub file: PathBuf,
    pub label: Option<String>,
    pub document: Document,
    pub measurements: Vec<Measurement>,
}

#[derive(Clone, Debug)]
pub struct Section {
    pub command: String,
    pub title: String,
    /// Systems by label, in the order of the files.
    pub systems: Vec<System>,
    key: (String, Map<String, Value>),
}

#[derive(Clone, Debug)]
pub struct System {
    pub label: String,
    /// Index among all labels of the report, which determines the colour.
    pub style: usize,
    pub measurements: Vec<Measurement>,
}

impl System {
    /// Returns the values of a metric in all repetitions.
    pub fn values(&self, name: &str) -> Vec<f64> {
        self.metrics().filter(|metric| metric.name == name).flat_map(|metric| metric.values.iter().copied()).collect()
    }

    pub fn spread(&self, name: &str) -> Option<Spread> {
        Spread::of(self.values(name))
    }

    /// Returns the repetition that represents all: the median by its first headline metric.
    pub fn middle(&self) -> Option<&Measurement> {
        let rank = |m: &Measurement| {
            m.metrics.iter().find(|metric| metric.headline).and_then(Metric::spread).map_or(0.0, |spread| spread.median)
        };
        let mut sorted = self.measurements.iter().sorted_by(|a, b| rank(a).total_cmp(&rank(b)));
        sorted.nth(self.measurements.len().saturating_sub(1) / 2)
    }

    fn metrics(&self) -> impl Iterator<Item = &Metric> {
        self.measurements.iter().flat_map(|measurement| &measurement.metrics)
    }
}

impl Section {
    pub fn measurements(&self) -> impl Iterator<Item = &Measurement> {
        self.systems.iter().flat_map(|system| &system.measurements)
    }

    /// Returns the metrics that any system has, each once, in order.
    pub fn metrics(&self) -> Vec<&Metric> {
        self.systems.iter().flat_map(System::metrics).unique_by(|metric| &metric.name).collect()
    }

    pub fn headlines(&self) -> Vec<&Metric> {
        self.metrics().into_iter().filter(|metric| metric.headline).collect()
    }
}

pub fn sections(sources: &[Source]) -> Vec<Section> {
    let labels = labels(sources);
    let mut order: Vec<String> = Vec::new();
    let mut sections: Vec<Section> = Vec::new();
    for (source, file_label) in sources.iter().zip(labels) {
        for measurement in &source.measurements {
            let label = match (&measurement.label, &source.label) {
                (Some(own), Some(given)) => format!("{given}: {own}"),
                (Some(own), None) => own.clone(),
                (None, _) => file_label.clone(),
            };
            let style = find_or_push(&mut order, label.clone(), |label| label);
            let systems = &mut place(&mut sections, source, measurement).systems;
            let at = find_or_push(systems, System { label, style, measurements: Vec::new() }, |system| &system.label);
            systems[at].measurements.push(measurement.clone());
        }
    }
    tell_apart(&mut sections);
    sections
}

fn labels(sources: &[Source]) -> Vec<String> {
    let keyed = sources.iter().map(|Source { file, document, .. }| {
        let workload = Value::Object(subject::workload(&document.settings)).to_string();
        ((&document.command, workload), file.file_stem().unwrap_or_default().to_string_lossy())
    });
    let derived = table::derive(&keyed.collect_vec());
    sources.iter().zip(derived).map(|(source, derived)| source.label.clone().unwrap_or(derived)).collect()
}

fn place<'s>(sections: &'s mut Vec<Section>, source: &Source, measurement: &Measurement) -> &'s mut Section {
    let Document { command, settings, .. } = &source.document;
    let (key, title) = match &measurement.workload {
        Some(workload) => {
            let named = Map::from_iter([("workload".to_owned(), Value::from(workload.as_str()))]);
            ((command.clone(), named), workload.clone())
        }
        None => ((command.clone(), subject::workload(settings)), subject::title(command, settings)),
    };
    let section = Section { command: command.clone(), title, systems: Vec::new(), key };
    let at = find_or_push(sections, section, |section| &section.key);
    &mut sections[at]
}

/// Adds the differing settings to sections with the same title.
fn tell_apart(sections: &mut [Section]) {
    let all = sections.iter().map(|section| (section.title.clone(), section.key.1.clone())).collect_vec();
    for section in sections {
        let twins = || all.iter().filter(|(title, _)| *title == section.title);
        let differs = |name: &String, own: &Value| twins().any(|(_, settings)| settings.get(name) != Some(own));
        let own = section.key.1.iter().filter(|(name, own)| differs(name, own));
        let told: Vec<String> = own.map(|(name, own)| format!("{name} {}", value(own))).collect();
        if !told.is_empty() {
            section.title = format!("{} ({})", section.title, told.join(", "));
        }
    }
}

#[cfg(test)]
impl Section {
    /// Makes an empty section for tests.
    pub fn of_title(command: &str, title: &str) -> Section {
        Section { command: command.into(), title: title.into(), systems: Vec::new(), key: Default::default() }
    }
}
