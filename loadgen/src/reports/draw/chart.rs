//! Assembles an SVG chart from a title, a legend and panels.

use super::axis::Axis;
use super::canvas::{Anchor, Canvas, Stroke, ellipsize, escape, text_width};
use super::layout::{
    BOTTOM_PADDING, CENTRE_TO_BASELINE, HEADER_HEIGHT, LEGEND_ENTRY_GAP, LEGEND_LABEL_LEFT, LEGEND_LINE_WIDTH,
    LEGEND_ROW_HEIGHT, MARGIN, MAX_LEGEND_LABEL_WIDTH, PANEL_LEFT, PANEL_RIGHT_MARGIN, STANDALONE_SCALE,
    SUBTITLE_BASELINE, TITLE_BASELINE, TITLE_WIDTH_SHARE, WIDTH, X_AXIS_HEIGHT, Y_TITLE_HEIGHT,
};
use super::panel::Panel;
use super::style::{CHART_CSS, DARK_THEME, LIGHT_THEME, series_css};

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

    /// As `new`, with another width. `legend` and `panel` still assume the default width.
    pub fn with_width(width: f64, title: &str, subtitle: &str) -> ChartBuilder {
        let mut canvas = Canvas::default();
        canvas.text("head", (MARGIN, TITLE_BASELINE), Anchor::Start, &ellipsize(title, width * TITLE_WIDTH_SHARE));
        let (title, bottom) = if subtitle.is_empty() {
            (title.to_owned(), HEADER_HEIGHT - LEGEND_ROW_HEIGHT)
        } else {
            canvas.text("soft", (MARGIN, SUBTITLE_BASELINE), Anchor::Start, &ellipsize(subtitle, width - 2.0 * MARGIN));
            (format!("{title}: {subtitle}"), HEADER_HEIGHT)
        };
        ChartBuilder { canvas, title, width, bottom, has_single_series: false }
    }

    /// Draws the legend of colours, dashes and marks. An entry is the index of a series and its label.
    pub fn legend(&mut self, entries: impl ExactSizeIterator<Item = (usize, impl AsRef<str>)>) {
        self.has_single_series = entries.len() == 1;
        let mut x = MARGIN;
        for (series, text) in entries {
            let text = ellipsize(text.as_ref(), MAX_LEGEND_LABEL_WIDTH);
            let width = LEGEND_LABEL_LEFT + text_width(&text) + LEGEND_ENTRY_GAP;
            if x > MARGIN && x + width > WIDTH {
                x = MARGIN;
                self.bottom += LEGEND_ROW_HEIGHT;
            }
            let y = self.bottom + MARGIN;
            self.canvas.polyline(series, Stroke::Main, &[(x, y), (x + LEGEND_LINE_WIDTH, y)]);
            self.canvas.marker(series, (x + LEGEND_LINE_WIDTH / 2.0, y), "");
            self.canvas.text("", (x + LEGEND_LABEL_LEFT, y + CENTRE_TO_BASELINE), Anchor::Start, &text);
            x += width;
        }
        self.bottom += LEGEND_ROW_HEIGHT + BOTTOM_PADDING;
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
        Chart { name, title: self.title, description, width: self.width, height: self.bottom + BOTTOM_PADDING, body }
    }
}
