//! Writes SVG shapes and text. All external text passes through [`escape`].

use super::style::{SERIES_STYLES, fill_class, marker_outline};
use itertools::Itertools;
use std::fmt::Write as _;

/// Average width of a character, in pixels.
const CHAR_WIDTH: f64 = 6.7;

/// Escapes a text for an element or a quoted attribute. Tabs and line breaks become spaces. Other control characters,
/// and those that XML does not allow, are left out.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            '\n' | '\t' | '\r' => escaped.push(' '),
            c if c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}') => {}
            c => escaped.push(c),
        }
    }
    escaped
}

/// An SVG drawing. Coordinates are in pixels, y downwards. A `tip` is the text of a tooltip, or empty for none. The
/// results of `writeln!` are ignored, because writing to a string cannot fail.
#[derive(Clone, Debug, Default)]
pub struct Canvas(String);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Anchor {
    Start,
    Middle,
    End,
}

/// How prominently a line is drawn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stroke {
    /// Thick, with the dash pattern of its series.
    Main,
    /// Thinner than the main line.
    Light,
    /// Thin and translucent.
    Faint,
}

impl Stroke {
    fn css_class(self) -> &'static str {
        match self {
            Stroke::Main => "main",
            Stroke::Light => "light",
            Stroke::Faint => "faint",
        }
    }
}

impl Canvas {
    pub fn into_svg(self) -> String {
        self.0
    }

    pub fn line(&mut self, class: &str, from: (f64, f64), to: (f64, f64)) {
        let ((x1, y1), (x2, y2)) = (from, to);
        let _ = writeln!(self.0, r#"<line class="{class}" x1="{x1:.1}" y1="{y1:.1}" x2="{x2:.1}" y2="{y2:.1}"/>"#);
    }

    pub fn rect(&mut self, class: &str, (x, y): (f64, f64), (width, height): (f64, f64), tip: &str) {
        let position = format!(r#"x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}""#);
        let _ = writeln!(self.0, r#"<rect class="{class}" {position}>{}</rect>"#, tooltip(tip));
    }

    /// Draws a line of a series, if there are at least two points.
    pub fn polyline(&mut self, series: usize, stroke: Stroke, points: &[(f64, f64)]) {
        if points.len() >= 2 {
            let class = stroke.css_class();
            let points = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).join(" ");
            let _ = writeln!(self.0, r#"<polyline class="l{} {class}" points="{points}"/>"#, series % SERIES_STYLES);
        }
    }

    /// Draws the mark of a series.
    pub fn marker(&mut self, series: usize, at: (f64, f64), tip: &str) {
        self.polygon(&fill_class(series), at, marker_outline(series), tip);
    }

    /// Draws a ring around the mark of a series.
    pub fn ring(&mut self, series: usize, (x, y): (f64, f64)) {
        let _ =
            writeln!(self.0, r#"<circle class="l{} light" cx="{x:.1}" cy="{y:.1}" r="8"/>"#, series % SERIES_STYLES);
    }

    /// Draws a polygon through points, each relative to `(x, y)`.
    pub fn polygon(&mut self, class: &str, (x, y): (f64, f64), outline: &[(f64, f64)], tip: &str) {
        let points = outline.iter().map(|(dx, dy)| format!("{:.1},{:.1}", x + dx, y + dy)).join(" ");
        let _ = writeln!(self.0, r#"<polygon class="{class}" points="{points}">{}</polygon>"#, tooltip(tip));
    }

    pub fn text(&mut self, class: &str, (x, y): (f64, f64), anchor: Anchor, text: &str) {
        let anchor = match anchor {
            Anchor::Start => "start",
            Anchor::Middle => "middle",
            Anchor::End => "end",
        };
        let text = escape(text);
        let _ = writeln!(self.0, r#"<text class="{class}" x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{text}</text>"#);
    }
}

fn tooltip(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("<title>{}</title>", escape(text)) }
}

/// Estimates the width of a text in pixels. The exact width depends on the reader's fonts.
pub fn text_width(text: &str) -> f64 {
    text.chars().count() as f64 * CHAR_WIDTH
}

/// Shortens a text to a width by replacing its middle with an ellipsis, because labels tend to differ at their ends. A
/// final note in brackets stays whole, if it fits.
pub fn ellipsize(text: &str, width: f64) -> String {
    let max_chars = (width / CHAR_WIDTH).floor().max(1.0) as usize;
    if text.chars().count() <= max_chars {
        return text.to_owned();
    }
    let note_chars = text.rfind(" [").map_or(0, |at| text[at..].chars().count());
    let kept_chars = if note_chars < max_chars { note_chars } else { 0 };
    let tail_chars = kept_chars + (max_chars - 1 - kept_chars) / 2;
    let head_chars = max_chars - 1 - tail_chars;
    let tail_start = text.chars().count() - tail_chars;
    text.chars().take(head_chars).chain(['…']).chain(text.chars().skip(tail_start)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_is_escaped() {
        assert_eq!(escape("a<b>&\"'\u{0}\u{7}\n"), "a&lt;b&gt;&amp;&quot;&#39; ");
        let mut canvas = Canvas::default();
        canvas.text("t", (0.0, 0.0), Anchor::Start, "</text><script>");
        canvas.rect("r", (0.0, 0.0), (1.0, 1.0), "</title><img src=x>");
        let Canvas(drawn) = canvas;
        assert!(!drawn.contains("<script") && !drawn.contains("<img"), "{drawn}");
    }

    #[test]
    fn long_texts_are_shortened_with_an_ellipsis() {
        assert_eq!(ellipsize("ringkeeper", 200.0), "ringkeeper");
        assert_eq!(ellipsize("ringkeeper", 40.0), "ri…er");
        assert_eq!(ellipsize("log.durability=os [not durable]", 21.5 * CHAR_WIDTH), "log…=os [not durable]");
    }
}
