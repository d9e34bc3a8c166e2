//! Drawing primitives for charts, independent of what they show.

mod axis;
mod canvas;
mod chart;
mod style;

pub use axis::Axis;
pub use canvas::{Anchor, Canvas, ellipsize, escape, text_width};
pub use chart::{Chart, ChartBuilder, NARROW_WIDTH, Panel};
pub use style::{CHART_CSS, DARK_THEME, LIGHT_THEME, fill_class, series_css};
