//! Writes metrics in Prometheus' text format. (See "exposition formats, text-based format 0.0.4" in its documentation.
//! The libraries that could write it rename counters to `…_total`, and ZooKeeper's names have to stay.)

use super::family::{DetailLevel, Family, Observations, Series, Unit};
use ringkeeper_core::histogram::Histogram;
use std::fmt::Write;

/// Content-Type of the response.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Returns the body of a scrape. The results of `write!` are ignored here: writing to a string cannot fail.
pub fn text(families: &[Family]) -> String {
    let mut out = String::with_capacity(64 << 10);
    for family in families {
        write_family(family.name, family, &mut out);
        // ZooKeeper 3.10 adds this suffix to its counters, and earlier releases do not. Rules may use either name.
        if matches!(family.series, Series::Counter(_)) && !family.name.ends_with("_total") {
            write_family(&format!("{}_total", family.name), family, &mut out);
        }
    }
    out
}

fn write_family(name: &str, family: &Family, out: &mut String) {
    let kind = family.series.kind();
    let help = family.help.replace('\\', "\\\\").replace('\n', "\\n");
    let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}");
    match &family.series {
        Series::Counter(numbers) | Series::Gauge(numbers) => {
            numbers.iter().for_each(|(labels, number)| write_sample(name, "", labels, None, *number, out));
        }
        Series::Summary(values, unit, detail) => write_summary(name, values, *unit, *detail, out),
        Series::Histogram(all, unit) => {
            all.iter().for_each(|(labels, histogram)| write_histogram(name, labels, histogram, *unit, out))
        }
    }
}

/// Writes the quantiles that ZooKeeper has: 0.9 up to 3.9, and 0.95 in 3.10.
fn write_summary(
    name: &str,
    Observations { all, recent }: &Observations,
    unit: Unit,
    detail: DetailLevel,
    out: &mut String,
) {
    let quantiles: &[(f64, &str)] = match detail {
        DetailLevel::Basic => &[(0.5, "0.5")],
        DetailLevel::Advanced => &[(0.5, "0.5"), (0.9, "0.9"), (0.95, "0.95"), (0.99, "0.99")],
    };
    let histogram = recent.as_ref().unwrap_or(all);
    for (quantile, text) in quantiles {
        // An empty distribution has no quantiles.
        let value = if histogram.count() == 0 { f64::NAN } else { unit.convert(histogram.quantile(*quantile) as f64) };
        write_sample(name, "", &[], Some(("quantile", text)), value, out);
    }
    write_sample(name, "_sum", &[], None, unit.convert(all.sum() as f64), out);
    write_sample(name, "_count", &[], None, all.count() as f64, out);
}

fn write_histogram(name: &str, labels: &[(&'static str, String)], histogram: &Histogram, unit: Unit, out: &mut String) {
    for end in unit.bucket_ends() {
        // Bounds are inclusive: the largest integer below the end.
        let bound = unit.convert((end - 1) as f64).to_string();
        write_sample(name, "_bucket", labels, Some(("le", &bound)), histogram.below(end) as f64, out);
    }
    write_sample(name, "_bucket", labels, Some(("le", "+Inf")), histogram.count() as f64, out);
    write_sample(name, "_sum", labels, None, unit.convert(histogram.sum() as f64), out);
    write_sample(name, "_count", labels, None, histogram.count() as f64, out);
}

fn write_sample(
    name: &str,
    suffix: &str,
    labels: &[(&'static str, String)],
    extra_label: Option<(&str, &str)>,
    value: f64,
    out: &mut String,
) {
    out.push_str(name);
    out.push_str(suffix);
    let all = labels.iter().map(|(label, value)| (*label, value.as_str())).chain(extra_label);
    for (index, (label, value)) in all.enumerate() {
        out.push(if index == 0 { '{' } else { ',' });
        let _ = write!(out, "{label}=\"{}\"", escape_label(value));
    }
    if !labels.is_empty() || extra_label.is_some() {
        out.push('}');
    }
    let _ = writeln!(out, " {value}");
}

fn escape_label(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_metric_type_is_rendered_in_prometheus_format() {
        let mut histogram = Histogram::default();
        [1, 2, 3, 900].into_iter().for_each(|value| histogram.record(value));
        let families = [
            Family::counter("a_total", "Things\nin \\ all.", 3),
            Family::gauges("b", "By name.", "name", [("x\"\\\n", 0.5)]),
            Family::summary("c", "Sizes.", Unit::Plain, DetailLevel::Basic, &histogram),
            Family::histograms("d", "Sizes.", Unit::Plain, "of", [("x", &histogram)]),
        ];
        let text = text(&families);
        let expected = "# HELP a_total Things\\nin \\\\ all.\n# TYPE a_total counter\na_total 3\n\
            # HELP b By name.\n# TYPE b gauge\nb{name=\"x\\\"\\\\\\n\"} 0.5\n\
            # HELP c Sizes.\n# TYPE c summary\nc{quantile=\"0.5\"} 2\nc_sum 906\nc_count 4\n\
            # HELP d Sizes.\n# TYPE d histogram\nd_bucket{of=\"x\",le=\"1\"} 1\nd_bucket{of=\"x\",le=\"3\"} 3\n";
        assert!(text.starts_with(expected), "{text}");
        assert!(text.contains("d_bucket{of=\"x\",le=\"511\"} 3\nd_bucket{of=\"x\",le=\"1023\"} 4\n"), "{text}");
        assert!(
            text.ends_with("d_bucket{of=\"x\",le=\"+Inf\"} 4\nd_sum{of=\"x\"} 906\nd_count{of=\"x\"} 4\n"),
            "{text}"
        );
    }

    #[test]
    fn zookeepers_counters_and_quantiles_have_the_names_of_3_9_and_3_10() {
        let counter = text(&[Family::counters("a", "Things.", "key", [("x", 3)])]);
        let named = |name: &str| format!("# HELP {name} Things.\n# TYPE {name} counter\n{name}{{key=\"x\"}} 3\n");
        assert_eq!(counter, named("a") + &named("a_total"));
        let summary = text(&[Family::summary("c", "", Unit::Plain, DetailLevel::Advanced, &Histogram::default())]);
        assert!(summary.contains("c{quantile=\"0.9\"} NaN\nc{quantile=\"0.95\"} NaN\n"), "{summary}");
    }

    #[test]
    fn durations_are_exported_in_seconds() {
        let mut histogram = Histogram::default();
        histogram.record(1_500_000_000);
        let text = text(&[Family::histogram("t", "Times.", Unit::Seconds, &histogram)]);
        assert!(text.contains("t_bucket{le=\"0.000008191\"} 0\n") && text.contains("t_sum 1.5\n"), "{text}");
    }

    #[test]
    fn quantile_of_an_empty_summary_is_nan() {
        let text = text(&[Family::summary("c", "", Unit::Plain, DetailLevel::Basic, &Histogram::default())]);
        assert!(text.contains("c{quantile=\"0.5\"} NaN\nc_sum 0\n"), "{text}");
    }
}
