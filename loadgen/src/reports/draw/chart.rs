//! Lays out a chart: its title, its legend, and panels with axes. All lengths are in pixels.

use super::axis::Axis;
use super::canvas::{Anchor, Canvas, ellipsize, escape, text_width};
use super::style::{CHART_CSS, DARK_THEME, LIGHT_THEME, series_css};

pub const WIDTH: f64 = 760.0;
/// Width of a chart that a phone shows at its full size.
pub const NARROW_WIDTH: f64 = WIDTH / 2.0;
const HEADER_HEIGHT: f64 = 48.0;
const LEGEND_ROW_HEIGHT: f64 = 18.0;
const LEGEND_LINE_WIDTH: f64 = 30.0;
const MARGIN: f64 = 8.0;
/// Space to the left of a panel, for the labels of the y axis.
const PANEL_LEFT: f64 = 66.0;
const PANEL_RIGHT_MARGIN: f64 = 24.0;
/// Space above a panel, for the title of the y axis.
const Y_TITLE_HEIGHT: f64 = 20.0;
/// Space below a panel, for the labels and the title of the x axis.
const X_AXIS_HEIGHT: f64 = 42.0;
/// Compensates for the title's font of 14 pixels: text widths are estimated for 12.
const TITLE_WIDTH_SHARE: f64 = 0.86;
/// Magnification of a chart in a separate file.
const STANDALONE_SCALE: f64 = 1.2;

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

    /// Returns the SVG for a page that includes the CSS rules of the charts.
    pub fn inline(&self) -> String {
        self.svg("", "")
    }

    /// Returns the contents of an SVG file, with the CSS rules embedded.
    pub fn standalone(&self) -> String {
        let dark = format!("@media(prefers-color-scheme:dark){{svg{DARK_THEME}}}");
        let style = format!("<style>svg{LIGHT_THEME}{dark}{CHART_CSS}{}</style>\n", series_css());
        // Without a width, a page would stretch a narrow chart to the full width.
        self.svg(
            &format!(" xmlns=\"http://www.w3.org/2000/svg\" width=\"{:.0}\"", self.width * STANDALONE_SCALE),
            &style,
        )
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
pub struct ChartBuilder {
    pub canvas: Canvas,
    title: String,
    width: f64,
    /// The y coordinate below everything drawn so far. A caller that draws on the canvas itself must advance it.
    pub bottom: f64,
    /// There is only one series, which needs no dashes.
    has_single_series: bool,
}

impl ChartBuilder {
    /// Starts a chart with a title, and a subtitle, which may be empty.
    pub fn new(title: &str, subtitle: &str) -> ChartBuilder {
        ChartBuilder::with_width(WIDTH, title, subtitle)
    }

    pub fn with_width(width: f64, title: &str, subtitle: &str) -> ChartBuilder {
        let mut canvas = Canvas::default();
        canvas.text("head", (MARGIN, 20.0), Anchor::Start, &ellipsize(title, width * TITLE_WIDTH_SHARE));
        if subtitle.is_empty() {
            return ChartBuilder {
                canvas,
                title: title.into(),
                width,
                bottom: HEADER_HEIGHT - LEGEND_ROW_HEIGHT,
                has_single_series: false,
            };
        }
        canvas.text("soft", (MARGIN, 37.0), Anchor::Start, &ellipsize(subtitle, width - 2.0 * MARGIN));
        ChartBuilder {
            canvas,
            title: format!("{title}: {subtitle}"),
            width,
            bottom: HEADER_HEIGHT,
            has_single_series: false,
        }
    }

    /// Draws the legend of colours, dashes and marks. An entry is the index of a series and its label.
    pub fn legend(&mut self, entries: impl ExactSizeIterator<Item = (usize, impl AsRef<str>)>) {
        self.has_single_series = entries.len() == 1;
        let mut x = MARGIN;
        for (series, text) in entries {
            let text = ellipsize(text.as_ref(), WIDTH - 60.0);
            let width = 38.0 + text_width(&text) + 14.0;
            if x > MARGIN && x + width > WIDTH {
                x = MARGIN;
                self.bottom += LEGEND_ROW_HEIGHT;
            }
            let y = self.bottom + 8.0;
            self.canvas.polyline(series, "main", &[(x, y), (x + LEGEND_LINE_WIDTH, y)]);
            self.canvas.marker(series, (x + LEGEND_LINE_WIDTH / 2.0, y), "");
            self.canvas.text("", (x + 36.0, y + 4.0), Anchor::Start, &text);
            x += width;
        }
        self.bottom += LEGEND_ROW_HEIGHT + 6.0;
    }

    /// Adds a panel of this height below the others, with its axes.
    pub fn panel(&mut self, height: f64, x: Axis, y: Axis) -> Panel {
        let panel = Panel {
            left: PANEL_LEFT,
            top: self.bottom + Y_TITLE_HEIGHT,
            width: WIDTH - PANEL_LEFT - PANEL_RIGHT_MARGIN,
            height,
            x,
            y,
        };
        panel.draw_axes(&mut self.canvas);
        self.bottom = panel.top + height + X_AXIS_HEIGHT;
        panel
    }

    /// Returns the chart. The description is for readers who cannot see it.
    pub fn finish(self, name: String, description: String) -> Chart {
        let drawn = self.canvas.into_svg();
        // The CSS class `lone` turns the dashes off.
        let body = if self.has_single_series { drawn.replace(" main\"", " main lone\"") } else { drawn };
        Chart { name, title: self.title, description, width: self.width, height: self.bottom + 6.0, body }
    }
}

/// A plot area with two axes, which maps data to pixels.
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
        if right - left > text_width(text) + 8.0 {
            canvas.text("soft", (left + 4.0, self.top + 14.0), Anchor::Start, text);
        }
    }

    /// Marks times. Each label has its own row, because the times may be close together.
    pub fn mark_events(&self, canvas: &mut Canvas, events: &[(f64, &str)]) {
        for (row, (at, text)) in events.iter().enumerate() {
            let (x, top) = (self.to_pixels(*at, 0.0).0, self.top + row as f64 * LEGEND_ROW_HEIGHT);
            canvas.line("event", (x, top), (x, self.top + self.height));
            let (x, anchor) =
                if x + 4.0 + text_width(text) <= WIDTH { (x + 4.0, Anchor::Start) } else { (x - 4.0, Anchor::End) };
            canvas.text("warn", (x, top + 13.0), anchor, text);
        }
    }

    fn draw_axes(&self, canvas: &mut Canvas) {
        let (right, bottom) = (self.left + self.width, self.top + self.height);
        for tick in self.y.ticks() {
            let y = self.top + (1.0 - tick.position) * self.height;
            canvas.line("grid", (self.left, y), (right, y));
            canvas.text("soft", (self.left - 8.0, y + 4.0), Anchor::End, &tick.text);
        }
        let mut label_spans: Vec<(f64, f64)> = Vec::new();
        for tick in self.x.ticks() {
            let x = self.left + tick.position * self.width;
            canvas.line("grid", (x, self.top), (x, bottom));
            let half = text_width(&tick.text) / 2.0 + 4.0;
            // Skip a label that would overlap an earlier one.
            if label_spans.iter().all(|(from, to)| x + half < *from || x - half > *to) {
                let inside = x.min(WIDTH - half);
                canvas.text("soft", (inside, bottom + 16.0), Anchor::Middle, &tick.text);
                label_spans.push((x - half, x + half));
            }
        }
        canvas.line("axis", (self.left, bottom), (right, bottom));
        canvas.line("axis", (self.left, self.top), (self.left, bottom));
        canvas.text("soft", (self.left + self.width / 2.0, bottom + 34.0), Anchor::Middle, &self.x.title);
        canvas.text("soft", (MARGIN, self.top - 11.0), Anchor::Start, &self.y.title);
    }
}
