//! Draws latency by percentile.

use crate::reports::draw::{Axis, Chart, ChartBuilder, Stroke};
use crate::reports::model::{ALL_KINDS, Curve};
use crate::reports::sections::{Section, System};
use crate::results::metric::Unit;
use itertools::Itertools;

/// Maximum number of operation kinds with a chart each; if there are more, one chart shows all together.
const MAX_KINDS: usize = 3;
/// Quantiles that get a mark: those with a label on the axis.
const MARKED_QUANTILES: [f64; 6] = [0.5, 0.9, 0.99, 0.999, 0.9999, 0.99999];
/// Documents store rounded quantiles.
const QUANTILE_TOLERANCE: f64 = 1e-9;
const PANEL_HEIGHT: f64 = 300.0;

/// A line of a chart: the curve of one repetition.
struct Line<'s> {
    /// Index of the colour and dash pattern.
    series: usize,
    label: String,
    is_highlighted: bool,
    curve: &'s Curve,
}

/// Draws a chart for each kind of operation if several systems are compared, or one chart with all kinds.
pub fn draw_curves(section: &Section, name: &dyn Fn(&str) -> String) -> Vec<Chart> {
    if let [system] = section.systems.as_slice() {
        let lines = lines_by_kind(system);
        return curves_chart(&lines, "Latency by percentile", section, name("latency")).into_iter().collect();
    }
    let curves = section.measurements().flat_map(|measurement| &measurement.curves);
    let mut kinds = curves.map(|curve| curve.name.as_str()).unique().collect_vec();
    let kind_count = kinds.iter().filter(|kind| **kind != ALL_KINDS).count();
    if kind_count > MAX_KINDS {
        kinds.retain(|kind| *kind == ALL_KINDS);
    } else if kind_count > 0 {
        kinds.retain(|kind| *kind != ALL_KINDS);
    }
    let chart_for_kind = |(index, kind): (usize, &&str)| {
        let lines = lines_by_system(section, kind);
        let title = if *kind == ALL_KINDS {
            "Latency by percentile".into()
        } else {
            format!("Latency of {kind} by percentile")
        };
        curves_chart(&lines, &title, section, name(&format!("latency-{index}")))
    };
    kinds.iter().enumerate().filter_map(chart_for_kind).collect()
}

/// Returns the curves of a system's median repetition, one for each kind.
fn lines_by_kind(system: &System) -> Vec<Line<'_>> {
    let curves = system.median_repetition().into_iter().flat_map(|measurement| &measurement.curves).enumerate();
    curves.map(|(series, curve)| Line { series, label: curve.name.clone(), is_highlighted: true, curve }).collect()
}

/// Returns the curves of one kind, of all repetitions of all systems; the median repetition of each is highlighted.
fn lines_by_system<'s>(section: &'s Section, kind: &str) -> Vec<Line<'s>> {
    let mut lines = Vec::new();
    for system in &section.systems {
        let median = system.median_repetition().map(std::ptr::from_ref);
        for measurement in &system.measurements {
            let is_highlighted = Some(std::ptr::from_ref(measurement)) == median;
            let curve = measurement.curves.iter().find(|curve| curve.name == kind);
            lines.extend(curve.map(|curve| Line {
                series: system.style,
                label: system.label.clone(),
                is_highlighted,
                curve,
            }));
        }
    }
    // Highlighted lines are drawn last, on top of the others.
    lines.sort_by_key(|line| line.is_highlighted);
    lines
}

fn curves_chart(lines: &[Line<'_>], title: &str, section: &Section, name: String) -> Option<Chart> {
    let max_count = lines.iter().map(|line| sample_count(line.curve)).max()?;
    let mut svg = ChartBuilder::new(title, &section.title);
    let legend =
        lines.iter().filter(|line| line.is_highlighted).map(|line| (line.series, &line.label)).dedup().collect_vec();
    svg.legend(legend.into_iter());
    let times = lines.iter().flat_map(|line| &line.curve.points).map(|point| point.1);
    let x = Axis::nines("fraction of operations at or below this latency", max_count);
    let panel = svg.panel(PANEL_HEIGHT, x, Axis::log("latency", Unit::NANOS, times));
    for line in lines {
        // The last point is the maximum. Its position on the axis follows from the number of values.
        let max_quantile = 1.0 - 1.0 / sample_count(line.curve).max(2) as f64;
        let points = panel.path(line.curve.points.iter().map(|(quantile, ns)| (quantile.min(max_quantile), *ns)));
        let stroke = if line.is_highlighted { Stroke::Main } else { Stroke::Faint };
        svg.canvas.polyline(line.series, stroke, &points);
        for (&(quantile, ns), pixel) in line.curve.points.iter().zip(points) {
            if line.is_highlighted && has_marker(quantile) {
                let percentile = if quantile >= 1.0 {
                    "maximum".to_owned()
                } else {
                    format!("{} %", (quantile * 1e7).round() / 1e5)
                };
                let tip = format!("{}: {percentile} {}", line.label, Unit::NANOS.show(ns));
                svg.canvas.marker(line.series, pixel, &tip);
            }
        }
    }
    Some(svg.finish(name, lines.iter().filter(|line| line.is_highlighted).map(describe_curve).join(" ")))
}

fn has_marker(quantile: f64) -> bool {
    quantile >= 1.0 || MARKED_QUANTILES.iter().any(|marked| (quantile - marked).abs() < QUANTILE_TOLERANCE)
}

/// Returns the number of values of a curve. If it is not known, ten values are assumed above the highest quantile below
/// 1, which places the maximum one step further on the axis.
fn sample_count(curve: &Curve) -> u64 {
    let tail = curve.points.iter().rev().map(|(quantile, _)| 1.0 - quantile).find(|tail| *tail > 0.0).unwrap_or(0.1);
    curve.count.unwrap_or((1.0 / tail).round() as u64 * 10)
}

fn describe_curve(line: &Line<'_>) -> String {
    let latency_at = |wanted: f64| {
        line.curve
            .points
            .iter()
            .find(|(quantile, _)| *quantile >= wanted - QUANTILE_TOLERANCE)
            .map_or(0.0, |point| point.1)
    };
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|quantile| Unit::NANOS.show(latency_at(quantile)));
    format!("{}: p50 {p50}, p99 {p99}, max {max}.", line.label)
}
