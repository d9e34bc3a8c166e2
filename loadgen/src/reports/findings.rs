//! Compares the systems of a section in words.

use super::sections::{Section, System};
use crate::results::verdict::{Finding, Ratio, describe};

/// Returns the findings for each system, compared with the first. Their measurements are not paired.
pub fn findings(section: &Section) -> Vec<String> {
    let Some((base, others)) = section.systems.split_first() else { return Vec::new() };
    let compare = |system: &System| {
        let findings = section.headlines().into_iter().filter_map(|metric| {
            let values = [system.spread(metric)?.median, base.spread(metric)?.median];
            let has_errors = [system, base].map(|side| side.measurements.iter().any(|one| one.has_errors));
            let ratio = Ratio::unpaired(&system.values(metric), &base.values(metric), metric.summary);
            Some(Finding { metric, values, ratio: ratio.map(|ratio| ratio.with_errors(has_errors)) })
        });
        describe([&system.label, &base.label], findings)
    };
    others.iter().filter_map(compare).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::model::{Measurement, series};
    use crate::results::metric::of_command;

    fn findings_text(base: &[f64], new: &[f64]) -> String {
        let measured = |rate: &f64| Measurement {
            metrics: series(of_command("run"), &serde_json::json!({"rate": rate})),
            ..Measurement::default()
        };
        let system = |label: &str, rates: &[f64]| System {
            label: label.into(),
            style: 0,
            measurements: rates.iter().map(measured).collect(),
        };
        let mut section = Section::of_title("run", "x");
        section.systems = vec![system("base", base), system("new", new)];
        findings(&section).concat()
    }

    #[test]
    fn a_percentile_is_omitted_if_one_repetition_has_too_few_samples() {
        let measured = |operations: u32| {
            let result = serde_json::json!({"all": {"operations": operations, "latency_us": {"p50": 1, "p99": 2}}});
            Measurement { metrics: series(of_command("run"), &result), ..Measurement::default() }
        };
        for (operations, p99_values) in [([102, 96], 0), ([102, 100], 2)] {
            let mut system = System { label: "a".into(), style: 0, measurements: operations.map(measured).into() };
            system.drop_partial_percentiles();
            let p99 = of_command("run").iter().find(|metric| metric.key == "p99_us").unwrap();
            assert_eq!(system.values(p99).len(), p99_values);
        }
    }

    #[test]
    fn separate_files_get_the_same_verdicts_as_a_comparison() {
        assert_eq!(
            findings_text(&[1_000.0, 1_010.0, 990.0], &[3_100.0, 3_000.0, 2_900.0]),
            "new vs. base. Better: throughput 3,000/s vs. 1,000/s (3.00×, 2.84 to 3.17)."
        );
        assert!(findings_text(&[1_000.0, 1_001.0], &[1_003.0, 1_002.0]).contains("Equivalent: throughput"));
        assert!(findings_text(&[5.0, 15.0], &[10.0, 9_000.0]).contains("Cannot tell: throughput"));
        assert!(
            findings_text(&[1_000.0], &[1_300.0])
                .ends_with("Cannot tell from one repetition: throughput 1,300/s vs. 1,000/s (1.30×).")
        );
    }
}
