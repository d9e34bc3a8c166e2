//! Groups measurements into one section per workload, and within a section by label.

use super::labels::derive;
use super::report_data::{Measurement, Series};
use super::subject::{self, Document, setting};
use crate::results::metric::{Metric, Summary};
use crate::results::spread::{Quantiles, Spread};
use itertools::Itertools;
use serde_json::{Map, Value};
use std::path::PathBuf;

#[derive(Clone, Debug)]
pub struct Source {
    pub file: PathBuf,
    pub label: Option<String>,
    pub document: Document,
    pub measurements: Vec<Measurement>,
}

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

    pub fn spread(&self, metric: &Metric) -> Option<Spread> {
        let spread = Spread::of(self.values(metric))?;
        Some(match metric.summary {
            // A p50 of rounds is one of them, as in the result and in the table of phases.
            Summary::OfRounds(_) => Spread { median: Quantiles::of(self.values(metric)).p50, ..spread },
            Summary::Median | Summary::Maximum => spread,
        })
    }

    /// Returns the repetition that represents all: the median by its primary metric.
    pub fn middle(&self) -> Option<&Measurement> {
        let rank = |one: &Measurement| {
            primary(one).and_then(|series| Spread::of(series.values.clone())).map_or(0.0, |spread| spread.median)
        };
        let mut sorted = self.measurements.iter().sorted_by(|a, b| rank(a).total_cmp(&rank(b)));
        sorted.nth(self.measurements.len().saturating_sub(1) / 2)
    }
}

pub fn primary(measurement: &Measurement) -> Option<&Series> {
    let all = || measurement.metrics.iter();
    let named = all().find(|series| Some(&series.metric.key) == measurement.primary_metric.as_ref());
    named.or_else(|| all().find(|series| series.metric.is_headline))
}

pub fn sections(sources: &[Source]) -> Vec<Section> {
    let labels = labels(sources);
    let mut order: Vec<String> = Vec::new();
    let mut sections: Vec<Section> = Vec::new();
    for (source, file_label) in sources.iter().zip(labels) {
        for measurement in &source.measurements {
            let label = match (&measurement.label, &source.label) {
                (Some(own), Some(given)) => format!("{given}: {own}"),
                (Some(own), None) => own.clone(),
                (None, _) => file_label.clone(),
            };
            let style = find_or_push(&mut order, label.clone(), |label| label);
            let systems = &mut place(&mut sections, source, measurement).systems;
            let at = find_or_push(systems, System { label, style, measurements: Vec::new() }, |system| &system.label);
            systems[at].measurements.push(measurement.clone());
        }
    }
    tell_apart(&mut sections);
    sections
}

fn labels(sources: &[Source]) -> Vec<String> {
    let keyed = sources.iter().map(|Source { file, document, .. }| {
        let workload = Value::Object(subject::workload(&document.settings)).to_string();
        ((&document.command, workload), file.file_stem().unwrap_or_default().to_string_lossy())
    });
    let derived = derive(&keyed.collect_vec());
    sources.iter().zip(derived).map(|(source, derived)| source.label.clone().unwrap_or(derived)).collect()
}

fn place<'s>(sections: &'s mut Vec<Section>, source: &Source, measurement: &Measurement) -> &'s mut Section {
    let Document { command, settings, .. } = &source.document;
    let (key, title) = match &measurement.workload {
        Some(workload) => {
            let named = Map::from_iter([("workload".to_owned(), Value::from(workload.as_str()))]);
            ((command.clone(), named), workload.clone())
        }
        None => ((command.clone(), subject::workload(settings)), subject::title(command, settings)),
    };
    let section = Section { command: command.clone(), title, systems: Vec::new(), key };
    let at = find_or_push(sections, section, |section| &section.key);
    &mut sections[at]
}

/// Adds the differing settings to sections with the same title.
fn tell_apart(sections: &mut [Section]) {
    let all = sections.iter().map(|section| (section.title.clone(), section.key.1.clone())).collect_vec();
    for section in sections {
        let twins = || all.iter().filter(|(title, _)| *title == section.title);
        let differs = |name: &String, own: &Value| twins().any(|(_, settings)| settings.get(name) != Some(own));
        let own = section.key.1.iter().filter(|(name, own)| differs(name, own));
        let told: Vec<String> =
            own.map(|(name, own)| format!("{name} {}", setting(&section.command, name, own))).collect();
        if !told.is_empty() {
            section.title = format!("{} ({})", section.title, told.join(", "));
        }
    }
}

#[derive(Clone, Debug)]
pub struct Section {
    pub command: String,
    pub title: String,
    /// Systems by label, in the order of the files.
    pub systems: Vec<System>,
    key: (String, Map<String, Value>),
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
