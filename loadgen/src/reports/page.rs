//! The page of a report, as HTML or as Markdown.

use super::document::Document;
use super::draw::Chart;
use super::html_head::html_head;
use super::markup::Format;
use super::model::Conclusions;
use super::sections::{Section, Source};
use super::setup::{describe_setup, subtitle};
use super::{checks, findings, table};
use crate::results::emulated_disk;
use crate::results::verdict::RULE;
use itertools::Itertools;
use serde_json::Value;

const MAX_CONCLUSIONS: usize = 8;

/// Everything that a report shows.
pub struct Page<'p> {
    pub title: &'p str,
    pub sources: &'p [Source],
    pub sections: &'p [Section],
    /// Charts that span all sections. See [`Page::top_chart_count`].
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

    /// Returns true if the report contains the verdicts of a comparison or a check. Most readers need no more, so the
    /// other sections are then folded.
    fn has_verdicts(&self) -> bool {
        !self.conclusions.verdicts.is_empty() || !self.conclusions.checks.is_empty()
    }

    /// Returns true if there is advice for a disk. Otherwise the verdicts take its place next to the chart.
    fn has_advice(&self) -> bool {
        self.conclusions.advice.as_ref().is_some_and(|advice| !advice.disks.is_empty())
    }

    /// The first overview chart is shown at the top of the page, unless it would show only one of several checks.
    fn top_chart_count(&self) -> usize {
        usize::from(self.conclusions.checks.len() < 2)
    }

    /// Returns the results without the HTML head and the description of the setup.
    pub fn body(&self, format: Format) -> String {
        let Conclusions { verdicts, findings, .. } = self.conclusions;
        let is_folded = self.has_verdicts();
        let mut text = self.first_screen(format);
        if self.conclusions.checks.len() > 1 {
            for (file, screen) in &self.conclusions.checks {
                text += &format.folded_section(file, &checks::single(format, screen));
            }
        }
        if self.has_advice() {
            text += &format.folded_section("Verdicts", &format.list(verdicts));
        }
        text += &format.section(
            is_folded,
            "Throughput and latency",
            &embed_charts(format, self.overview_charts.iter().skip(self.top_chart_count())),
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
            let charts = embed_charts(format, charts.iter());
            // The charts of a failover say more than its tables.
            let is_failover = section.measurements().any(|measurement| !measurement.gaps.is_empty());
            let results = if is_failover { charts + &tables } else { tables + &charts };
            text += &format.section(is_folded, &(heading(section) + suffix), &(remarks + &results));
        }
        text + &format.folded_section("All pairs and metrics", &format.list(findings))
    }

    /// Returns the warnings, the recommendation, and one chart with the advice or the verdicts next to it.
    fn first_screen(&self, format: Format) -> String {
        let Conclusions { warnings, omissions, advice, verdicts, .. } = self.conclusions;
        let mut text = format.heading(1, self.title) + &format.paragraph("lead", &subtitle(self.sources));
        // The advice for each disk has that warning already.
        let durability_warning = self.conclusions.durability_warning.as_ref().filter(|_| !self.has_advice());
        let warnings = warnings
            .iter()
            .chain(omissions)
            .chain(durability_warning)
            .map(String::as_str)
            .chain(overlap_warning(self.sources));
        text.extend(warnings.map(|warning| format.paragraph("warning", &format!("Warning: {warning}"))));
        text.extend(advice.iter().map(|advice| format.paragraph("answer", &advice.recommendation)));
        if let [(file, screen)] = &self.conclusions.checks[..] {
            text.extend((self.sources.len() > 1).then(|| format.heading(2, file)));
            text += &checks::single(format, screen);
        } else {
            text += &checks::compared(format, self.sources, &self.conclusions.checks);
        }
        text += &self.section_conclusions(format);
        text += format.only_html(&format!(
            "<div class=\"top\">\n{}<div>\n",
            embed_charts(format, self.overview_charts.iter().take(self.top_chart_count()))
        ));
        for disk in advice.iter().flat_map(|advice| &advice.disks) {
            let items = disk.items.iter().map(|item| (&item.heading[..], &item.text[..], &item.lines[..]));
            text += &(format.heading(3, &disk.disk) + &format.headed_list(items));
        }
        if !self.has_advice() && !verdicts.is_empty() {
            text += &(format.heading(3, "Verdicts") + &format.list(verdicts));
        }
        let workloads = self.sources.iter().filter_map(|source| source.document.settings.get("workloads")?.as_array());
        let sync_delays_us = workloads.flatten().filter_map(|workload| workload["sync_delay_us"].as_u64());
        text.extend(emulated_disk::caveat(sync_delays_us).map(|caveat| format.paragraph("rule", caveat)));
        // Older documents lack this count, and their verdicts follow another rule.
        if self.conclusions.undecided.is_some() {
            text += &format.paragraph("rule", RULE);
        }
        text + format.only_html("</div></div>\n")
    }

    /// Returns the conclusions on single runs and failovers, unless they would push everything else off the screen.
    fn section_conclusions(&self, format: Format) -> String {
        let mut conclusions = Vec::new();
        for section in self.sections {
            for system in &section.systems {
                let label = if self.sources.len() > 1 { format!("{}: ", system.label) } else { String::new() };
                conclusions.extend(findings::conclusion(section, system).map(|text| label + &text));
            }
        }
        let mut text = match &conclusions[..] {
            [only] => format.paragraph("answer", only),
            several if several.len() <= MAX_CONCLUSIONS => format.list(several),
            _ => String::new(),
        };
        if matches!(self.sections, [Section { command, systems, .. }] if command == "run" && systems.len() == 1) {
            text += &format.paragraph("rule", "For PASS or FAIL against limits, run `loadgen check`.");
        }
        text
    }

    /// Returns the findings of the sections that have no conclusions of their own.
    fn findings(&self, format: Format) -> String {
        let has_conclusions = self.has_verdicts() || !self.conclusions.findings.is_empty();
        let remaining = self.sections.iter().filter(|section| section.command != "compare" || !has_conclusions);
        let findings = remaining
            .map(|section| (section, findings::findings(section)))
            .filter(|(_, findings)| !findings.is_empty());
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

fn heading(section: &Section) -> String {
    if ["run", "compare", "check"].contains(&section.command.as_str()) || section.title.starts_with(&section.command) {
        section.title.clone()
    } else {
        format!("{}: {}", section.command, section.title)
    }
}

/// The approximate period of a run's load. It counts from the start of the command, and ignores the time for setup.
struct RunSpan {
    start_ms: f64,
    end_ms: f64,
    servers: Value,
}

/// Warns of runs with identical server lists that overlap in time: as repetitions, each would show only a part of the
/// load.
fn overlap_warning(sources: &[Source]) -> Option<&'static str> {
    let runs = sources.iter().map(|source| &source.document).filter(|document| document.command == "run");
    let span = |run: &Document| {
        let seconds = run.result["seconds"].as_f64()? + run.settings.get("warmup")?.as_f64()?;
        let start_ms = run.started_ms as f64;
        Some(RunSpan { start_ms, end_ms: start_ms + seconds * 1e3, servers: run.settings.get("servers")?.clone() })
    };
    let spans = runs.filter_map(span).collect_vec();
    let overlap = |[a, b]: [&RunSpan; 2]| a.servers == b.servers && a.start_ms < b.end_ms && b.start_ms < a.end_ms;
    spans.iter().array_combinations().any(overlap).then_some(
        "Some runs loaded the same servers at the same time. Their rates are not added here: use loadgen run \
         --generator for one result from several load machines.",
    )
}
