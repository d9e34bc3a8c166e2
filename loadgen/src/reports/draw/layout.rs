//! The dimensions of charts. All lengths are in pixels.

pub const WIDTH: f64 = 760.0;
/// Width of a chart that a phone shows at its full size.
pub const NARROW_WIDTH: f64 = WIDTH / 2.0;
pub const HEADER_HEIGHT: f64 = 48.0;
pub const LEGEND_ROW_HEIGHT: f64 = 18.0;
pub const LEGEND_LINE_WIDTH: f64 = 30.0;
pub const MARGIN: f64 = 8.0;
/// Space to the left of a panel, for the labels of the y axis.
pub const PANEL_LEFT: f64 = 66.0;
pub const PANEL_RIGHT_MARGIN: f64 = 24.0;
/// Space above a panel, for the title of the y axis.
pub const Y_TITLE_HEIGHT: f64 = 20.0;
/// Space below a panel, for the labels and the title of the x axis.
pub const X_AXIS_HEIGHT: f64 = 42.0;
/// Compensates for the title's font of 14 pixels: text widths are estimated for 12.
pub const TITLE_WIDTH_SHARE: f64 = 0.86;
/// Magnification of a chart in a separate file.
pub const STANDALONE_SCALE: f64 = 1.2;

pub const TITLE_BASELINE: f64 = 20.0;
pub const SUBTITLE_BASELINE: f64 = 37.0;
pub const MAX_LEGEND_LABEL_WIDTH: f64 = WIDTH - 60.0;
/// From the left edge of a legend entry to its label.
pub const LEGEND_LABEL_LEFT: f64 = 36.0;
pub const LEGEND_ENTRY_GAP: f64 = 16.0;
/// From the vertical centre of a text to its baseline.
pub const CENTRE_TO_BASELINE: f64 = 4.0;
/// Space below the legend, and below the chart.
pub const BOTTOM_PADDING: f64 = 6.0;
/// Space on each side of a label in a panel.
pub const LABEL_GAP: f64 = 4.0;
/// Measured from the top of the panel.
pub const SHADE_LABEL_BASELINE: f64 = 14.0;
/// Measured from the top of the event's line.
pub const EVENT_LABEL_BASELINE: f64 = 13.0;
/// Measured from the x axis.
pub const X_LABEL_BASELINE: f64 = 16.0;
/// Measured from the x axis.
pub const X_TITLE_BASELINE: f64 = 34.0;
/// From the top of a panel up to the baseline of the y axis' title.
pub const Y_TITLE_RISE: f64 = 11.0;
