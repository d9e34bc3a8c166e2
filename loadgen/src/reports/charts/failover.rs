//! Draws the charts of a failover: the distribution of write downtimes (gaps), and the write rate around the fault.

use crate::reports::draw::{Axis, Canvas, Chart, ChartBuilder, Panel, Stroke};
use crate::reports::model::{ALL_CLIENTS, RoundTimeline};
use crate::reports::sections::{Section, System};
use crate::results::metric::Unit;
use crate::results::spread::{Quantiles, Spread};
use itertools::Itertools;

const GAPS_PANEL_HEIGHT: f64 = 230.0;
const ROUNDS_PANEL_HEIGHT: f64 = 240.0;
/// The axis of the write rate covers at most this multiple of the median rate.
const MAX_RATE_TO_MEDIAN: f64 = 3.0;
/// Fewer rounds than this have no distribution to speak of: the clients of one round all see the same failover.
const MIN_ROUNDS_FOR_GAPS: usize = 10;

/// Draws one chart for each group of clients, if a system has enough rounds.
pub fn draw_gaps(section: &Section, name: &dyn Fn(&str) -> String) -> Vec<Chart> {
    if section.systems.iter().all(|system| sorted_gaps(system, ALL_CLIENTS).len() < MIN_ROUNDS_FOR_GAPS) {
        return Vec::new();
    }
    let first_with_gaps = section.measurements().find(|measurement| !measurement.gaps.is_empty());
    let groups = first_with_gaps.into_iter().flat_map(|measurement| &measurement.gaps).enumerate();
    groups.filter_map(|(index, (clients, _))| gaps_chart(section, clients, name(&format!("gaps-{index}")))).collect()
}

/// Returns the lengths of the gaps in all rounds of all repetitions, ascending.
fn sorted_gaps(system: &System, clients: &str) -> Vec<f64> {
    let gaps =
        system.measurements.iter().flat_map(|measurement| &measurement.gaps).filter(|(group, _)| *group == clients);
    gaps.flat_map(|(_, lengths)| lengths).copied().filter(|ns| ns.is_finite()).sorted_by(f64::total_cmp).collect()
}

fn gaps_chart(section: &Section, clients: &str, name: String) -> Option<Chart> {
    let lines = section.items_by_system(1, |system| sorted_gaps(system, clients));
    let all_gaps = || lines.iter().flat_map(|(_, lengths)| lengths.iter().copied());
    if lines.is_empty() {
        return None;
    }
    let mut svg = ChartBuilder::new(&format!("Write downtime seen by {clients}"), &section.title);
    svg.legend(lines.iter().map(|(system, gaps)| (system.style, format!("{} ({} samples)", system.label, gaps.len()))));
    let x = Axis::log("write downtime around the fault", Unit::NANOS, all_gaps());
    let panel = svg.panel(
        GAPS_PANEL_HEIGHT,
        x,
        Axis::from_zero("fraction of samples at or below this downtime", Unit::Share, [1.0]),
    );
    for (system, lengths) in &lines {
        let share = |n: usize| n as f64 / lengths.len() as f64;
        let step = |(index, ns): (usize, &f64)| [(*ns, share(index)), (*ns, share(index + 1))];
        let path = panel.path(lengths.iter().enumerate().flat_map(step));
        svg.canvas.polyline(system.style, Stroke::Main, &path);
        let Quantiles { p50, p90, max, .. } = Quantiles::of(lengths.iter().copied());
        for (quantile, ns) in [(0.5, p50), (0.9, p90), (1.0, max)] {
            let percent = Unit::Share.show_compact(quantile);
            let tip = format!("{}: {percent} within {}", system.label, Unit::NANOS.show(ns));
            svg.canvas.marker(system.style, panel.to_pixels(ns, quantile), &tip);
        }
    }
    let mut sentences = lines.iter().map(|(system, lengths)| {
        let quantiles = Quantiles::of(lengths.iter().copied());
        let [median, longest] = [quantiles.p50, quantiles.max].map(|ns| Unit::NANOS.show(ns));
        format!("{}: median {median}, max {longest}.", system.label)
    });
    Some(svg.finish(name, sentences.join(" ")))
}

/// Returns the middle item of a list that is not empty, or the first of the two middle ones.
fn lower_middle<T>(sorted: &[T]) -> &T {
    &sorted[(sorted.len() - 1) / 2]
}

/// Maximum number of rounds that are drawn in addition to the middle one, per system. Those with the longest downtimes
/// are left out; the charts of [`draw_gaps`] show the downtimes of all rounds.
const MAX_FAINT_ROUNDS: usize = 30;

/// Draws the rounds; the middle one of each system is highlighted. `None` if the documents have no timelines.
pub fn draw_rounds(section: &Section, name: String) -> Option<Chart> {
    let lines = section.items_by_system(1, |system| {
        let rounds = system.measurements.iter().flat_map(|measurement| &measurement.rounds);
        rounds.sorted_by(|a, b| a.downtime_ns.total_cmp(&b.downtime_ns)).collect()
    });
    let points = || lines.iter().flat_map(|(_, rounds)| rounds).flat_map(|round| round.writes.iter().copied());
    // Without a single point there is nothing to draw.
    points().next()?;
    let mut svg = ChartBuilder::new("Acknowledged writes around the fault", &section.title);
    svg.legend(lines.iter().map(|(system, _)| (system.style, &system.label)));
    let x = Axis::spanning("time from the fault", Unit::NANOS, points().map(|point| point.0));
    // The scale is limited: delayed writes are acknowledged in a burst that would flatten the rest of the curve.
    let rates: Vec<f64> = points().map(|point| point.1).filter(|rate| *rate > 0.0).collect();
    let max_rate = Spread::of(rates).map_or(1.0, |spread| spread.max.min(spread.median * MAX_RATE_TO_MEDIAN));
    let y = Axis::from_zero("writes per second (bursts are clipped)", Unit::Rate, [max_rate]);
    let panel = svg.panel(ROUNDS_PANEL_HEIGHT, x, y);
    for (system, rounds) in &lines {
        let middle = *lower_middle(rounds);
        for round in rounds.iter().take(MAX_FAINT_ROUNDS).filter(|round| !std::ptr::eq(**round, middle)) {
            svg.canvas.polyline(system.style, Stroke::Faint, &panel.path(round.writes.iter().copied()));
        }
        svg.canvas.polyline(system.style, Stroke::Main, &panel.path(middle.writes.iter().copied()));
    }
    mark_events(&mut svg.canvas, &panel, &lines);
    let mut sentences = lines.iter().map(|(system, rounds)| {
        format!(
            "{}: write downtime of {} in the middle round.",
            system.label,
            Unit::NANOS.show(lower_middle(rounds).downtime_ns)
        )
    });
    Some(svg.finish(name, sentences.join(" ")))
}

/// Marks the fault; for a single system, also the end of the fault and the server's return.
fn mark_events(canvas: &mut Canvas, panel: &Panel, lines: &[(&System, Vec<&RoundTimeline>)]) {
    let mut events = vec![(0.0, "fault")];
    let label;
    if let [(_, rounds)] = lines {
        let middle = *lower_middle(rounds);
        label = format!("fault: writes stop for {}", Unit::NANOS.show(middle.downtime_ns));
        events[0].1 = &label;
        events.push((middle.undone_at_ns, "fault undone"));
        events.extend(middle.recovered_at_ns.map(|recovered_at_ns| (recovered_at_ns, "recovered")));
    }
    panel.mark_events(canvas, &events);
}
