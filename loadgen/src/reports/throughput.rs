//! Throughput/latency curves: p50 and p99 against the achieved rate, over measurements that differ only in their load.

use super::curve_position::CurvePosition;
use super::draw::{Axis, Chart, Svg};
use super::report_data::LoadPoint;
use super::sections::{Section, find_or_push};
use crate::results::metric::Unit;
use crate::results::spread::Spread;
use itertools::Itertools;
use std::collections::BTreeMap;

/// Levels of load that make a curve: two rates are enough, two numbers of clients are usually two separate questions.
const FEWEST_RATES: usize = 2;
const FEWEST_CONCURRENCIES: usize = 3;
/// Ratio of the highest to the lowest rate from which the axis is logarithmic.
const WIDE: f64 = 20.0;

/// The points of one system by their level, as the bits of a positive number, which sort as the number does.
type Levels = BTreeMap<u64, Vec<LoadPoint>>;

type Latency = fn(&LoadPoint) -> f64;

struct Curves<'s> {
    position: &'s CurvePosition,
    /// Style, label and points of each system.
    lines: Vec<(usize, &'s str, Levels)>,
}

/// Returns a chart for each family of measurements with enough levels of load.
pub fn charts(sections: &[Section]) -> Vec<Chart> {
    let mut families: Vec<Curves<'_>> = Vec::new();
    for system in sections.iter().flat_map(|section| &section.systems) {
        for measurement in &system.measurements {
            let Some(position) = &measurement.position else { continue };
            let at =
                find_or_push(&mut families, Curves { position, lines: Vec::new() }, |known| &known.position.family);
            let lines = &mut families[at].lines;
            let at = find_or_push(lines, (system.style, &system.label, Levels::new()), |(style, ..)| style);
            for point in &measurement.load_points {
                lines[at].2.entry(point.offered.unwrap_or(position.level).abs().to_bits()).or_default().push(*point);
            }
        }
    }
    let drawn = families.iter().filter(|curves| curves.has_enough_levels());
    drawn.enumerate().map(|(at, curves)| curves.draw(format!("00-throughput-latency-{}", at + 1))).collect()
}

impl Curves<'_> {
    fn has_enough_levels(&self) -> bool {
        let is_open = |levels: &Levels| levels.values().flatten().any(|point| point.offered.is_some());
        let fewest = |levels: &Levels| if is_open(levels) { FEWEST_RATES } else { FEWEST_CONCURRENCIES };
        self.lines.iter().any(|(_, _, levels)| levels.len() >= fewest(levels))
    }

    fn draw(&self, name: String) -> Chart {
        let lines: Vec<_> = self.lines.iter().map(|(style, label, levels)| (*style, *label, medians(levels))).collect();
        let points = || lines.iter().flat_map(|(_, _, points)| points);
        let mut svg = Svg::new("Throughput/latency curve", &self.position.title);
        svg.legend(lines.iter().map(|(style, label, _)| (*style, label)));
        let rates = || points().map(|point| point.achieved);
        let is_wide = Spread::of(rates()).is_some_and(|rates| rates.min > 0.0 && rates.max > WIDE * rates.min);
        let overload =
            if points().any(LoadPoint::is_overloaded) { " (circled: the offered rate was not reached)" } else { "" };
        let x_title = format!("achieved operations per second{overload}");
        let axis = if is_wide { Axis::log } else { Axis::from_zero };
        let x = axis(&x_title, Unit::Rate, rates());
        let percentiles: [(&str, Latency); 2] = [("p50", |point| point.p50), ("p99", |point| point.p99)];
        for (percentile, latency) in percentiles {
            let y = Axis::log(&format!("{percentile} latency"), Unit::NANOS, points().map(latency));
            let panel = svg.panel(170.0, x.clone(), y);
            for (style, label, points) in &lines {
                let path = panel.path(points.iter().map(|point| (point.achieved, latency(point))));
                svg.canvas.trace(*style, "main", &path);
                for (point, place) in points.iter().zip(path) {
                    if point.is_overloaded() {
                        svg.canvas.ring(*style, place);
                    }
                    svg.canvas.point(*style, place, &format!("{label}: {}", describe(point)));
                }
            }
        }
        let each =
            |(_, label, points): &(_, _, Vec<_>)| format!("{label}: {}.", points.iter().map(describe).join("; "));
        svg.finish(name, lines.iter().map(each).join(" "))
    }
}

/// Returns the median of the repetitions at each level, up to the first overloaded level after which none holds: beyond it,
/// latency only tells how long the run was.
fn medians(levels: &Levels) -> Vec<LoadPoint> {
    let median = |points: &Vec<LoadPoint>| {
        let of = |value: fn(&LoadPoint) -> f64| Spread::of(points.iter().map(value)).map(|spread| spread.median);
        let (achieved, p50, p99) = (of(|point| point.achieved)?, of(|point| point.p50)?, of(|point| point.p99)?);
        Some(LoadPoint { offered: points.first()?.offered, achieved, p50, p99 })
    };
    let mut points: Vec<LoadPoint> = levels.values().filter_map(median).collect();
    if let Some(last_held) = points.iter().rposition(|point| !point.is_overloaded()) {
        points.truncate(last_held + 2);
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
