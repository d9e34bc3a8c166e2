//! Lists the problems of the ensemble, each with a hint from the manual.

use super::ensemble::State;
use crate::executor::TOLERATED_MS;
use crate::reports::Report;
use crate::tls::WARNING_DAYS;
use serde_json::{Value, json};
use std::time::Duration;

/// A server as this one knows it.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) id: u8,
    pub(super) name: String,
    pub(super) state: State,
    /// Age of its last report, if there was one.
    pub(super) age: Option<Duration>,
    /// Its last report; `None` if that is old.
    pub(super) report: Option<Report>,
}

/// Sentences of docs/reference/log-messages.md, without the Markdown formatting.
mod help {
    use ringkeeper_core::text::NotServing;

    pub(super) const NO_LEADER: &str = "No majority of voters agrees on a leader.";
    pub(super) const UNREACHABLE: &str =
        "Connection refused: the server is down or the port is wrong. Timeout: a firewall or a wrong address.";
    pub(super) const UNRESPONSIVE: &str = "The network or the server's machine has stalled.";
    pub(super) const DISK: &str =
        "Free at least needed_bytes (one log file); the server resumes within about a second.";
    pub(super) const MEMORY: &str =
        "Find out what is growing (zk_znode_count, zk_approximate_data_size, zk_watch_count in mntr).";
    pub(super) const CLOCK: &str =
        "Until you correct the clock, a leader uses the other servers' time for TTLs and znode timestamps";
    pub(super) const CERTIFICATE: &str = "Renew the certificate";

    /// Returns the help for a server that does not serve; empty if there is nothing to do but wait.
    pub(super) fn for_reason(why: &str) -> &'static str {
        match NotServing::parse(why) {
            NotServing::DiskFull => DISK,
            NotServing::NoLeader(_) => NO_LEADER,
            _ => "",
        }
    }

    #[cfg(test)]
    pub(super) const ALL: [&str; 7] = [NO_LEADER, UNREACHABLE, UNRESPONSIVE, DISK, MEMORY, CLOCK, CERTIFICATE];
}

/// Returns the problems, the worst first. `why` is the reason why this server does not serve. As in
/// `ringkeeper status`, a note leaves the ensemble healthy.
pub(super) fn list<'s>(own_id: u8, why: Option<&str>, servers: impl Iterator<Item = &'s Server>) -> Vec<Value> {
    let mut severe: Vec<(String, &str)> = Vec::new();
    if let Some(why) = why {
        severe.push((format!("This server is not serving: {why}"), help::for_reason(why)));
    }
    let (mut minor, mut notes) = (Vec::new(), Vec::new());
    for server in servers {
        let name = if own_id == 0 { "This server".to_owned() } else { format!("Server {}", server.id) };
        if server.state == State::Unreachable {
            severe
                .push((format!("{name} ({}) cannot be reached from server {own_id}", server.name), help::UNREACHABLE));
        }
        if let (State::Unresponsive, Some(age)) = (server.state, server.age) {
            severe.push((format!("{name} has not reported its status for {} s", age.as_secs()), help::UNRESPONSIVE));
        }
        let Some(report) = &server.report else { continue };
        if report.disk_full {
            severe.push((format!("{name}: the disk is full"), help::DISK));
        } else if !report.why.is_empty() && server.id != own_id {
            severe.push((format!("{name} is not serving: {}", report.why), help::for_reason(&report.why)));
        }
        if report.memory_short {
            severe.push((format!("{name} is under memory pressure"), help::MEMORY));
        }
        if report.clock_ms.abs() > TOLERATED_MS {
            let side = if report.clock_ms > 0 { "ahead of" } else { "behind" };
            let seconds = report.clock_ms.unsigned_abs() as f64 / 1_000.0;
            minor.push((format!("{name}: the clock is {seconds:.1} s {side} most other servers"), help::CLOCK));
        }
        severe.extend(report.expiry_warning.iter().map(|warning| (format!("{name}: {warning}"), "")));
        match (&report.expiry_notes, report.certificate_days) {
            (Some(all), _) => notes.extend(all.iter().map(|note| (format!("{name}: {note}"), ""))),
            (None, Some(..0)) => severe.push((format!("{name}: a certificate has expired"), help::CERTIFICATE)),
            (None, Some(days @ ..WARNING_DAYS)) => {
                let unit = if days == 1 { "day" } else { "days" };
                notes.push((format!("{name}: a certificate expires in {days} {unit}"), help::CERTIFICATE));
            }
            _ => {}
        }
    }
    let entry = |is_note: bool| move |(what, help)| json!({ "what": what, "help": help, "isNote": is_note });
    severe.into_iter().chain(minor).map(entry(false)).chain(notes.into_iter().map(entry(true))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_texts_are_quoted_from_the_manual() {
        let page = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/log-messages.md"));
        let plain = page.replace(['`', '['], "").split_whitespace().collect::<Vec<_>>().join(" ");
        for sentence in help::ALL {
            assert!(plain.contains(sentence), "{sentence}");
        }
    }

    #[test]
    fn problems_are_sorted_by_severity() {
        let server = |id, state, report| Server {
            id,
            name: format!("zk{id}:2888"),
            state,
            age: Some(Duration::from_secs(9)),
            report: Some(report),
        };
        let report = Report::default;
        let servers = [
            server(1, State::Reporting, Report { clock_ms: -2_500, certificate_days: Some(1), ..report() }),
            server(2, State::Unreachable, report()),
            server(4, State::Unresponsive, report()),
            server(3, State::Reporting, Report { disk_full: true, why: "disk full: no space".to_owned(), ..report() }),
        ];
        let told = list(1, None, servers.iter());
        let told: Vec<&str> = told.iter().map(|problem| problem["what"].as_str().unwrap()).collect();
        assert_eq!(
            told,
            [
                "Server 2 (zk2:2888) cannot be reached from server 1",
                "Server 4 has not reported its status for 9 s",
                "Server 3: the disk is full",
                "Server 1: the clock is 2.5 s behind most other servers",
                "Server 1: a certificate expires in 1 day",
            ]
        );
        assert!(list(1, None, [server(1, State::Reporting, report())].iter()).is_empty());
        let help = |why| list(1, Some(why), std::iter::empty())[0]["help"].as_str().unwrap().to_owned();
        assert_eq!(help("disk full: no space for the transaction log"), help::DISK);
        assert_eq!(
            (help("no leader: no quorum"), help("the server is starting")),
            (help::NO_LEADER.into(), String::new())
        );
    }
}
