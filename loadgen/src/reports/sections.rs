//! Groups measurements into one section per workload, and within a section by label.

use super::document::Document;
use super::labels::derive;
use super::model::{Measurement, Series};
use super::settings::{self, format_setting};
use crate::results::durability;
use crate::results::metric::Metric;
use crate::results::spread::{Quantiles, Spread};
use itertools::Itertools;
use serde_json::{Map, Value};
use std::path::PathBuf;

/// An input file, with the label that the user gave it.
#[derive(Clone, Debug)]
pub struct Source {
    pub file: PathBuf,
    pub label: Option<String>,
    pub document: Document,
    pub measurements: Vec<Measurement>,
}

/// The repetitions that share a label within a section.
#[derive(Clone, Debug)]
pub struct System {
    pub label: String,
    /// Index among all labels of the report, which determines the colour.
    pub style: usize,
    pub measurements: Vec<Measurement>,
}

impl System {
    /// Returns the values of a metric in all repetitions.
    pub fn values(&self, metric: &Metric) -> Vec<f64> {
        let all = self.measurements.iter().flat_map(|measurement| &measurement.metrics);
        all.filter(|series| series.metric.key == metric.key).flat_map(|series| series.values.iter().copied()).collect()
    }

    /// Returns one value for each repetition, as `compare` takes them: of several rounds, their p50.
    pub fn value_per_repetition(&self, metric: &Metric) -> Vec<f64> {
        let all = self.measurements.iter().flat_map(|measurement| &measurement.metrics);
        let of_metric = all.filter(|series| series.metric.key == metric.key);
        of_metric.map(|series| Quantiles::of(series.values.iter().copied()).p50).collect()
    }

    pub fn spread(&self, metric: &Metric) -> Option<Spread> {
        Spread::of(self.values(metric))
    }

    /// Omits a percentile for which any repetition has too few samples. That one has probably stalled, so the others
    /// alone would look too good.
    pub(super) fn drop_partial_percentiles(&mut self) {
        let has =
            |measurement: &Measurement, key: &str| measurement.metrics.iter().any(|series| series.metric.key == key);
        for key in ["p99_us", "p99_9_us"] {
            if self.measurements.iter().any(|measurement| has(measurement, "p50_us") && !has(measurement, key)) {
                for measurement in &mut self.measurements {
                    measurement.metrics.retain(|series| series.metric.key != key);
                    measurement.baseline_ratio.take_if(|_| measurement.primary_metric.as_deref() == Some(key));
                }
            }
        }
    }

    /// Returns the repetition that represents all: the middle one by its primary metric, or the lower of two.
    pub fn median_repetition(&self) -> Option<&Measurement> {
        let primary_value = |measurement: &Measurement| {
            primary_series(measurement)
                .and_then(|series| Spread::of(series.values.clone()))
                .map_or(0.0, |spread| spread.median)
        };
        let mut sorted = self.measurements.iter().sorted_by(|a, b| primary_value(a).total_cmp(&primary_value(b)));
        sorted.nth(self.measurements.len().saturating_sub(1) / 2)
    }
}

/// Returns the metric that matters most: the one that the measurement names, or else its first headline.
pub fn primary_series(measurement: &Measurement) -> Option<&Series> {
    let all = || measurement.metrics.iter();
    let named = all().find(|series| Some(&series.metric.key) == measurement.primary_metric.as_ref());
    named.or_else(|| all().find(|series| series.metric.is_headline))
}

/// Groups the measurements of all files. Sections and systems are in the order of their first appearance.
pub fn sections(sources: &[Source]) -> Vec<Section> {
    let labels = labels(sources);
    let mut known_labels: Vec<String> = Vec::new();
    let mut sections: Vec<Section> = Vec::new();
    for (source, file_label) in sources.iter().zip(labels) {
        for measurement in &source.measurements {
            let label = match (&measurement.label, &source.label) {
                (Some(recorded), Some(given)) => format!("{given}: {recorded}"),
                (Some(recorded), None) => recorded.clone(),
                (None, _) => durability::label(&file_label, measurement.is_not_durable),
            };
            let style = find_or_push(&mut known_labels, label.clone(), |label| label);
            let systems = &mut find_or_add_section(&mut sections, source, measurement).systems;
            let index =
                find_or_push(systems, System { label, style, measurements: Vec::new() }, |system| &system.label);
            systems[index].measurements.push(measurement.clone());
        }
    }
    sections.iter_mut().flat_map(|section| &mut section.systems).for_each(System::drop_partial_percentiles);
    disambiguate_titles(&mut sections);
    sections
}

/// Returns the label of each file: the user's, or else one derived from its name.
fn labels(sources: &[Source]) -> Vec<String> {
    let keyed = sources.iter().map(|Source { file, document, .. }| {
        let workload = Value::Object(settings::workload(&document.settings)).to_string();
        ((&document.command, workload), file.file_stem().unwrap_or_default().to_string_lossy())
    });
    let derived = derive(&keyed.collect_vec());
    sources.iter().zip(derived).map(|(source, derived)| source.label.clone().unwrap_or(derived)).collect()
}

fn find_or_add_section<'s>(
    sections: &'s mut Vec<Section>,
    source: &Source,
    measurement: &Measurement,
) -> &'s mut Section {
    let Document { command, settings, .. } = &source.document;
    let (workload, title) = match &measurement.workload {
        Some(workload) => {
            let named = Map::from_iter([("workload".to_owned(), Value::from(workload.as_str()))]);
            (named, workload.clone())
        }
        None => (settings::workload(settings), settings::title(command, settings)),
    };
    let key = SectionKey { command: command.clone(), workload };
    let section = Section { command: command.clone(), title, systems: Vec::new(), key };
    let index = find_or_push(sections, section, |section| &section.key);
    &mut sections[index]
}

/// Adds the differing settings to sections with the same title.
fn disambiguate_titles(sections: &mut [Section]) {
    let originals = sections.iter().map(|section| (section.title.clone(), section.key.workload.clone())).collect_vec();
    for section in sections {
        let same_title = || originals.iter().filter(|(title, _)| *title == section.title);
        let differs =
            |name: &String, value: &Value| same_title().any(|(_, settings)| settings.get(name) != Some(value));
        let differing = section.key.workload.iter().filter(|(name, value)| differs(name, value));
        let differences: Vec<String> = differing
            .map(|(name, value)| format!("{name} {}", format_setting(&section.command, name, value)))
            .collect();
        if !differences.is_empty() {
            section.title = format!("{} ({})", section.title, differences.join(", "));
        }
    }
}

/// All measurements of one workload.
#[derive(Clone, Debug)]
pub struct Section {
    pub command: String,
    pub title: String,
    /// Systems by label, in the order of the files.
    pub systems: Vec<System>,
    key: SectionKey,
}

#[derive(Clone, PartialEq, Debug, Default)]
struct SectionKey {
    command: String,
    workload: Map<String, Value>,
}

impl Section {
    pub fn measurements(&self) -> impl Iterator<Item = &Measurement> {
        self.systems.iter().flat_map(|system| &system.measurements)
    }

    /// Returns the metrics that any system has, each once, in order.
    pub fn metrics(&self) -> Vec<&Metric> {
        let all = self.measurements().flat_map(|measurement| &measurement.metrics);
        all.map(|series| &series.metric).unique_by(|metric| &metric.key).collect()
    }

    /// Returns the systems that have at least `min_items` items, each with its items.
    pub fn items_by_system<'s, T>(
        &'s self,
        min_items: usize,
        items_of: impl Fn(&'s System) -> Vec<T>,
    ) -> Vec<(&'s System, Vec<T>)> {
        let all = self.systems.iter().map(|system| (system, items_of(system)));
        all.filter(|(_, items)| items.len() >= min_items).collect()
    }

    pub fn headlines(&self) -> Vec<&Metric> {
        self.metrics().into_iter().filter(|metric| metric.is_headline).collect()
    }
}

#[cfg(test)]
impl Section {
    /// Makes an empty section for tests.
    pub fn of_title(command: &str, title: &str) -> Section {
        Section { command: command.into(), title: title.into(), systems: Vec::new(), key: Default::default() }
    }
}

/// Returns the index of the item that has the key of `new`, which is appended if there is none.
pub fn find_or_push<T, K: PartialEq>(items: &mut Vec<T>, new: T, key: impl Fn(&T) -> &K) -> usize {
    let found = items.iter().position(|item| key(item) == key(&new));
    found.unwrap_or_else(|| {
        items.push(new);
        items.len() - 1
    })
}
