//! Draws throughput and latency over time.

use crate::reports::draw::{Axis, Canvas, Chart, ChartBuilder, Panel, Stroke};
use crate::reports::model::Point;
use crate::reports::sections::{Section, System};
use crate::results::metric::Unit;
use crate::results::spread::Spread;
use itertools::Itertools;

/// Minimum length of a timeline, in intervals. A shorter one shows no trend.
const MIN_POINTS: usize = 5;
const RATE_PANEL_HEIGHT: f64 = 170.0;
const LATENCY_PANEL_HEIGHT: f64 = 190.0;
/// A triangle that points down.
const ERROR_MARKER: [(f64, f64); 3] = [(-5.0, -5.0), (5.0, -5.0), (0.0, 4.0)];

/// Draws throughput and latency of each system's median repetition in two panels, one above the other; `None` if no
/// timeline is long enough.
pub fn draw_timeline(section: &Section, name: String) -> Option<Chart> {
    let timelines = section.items_by_system(MIN_POINTS, |system| {
        system.median_repetition().map_or(Vec::new(), |median| median.timeline.clone())
    });
    let intervals = || timelines.iter().flat_map(|(_, timeline)| timeline);
    if timelines.is_empty() {
        return None;
    }
    let mut svg = ChartBuilder::new("Throughput and latency over time", &section.title);
    svg.legend(timelines.iter().map(|(system, _)| (system.style, &system.label)));
    let time = Axis::spanning("time since the load began", Unit::NANOS, intervals().map(Point::end_ns).chain([0.0]));
    let warmup_end = intervals().filter(|interval| interval.is_warmup()).map(Point::end_ns).fold(0.0, f64::max);
    let rates = intervals().map(|interval| interval.rate);
    let throughput =
        svg.panel(RATE_PANEL_HEIGHT, time.clone(), Axis::from_zero("successes per second", Unit::Rate, rates));
    throughput.shade(&mut svg.canvas, 0.0, warmup_end, "warm-up");
    for (system, timeline) in &timelines {
        draw_rate(&mut svg.canvas, &throughput, system, timeline);
    }
    let latencies: Vec<f64> = intervals().flat_map(Point::latencies).flatten().collect();
    if !latencies.is_empty() {
        let latency =
            svg.panel(LATENCY_PANEL_HEIGHT, time, Axis::log("latency: p50 thick, p99 thin", Unit::NANOS, latencies));
        latency.shade(&mut svg.canvas, 0.0, warmup_end, "warm-up");
        for (system, timeline) in &timelines {
            // `Point::latencies` returns p50, which gets the thick line, and then p99.
            for (index, stroke) in [Stroke::Main, Stroke::Light].into_iter().enumerate() {
                let points =
                    timeline.iter().filter_map(|interval| Some((interval.end_ns(), interval.latencies()[index]?)));
                svg.canvas.polyline(system.style, stroke, &latency.path(points));
            }
        }
    }
    Some(svg.finish(name, timelines.iter().map(|(system, timeline)| describe_timeline(system, timeline)).join(" ")))
}

fn draw_rate(canvas: &mut Canvas, panel: &Panel, system: &System, timeline: &[Point]) {
    let path = panel.path(timeline.iter().map(|interval| (interval.end_ns(), interval.rate)));
    canvas.polyline(system.style, Stroke::Main, &path);
    // At most ten marks, and one at each point with errors.
    let marker_step = timeline.len().div_ceil(10);
    for (index, (interval, pixel)) in timeline.iter().zip(path).enumerate() {
        let when = format!("{}, {}", system.label, Unit::NANOS.show_compact(interval.end_ns()));
        if interval.errors > 0 {
            let tip = format!("{when}: {} errors", Unit::Count.show(interval.errors as f64));
            canvas.polygon("mark-warn", pixel, &ERROR_MARKER, &tip);
        } else if index % marker_step == marker_step / 2 {
            canvas.marker(system.style, pixel, &format!("{when}: {}", Unit::Rate.show(interval.rate)));
        }
    }
}

fn describe_timeline(system: &System, timeline: &[Point]) -> String {
    let rates = timeline.iter().filter(|interval| !interval.is_warmup()).map(|interval| interval.rate);
    let errors: u64 = timeline.iter().map(|interval| interval.errors).fold(0, u64::saturating_add);
    let Some(Spread { min, max, .. }) = Spread::of(rates) else {
        return format!("{}: ended during the warm-up, {errors} errors.", system.label);
    };
    format!("{}: between {} and {}, {errors} errors.", system.label, Unit::Rate.show(min), Unit::Rate.show(max))
}
