//! Throughput/latency curves: p50 and p99 against the achieved rate, over measurements that differ only in their load.

use crate::reports::curve_position::CurvePosition;
use crate::reports::draw::{Axis, Chart, ChartBuilder, Stroke};
use crate::reports::model::LoadPoint;
use crate::reports::sections::{Section, find_or_push};
use crate::results::metric::Unit;
use crate::results::spread::Spread;
use itertools::Itertools;
use std::collections::BTreeMap;

/// Minimum number of load levels for a curve. Runs with just two numbers of clients are usually separate benchmarks,
/// one for latency and one for throughput.
const MIN_RATE_LEVELS: usize = 2;
const MIN_CONCURRENCY_LEVELS: usize = 3;
/// Ratio of the highest to the lowest rate from which the axis is logarithmic.
const LOG_AXIS_RATIO: f64 = 20.0;
const PANEL_HEIGHT: f64 = 170.0;

/// The points of one system by load level. The key is `f64::to_bits` of the level, which preserves the order of
/// positive numbers.
type Levels = BTreeMap<u64, Vec<LoadPoint>>;

type LatencyGetter = fn(&LoadPoint) -> f64;

/// The curves of all systems under one workload: the contents of one chart.
struct CurveFamily<'s> {
    position: &'s CurvePosition,
    lines: Vec<Line<'s>>,
}

/// The curve of one system.
struct Line<'s> {
    style: usize,
    label: &'s str,
    levels: Levels,
}

/// Returns a chart for each family of measurements with enough levels of load.
pub fn charts(sections: &[Section]) -> Vec<Chart> {
    let mut families: Vec<CurveFamily<'_>> = Vec::new();
    for system in sections.iter().flat_map(|section| &section.systems) {
        for measurement in &system.measurements {
            let Some(position) = &measurement.position else { continue };
            let family_index = find_or_push(&mut families, CurveFamily { position, lines: Vec::new() }, |known| {
                &known.position.family
            });
            let lines = &mut families[family_index].lines;
            let line = Line { style: system.style, label: &system.label, levels: Levels::new() };
            let line_index = find_or_push(lines, line, |line| &line.style);
            for point in &measurement.load_points {
                let level = point.offered.unwrap_or(position.level);
                lines[line_index].levels.entry(level.abs().to_bits()).or_default().push(*point);
            }
        }
    }
    let drawn = families.iter().filter(|curves| curves.has_enough_levels());
    drawn.enumerate().map(|(index, curves)| curves.draw(format!("00-throughput-latency-{}", index + 1))).collect()
}

impl CurveFamily<'_> {
    fn has_enough_levels(&self) -> bool {
        let is_open_loop = |levels: &Levels| levels.values().flatten().any(|point| point.offered.is_some());
        let min_levels = |levels: &Levels| if is_open_loop(levels) { MIN_RATE_LEVELS } else { MIN_CONCURRENCY_LEVELS };
        self.lines.iter().any(|Line { levels, .. }| levels.len() >= min_levels(levels))
    }

    fn draw(&self, name: String) -> Chart {
        let lines: Vec<_> = self.lines.iter().map(|line| (line.style, line.label, medians(&line.levels))).collect();
        let points = || lines.iter().flat_map(|(_, _, points)| points);
        let mut svg = ChartBuilder::new("Throughput/latency curve", &self.position.title);
        svg.legend(lines.iter().map(|(style, label, _)| (*style, label)));
        let rates = || points().map(|point| point.achieved);
        let is_wide =
            Spread::of(rates()).is_some_and(|rates| rates.min > 0.0 && rates.max > LOG_AXIS_RATIO * rates.min);
        let overload =
            if points().any(LoadPoint::is_overloaded) { " (circled: the offered rate was not reached)" } else { "" };
        let x_title = format!("achieved operations per second{overload}");
        let make_axis = if is_wide { Axis::log } else { Axis::from_zero };
        let x = make_axis(&x_title, Unit::Rate, rates());
        let percentiles: [(&str, LatencyGetter); 2] = [("p50", |point| point.p50), ("p99", |point| point.p99)];
        for (percentile, latency) in percentiles {
            let y = Axis::log(&format!("{percentile} latency"), Unit::NANOS, points().map(latency));
            let panel = svg.panel(PANEL_HEIGHT, x.clone(), y);
            for (style, label, points) in &lines {
                let path = panel.path(points.iter().map(|point| (point.achieved, latency(point))));
                svg.canvas.polyline(*style, Stroke::Main, &path);
                for (point, pixel) in points.iter().zip(path) {
                    if point.is_overloaded() {
                        svg.canvas.ring(*style, pixel);
                    }
                    svg.canvas.marker(*style, pixel, &format!("{label}: {}", describe(point)));
                }
            }
        }
        let describe_line =
            |(_, label, points): &(_, _, Vec<_>)| format!("{label}: {}.", points.iter().map(describe).join("; "));
        svg.finish(name, lines.iter().map(describe_line).join(" "))
    }
}

/// Returns the median of the repetitions at each level, up to one level beyond the highest sustained one. In deeper
/// overload, latency only reflects the length of the run. If no level was sustained, all are returned.
fn medians(levels: &Levels) -> Vec<LoadPoint> {
    let median = |points: &Vec<LoadPoint>| {
        let median_of = |value: fn(&LoadPoint) -> f64| Spread::of(points.iter().map(value)).map(|spread| spread.median);
        let (achieved, p50, p99) =
            (median_of(|point| point.achieved)?, median_of(|point| point.p50)?, median_of(|point| point.p99)?);
        Some(LoadPoint { offered: points.first()?.offered, achieved, p50, p99 })
    };
    let mut points: Vec<LoadPoint> = levels.values().filter_map(median).collect();
    if let Some(last_sustained) = points.iter().rposition(|point| !point.is_overloaded()) {
        points.truncate(last_sustained + 2);
    }
    points
}

fn describe(point: &LoadPoint) -> String {
    let offered = point.offered.map_or_else(String::new, |rate| format!(" of {} offered", Unit::Rate.show(rate)));
    let [p50, p99] = [point.p50, point.p99].map(|ns| Unit::NANOS.show(ns));
    format!("{} achieved{offered}, p50 {p50}, p99 {p99}", Unit::Rate.show(point.achieved))
}

/// Returns true if all measurements belong to the same curve.
pub fn is_one_family(sections: &[Section]) -> bool {
    let measurements = sections.iter().flat_map(Section::measurements);
    let mut families = measurements.map(|measurement| Some(&measurement.position.as_ref()?.family));
    matches!(families.all_equal_value(), Ok(Some(_)))
}
