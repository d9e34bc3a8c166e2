//! Lists the problems of the ensemble: the servers' own warnings and notes, and those that do not serve or report.

use super::server_state::{Server, State};
use crate::executor::TOLERATED_SKEW_MS;
use crate::reports::{Problems, Report};
use ringkeeper_core::text::{HIDDEN_PATH, NotServing};
use serde::Serialize;

const UNREACHABLE_HELP: &str = "It is down or frozen, or the network blocks its quorum port. \
    If its release is too old for this ensemble, ringkeeper status says so.";
const UNRESPONSIVE_HELP: &str = "The network or the server's machine has stalled.";
const NO_LEADER_HELP: &str = "No majority of voters agrees on a leader.";
const DISK_HELP: &str = "Free space for one log file; the server resumes within about a second.";
const NOT_A_MEMBER_HELP: &str = "Run ringkeeper members add, or stop it.";
const MEMORY_HELP: &str = "The table “Largest top-level znodes” under Requests shows what takes the memory.";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Problem {
    what: String,
    /// A hint; empty if there is none.
    help: &'static str,
    /// It needs attention but, as in `ringkeeper status`, leaves the ensemble healthy.
    is_note: bool,
}

impl Problem {
    fn new(what: String, help: &'static str) -> Problem {
        Problem { what, help, is_note: false }
    }

    fn not_serving(name: &str, reason: &str) -> Problem {
        let help = match NotServing::parse(reason) {
            NotServing::DiskFull => DISK_HELP,
            NotServing::NoLeader(_) => NO_LEADER_HELP,
            _ => "",
        };
        Problem::new(format!("{name} is not serving: {reason}"), help)
    }
}

/// The present state of this server, whose last report may be old.
#[derive(Default)]
pub(super) struct Local {
    /// Its ID, or 0 if it is standalone.
    pub(super) id: u8,
    /// The reason why it does not serve clients.
    pub(super) not_serving: Option<String>,
    pub(super) is_outsider: bool,
    pub(super) problems: Problems,
}

/// Returns the problems, with the notes last. `leak` returns the path that fills the memory, if the user may see it.
pub(super) fn list(local: &Local, servers: &[Server], leak: impl FnOnce() -> Option<String>) -> Vec<Problem> {
    let mut list = Vec::new();
    list.extend(local.not_serving.as_deref().map(|reason| Problem::not_serving("This server", reason)));
    if local.is_outsider {
        list.push(Problem::new("This server is not a member".to_owned(), NOT_A_MEMBER_HELP));
    }
    let local_name = if local.id == 0 { "This server".to_owned() } else { format!("Server {}", local.id) };
    add_reported(&mut list, &local_name, &local.problems);
    for server in servers.iter().filter(|server| server.id != local.id) {
        let name = format!("Server {}", server.id);
        match (server.state, server.age, &server.report) {
            (State::Unreachable, ..) => {
                let what = format!("{name} ({}) cannot be reached from server {}", server.name, local.id);
                list.push(Problem::new(what, UNREACHABLE_HELP));
            }
            (State::Unresponsive, Some(age), _) => {
                let what = format!("{name} has not reported its status for {} s", age.as_secs());
                list.push(Problem::new(what, UNRESPONSIVE_HELP));
            }
            (_, _, Some(report)) => {
                if !report.why.is_empty() {
                    list.push(Problem::not_serving(&name, &report.why));
                }
                add_reported(&mut list, &name, &report.problems.clone().unwrap_or_else(|| of_earlier_release(report)));
            }
            _ => {}
        }
    }
    let has_hidden_path = list.iter().any(|problem| problem.what.contains(HIDDEN_PATH));
    let leak = if has_hidden_path { leak() } else { None };
    for problem in list.iter_mut().filter(|problem| problem.what.contains(HIDDEN_PATH)) {
        problem.what = problem.what.replace(HIDDEN_PATH, leak.as_deref().unwrap_or(HIDDEN_PATH));
        problem.help = MEMORY_HELP;
    }
    list.sort_by_key(|problem| problem.is_note);
    list
}

fn add_reported(list: &mut Vec<Problem>, name: &str, Problems { warnings, notes }: &Problems) {
    for (texts, is_note) in [(warnings, false), (notes, true)] {
        list.extend(texts.iter().map(|text| Problem { what: format!("{name}: {text}"), help: "", is_note }));
    }
}

/// Returns the problems that can be derived from a report of 0.6.0, which has no list of them.
fn of_earlier_release(report: &Report) -> Problems {
    let flags = [
        (report.disk_full, "disk full"),
        (report.memory_short, "memory pressure"),
        (report.clock_ms.abs() > TOLERATED_SKEW_MS, "clock skew"),
    ];
    let flagged = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, text)| text.to_owned());
    let warnings = flagged.chain(report.expiry_warning.clone()).collect();
    let mut notes = report.expiry_notes.clone().unwrap_or_default();
    notes.extend(report.durability_note.clone());
    notes.push("its release sends only some warnings to the console; ringkeeper status shows all".to_owned());
    Problems { warnings, notes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn server(id: u8, state: State, report: Option<Report>) -> Server {
        Server { id, name: format!("zk{id}:2888"), votes: true, state, age: Some(Duration::from_secs(9)), report }
    }

    fn problems(warning: &str, note: &str) -> Problems {
        Problems { warnings: vec![warning.to_owned()], notes: vec![note.to_owned()] }
    }

    #[test]
    fn the_problems_of_all_servers_are_listed_with_the_notes_last() {
        let local = Local { id: 1, is_outsider: true, problems: problems("slow disk", "a"), ..Local::default() };
        let report = Report { problems: Some(problems("gaps", "b")), memory_short: true, ..Report::default() };
        let servers = [
            server(1, State::Reporting, Some(report.clone())),
            server(2, State::Unreachable, None),
            server(3, State::Reporting, Some(report)),
            server(4, State::Unresponsive, None),
        ];
        let listed = list(&local, &servers, || None);
        assert_eq!(
            listed.iter().map(|problem| (&*problem.what, problem.is_note)).collect::<Vec<_>>(),
            [
                ("This server is not a member", false),
                ("Server 1: slow disk", false),
                ("Server 2 (zk2:2888) cannot be reached from server 1", false),
                ("Server 3: gaps", false),
                ("Server 4 has not reported its status for 9 s", false),
                ("Server 1: a", true),
                ("Server 3: b", true),
            ]
        );
    }

    #[test]
    fn a_report_of_an_earlier_release_has_problems_too() {
        let json = r#"{"clockMs":-2500,"memoryShort":true,"expiryNotes":["expires"],"durabilityNote":"os"}"#;
        let servers = [server(2, State::Reporting, Some(serde_json::from_str(json).unwrap()))];
        let listed = list(&Local { id: 1, ..Local::default() }, &servers, || None);
        let texts: Vec<&str> = listed.iter().map(|problem| &*problem.what).collect();
        assert_eq!(
            texts[..4],
            ["Server 2: memory pressure", "Server 2: clock skew", "Server 2: expires", "Server 2: os"]
        );
        assert!(texts[4].contains("only some warnings") && listed[4].is_note);
    }

    #[test]
    fn the_hint_follows_from_the_reason_for_not_serving() {
        let reasons = ["disk full: no space for the transaction log", "no leader: no quorum", "the server is starting"];
        assert_eq!(reasons.map(|reason| Problem::not_serving("", reason).help), [DISK_HELP, NO_LEADER_HELP, ""]);
    }
}
