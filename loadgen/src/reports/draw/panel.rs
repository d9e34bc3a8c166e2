//! The plot area of a chart.

use super::axis::Axis;
use super::canvas::{Anchor, Canvas, text_width};
use super::layout::{
    CENTRE_TO_BASELINE, EVENT_LABEL_BASELINE, LABEL_GAP, LEGEND_ROW_HEIGHT, MARGIN, SHADE_LABEL_BASELINE, WIDTH,
    X_LABEL_BASELINE, X_TITLE_BASELINE, Y_TITLE_RISE,
};

/// A plot area with two axes, which maps data to pixels.
#[derive(Clone, Debug)]
pub struct Panel {
    pub(super) left: f64,
    pub(super) top: f64,
    pub(super) width: f64,
    pub(super) height: f64,
    pub(super) x: Axis,
    pub(super) y: Axis,
}

impl Panel {
    pub fn to_pixels(&self, x: f64, y: f64) -> (f64, f64) {
        (self.left + self.x.position(x) * self.width, self.top + (1.0 - self.y.position(y)) * self.height)
    }

    pub fn path(&self, points: impl IntoIterator<Item = (f64, f64)>) -> Vec<(f64, f64)> {
        points.into_iter().map(|(x, y)| self.to_pixels(x, y)).collect()
    }

    /// Shades the range between two values of x.
    pub fn shade(&self, canvas: &mut Canvas, from: f64, to: f64, text: &str) {
        let (left, _) = self.to_pixels(from, 0.0);
        let (right, _) = self.to_pixels(to, 0.0);
        if right - left < 1.0 {
            return;
        }
        canvas.rect("shade", (left, self.top), (right - left, self.height), "");
        if right - left > text_width(text) + 2.0 * LABEL_GAP {
            canvas.text("soft", (left + LABEL_GAP, self.top + SHADE_LABEL_BASELINE), Anchor::Start, text);
        }
    }

    /// Marks times. Each label has its own row, because the times may be close together.
    pub fn mark_events(&self, canvas: &mut Canvas, events: &[(f64, &str)]) {
        for (row, (at, text)) in events.iter().enumerate() {
            let (x, top) = (self.to_pixels(*at, 0.0).0, self.top + row as f64 * LEGEND_ROW_HEIGHT);
            canvas.line("event", (x, top), (x, self.top + self.height));
            let (x, anchor) = if x + LABEL_GAP + text_width(text) <= WIDTH {
                (x + LABEL_GAP, Anchor::Start)
            } else {
                (x - LABEL_GAP, Anchor::End)
            };
            canvas.text("warn", (x, top + EVENT_LABEL_BASELINE), anchor, text);
        }
    }

    pub(super) fn draw_axes(&self, canvas: &mut Canvas) {
        let (right, bottom) = (self.left + self.width, self.top + self.height);
        for tick in self.y.ticks() {
            let y = self.top + (1.0 - tick.position) * self.height;
            canvas.line("grid", (self.left, y), (right, y));
            canvas.text("soft", (self.left - MARGIN, y + CENTRE_TO_BASELINE), Anchor::End, &tick.text);
        }
        let mut label_spans: Vec<(f64, f64)> = Vec::new();
        for tick in self.x.ticks() {
            let x = self.left + tick.position * self.width;
            canvas.line("grid", (x, self.top), (x, bottom));
            let half_width = text_width(&tick.text) / 2.0 + LABEL_GAP;
            // Skip a label that would overlap an earlier one.
            if label_spans.iter().all(|(from, to)| x + half_width < *from || x - half_width > *to) {
                let label_x = x.min(WIDTH - half_width);
                canvas.text("soft", (label_x, bottom + X_LABEL_BASELINE), Anchor::Middle, &tick.text);
                label_spans.push((x - half_width, x + half_width));
            }
        }
        canvas.line("axis", (self.left, bottom), (right, bottom));
        canvas.line("axis", (self.left, self.top), (self.left, bottom));
        canvas.text("soft", (self.left + self.width / 2.0, bottom + X_TITLE_BASELINE), Anchor::Middle, &self.x.title);
        canvas.text("soft", (MARGIN, self.top - Y_TITLE_RISE), Anchor::Start, &self.y.title);
    }
}
