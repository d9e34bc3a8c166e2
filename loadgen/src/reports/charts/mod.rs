//! The charts of a report, one module for each kind.

pub mod bars;
mod failover;
mod latency;
pub mod stacked;
pub mod throughput;
mod timeline;

use crate::reports::draw::Chart;
use crate::reports::sections::Section;

// Titles and commands come from documents. These limits keep the file names of charts short.
const MAX_TITLE_WORDS: usize = 6;
const MAX_WORD_CHARS: usize = 16;
const MAX_COMMAND_CHARS: usize = 20;

/// Returns all charts for which a section has the data.
pub fn of_section(section: &Section, number: usize) -> Vec<Chart> {
    let name_with = |suffix: &str| chart_name(number, section, suffix);
    let mut charts = Vec::new();
    charts.extend(failover::draw_rounds(section, name_with("around-the-fault")));
    charts.extend(stacked::failover_phases(section, name_with("phases")));
    charts.extend(bars::headlines(section, name_with("compared")));
    charts.extend(failover::draw_gaps(section, &name_with));
    charts.extend(latency::draw_curves(section, &name_with));
    charts.extend(timeline::draw_timeline(section, name_with("over-time")));
    charts
}

/// Returns a unique name for each chart, for files and for references on a page: letters, digits and hyphens.
fn chart_name(number: usize, section: &Section, suffix: &str) -> String {
    let plain: String =
        section.title.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).collect();
    let words: Vec<&str> = plain.split('-').filter(|word| !word.is_empty()).take(MAX_TITLE_WORDS).collect();
    let command: String = section.command.chars().filter(char::is_ascii_alphanumeric).take(MAX_COMMAND_CHARS).collect();
    let mut parts = vec![format!("{number:02}"), command];
    parts.extend(words.iter().map(|word| word.chars().take(MAX_WORD_CHARS).collect()));
    parts.push(suffix.to_owned());
    parts.join("-")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::sections::sections;

    #[test]
    fn report_without_sources_has_no_sections() {
        assert_eq!(sections(&[]).len(), 0);
    }

    #[test]
    fn names_are_safe_for_files_and_pages() {
        let section = Section::of_title("run", "1 × 1 deep, set/../\"<x>");
        assert_eq!(chart_name(3, &section, "compared"), "03-run-1-1-deep-set-x-compared");
    }
}
