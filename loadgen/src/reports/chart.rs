//! The charts of a section: over time, by percentile, and around a fault.

use super::bars;
use super::draw::{Axis, Canvas, Chart, Panel, Svg};
use super::report_data::{Curve, Point, RoundTimeline};
use super::sections::{Section, System};
use crate::results::metric::Unit;
use crate::results::spread::Spread;
use itertools::Itertools;

/// Returns all charts for which a section has the data.
pub fn charts(section: &Section, number: usize) -> Vec<Chart> {
    let named = |what: &str| name(number, section, what);
    let mut charts = Vec::new();
    charts.extend(bars::headlines(section, named("compared")));
    charts.extend(draw_gaps(section, &named));
    charts.extend(draw_rounds(section, named("around-the-fault")));
    charts.extend(draw_curves(section, &named));
    charts.extend(draw_timeline(section, named("over-time")));
    charts
}

/// Returns a unique name for each chart, for files and for references on a page: letters, digits and hyphens.
fn name(number: usize, section: &Section, what: &str) -> String {
    let plain: String =
        section.title.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).collect();
    let words: Vec<&str> = plain.split('-').filter(|word| !word.is_empty()).take(6).collect();
    let command: String = section.command.chars().filter(char::is_ascii_alphanumeric).take(20).collect();
    let mut parts = vec![format!("{number:02}"), command];
    parts.extend(words.iter().map(|word| word.chars().take(16).collect()));
    parts.push(what.to_owned());
    parts.join("-")
}

/// Returns the systems that have at least `fewest` items to draw, each with its items.
fn by_system<'s, T>(
    section: &'s Section,
    fewest: usize,
    of: impl Fn(&'s System) -> Vec<T>,
) -> Vec<(&'s System, Vec<T>)> {
    section.systems.iter().map(|system| (system, of(system))).filter(|(_, items)| items.len() >= fewest).collect()
}

// Throughput and latency over time.

/// Fewer seconds show no trend.
const FEWEST_POINTS: usize = 5;

/// Draws throughput and latency of each system's middle repetition in two panels, one above the other; `None` if no
/// timeline is long enough.
pub fn draw_timeline(section: &Section, name: String) -> Option<Chart> {
    let timelines = by_system(section, FEWEST_POINTS, |system| {
        system.middle().map_or(Vec::new(), |middle| middle.timeline.clone())
    });
    let moments = || timelines.iter().flat_map(|(_, timeline)| timeline);
    moments().next()?;
    let mut svg = Svg::new("Throughput and latency over time", &section.title);
    svg.legend(timelines.iter().map(|(system, _)| (system.style, &system.label)));
    let time = Axis::spanning("time since the load began", Unit::NANOS, moments().map(Point::at).chain([0.0]));
    let warmup_end = moments().filter(|moment| moment.is_warmup()).map(Point::at).fold(0.0, f64::max);
    let rates = moments().map(|moment| moment.rate);
    let throughput = svg.panel(170.0, time.clone(), Axis::from_zero("replies per second", Unit::Rate, rates));
    throughput.shade(&mut svg.canvas, 0.0, warmup_end, "warm-up");
    for (system, timeline) in &timelines {
        rate(&mut svg.canvas, &throughput, system, timeline);
    }
    let latencies: Vec<f64> = moments().flat_map(Point::latencies).flatten().collect();
    if !latencies.is_empty() {
        let latency = svg.panel(190.0, time, Axis::log("latency: p50 thick, p99 thin", Unit::NANOS, latencies));
        latency.shade(&mut svg.canvas, 0.0, warmup_end, "warm-up");
        for (system, timeline) in &timelines {
            for (percentile, kind) in ["main", "light"].into_iter().enumerate() {
                let points = timeline.iter().filter_map(|moment| Some((moment.at(), moment.latencies()[percentile]?)));
                svg.canvas.trace(system.style, kind, &latency.path(points));
            }
        }
    }
    Some(svg.finish(name, timelines.iter().map(|(system, timeline)| describe_timeline(system, timeline)).join(" ")))
}

fn rate(canvas: &mut Canvas, panel: &Panel, system: &System, timeline: &[Point]) {
    let path = panel.path(timeline.iter().map(|moment| (moment.at(), moment.rate)));
    canvas.trace(system.style, "main", &path);
    // At most ten marks, and one at each point with errors.
    let every = timeline.len().div_ceil(10);
    for (at, (moment, place)) in timeline.iter().zip(path).enumerate() {
        let when = format!("{}, {}", system.label, Unit::NANOS.short(moment.at()));
        if moment.errors > 0 {
            let tip = format!("{when}: {} errors", Unit::Count.show(moment.errors as f64));
            canvas.mark("mark-warn", place, &[(-5.0, -5.0), (5.0, -5.0), (0.0, 4.0)], &tip);
        } else if at % every == every / 2 {
            canvas.point(system.style, place, &format!("{when}: {}", Unit::Rate.show(moment.rate)));
        }
    }
}

fn describe_timeline(system: &System, timeline: &[Point]) -> String {
    let rates = timeline.iter().filter(|moment| !moment.is_warmup()).map(|moment| moment.rate);
    let (low, high) = rates.fold((f64::MAX, 0.0_f64), |(low, high), rate| (low.min(rate), high.max(rate)));
    let errors: u64 = timeline.iter().map(|moment| moment.errors).fold(0, u64::saturating_add);
    let (low, high) = (Unit::Rate.show(if low <= high { low } else { high }), Unit::Rate.show(high));
    format!("{}: between {low} and {high}, {errors} errors.", system.label)
}

// Latency by percentile.

/// Maximum number of operation kinds with a chart each; if there are more, one chart shows all together.
const MOST_KINDS: usize = 3;
/// Quantiles that get a mark: those with a label on the axis.
const MARKED: [f64; 6] = [0.5, 0.9, 0.99, 0.999, 0.9999, 0.99999];

/// A line of a chart: the curve of one repetition.
struct Line<'s> {
    series: usize,
    label: String,
    main: bool,
    curve: &'s Curve,
}

/// Draws a chart for each kind of operation if several systems are compared, or one chart with all kinds.
pub fn draw_curves(section: &Section, name: &dyn Fn(&str) -> String) -> Vec<Chart> {
    if let [system] = section.systems.as_slice() {
        let lines = of_one(system);
        return curves_chart(&lines, "Latency by percentile", section, name("latency")).into_iter().collect();
    }
    let curves = section.measurements().flat_map(|measurement| &measurement.curves);
    let mut kinds = curves.map(|curve| curve.name.as_str()).unique().collect_vec();
    let single = kinds.iter().filter(|kind| **kind != "all").count();
    if single > MOST_KINDS {
        kinds.retain(|kind| *kind == "all");
    } else if single > 0 {
        kinds.retain(|kind| *kind != "all");
    }
    let of_kind = |(at, kind): (usize, &&str)| {
        let lines = compared(section, kind);
        let title =
            if *kind == "all" { "Latency by percentile".into() } else { format!("Latency of {kind} by percentile") };
        curves_chart(&lines, &title, section, name(&format!("latency-{at}")))
    };
    kinds.iter().enumerate().filter_map(of_kind).collect()
}

/// Returns the curves of one system, one for each kind.
fn of_one(system: &System) -> Vec<Line<'_>> {
    let curves = system.middle().into_iter().flat_map(|m| &m.curves).enumerate();
    curves.map(|(series, curve)| Line { series, label: curve.name.clone(), main: true, curve }).collect()
}

/// Returns the curves of one kind, of all repetitions of all systems; the middle repetition of each stands out.
fn compared<'s>(section: &'s Section, kind: &str) -> Vec<Line<'s>> {
    let mut lines = Vec::new();
    for system in &section.systems {
        let middle = system.middle().map(std::ptr::from_ref);
        for measurement in &system.measurements {
            let main = Some(std::ptr::from_ref(measurement)) == middle;
            let curve = measurement.curves.iter().find(|curve| curve.name == kind);
            lines.extend(curve.map(|curve| Line { series: system.style, label: system.label.clone(), main, curve }));
        }
    }
    lines.sort_by_key(|line| line.main);
    lines
}

fn curves_chart(lines: &[Line<'_>], title: &str, section: &Section, name: String) -> Option<Chart> {
    let most = lines.iter().map(|line| count(line.curve)).max()?;
    let mut svg = Svg::new(title, &section.title);
    let legend = lines.iter().filter(|line| line.main).map(|line| (line.series, &line.label)).dedup().collect_vec();
    svg.legend(legend.into_iter());
    let times = lines.iter().flat_map(|line| &line.curve.points).map(|point| point.1);
    let x = Axis::nines("fraction of operations at or below this latency", most);
    let panel = svg.panel(300.0, x, Axis::log("latency", Unit::NANOS, times));
    for line in lines {
        // The last point is the maximum. Its place on the axis follows from the number of values.
        let furthest = 1.0 - 1.0 / count(line.curve).max(2) as f64;
        let points = panel.path(line.curve.points.iter().map(|(q, ns)| (q.min(furthest), *ns)));
        let kind = if line.main { "main" } else { "faint" };
        svg.canvas.trace(line.series, kind, &points);
        for (&(q, ns), place) in line.curve.points.iter().zip(points) {
            if line.main && (q >= 1.0 || MARKED.iter().any(|marked| (q - marked).abs() < 1e-9)) {
                let at = if q >= 1.0 { "maximum".to_owned() } else { format!("{} %", (q * 1e7).round() / 1e5) };
                let tip = format!("{}: {at} {}", line.label, Unit::NANOS.show(ns));
                svg.canvas.point(line.series, place, &tip);
            }
        }
    }
    Some(svg.finish(name, lines.iter().filter(|line| line.main).map(describe_curve).join(" ")))
}

/// Returns the number of values of a curve. If it is not known, it is estimated from the last quantile.
fn count(curve: &Curve) -> u64 {
    let beyond = curve.points.iter().rev().map(|(q, _)| 1.0 - q).find(|beyond| *beyond > 0.0).unwrap_or(0.1);
    curve.count.unwrap_or((1.0 / beyond).round() as u64 * 10)
}

fn describe_curve(line: &Line<'_>) -> String {
    let at = |wanted: f64| line.curve.points.iter().find(|(q, _)| *q >= wanted - 1e-9).map_or(0.0, |point| point.1);
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|q| Unit::NANOS.show(at(q)));
    format!("{}: p50 {p50}, p99 {p99}, max {max}.", line.label)
}

// Times without an answer around a fault, as a cumulative distribution.

/// Draws one chart for each group of clients.
pub fn draw_gaps(section: &Section, name: &dyn Fn(&str) -> String) -> Vec<Chart> {
    let first = section.measurements().find(|measurement| !measurement.gaps.is_empty());
    let groups = first.into_iter().flat_map(|measurement| &measurement.gaps).enumerate();
    groups.filter_map(|(at, (whose, _))| gaps_chart(section, whose, name(&format!("gaps-{at}")))).collect()
}

/// Returns the lengths of the gaps in all rounds of all repetitions, ascending.
fn lengths(system: &System, whose: &str) -> Vec<f64> {
    let gaps = system.measurements.iter().flat_map(|m| &m.gaps).filter(|(group, _)| *group == whose);
    gaps.flat_map(|(_, lengths)| lengths).copied().filter(|ns| ns.is_finite()).sorted_by(f64::total_cmp).collect()
}

fn gaps_chart(section: &Section, whose: &str, name: String) -> Option<Chart> {
    let lines = by_system(section, 1, |system| lengths(system, whose));
    let all = || lines.iter().flat_map(|(_, lengths)| lengths.iter().copied());
    all().next()?;
    let mut svg = Svg::new(&format!("Write downtime seen by {whose}"), &section.title);
    svg.legend(lines.iter().map(|(system, gaps)| (system.style, format!("{} ({} samples)", system.label, gaps.len()))));
    let x = Axis::log("write downtime around the fault", Unit::NANOS, all());
    let panel =
        svg.panel(230.0, x, Axis::from_zero("fraction of samples at or below this downtime", Unit::Share, [1.0]));
    for (system, lengths) in &lines {
        let share = |n: usize| n as f64 / lengths.len() as f64;
        let step = |(at, ns): (usize, &f64)| [(*ns, share(at)), (*ns, share(at + 1))];
        let path = panel.path(lengths.iter().enumerate().flat_map(step));
        svg.canvas.trace(system.style, "main", &path);
        for quantile in [0.5, 0.9, 1.0] {
            let rank = ((quantile * lengths.len() as f64).ceil() as usize).clamp(1, lengths.len());
            let (ns, of) = (lengths[rank - 1], Unit::Share.short(quantile));
            let tip = format!("{}: {of} within {}", system.label, Unit::NANOS.show(ns));
            svg.canvas.point(system.style, panel.at(ns, share(rank)), &tip);
        }
    }
    let mut sentences = lines.iter().map(|(system, lengths)| {
        let [median, longest] = [*middle(lengths), lengths[lengths.len() - 1]].map(|ns| Unit::NANOS.show(ns));
        format!("{}: median {median}, max {longest}.", system.label)
    });
    Some(svg.finish(name, sentences.join(" ")))
}

/// Returns the middle item of a list that is not empty, or the first of the two middle ones.
fn middle<T>(sorted: &[T]) -> &T {
    &sorted[(sorted.len() - 1) / 2]
}

// Acknowledged writes around a fault, over time.

/// Maximum number of rounds that are drawn beside the middle one.
const MOST_FAINT: usize = 30;

/// Draws the rounds; the middle one of each system stands out. `None` if the documents have no timelines.
pub fn draw_rounds(section: &Section, name: String) -> Option<Chart> {
    let lines = by_system(section, 1, |system| {
        let rounds = system.measurements.iter().flat_map(|measurement| &measurement.rounds);
        rounds.sorted_by(|a, b| a.gap.total_cmp(&b.gap)).collect()
    });
    let points = || lines.iter().flat_map(|(_, rounds)| rounds).flat_map(|round| round.writes.iter().copied());
    points().next()?;
    let mut svg = Svg::new("Acknowledged writes around the fault", &section.title);
    svg.legend(lines.iter().map(|(system, _)| (system.style, &system.label)));
    let x = Axis::spanning("time from the fault", Unit::NANOS, points().map(|point| point.0));
    // The scale is limited: delayed writes are acknowledged in a burst that would flatten the rest of the curve.
    let rates: Vec<f64> = points().map(|point| point.1).filter(|rate| *rate > 0.0).collect();
    let most = Spread::of(rates).map_or(1.0, |spread| spread.max.min(spread.median * 3.0));
    let y = Axis::from_zero("writes per second (bursts are clipped)", Unit::Rate, [most]);
    let panel = svg.panel(240.0, x, y);
    for (system, rounds) in &lines {
        let middle = *middle(rounds);
        for round in rounds.iter().take(MOST_FAINT).filter(|round| !std::ptr::eq(**round, middle)) {
            svg.canvas.trace(system.style, "faint", &panel.path(round.writes.iter().copied()));
        }
        svg.canvas.trace(system.style, "main", &panel.path(middle.writes.iter().copied()));
    }
    events(&mut svg.canvas, &panel, &lines);
    let mut sentences = lines.iter().map(|(system, rounds)| {
        format!("{}: write downtime of {} in the median round.", system.label, Unit::NANOS.show(middle(rounds).gap))
    });
    Some(svg.finish(name, sentences.join(" ")))
}

/// Marks the fault; for a single system, also the end of the fault and the server's return.
fn events(canvas: &mut Canvas, panel: &Panel, lines: &[(&System, Vec<&RoundTimeline>)]) {
    let mut events = vec![(0.0, "fault")];
    if let [(_, rounds)] = lines {
        let middle = *middle(rounds);
        events.push((middle.undone, "fault undone"));
        events.extend(middle.returned.map(|returned| (returned, "recovered")));
    }
    panel.events(canvas, &events);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::sections::sections;

    #[test]
    fn names_are_safe_for_files_and_pages() {
        assert_eq!(sections(&[]).len(), 0);
        let section = crate::reports::sections::Section::of_title("run", "1 × 1 deep, set/../\"<x>");
        assert_eq!(name(3, &section, "compared"), "03-run-1-1-deep-set-x-compared");
    }
}
