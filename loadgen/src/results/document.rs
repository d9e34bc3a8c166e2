//! The JSON document of a measurement, which is published together with its summary and its latency log.
//!
//! ```text
//! schema        see `SCHEMA_VERSION`
//! command       run, fill, sessions, failover, ...
//! started_ms    wall clock, milliseconds since 1970
//! settings      the effective options, including defaults
//! environment   of the machine that loadgen ran on
//! result        see `Measured`, and the results of the other commands; latencies in microseconds
//! ```

use super::output::{print_unless_closed, write_output};
use crate::arguments::output::FileArgs;
use crate::machine::environment::Environment;
use crate::measurement::latency_log::LatencyLog;
use anyhow::{Context, Result};
use loadgen_driver::times::Times;
use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// Version of the format. It rises when a field is removed or changes its meaning.
pub const SCHEMA_VERSION: u64 = 1;

#[derive(Debug, Serialize)]
pub struct Document<Settings, Results> {
    schema: u64,
    command: &'static str,
    started_ms: u64,
    settings: Settings,
    pub environment: Environment,
    pub result: Results,
}

impl<Settings: Serialize, Results: Serialize> Document<Settings, Results> {
    /// Makes a document, and probes this machine for its `environment`.
    pub fn new(command: &'static str, started: SystemTime, settings: Settings, result: Results) -> Self {
        let started_ms = started.duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64);
        Document {
            schema: SCHEMA_VERSION,
            command,
            started_ms,
            settings,
            environment: Environment::probe(None),
            result,
        }
    }

    /// Probes the `environment` again, this time including the disk that holds the measured `directory`.
    pub fn on_disk_of(self, directory: &Path) -> Self {
        Document { environment: Environment::probe(Some(directory)), ..self }
    }

    /// As [`Document::publish_log`], for latencies that were recorded as one interval.
    pub fn publish(
        &self,
        files: &FileArgs,
        summary: &str,
        since: SystemTime,
        series: &[(String, &Times)],
    ) -> Result<()> {
        // If the wall clock was set back before `since`, the interval has length 0. Its latencies are still valid.
        self.publish_log(files, summary, since, &LatencyLog::of_whole_run(since.elapsed().unwrap_or_default(), series))
    }

    /// Prints the summary, and writes the requested files. If the document goes to standard output, the summary is left
    /// out. The latencies were recorded from `since` on.
    pub fn publish_log(&self, files: &FileArgs, summary: &str, since: SystemTime, log: &LatencyLog) -> Result<()> {
        if files.json.as_deref() != Some(Path::new("-")) {
            print_unless_closed(summary.strip_suffix('\n').unwrap_or(summary));
        }
        if let Some(path) = &files.json {
            self.write(path)?;
        }
        match &files.hdr_log {
            Some(path) => log.write(path, since).with_context(|| format!("cannot write {}", path.display())),
            None => Ok(()),
        }
    }

    /// Writes the document to a file, or to standard output if the path is `-`.
    pub fn write(&self, path: &Path) -> Result<()> {
        write_output(path, &(serde_json::to_string_pretty(self)? + "\n"))
    }
}

/// For `serialize_with`: writes a list on a single line, even in an indented document, because only programs read it.
pub fn on_one_line<T: Serialize, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    let text = serde_json::to_string(value).map_err(S::Error::custom)?;
    RawValue::from_string(text).map_err(S::Error::custom)?.serialize(serializer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_is_serialized_on_one_line_with_the_same_value() {
        #[derive(Serialize)]
        struct Listed(#[serde(serialize_with = "on_one_line")] Vec<(f64, u64)>);
        let listed = [Listed(vec![(0.0, 1), (1.0, 2)])];
        assert_eq!(serde_json::to_string_pretty(&listed).unwrap(), "[\n  [[0.0,1],[1.0,2]]\n]");
        assert_eq!(serde_json::to_value(&listed).unwrap(), serde_json::json!([[[0.0, 1], [1.0, 2]]]));
    }
}
