//! Parses a response to `mntr`, or a page in Prometheus' text format.
//!
//! ZooKeeper's names depend on its metrics provider. The default one writes `zk_cnt_fsynctime`. The Prometheus provider
//! writes `zk_fsynctime_count`, prints all numbers as floats, and since 3.10 ends the names of counters with `_total`.

/// The samples of one server. Names have no prefix `zk_`.
pub struct Samples<'a>(Vec<Sample<'a>>);

struct Sample<'a> {
    name: &'a str,
    labels: &'a str,
    value: &'a str,
}

impl<'a> Samples<'a> {
    /// Skips comments and malformed lines.
    pub fn parse(text: &'a str) -> Samples<'a> {
        let sample = |line: &'a str| {
            let (series, value) = line.trim_end().rsplit_once([' ', '\t'])?;
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            Some(Sample { name: name.strip_prefix("zk_").unwrap_or(name), labels, value })
        };
        Samples(text.lines().filter(|line| !line.starts_with('#')).filter_map(sample).collect())
    }

    /// Of samples that differ only in their labels, the last one counts.
    pub fn text(&self, name: &str) -> Option<&'a str> {
        self.0.iter().rfind(|sample| sample.name == name).map(|sample| sample.value)
    }

    /// Returns a gauge, or a counter by its name without `_total`.
    pub fn number(&self, name: &str) -> Option<f64> {
        self.text(name).or_else(|| self.text(&format!("{name}_total")))?.parse().ok()
    }

    /// Returns the number of observations in a summary.
    pub fn count(&self, summary: &str) -> Option<f64> {
        self.number(&format!("{summary}_count")).or_else(|| self.number(&format!("cnt_{summary}")))
    }

    /// Returns the sum of the observations in a summary.
    pub fn sum(&self, summary: &str) -> Option<f64> {
        self.number(&format!("{summary}_sum")).or_else(|| self.number(&format!("sum_{summary}")))
    }

    /// Returns the upper bounds of a histogram's buckets, with their cumulative counts.
    pub fn buckets(&self, name: &str) -> Vec<(f64, f64)> {
        let bucket = |sample: &Sample<'a>| -> Option<(f64, f64)> {
            let bound = sample.labels.split_once("le=\"")?.1.split('"').next()?;
            Some((bound.parse().ok()?, sample.value.parse().ok()?))
        };
        self.0.iter().filter(|sample| sample.name == name).filter_map(bucket).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_gives_the_same_values() {
        for text in [
            "zk_cnt_fsynctime\t4\nzk_sum_fsynctime\t6\nzk_proposal_count\t2\n",
            "zk_fsynctime{quantile=\"0.5\"}\tNaN\nzk_fsynctime_count\t4.0\nzk_fsynctime_sum\t6.0\n\
             zk_proposal_count\t2.0\n",
            "# HELP fsynctime_count 9\nfsynctime_count 4\nfsynctime_sum 6.0\nproposal_count_total 2.0\n",
        ] {
            let samples = Samples::parse(text);
            let values = [samples.count("fsynctime"), samples.sum("fsynctime"), samples.number("proposal_count")];
            assert_eq!(values, [Some(4.0), Some(6.0), Some(2.0)], "{text}");
            assert_eq!(samples.count("election_time"), None);
        }
    }
}
