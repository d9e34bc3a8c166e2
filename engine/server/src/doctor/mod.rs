//! `ringkeeper doctor`: examines a host before a server is deployed on it.
//!
//! ```text
//!   facts ──────────► rules ──────► findings ──► text, JSON
//!   /proc, /sys,  └─► recommend ──► settings ──┘
//!   probes, timing
//! ```
//!
//! Only [`facts`] and [`timing`] do I/O. Rules and recommendations are pure functions of the facts, so tests can run
//! them on recordings of other machines.

mod facts;
mod finding;
mod recommend;
mod rules;
mod text;
mod timing;
mod units;

pub(crate) use facts::Certificates;
pub(crate) use finding::Severity;

use facts::{Facts, Requirements};
use finding::Finding;
use recommend::Recommendation;
use ringkeeper_config::{Config, DriverKind, Problems};
use ringkeeper_host::procfs::Host;
use serde::Serialize;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Parameters of an examination.
pub(crate) struct DoctorOptions {
    /// Configuration of the server with its warnings, or the errors for which it is rejected.
    pub(crate) config: Result<(Config, Problems), Problems>,
    /// Errors that the configuration has on this host only, such as unusable directories or host names.
    pub(crate) host_errors: Vec<String>,
    pub(crate) host_warnings: Vec<String>,
    pub(crate) certificates: Certificates,
    /// Data directory. It is examined even if the configuration is invalid.
    pub(crate) data_dir: PathBuf,
    /// Directory of the log.
    pub(crate) log_dir: PathBuf,
    /// Systemd unit that starts the server.
    pub(crate) unit: String,
    /// Maximum number of writes that are timed; 0 skips the test.
    pub(crate) writes: u32,
    /// Ends the timing early once it is true.
    pub(crate) stop: Arc<AtomicBool>,
}

/// The output of `doctor`. `--json` prints its serialized form.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    version: &'static str,
    findings: Vec<Finding>,
    recommendation: Recommendation,
    facts: Facts,
}

/// Examines this host. `progress` gets the number of timed log writes, and the total.
pub(crate) fn examine(options: &DoctorOptions, progress: impl FnMut(u32, u32)) -> Report {
    let mut requirements = match &options.config {
        Ok((config, problems)) => Requirements::from_config(config, problems),
        Err(problems) => Requirements::from_invalid_config(problems, &options.data_dir, &options.log_dir),
    };
    requirements.config_errors.extend_from_slice(&options.host_errors);
    requirements.config_warnings.extend_from_slice(&options.host_warnings);
    let mut facts = Facts::read(&Host, requirements, &options.unit);
    facts.certificates = options.certificates.clone();
    facts.probe(&Host, options.config.as_ref().ok().map(|(config, _)| config));
    measure_log_latency(&mut facts, options, progress);
    Report::from_facts(facts)
}

/// Times log writes. Skips a log directory that is not writable: there is a finding for that already.
fn measure_log_latency(facts: &mut Facts, options: &DoctorOptions, progress: impl FnMut(u32, u32)) {
    let Some(storage) = facts.log_storage().filter(|storage| storage.write_error.is_none()) else { return };
    if options.writes == 0 {
        return;
    }
    let driver = options.config.as_ref().map_or(DriverKind::Auto, |(config, _)| config.log.driver);
    match timing::measure(storage.examined.as_ref(), driver, options.writes, &options.stop, progress) {
        Ok(timing) => facts.log = vec![timing],
        Err(error) => facts.log_failure = Some(format!("{error:#}")),
    }
}

impl Report {
    fn from_facts(facts: Facts) -> Report {
        let findings = rules::findings(&facts);
        let recommendation = recommend::recommend(&facts);
        Report { version: ringkeeper_monitoring::version::long(), findings, recommendation, facts }
    }

    pub(crate) fn highest_severity(&self) -> Severity {
        self.findings.iter().map(|finding| finding.result.severity).max().unwrap_or(Severity::Ok)
    }

    pub(crate) fn text(&self) -> String {
        text::render(self)
    }

    pub(crate) fn json(&self) -> String {
        let json = serde_json::to_string_pretty(self).expect("all map keys of a report are strings");
        json + "\n"
    }
}
