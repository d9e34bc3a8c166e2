//! Bar charts: a metric of several systems, with its range over the repetitions.

use crate::reports::draw::{Anchor, Axis, Chart, ChartBuilder, NARROW_WIDTH, ellipsize, fill_class, text_width};
use crate::reports::sections::{Section, System, primary_series};
use crate::results::metric::{Better, Metric};
use crate::results::verdict::{Outcome, format_ratio};
use itertools::Itertools;

const ROW_HEIGHT: f64 = 19.0;
const BAR_HEIGHT: f64 = 17.0;
const CAPTION_HEIGHT: f64 = 17.0;
/// From the top of a row to the baseline of its text.
const TEXT_BASELINE: f64 = 12.0;
/// From the top of a row to the line that shows the range.
const WHISKER_OFFSET: f64 = 16.0;
const TEXT_PADDING: f64 = 3.0;
const MARGIN: f64 = 8.0;
/// A range extends the axis to at most this multiple of its median: one stalled run would otherwise shrink all bars.
const MAX_RANGE_TO_MEDIAN: f64 = 1.25;
/// Width of the ratio to the baseline and its verdict.
const VERDICT_WIDTH: f64 = 118.0;
/// Maximum number of loads in the overview; the sections below it have bars for all.
const MAX_OVERVIEW_LOADS: usize = 6;

/// Draws each headline metric of a section, in two columns; `None` if there is nothing to compare.
pub fn headlines(section: &Section, name: String) -> Option<Chart> {
    let metrics = section.headlines();
    if section.systems.len() < 2 || metrics.is_empty() {
        return None;
    }
    let mut svg = ChartBuilder::new(&section.title, "medians and ranges");
    for row in metrics.chunks(2) {
        let top = svg.bottom;
        for (metric, left) in row.iter().zip([MARGIN, NARROW_WIDTH + MARGIN]) {
            svg.bottom = top;
            let bars = Bars::new(metric, &[section], left);
            bars.draw_caption(&mut svg, "", &label_with_direction(metric));
            bars.draw(&mut svg, section);
        }
    }
    Some(svg.finish(name, metrics.iter().map(|metric| describe(metric, section)).join(" ")))
}

/// Draws the primary metric of the first loads, each with one scale for all disks; `None` if there is nothing to
/// compare.
pub fn overview(sections: &[Section], with_verdicts: bool) -> Option<Chart> {
    let compared = sections.iter().filter(|section| section.systems.len() > 1).filter_map(|section| {
        let first = section.measurements().next()?;
        Some(((first.load.as_ref().unwrap_or(&section.title), &primary_series(first)?.metric), section))
    });
    let compared = compared.collect_vec();
    let loads = compared.iter().map(|(key, _)| *key).unique_by(|(name, metric)| (*name, &metric.key)).collect_vec();
    let has_ratios =
        sections.iter().flat_map(Section::measurements).any(|measurement| measurement.baseline_ratio.is_some());
    let subtitle = if loads.len() > MAX_OVERVIEW_LOADS {
        format!("the first {MAX_OVERVIEW_LOADS} workloads")
    } else {
        String::new()
    };
    let with_verdicts = with_verdicts && has_ratios;
    let ratios = if with_verdicts { ", ratios to the baseline" } else { "" };
    let mut svg = ChartBuilder::with_width(NARROW_WIDTH, &format!("Medians and ranges{ratios}"), &subtitle);
    let mut descriptions = Vec::new();
    for &(load, metric) in loads.iter().take(MAX_OVERVIEW_LOADS) {
        let disk_sections =
            compared.iter().filter(|(key, _)| *key == (load, metric)).map(|(_, section)| *section).collect_vec();
        let bars = Bars { with_verdicts, ..Bars::new(metric, &disk_sections, MARGIN) };
        let heading = format!("{load}: {}", label_with_direction(metric));
        if text_width(&heading) > NARROW_WIDTH {
            bars.draw_caption(&mut svg, "strong", load);
            bars.draw_caption(&mut svg, "strong", &label_with_direction(metric));
        } else {
            bars.draw_caption(&mut svg, "strong", &heading);
        }
        for section in disk_sections {
            if let Some(disk) = section.measurements().find_map(|measurement| measurement.disk.as_ref()) {
                bars.draw_caption(&mut svg, "soft", disk);
            }
            bars.draw(&mut svg, section);
            descriptions.push(format!("{}, {}", section.title, describe(metric, section)));
        }
    }
    (!loads.is_empty()).then(|| svg.finish("00-overview".into(), descriptions.join(" ")))
}

fn label_with_direction(metric: &Metric) -> String {
    format!("{} ({} is better)", metric.label, if metric.better == Better::More { "higher" } else { "lower" })
}

/// Bars of one metric on one scale. Names and values are drawn over the bars, so that the chart fits a phone.
struct Bars<'m> {
    metric: &'m Metric,
    axis: Axis,
    /// X coordinate at which the bars begin.
    left: f64,
    with_verdicts: bool,
}

impl<'m> Bars<'m> {
    fn new(metric: &'m Metric, sections: &[&Section], left: f64) -> Bars<'m> {
        let spreads = sections.iter().flat_map(|section| &section.systems).filter_map(|system| system.spread(metric));
        let values = spreads.map(|spread| spread.max.min(MAX_RANGE_TO_MEDIAN * spread.median));
        Bars { metric, axis: Axis::spanning("", metric.unit, values.chain([0.0])), left, with_verdicts: false }
    }

    /// Returns the length of the axis in pixels.
    fn length(&self) -> f64 {
        NARROW_WIDTH - 2.0 * MARGIN - if self.with_verdicts { VERDICT_WIDTH } else { 0.0 }
    }

    fn draw_caption(&self, svg: &mut ChartBuilder, class: &str, text: &str) {
        svg.canvas.text(class, (self.left, svg.bottom + TEXT_BASELINE), Anchor::Start, &ellipsize(text, NARROW_WIDTH));
        svg.bottom += CAPTION_HEIGHT;
    }

    fn draw(&self, svg: &mut ChartBuilder, section: &Section) {
        let left = self.left;
        let to_x = |value: f64| left + self.axis.position(value) * self.length();
        for system in &section.systems {
            let top = svg.bottom;
            let spread = system.spread(self.metric);
            let value = spread.map_or("–".into(), |spread| self.metric.unit.show(spread.median));
            if let Some(spread) = spread {
                let class = format!("bar {}", fill_class(system.style));
                let length = (to_x(spread.median) - left).max(1.0);
                svg.canvas.rect(&class, (left, top), (length, BAR_HEIGHT), &median_and_range(self.metric, system));
                svg.canvas.line(
                    "whisker",
                    (to_x(spread.min), top + WHISKER_OFFSET),
                    (to_x(spread.max), top + WHISKER_OFFSET),
                );
            }
            let label = ellipsize(&system.label, self.length() - text_width(&value) - MARGIN);
            svg.canvas.text("", (left + TEXT_PADDING, top + TEXT_BASELINE), Anchor::Start, &label);
            svg.canvas.text("", (left + self.length() - TEXT_PADDING, top + TEXT_BASELINE), Anchor::End, &value);
            let ratio = system.measurements.first().and_then(|measurement| measurement.baseline_ratio);
            if self.with_verdicts
                && let Some(ratio) = ratio
            {
                let outcome = Outcome::of(self.metric, ratio);
                let (class, verdict) = match outcome {
                    Outcome::Better if system.measurements[0].is_not_durable => ("soft", "unsafe"),
                    Outcome::Better | Outcome::Worse => ("strong", outcome.name()),
                    _ => ("soft", outcome.name()),
                };
                let text = format!("{}×, {verdict}", format_ratio(ratio.estimate));
                svg.canvas.text(
                    class,
                    (left + self.length() + 2.0 * TEXT_PADDING, top + TEXT_BASELINE),
                    Anchor::Start,
                    &text,
                );
            }
            svg.bottom += ROW_HEIGHT;
        }
        svg.bottom += MARGIN;
    }
}

fn median_and_range(metric: &Metric, system: &System) -> String {
    let Some(spread) = system.spread(metric) else { return format!("{} not measured", system.label) };
    let [median, min, max] = [spread.median, spread.min, spread.max].map(|value| metric.unit.show(value));
    let range =
        if spread.count > 1 { format!(" (median of {}, from {min} to {max})", spread.count) } else { String::new() };
    format!("{} {median}{range}", system.label)
}

fn describe(metric: &Metric, section: &Section) -> String {
    format!("{}: {}.", metric.label, section.systems.iter().map(|system| median_and_range(metric, system)).join(", "))
}
