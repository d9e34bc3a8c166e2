//! `loadgen report`: reads the documents of other commands, and writes a page and charts.

use crate::commands::command::Command;
use crate::reports::charts::{self, bars, stacked, throughput};
use crate::reports::draw::Chart;
use crate::reports::markup::Format;
use crate::reports::model::Conclusions;
use crate::reports::page::Page;
use crate::reports::sections::{Source, sections};
use crate::reports::{document, extract};
use crate::results::output::{print_unless_closed, write_output};
use crate::results::status::Exit;
use anyhow::{Context, Result};
use clap::Args;
use loadgen_driver::engine::Stop;
use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

impl Command for ReportArgs {
    fn run(&self, _: &Stop) -> Result<Exit> {
        write_report(self, false).map(|_| Exit::Success)
    }
}

/// Writes the files of a report, and prints their paths unless `is_quiet`. Returns its text and tables as Markdown.
pub fn write_report(args: &ReportArgs, is_quiet: bool) -> Result<String> {
    let (sources, conclusions) = read_sources(args)?;
    let sections = sections(&sources);
    let charts: Vec<Vec<Chart>> =
        sections.iter().enumerate().map(|(index, section)| charts::of_section(section, index + 1)).collect();
    let mut overview_charts = throughput::charts(&sections);
    // The bar chart of the verdicts comes first, unless all measurements form a single curve.
    if !conclusions.verdicts.is_empty()
        && let Some(overview) = bars::overview(&sections, conclusions.warnings.is_empty())
    {
        let is_one_curve = overview_charts.len() == 1 && throughput::is_one_family(&sections);
        overview_charts.insert(usize::from(is_one_curve), overview);
    }
    let checks = conclusions.checks.iter().zip(1..);
    let commit_charts = checks
        .filter_map(|((file, screen), n)| stacked::commit_latency(screen, file, format!("00-commit-latency-{n}")));
    overview_charts.splice(0..0, commit_charts);
    if let Some(directory) = &args.svg_dir {
        write_charts(directory, overview_charts.iter().chain(charts.iter().flatten()), is_quiet)?;
    }
    let page = Page {
        title: &args.title,
        sources: &sources,
        sections: &sections,
        overview_charts: &overview_charts,
        charts: &charts,
        conclusions: &conclusions,
    };
    if let Some(file) = args.html.clone().or_else(|| args.svg_dir.is_none().then(|| "report.html".into())) {
        write_output(&file, &page.html())?;
        if file != Path::new("-") && !is_quiet {
            print_unless_closed(&file.display().to_string());
        }
    }
    Ok(page.body(Format::Markdown))
}

/// Reads all files. Returns them with the conclusions that they contain.
fn read_sources(args: &ReportArgs) -> Result<(Vec<Source>, Conclusions)> {
    let plain = args.files.iter().map(|file| (file, None));
    let labelled = args.label.iter().flat_map(|label| label.files.iter().map(|file| (file, Some(label.name.clone()))));
    let (mut sources, mut conclusions) = (Vec::new(), Conclusions::default());
    for (file, label) in labelled.chain(plain) {
        let document = document::read(file)?;
        let measurements = extract::measurements(file, &document, &mut conclusions)?;
        sources.push(Source { file: file.clone(), label, document, measurements });
    }
    Ok((sources, conclusions))
}

fn write_charts<'p>(directory: &Path, charts: impl Iterator<Item = &'p Chart>, is_quiet: bool) -> Result<()> {
    fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
    for chart in charts {
        let file = directory.join(format!("{}.svg", chart.name));
        write_output(&file, &chart.standalone())?;
        if !is_quiet {
            print_unless_closed(&file.display().to_string());
        }
    }
    Ok(())
}

const EXAMPLES: &str = "\
Examples:
  A report of one measurement:
      loadgen run -s 127.0.0.1:2181 --json run.json && loadgen report run.json --html run.html

  Two systems under the same loads, with three repetitions each; labels come from the file names
  (ringkeeper-writes-1.json, zookeeper-writes-1.json):
      loadgen report results/*.json --html comparison.html --title 'Ringkeeper vs. ZooKeeper'

  The same with explicit labels:
      loadgen report --label before=a.json,b.json --label after=c.json,d.json --html change.html

  Two results of `loadgen check` in one table, with their ratios:
      loadgen report zookeeper.json ringkeeper.json

  Charts only; each follows the reader's light or dark mode:
      loadgen report failover-*.json --svg-dir charts

Input: the JSON files of any loadgen command. Measurements of the same command with the same
workload (connections, depth, operations, value size, rate, fault type) are shown side by side, with
one row and one colour per label. Several files with the same label are repetitions: their median
and range are shown. Runs that differ only in their rate or their connections, and the steps
of --until-saturated, also become a throughput/latency curve.

Each ratio has a confidence interval and a verdict, by the rule in `loadgen compare --help`. As there,
repetitions are paired in their order, so measure the systems alternately: otherwise a drift of the
machine looks like a difference. With one file for each system, or different numbers, nothing is
paired, and each round of a failover counts as a repetition.";

/// Creates an HTML report and SVG charts from the JSON files of other commands
///
/// The page is a single file without scripts; it follows the browser's light or dark mode.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct ReportArgs {
    /// Files that other commands wrote with --json.
    #[arg(value_name = "FILE", required_unless_present = "label")]
    pub files: Vec<PathBuf>,
    /// Show these files under this name; may be given several times.
    #[arg(short, long, value_name = "NAME=FILE,...")]
    pub label: Vec<LabelledFiles>,
    /// Write the page to this file; `-` is standard output. [default: report.html, unless there is --svg-dir]
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Write the charts to this directory, one SVG file each.
    #[arg(long, value_name = "DIR")]
    pub svg_dir: Option<PathBuf>,
    /// Title of the page.
    #[arg(long, default_value = "Measurements", value_name = "TEXT")]
    pub title: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LabelledFiles {
    pub name: String,
    pub files: Vec<PathBuf>,
}

impl FromStr for LabelledFiles {
    type Err = String;

    fn from_str(text: &str) -> Result<LabelledFiles, String> {
        let (name, files) = text.split_once('=').ok_or("expected NAME=FILE or NAME=FILE,FILE,...")?;
        let files: Vec<PathBuf> = files.split(',').filter(|file| !file.is_empty()).map(PathBuf::from).collect();
        match (name.trim(), files.is_empty()) {
            ("", _) => Err("the name before '=' is empty".into()),
            (_, true) => Err(format!("no file after '{name}='")),
            (name, false) => Ok(LabelledFiles { name: name.to_owned(), files }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_argument_is_parsed_into_name_and_files() {
        let labelled: LabelledFiles = "new build=a.json,b.json".parse().unwrap();
        assert_eq!((labelled.name.as_str(), labelled.files.len()), ("new build", 2));
        for invalid in ["a.json", "=a.json", "x=", "x=,"] {
            assert!(invalid.parse::<LabelledFiles>().is_err(), "{invalid}");
        }
    }
}
