//! Bar charts: a metric of several systems, with its range over the repetitions.

use crate::reports::draw::{
    Anchor, Axis, Chart, ChartBuilder, MARGIN, NARROW_WIDTH, ellipsize, fill_class, text_width,
};
use crate::reports::sections::{Section, System, primary_series};
use crate::results::metric::{Better, Metric};
use crate::results::verdict::{Outcome, format_ratio};
use itertools::Itertools;

const ROW_HEIGHT: f64 = 25.0;
/// From the top of a row to its bar, which is below its text.
const BAR_OFFSET: f64 = 15.0;
const BAR_HEIGHT: f64 = 7.0;
const CAPTION_HEIGHT: f64 = 17.0;
/// From the top of a row to the baseline of its text.
const TEXT_BASELINE: f64 = 12.0;
/// A range extends the axis to at most this multiple of its median: one stalled run would otherwise shrink all bars.
const MAX_RANGE_TO_MEDIAN: f64 = 1.25;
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

/// Bars of one metric on one scale. Names and values are drawn above the bars, so that the chart fits a phone.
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
        NARROW_WIDTH - 2.0 * MARGIN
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
                let bar_top = top + BAR_OFFSET;
                svg.canvas.rect(&class, (left, bar_top), (length, BAR_HEIGHT), &median_and_range(self.metric, system));
                if spread.count > 1 {
                    let (ends, middle) = ([spread.min, spread.max].map(to_x), bar_top + BAR_HEIGHT / 2.0);
                    svg.canvas.line("whisker", (ends[0], middle), (ends[1], middle));
                    for x in ends {
                        svg.canvas.line("whisker", (x, bar_top), (x, bar_top + BAR_HEIGHT));
                    }
                }
            }
            let (class, verdict) = self.verdict(system).unwrap_or_default();
            let value = value + &verdict;
            let label = ellipsize(&system.label, self.length() - text_width(&value) - MARGIN);
            svg.canvas.text("", (left, top + TEXT_BASELINE), Anchor::Start, &label);
            svg.canvas.text(class, (left + self.length(), top + TEXT_BASELINE), Anchor::End, &value);
            svg.bottom += ROW_HEIGHT;
        }
        svg.bottom += MARGIN;
    }

    /// Returns the CSS class of a system's value, and the text after it.
    fn verdict(&self, system: &System) -> Option<(&'static str, String)> {
        if system.measurements.iter().any(|measurement| measurement.has_errors) {
            return Some(("warn", ", with errors".into()));
        }
        let first = system.measurements.first().filter(|_| self.with_verdicts)?;
        let ratio = first.baseline_ratio?;
        let (class, verdict) = match Outcome::of(self.metric, ratio) {
            Outcome::Better if first.is_not_durable => ("warn", "unsafe"),
            outcome @ (Outcome::Better | Outcome::Worse) => ("strong", outcome.name()),
            outcome => ("", outcome.name()),
        };
        Some((class, format!(", {}×, {verdict}", format_ratio(ratio.estimate))))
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
