//! Drawing primitives for charts, independent of what they show.

mod axis;
mod canvas;
mod chart;
mod layout;
mod panel;
mod style;

pub use axis::Axis;
pub use canvas::{Anchor, Canvas, Stroke, ellipsize, escape, text_width};
pub use chart::{Chart, ChartBuilder};
pub use layout::{MARGIN, NARROW_WIDTH, WIDTH};
pub use panel::Panel;
pub use style::{CHART_CSS, DARK_THEME, LIGHT_THEME, fill_class, series_css};
