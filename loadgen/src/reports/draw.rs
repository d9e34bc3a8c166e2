//! Drawing: SVG, axes and style, independent of the contents.

use crate::results::metric::Unit;
use itertools::Itertools;
use std::fmt::Write as _;

// Style: colours for light and dark mode, with dashes and marks for readers who cannot distinguish the colours.

/// Colours as CSS variables. Those of the series are distinct with any of the usual colour blindnesses, and have a contrast of
/// at least 3 to 1 to the background.
pub const VARIABLES: &str = "\
{--ground:#ffffff;--ink:#1b1f23;--soft:#57606a;--grid:#e4e8ec;--warn:#b42318;\
--s0:#0063a6;--s1:#c44e00;--s2:#007a5a;--s3:#8e3b87;--s4:#7a6200;--s5:#0089a3;--s6:#57606a;--s7:#8a4b2a}";

/// Colours for dark mode.
pub const DARK_VARIABLES: &str = "\
{--ground:#14181c;--ink:#e6e9ec;--soft:#a3adb7;--grid:#2a3138;--warn:#ff8a7a;\
--s0:#5ab4f5;--s1:#ff9148;--s2:#35c79a;--s3:#de9ad6;--s4:#e3cc3e;--s5:#5fd9ea;--s6:#c3c9cf;--s7:#d19a72}";

pub const CHARTS: &str = "\
text{font:12px system-ui,sans-serif;fill:var(--ink)}\
.head{font-size:14px;font-weight:600}.soft{fill:var(--soft)}.warn{fill:var(--warn);paint-order:stroke;stroke:var(--ground);stroke-width:3px}\
.ground{fill:var(--ground)}.shade{fill:var(--soft);fill-opacity:.09}\
.axis{stroke:var(--soft)}.grid{stroke:var(--grid)}.event{stroke:var(--warn);stroke-dasharray:4 3}\
.mark-warn{fill:var(--warn)}\
polyline,circle{fill:none;stroke-linejoin:round}\
.main{stroke-width:2}.faint{stroke-width:1;stroke-opacity:.35}.light{stroke-width:1.4}\
.whisker{stroke:var(--soft);stroke-width:1.5}.bar{fill-opacity:.3}.strong{font-weight:600}";

/// Number of distinct series; further ones reuse the styles.
pub const SERIES: usize = 8;

const DASHES: [&str; SERIES] = ["", "7 3", "2 3", "9 3 2 3", "13 4", "5 2 1 2 1 2", "1 4", "4 4"];

/// Returns the CSS rules for lines, bars and marks of the series.
pub fn series() -> String {
    let rule = |(at, dash): (usize, &&str)| {
        let dashes = if dash.is_empty() { String::new() } else { format!(".l{at}.main{{stroke-dasharray:{dash}}}") };
        format!(".l{at}{{stroke:var(--s{at})}}.f{at}{{fill:var(--s{at})}}{dashes}")
    };
    DASHES.iter().enumerate().map(rule).chain([".main.lone{stroke-dasharray:none}".to_owned()]).collect()
}

/// Returns the CSS class for shapes in a series' colour.
pub fn fill(series: usize) -> String {
    format!("f{}", series % SERIES)
}

fn outline(series: usize) -> &'static [(f64, f64)] {
    const SQUARE: [(f64, f64); 4] = [(-3.2, -3.2), (3.2, -3.2), (3.2, 3.2), (-3.2, 3.2)];
    const UP: [(f64, f64); 3] = [(0.0, -4.6), (4.2, 3.2), (-4.2, 3.2)];
    const DIAMOND: [(f64, f64); 4] = [(0.0, -4.8), (4.8, 0.0), (0.0, 4.8), (-4.8, 0.0)];
    const DOWN: [(f64, f64); 3] = [(0.0, 4.6), (4.2, -3.2), (-4.2, -3.2)];
    const DOT: [(f64, f64); 8] =
        [(-1.5, -3.6), (1.5, -3.6), (3.6, -1.5), (3.6, 1.5), (1.5, 3.6), (-1.5, 3.6), (-3.6, 1.5), (-3.6, -1.5)];
    const WIDE: [(f64, f64); 4] = [(-4.6, -1.7), (4.6, -1.7), (4.6, 1.7), (-4.6, 1.7)];
    const TALL: [(f64, f64); 4] = [(-1.7, -4.6), (1.7, -4.6), (1.7, 4.6), (-1.7, 4.6)];
    const LEFT: [(f64, f64); 3] = [(-4.6, 0.0), (3.2, 4.2), (3.2, -4.2)];
    const MARKS: [&[(f64, f64)]; SERIES] = [&DOT, &SQUARE, &UP, &DIAMOND, &DOWN, &WIDE, &TALL, &LEFT];
    MARKS[series % SERIES]
}

// SVG as text. All external text passes through [`escape`].

/// Escapes a text for an element or a quoted attribute. Characters that XML does not allow are left out.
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

/// An SVG drawing. Coordinates are in pixels, y downwards.
#[derive(Clone, Debug, Default)]
pub struct Canvas(String);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Anchor {
    Start,
    Middle,
    End,
}

impl Canvas {
    pub fn line(&mut self, class: &str, from: (f64, f64), to: (f64, f64)) {
        let ((x1, y1), (x2, y2)) = (from, to);
        let _ = writeln!(self.0, r#"<line class="{class}" x1="{x1:.1}" y1="{y1:.1}" x2="{x2:.1}" y2="{y2:.1}"/>"#);
    }

    pub fn rect(&mut self, class: &str, (x, y): (f64, f64), (width, height): (f64, f64), tip: &str) {
        let place = format!(r#"x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}""#);
        let _ = writeln!(self.0, r#"<rect class="{class}" {place}>{}</rect>"#, tooltip(tip));
    }

    /// Draws a line of a series, if there are at least two points. `kind` is `main` (dashed as the series is), `light`
    /// or `faint`.
    pub fn trace(&mut self, series: usize, kind: &str, points: &[(f64, f64)]) {
        if points.len() >= 2 {
            let points = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).join(" ");
            let _ = writeln!(self.0, r#"<polyline class="l{} {kind}" points="{points}"/>"#, series % SERIES);
        }
    }

    /// Draws the mark of a series.
    pub fn point(&mut self, series: usize, at: (f64, f64), tip: &str) {
        self.mark(&fill(series), at, outline(series), tip);
    }

    /// Draws a ring around the mark of a series.
    pub fn ring(&mut self, series: usize, (x, y): (f64, f64)) {
        let _ = writeln!(self.0, r#"<circle class="l{} light" cx="{x:.1}" cy="{y:.1}" r="8"/>"#, series % SERIES);
    }

    /// Draws a polygon through points, each relative to `(x, y)`.
    pub fn mark(&mut self, class: &str, (x, y): (f64, f64), outline: &[(f64, f64)], tip: &str) {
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

/// Estimates the width of a text: fonts differ, and the layout needs no more.
pub fn width_of(text: &str) -> f64 {
    text.chars().count() as f64 * 6.7
}

/// Shortens a text to a width. It loses its middle, because names differ at their ends.
pub fn fitted(text: &str, width: f64) -> String {
    let most = (width / 6.7).floor().max(1.0) as usize;
    if text.chars().count() <= most {
        return text.to_owned();
    }
    let (front, back) = ((most - 1) - (most - 1) / 2, (most - 1) / 2);
    let end = text.chars().count() - back;
    text.chars().take(front).chain(['…']).chain(text.chars().skip(end)).collect()
}

// A chart with its title, legend and axes.

pub const WIDTH: f64 = 760.0;
/// Width of a chart that a phone shows at its full size.
pub const NARROW: f64 = WIDTH / 2.0;
const HEAD: f64 = 48.0;
const LEGEND_ROW: f64 = 18.0;

#[derive(Clone, Debug)]
pub struct Chart {
    /// Name of the file, and id on a page.
    pub name: String,
    title: String,
    description: String,
    width: f64,
    height: f64,
    body: String,
}

impl Chart {
    pub fn is_narrow(&self) -> bool {
        self.width < WIDTH
    }

    /// Returns the SVG for a page that includes the CSS rules of this module.
    pub fn inline(&self) -> String {
        self.svg("", "")
    }

    pub fn standalone(&self) -> String {
        let dark = format!("@media(prefers-color-scheme:dark){{svg{DARK_VARIABLES}}}");
        let style = format!("<style>svg{VARIABLES}{dark}{CHARTS}{}</style>\n", series());
        // Without a width, a page would stretch a narrow chart to its own.
        self.svg(&format!(" xmlns=\"http://www.w3.org/2000/svg\" width=\"{:.0}\"", self.width * 1.2), &style)
    }

    fn svg(&self, attributes: &str, style: &str) -> String {
        let (name, title, description) = (&self.name, escape(&self.title), escape(&self.description));
        let Chart { width, height, .. } = self;
        format!(
            "<svg{attributes} viewBox=\"0 0 {width:.0} {height:.0}\" role=\"img\" \
             aria-labelledby=\"{name}-title {name}-desc\">\n\
             <title id=\"{name}-title\">{title}</title>\n<desc id=\"{name}-desc\">{description}</desc>\n{style}\
             <rect class=\"ground\" width=\"{width:.0}\" height=\"{height:.0}\"/>\n{}</svg>\n",
            self.body
        )
    }
}

/// A chart in progress: panels from top to bottom.
#[derive(Clone, Debug)]
pub struct Svg {
    pub canvas: Canvas,
    title: String,
    width: f64,
    /// End of the parts so far. A caller that draws a part itself adds its height.
    pub bottom: f64,
    /// There is only one series, which needs no dashes.
    is_lone: bool,
}

impl Svg {
    /// Starts a chart with a title, and the circumstances below it.
    pub fn new(title: &str, circumstances: &str) -> Svg {
        Svg::of_width(WIDTH, title, circumstances)
    }

    pub fn of_width(width: f64, title: &str, circumstances: &str) -> Svg {
        let mut canvas = Canvas::default();
        canvas.text("head", (8.0, 20.0), Anchor::Start, &fitted(title, width * 0.86));
        if circumstances.is_empty() {
            return Svg { canvas, title: title.into(), width, bottom: HEAD - LEGEND_ROW, is_lone: false };
        }
        canvas.text("soft", (8.0, 37.0), Anchor::Start, &fitted(circumstances, width - 16.0));
        Svg { canvas, title: format!("{title}: {circumstances}"), width, bottom: HEAD, is_lone: false }
    }

    /// Draws the legend of colours, dashes and marks.
    pub fn legend(&mut self, entries: impl ExactSizeIterator<Item = (usize, impl AsRef<str>)>) {
        self.is_lone = entries.len() == 1;
        let mut x = 8.0;
        for (series, text) in entries {
            let text = fitted(text.as_ref(), WIDTH - 60.0);
            let width = 38.0 + width_of(&text) + 14.0;
            if x > 8.0 && x + width > WIDTH {
                (x, self.bottom) = (8.0, self.bottom + LEGEND_ROW);
            }
            let y = self.bottom + 8.0;
            self.canvas.trace(series, "main", &[(x, y), (x + 30.0, y)]);
            self.canvas.point(series, (x + 15.0, y), "");
            self.canvas.text("", (x + 36.0, y + 4.0), Anchor::Start, &text);
            x += width;
        }
        self.bottom += LEGEND_ROW + 6.0;
    }

    /// Adds a panel of this height below the others, with its axes.
    pub fn panel(&mut self, height: f64, x: Axis, y: Axis) -> Panel {
        let panel = Panel { left: 66.0, top: self.bottom + 20.0, width: WIDTH - 66.0 - 24.0, height, x, y };
        panel.axes(&mut self.canvas);
        self.bottom = panel.top + height + 42.0;
        panel
    }

    /// Returns the chart. The description is for readers who cannot see it.
    pub fn finish(self, name: String, description: String) -> Chart {
        let Canvas(drawn) = self.canvas;
        let body = if self.is_lone { drawn.replace(" main\"", " main lone\"") } else { drawn };
        Chart { name, title: self.title, description, width: self.width, height: self.bottom + 6.0, body }
    }
}

#[derive(Clone, Debug)]
pub struct Panel {
    left: f64,
    top: f64,
    width: f64,
    height: f64,
    x: Axis,
    y: Axis,
}

impl Panel {
    pub fn at(&self, x: f64, y: f64) -> (f64, f64) {
        (self.left + self.x.place(x) * self.width, self.top + (1.0 - self.y.place(y)) * self.height)
    }

    pub fn path(&self, points: impl IntoIterator<Item = (f64, f64)>) -> Vec<(f64, f64)> {
        points.into_iter().map(|(x, y)| self.at(x, y)).collect()
    }

    /// Shades the range between two values of x.
    pub fn shade(&self, canvas: &mut Canvas, from: f64, to: f64, text: &str) {
        let (left, _) = self.at(from, 0.0);
        let (right, _) = self.at(to, 0.0);
        if right - left < 1.0 {
            return;
        }
        canvas.rect("shade", (left, self.top), (right - left, self.height), "");
        if right - left > width_of(text) + 8.0 {
            canvas.text("soft", (left + 4.0, self.top + 14.0), Anchor::Start, text);
        }
    }

    /// Marks times. Each label has its own row, because the times may be close together.
    pub fn events(&self, canvas: &mut Canvas, events: &[(f64, &str)]) {
        for (row, (at, text)) in events.iter().enumerate() {
            let (x, top) = (self.at(*at, 0.0).0, self.top + row as f64 * LEGEND_ROW);
            canvas.line("event", (x, top), (x, self.top + self.height));
            let (x, anchor) =
                if x + 4.0 + width_of(text) <= WIDTH { (x + 4.0, Anchor::Start) } else { (x - 4.0, Anchor::End) };
            canvas.text("warn", (x, top + 13.0), anchor, text);
        }
    }

    fn axes(&self, canvas: &mut Canvas) {
        let (right, bottom) = (self.left + self.width, self.top + self.height);
        for tick in self.y.ticks() {
            let y = self.top + (1.0 - tick.place) * self.height;
            canvas.line("grid", (self.left, y), (right, y));
            canvas.text("soft", (self.left - 8.0, y + 4.0), Anchor::End, &tick.text);
        }
        let mut taken: Vec<(f64, f64)> = Vec::new();
        for tick in self.x.ticks() {
            let x = self.left + tick.place * self.width;
            canvas.line("grid", (x, self.top), (x, bottom));
            let half = width_of(&tick.text) / 2.0 + 4.0;
            // An earlier label keeps its place: texts never overlap.
            if taken.iter().all(|(from, to)| x + half < *from || x - half > *to) {
                let inside = x.min(WIDTH - half);
                canvas.text("soft", (inside, bottom + 16.0), Anchor::Middle, &tick.text);
                taken.push((x - half, x + half));
            }
        }
        canvas.line("axis", (self.left, bottom), (right, bottom));
        canvas.line("axis", (self.left, self.top), (self.left, bottom));
        canvas.text("soft", (self.left + self.width / 2.0, bottom + 34.0), Anchor::Middle, &self.x.title);
        canvas.text("soft", (8.0, self.top - 11.0), Anchor::Start, &self.y.title);
    }
}

// Axes: map values to positions, with ticks at round numbers.

#[derive(Clone, Debug)]
pub struct Axis {
    pub title: String,
    unit: Unit,
    scale: Scale,
}

/// On a scale of nines (for quantiles), each further digit 9 takes the same distance; `nines` is the number of digits at the
/// end.
#[derive(Clone, Copy, Debug)]
enum Scale {
    Linear { low: f64, high: f64, step: f64 },
    Log { low: f64, high: f64 },
    Nines { nines: f64 },
}

#[derive(Clone, PartialEq, Debug)]
pub struct Tick {
    /// Position on the axis, from 0 at the beginning to 1 at the end.
    pub place: f64,
    /// Label; empty for a line between two labels.
    pub text: String,
}

const LARGEST_RATIO: f64 = 1e12;

impl Axis {
    pub fn from_zero(title: &str, unit: Unit, values: impl IntoIterator<Item = f64>) -> Axis {
        let high = values.into_iter().filter(|v| v.is_finite()).fold(0.0, f64::max);
        Axis::linear(title, unit, 0.0, if high > 0.0 { high } else { 1.0 }, true)
    }

    /// Makes an axis from the smallest to the largest of the values.
    pub fn spanning(title: &str, unit: Unit, values: impl IntoIterator<Item = f64>) -> Axis {
        let finite = values.into_iter().filter(|v| v.is_finite());
        let (low, high) = finite.fold((f64::MAX, f64::MIN), |(low, high), v| (low.min(v), high.max(v)));
        let (low, high) = if low < high { (low, high) } else { (0.0, 1.0) };
        Axis::linear(title, unit, low, high, false)
    }

    /// Makes a linear axis. With `round`, it continues to the next round number.
    fn linear(title: &str, unit: Unit, low: f64, high: f64, round: bool) -> Axis {
        // Bounded, so that the difference of two values is finite.
        let (low, high) = (low.clamp(-1e300, 1e300), high.clamp(-1e300, 1e300));
        let step = round_above((high - low) / 6.0);
        let high = if round { (high / step).ceil() * step } else { high };
        Axis { title: title.to_owned(), unit, scale: Scale::Linear { low, high, step } }
    }

    /// Makes a logarithmic axis. Values that are not above zero are placed at its beginning.
    pub fn log(title: &str, unit: Unit, values: impl IntoIterator<Item = f64>) -> Axis {
        let positive = values.into_iter().filter(|v| v.is_finite() && *v > 0.0);
        let (low, high) = positive.fold((f64::MAX, f64::MIN_POSITIVE), |(low, high), v| (low.min(v), high.max(v)));
        let (low, high) = if low <= high { (low, high) } else { (1.0, 10.0) };
        let (low, high) = (low.clamp(1e-250, 1e250), high.clamp(1e-250, 1e250));
        let (low, high) = (low.max(high / LARGEST_RATIO), high.max(low * 1.01));
        Axis { title: title.to_owned(), unit, scale: Scale::Log { low: round_below(low), high: round_above(high) } }
    }

    /// Makes an axis for quantiles, up to the one that only one of `count` values exceeds.
    pub fn nines(title: &str, count: u64) -> Axis {
        let nines = (count.max(10) as f64).log10();
        Axis { title: title.to_owned(), unit: Unit::Share, scale: Scale::Nines { nines } }
    }

    /// Returns the position of a value, from 0 at the beginning to 1 at the end. Values outside the axis are moved to its ends.
    pub fn place(&self, value: f64) -> f64 {
        let place = match self.scale {
            Scale::Linear { low, high, .. } => (value - low) / (high - low),
            Scale::Log { low, high } => (value.max(low) / low).log10() / (high / low).log10(),
            Scale::Nines { .. } if value >= 1.0 => 1.0,
            Scale::Nines { nines } => -(1.0 - value).log10() / nines,
        };
        if place.is_finite() { place.clamp(0.0, 1.0) } else { 0.0 }
    }

    pub fn ticks(&self) -> Vec<Tick> {
        match self.scale {
            Scale::Linear { low, high, step } => self.linear_ticks(low, high, step),
            Scale::Log { low, high } => self.log_ticks(low, high),
            Scale::Nines { nines } => self.nine_ticks(nines),
        }
    }

    fn tick(&self, value: f64, text: bool) -> Tick {
        Tick { place: self.place(value), text: if text { self.unit.short(value) } else { String::new() } }
    }

    fn linear_ticks(&self, low: f64, high: f64, step: f64) -> Vec<Tick> {
        let first = (low / step).ceil();
        let ticks = (0..20).map(|n| (first + f64::from(n)) * step).take_while(|value| *value <= high + step * 1e-9);
        ticks.map(|value| self.tick(value, true)).collect()
    }

    /// Returns ticks at powers of ten. With few decades there are more between them; with many, some are left out.
    fn log_ticks(&self, low: f64, high: f64) -> Vec<Tick> {
        let (first, last) = (low.log10().floor() as i32, high.log10().ceil() as i32);
        let decades = (high / low).log10();
        let every = ((last - first) / 8).max(1);
        let digits: &[f64] = if decades < 1.3 { &[1.0, 1.5, 2.0, 3.0, 4.0, 5.0, 7.0] } else { &[1.0, 2.0, 5.0] };
        let mut ticks = Vec::new();
        for exponent in (first..=last).filter(|exponent| (exponent - first) % every == 0) {
            for &digit in digits {
                let value = digit * 10_f64.powi(exponent);
                let within = (low * 0.999..=high * 1.001).contains(&value);
                if within && (digit == 1.0 || decades <= 5.0) {
                    ticks.push(self.tick(value, digit == 1.0 || decades <= 3.5));
                }
            }
        }
        ticks
    }

    fn nine_ticks(&self, nines: f64) -> Vec<Tick> {
        let percent = |n: i32| match n {
            0 => "0 %".to_owned(),
            1 => "90 %".to_owned(),
            n => format!("99{}{} %", if n > 2 { "." } else { "" }, "9".repeat(n as usize - 2)),
        };
        let whole = (0..=nines.floor() as i32).map(|n| (f64::from(n), percent(n)));
        let with_median = whole.chain([(0.5_f64.log10().abs(), "50 %".to_owned())]);
        with_median.map(|(at, text)| Tick { place: at / nines, text }).collect()
    }
}

/// Returns the smallest of 1, 2, 5, 10, ... that is not below the value.
fn round_above(value: f64) -> f64 {
    let value = value.max(1e-300);
    let decade = 10_f64.powf(value.log10().floor());
    let digit = [1.0, 2.0, 5.0].into_iter().find(|digit| digit * decade >= value * (1.0 - 1e-9));
    digit.unwrap_or(10.0) * decade
}

/// Returns the largest of 1, 2, 5, 10, ... that is not above the value.
fn round_below(value: f64) -> f64 {
    let decade = 10_f64.powf(value.log10().floor());
    let digit = [5.0, 2.0, 1.0].into_iter().find(|digit| digit * decade <= value * (1.0 + 1e-9));
    digit.unwrap_or(1.0) * decade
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
        assert_eq!(fitted("ringkeeper", 200.0), "ringkeeper");
        assert_eq!(fitted("ringkeeper", 40.0), "ri…er");
    }

    fn texts(axis: &Axis) -> Vec<String> {
        axis.ticks().into_iter().map(|tick| tick.text).filter(|text| !text.is_empty()).collect()
    }

    #[test]
    fn ticks_are_round_numbers() {
        let rate = Axis::from_zero("", Unit::Rate, [61_234.0]);
        assert_eq!(texts(&rate), ["0", "20 k", "40 k", "60 k", "80 k"]);
        let time = Axis::log("", Unit::NANOS, [330e3, 9.4e6]);
        assert_eq!(texts(&time), ["200 µs", "500 µs", "1 ms", "2 ms", "5 ms", "10 ms"]);
        assert_eq!(texts(&Axis::log("", Unit::NANOS, [1.1e6, 1.9e6])), ["1 ms", "1.5 ms", "2 ms"]);
        let wide = Axis::log("", Unit::NANOS, [1e3, 9e9]);
        assert_eq!(texts(&wide), ["1 µs", "10 µs", "100 µs", "1 ms", "10 ms", "100 ms", "1 s", "10 s"]);
        assert_eq!(texts(&Axis::nines("", 1_000)), ["0 %", "90 %", "99 %", "99.9 %", "50 %"]);
    }

    #[test]
    fn values_are_placed_in_order_and_never_outside() {
        let axes = [
            Axis::from_zero("", Unit::Rate, [10.0]),
            Axis::log("", Unit::NANOS, [1.0, 1e6]),
            Axis::nines("", 1_000_000),
        ];
        for axis in axes {
            let places: Vec<f64> = [-5.0, 0.0, 0.3, 0.99, 1.0].map(|value| axis.place(value)).to_vec();
            assert!(
                places.is_sorted() && places.iter().all(|place| (0.0..=1.0).contains(place)),
                "{axis:?} {places:?}"
            );
        }
    }

    #[test]
    fn axes_handle_nan_infinite_and_extreme_values() {
        let strange = [0.0, -1.0, f64::NAN, f64::INFINITY, f64::MAX, f64::MIN, f64::MIN_POSITIVE, 1e-320, 5.0];
        for a in strange {
            for b in strange {
                let values = [a, b];
                for axis in [
                    Axis::from_zero("", Unit::Rate, values),
                    Axis::spanning("", Unit::NANOS, values),
                    Axis::log("", Unit::Bytes, values),
                ] {
                    assert!(axis.ticks().len() <= 60, "{a} {b}: {axis:?}");
                    let placed = |value: f64| (0.0..=1.0).contains(&axis.place(value));
                    assert!(strange.iter().all(|value| placed(*value)), "{a} {b}: {axis:?}");
                }
            }
        }
        assert!(Axis::nines("", 0).ticks().len() > 1 && Axis::nines("", u64::MAX).ticks().len() < 30);
    }
}
