//! Lists the problems of the ensemble, most with a hint from the manual.

use super::server_state::{Server, State};
use crate::executor::TOLERATED_SKEW_MS;
use crate::tls::WARNING_DAYS;
use serde_json::{Value, json};

/// Sentences of docs/reference/log-messages.md, without the Markdown formatting.
mod help {
    use ringkeeper_core::text::NotServing;

    pub(super) const NO_LEADER: &str = "No majority of voters agrees on a leader.";
    pub(super) const UNREACHABLE: &str = "Connection refused: the server is down or the port is wrong. Timeout: a firewall or a wrong address. \
         If its release is too old for this ensemble, ringkeeper status says so.";
    pub(super) const UNRESPONSIVE: &str = "The network or the server's machine has stalled.";
    pub(super) const DISK: &str =
        "Free at least needed_bytes (one log file); the server resumes within about a second.";
    pub(super) const CLOCK: &str =
        "Until you correct the clock, a leader uses the other servers' time for TTLs and znode timestamps";
    pub(super) const CERTIFICATE: &str = "Renew the certificate";

    /// Returns the help for a server that does not serve; `None` unless its disk is full or it has no leader.
    pub(super) fn for_reason(reason: &str) -> Option<&'static str> {
        match NotServing::parse(reason) {
            NotServing::DiskFull => Some(DISK),
            NotServing::NoLeader(_) => Some(NO_LEADER),
            _ => None,
        }
    }

    #[cfg(test)]
    pub(super) const ALL: [&str; 6] = [NO_LEADER, UNREACHABLE, UNRESPONSIVE, DISK, CLOCK, CERTIFICATE];
}

const MEMORY_HELP: &str = "The table “Largest top-level znodes” under Requests shows what takes the memory.";

/// Severity of a problem, in the order of display.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Severe,
    Minor,
    /// Needs attention but, as in `ringkeeper status`, leaves the ensemble healthy.
    Note,
}

struct Problem {
    severity: Severity,
    message: String,
    /// A hint, if there is one for this problem.
    help: Option<&'static str>,
}

/// Returns the problems, the most severe first. `local_id` is the ID of this server, or 0 if it is standalone.
/// `not_serving` is the reason why it does not serve clients. `leak` describes the path that fills the memory.
pub(super) fn list<'s>(
    local_id: u8,
    not_serving: Option<&str>,
    leak: Option<&str>,
    servers: impl Iterator<Item = &'s Server>,
) -> Vec<Value> {
    let mut problems = Vec::new();
    if let Some(reason) = not_serving {
        let message = format!("This server is not serving: {reason}");
        problems.push(Problem { severity: Severity::Severe, message, help: help::for_reason(reason) });
    }
    problems.extend(servers.flat_map(|server| server_problems(server, local_id, leak)));
    problems.sort_by_key(|problem| problem.severity);
    problems.iter().map(to_json).collect()
}

fn to_json(Problem { severity, message, help }: &Problem) -> Value {
    json!({ "what": message, "help": help.unwrap_or_default(), "isNote": *severity == Severity::Note })
}

fn server_problems(server: &Server, local_id: u8, leak: Option<&str>) -> Vec<Problem> {
    use Severity::{Minor, Note, Severe};
    let mut problems = Vec::new();
    let mut add = |severity, message, help| problems.push(Problem { severity, message, help });
    let name = if local_id == 0 { "This server".to_owned() } else { format!("Server {}", server.id) };
    if server.state == State::Unreachable {
        let message = format!("{name} ({}) cannot be reached from server {local_id}", server.name);
        add(Severe, message, Some(help::UNREACHABLE));
    }
    if let (State::Unresponsive, Some(age)) = (server.state, server.age) {
        add(Severe, format!("{name} has not reported its status for {} s", age.as_secs()), Some(help::UNRESPONSIVE));
    }
    let Some(report) = &server.report else { return problems };
    if report.disk_full {
        add(Severe, format!("{name}: the disk is full"), Some(help::DISK));
    } else if !report.why.is_empty() && server.id != local_id {
        add(Severe, format!("{name} is not serving: {}", report.why), help::for_reason(&report.why));
    }
    if report.memory_short {
        let cause = leak.map(|leak| format!(": the growth is below {leak}")).unwrap_or_default();
        add(Severe, format!("{name} is under memory pressure{cause}"), Some(MEMORY_HELP));
    }
    if report.clock_ms.abs() > TOLERATED_SKEW_MS {
        let side = if report.clock_ms > 0 { "ahead of" } else { "behind" };
        let seconds = report.clock_ms.unsigned_abs() as f64 / 1_000.0;
        add(Minor, format!("{name}: the clock is {seconds:.1} s {side} most other servers"), Some(help::CLOCK));
    }
    for warning in [&report.watch_warning, &report.expiry_warning].into_iter().flatten() {
        add(Severe, format!("{name}: {warning}"), None);
    }
    if let Some(note) = &report.durability_note {
        add(Note, format!("{name}: {note}"), None);
    }
    match (&report.expiry_notes, report.certificate_days) {
        (Some(notes), _) => notes.iter().for_each(|note| add(Note, format!("{name}: {note}"), None)),
        // Earlier releases send no notes, only the days until their first certificate expires.
        (None, Some(..0)) => add(Severe, format!("{name}: a certificate has expired"), Some(help::CERTIFICATE)),
        (None, Some(days @ ..WARNING_DAYS)) => {
            let unit = if days == 1 { "day" } else { "days" };
            add(Note, format!("{name}: a certificate expires in {days} {unit}"), Some(help::CERTIFICATE));
        }
        _ => {}
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::Report;
    use std::time::Duration;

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
            votes: true,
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
        let problems = list(1, None, None, servers.iter());
        let problems: Vec<&str> = problems.iter().map(|problem| problem["what"].as_str().unwrap()).collect();
        assert_eq!(
            problems,
            [
                "Server 2 (zk2:2888) cannot be reached from server 1",
                "Server 4 has not reported its status for 9 s",
                "Server 3: the disk is full",
                "Server 1: the clock is 2.5 s behind most other servers",
                "Server 1: a certificate expires in 1 day",
            ]
        );
        assert!(list(1, None, None, [server(1, State::Reporting, report())].iter()).is_empty());
        let not_durable = Report { durability_note: Some("log.durability is os".to_owned()), ..report() };
        let notes = list(1, None, None, [server(2, State::Reporting, not_durable)].iter());
        assert_eq!(notes, [json!({"what": "Server 2: log.durability is os", "help": "", "isNote": true})]);
        let help = |reason| list(1, Some(reason), None, std::iter::empty())[0]["help"].as_str().unwrap().to_owned();
        assert_eq!(help("disk full: no space for the transaction log"), help::DISK);
        assert_eq!(
            (help("no leader: no quorum"), help("the server is starting")),
            (help::NO_LEADER.into(), String::new())
        );
    }
}
