//! Stacked bars: times that consist of parts, such as the phases of a failover.

use crate::reports::draw::{Anchor, Chart, ChartBuilder, MARGIN, WIDTH, ellipsize, fill_class, text_width};
use crate::reports::sections::Section;
use crate::results::check::Screen;
use crate::results::durability;
use crate::results::metric::Unit;
use crate::results::phases::PHASE_NAMES;
use itertools::Itertools;

const TEXT_HEIGHT: f64 = 18.0;
const TEXT_BASELINE: f64 = 13.0;
const BAR_HEIGHT: f64 = 20.0;
const SWATCH_SIZE: f64 = 10.0;
const LEGEND_GAP: f64 = 14.0;

struct Bar {
    label: String,
    /// Names and nanoseconds. The index determines the colour.
    parts: Vec<(&'static str, f64)>,
}

impl Bar {
    fn visible_parts(&self) -> impl Iterator<Item = (usize, f64, String)> {
        let visible = self.parts.iter().enumerate().filter(|(_, (_, ns))| *ns > 0.0);
        visible.map(|(index, (name, ns))| (index, *ns, format!("{name} {}", Unit::NANOS.show(*ns))))
    }
}

/// Draws the phases of each system's middle round; `None` if the servers report no phases.
pub fn failover_phases(section: &Section, name: String) -> Option<Chart> {
    let systems = section.items_by_system(1, |system| {
        let rounds = system.measurements.iter().flat_map(|measurement| &measurement.phases);
        rounds.map(|phases| phases.0.map(|ms| ms.unwrap_or(0.0))).sorted_by(|a, b| a[0].total_cmp(&b[0])).collect()
    });
    let bars = systems.iter().map(|(system, rounds)| {
        let [whole, parts @ ..] = rounds[(rounds.len() - 1) / 2];
        Bar {
            label: format!("{}: {}", system.label, Unit::MILLIS.show(whole)),
            parts: PHASE_NAMES[1..].iter().zip(parts).map(|((_, name), ms)| (*name, ms * 1e6)).collect(),
        }
    });
    draw("Phases of the write downtime, in the middle round", &section.title, &bars.collect_vec(), name)
}

/// Draws the commit latency through each server of a check.
pub fn commit_latency(screen: &Screen, file: &str, name: String) -> Option<Chart> {
    let bars = screen.servers.iter().filter_map(|row| {
        let role = row.role.as_ref().map_or_else(String::new, |role| format!(" ({role})"));
        let label = durability::label(&format!("{}{role}", row.server), row.is_not_durable());
        let label = format!("{label}: {}", Unit::MICROS.show(row.commit_us?.mean));
        Some(Bar { label, parts: row.parts_us?.named().map(|(name, us)| (name, us * 1e3)).to_vec() })
    });
    draw("Mean commit latency through each server (lower is better)", file, &bars.collect_vec(), name)
}

/// All bars have one scale. Each has its own legend with its values, because a part may be too short for a label.
fn draw(title: &str, subtitle: &str, bars: &[Bar], name: String) -> Option<Chart> {
    let total = |bar: &Bar| bar.visible_parts().map(|(_, ns, _)| ns).sum::<f64>();
    let longest = bars.iter().map(total).reduce(f64::max).filter(|ns| ns.is_normal())?;
    let mut svg = ChartBuilder::new(title, subtitle);
    for bar in bars {
        svg.canvas.text("strong", (MARGIN, svg.bottom + TEXT_BASELINE), Anchor::Start, &ellipsize(&bar.label, WIDTH));
        let top = svg.bottom + TEXT_HEIGHT;
        svg.bottom = top + BAR_HEIGHT;
        let (mut left, mut legend_left) = (MARGIN, MARGIN);
        for (index, ns, text) in bar.visible_parts() {
            let width = ns / longest * (WIDTH - 2.0 * MARGIN);
            svg.canvas.rect(&fill_class(index), (left, top), (width, BAR_HEIGHT), &text);
            left += width;

            let entry_width = LEGEND_GAP + text_width(&text) + LEGEND_GAP;
            if legend_left + entry_width > WIDTH {
                (legend_left, svg.bottom) = (MARGIN, svg.bottom + TEXT_HEIGHT);
            }
            let baseline = svg.bottom + TEXT_BASELINE + 2.0;
            svg.canvas.rect(&fill_class(index), (legend_left, baseline - SWATCH_SIZE), (SWATCH_SIZE, SWATCH_SIZE), "");
            svg.canvas.text("", (legend_left + LEGEND_GAP, baseline), Anchor::Start, &text);
            legend_left += entry_width;
        }
        svg.bottom += TEXT_HEIGHT + MARGIN;
    }
    let describe = |bar: &Bar| format!("{} ({}).", bar.label, bar.visible_parts().map(|(_, _, text)| text).join(", "));
    Some(svg.finish(name, bars.iter().map(describe).join(" ")))
}
