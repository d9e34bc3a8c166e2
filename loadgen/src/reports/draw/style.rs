//! Colours of charts in light and dark mode, with dashes and markers for readers who cannot distinguish the colours.

/// Colours as CSS variables. Those of the series are distinct with any of the usual colour blindnesses, and have a
/// contrast of at least 3 to 1 to the background.
pub const LIGHT_THEME: &str = "\
{--ground:#ffffff;--ink:#1b1f23;--soft:#57606a;--grid:#e4e8ec;--warn:#b42318;\
--s0:#0063a6;--s1:#c44e00;--s2:#007a5a;--s3:#8e3b87;--s4:#7a6200;--s5:#0089a3;--s6:#57606a;--s7:#8a4b2a}";

/// Colours for dark mode.
pub const DARK_THEME: &str = "\
{--ground:#14181c;--ink:#e6e9ec;--soft:#a3adb7;--grid:#2a3138;--warn:#ff8a7a;\
--s0:#5ab4f5;--s1:#ff9148;--s2:#35c79a;--s3:#de9ad6;--s4:#e3cc3e;--s5:#5fd9ea;--s6:#c3c9cf;--s7:#d19a72}";

/// CSS rules of all charts, except those for the series; see [`series_css`].
pub const CHART_CSS: &str = "\
text{font:12px system-ui,sans-serif;fill:var(--ink)}\
.head{font-size:14px;font-weight:600}.soft{fill:var(--soft)}.warn{fill:var(--warn);paint-order:stroke;stroke:var(--ground);stroke-width:3px}\
.ground{fill:var(--ground)}.shade{fill:var(--soft);fill-opacity:.09}\
.axis{stroke:var(--soft)}.grid{stroke:var(--grid)}.event{stroke:var(--warn);stroke-dasharray:4 3}\
.mark-warn{fill:var(--warn)}\
polyline,circle{fill:none;stroke-linejoin:round}\
.main{stroke-width:2}.faint{stroke-width:1;stroke-opacity:.35}.light{stroke-width:1.4}\
.whisker{stroke:var(--ink)}.bar{fill-opacity:.55}.strong{font-weight:600}";

/// Number of distinct series; further ones reuse the styles.
pub const SERIES_STYLES: usize = 8;

/// The `stroke-dasharray` of each series; empty for a solid line.
const DASHES: [&str; SERIES_STYLES] = ["", "7 3", "2 3", "9 3 2 3", "13 4", "5 2 1 2 1 2", "1 4", "4 4"];

/// Returns the CSS rules for lines, bars and marks of the series.
pub fn series_css() -> String {
    let rule = |(index, dash): (usize, &&str)| {
        let dashes = if dash.is_empty() { String::new() } else { format!(".l{index}.main{{stroke-dasharray:{dash}}}") };
        format!(".l{index}{{stroke:var(--s{index})}}.f{index}{{fill:var(--s{index})}}{dashes}")
    };
    DASHES.iter().enumerate().map(rule).chain([".main.lone{stroke-dasharray:none}".to_owned()]).collect()
}

/// Returns the CSS class for shapes in a series' colour.
pub fn fill_class(series: usize) -> String {
    format!("f{}", series % SERIES_STYLES)
}

/// Returns the corners of a series' marker, relative to its centre.
pub fn marker_outline(series: usize) -> &'static [(f64, f64)] {
    const SQUARE: [(f64, f64); 4] = [(-3.2, -3.2), (3.2, -3.2), (3.2, 3.2), (-3.2, 3.2)];
    const UP: [(f64, f64); 3] = [(0.0, -4.6), (4.2, 3.2), (-4.2, 3.2)];
    const DIAMOND: [(f64, f64); 4] = [(0.0, -4.8), (4.8, 0.0), (0.0, 4.8), (-4.8, 0.0)];
    const DOWN: [(f64, f64); 3] = [(0.0, 4.6), (4.2, -3.2), (-4.2, -3.2)];
    const DOT: [(f64, f64); 8] =
        [(-1.5, -3.6), (1.5, -3.6), (3.6, -1.5), (3.6, 1.5), (1.5, 3.6), (-1.5, 3.6), (-3.6, 1.5), (-3.6, -1.5)];
    const WIDE: [(f64, f64); 4] = [(-4.6, -1.7), (4.6, -1.7), (4.6, 1.7), (-4.6, 1.7)];
    const TALL: [(f64, f64); 4] = [(-1.7, -4.6), (1.7, -4.6), (1.7, 4.6), (-1.7, 4.6)];
    const LEFT: [(f64, f64); 3] = [(-4.6, 0.0), (3.2, 4.2), (3.2, -4.2)];
    const MARKS: [&[(f64, f64)]; SERIES_STYLES] = [&DOT, &SQUARE, &UP, &DIAMOND, &DOWN, &WIDE, &TALL, &LEFT];
    MARKS[series % SERIES_STYLES]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// SVG fills a shape with black unless a rule says otherwise, and browsers ignore a misspelt property.
    #[test]
    fn css_sets_the_fill_of_the_background_lines_and_markers() {
        assert!(CHART_CSS.contains(".ground{fill:var(--ground)}"));
        assert!(CHART_CSS.contains("polyline,circle{fill:none;"));
        assert!(series_css().contains(".f0{fill:var(--s0)}"));
    }
}
