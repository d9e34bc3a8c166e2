//! Formats the health of an ensemble as text and as JSON.

use super::{Health, HealthStatus};
use crate::model::PollResult;
use ringkeeper_protocol::text::{AwaitingRestart, escape_controls_in_lines};
use serde_json::{Value, json};
use std::fmt::Write;

impl Health {
    /// Returns what needs attention soon, but does not affect the health.
    pub fn notes(&self) -> Vec<String> {
        let serving = self.servers.iter().filter_map(|(name, result)| Some((name, result.sample()?)));
        let server_notes =
            serving.flat_map(|(name, sample)| sample.notes.iter().map(move |note| format!("{name}: {note}")));
        server_notes.chain(self.unchecked_note.clone()).collect()
    }

    /// Formats the health for the terminal.
    pub fn text(&self) -> String {
        let label = match self.status {
            HealthStatus::Healthy => "healthy",
            HealthStatus::Impaired => "impaired",
            HealthStatus::Down if self.servers.iter().any(|(_, result)| result.is_rejected()) => "unknown",
            HealthStatus::Down => "down",
        };
        let width = self.servers.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let mut text = format!("{label}: {}\n", self.summary);
        for (name, result) in &self.servers {
            let _ = writeln!(text, "  {name:width$}  {}", state(result));
        }
        if self.samples().any(|sample| sample.is_takeover_pending) {
            text += "takeover: not finalized, so a rollback keeps every session; `ringkeeper members finalize` \
                     ends that, and makes session passwords random\n";
        } else if self.samples().any(|sample| sample.is_upgrade_pending) {
            text += "upgrade: not finalized, so a downgrade is possible; `ringkeeper members finalize`, as the \
                     super user, enables the new formats\n";
        }
        text += &self.advice();
        escape_controls_in_lines(&text).into_owned()
    }

    /// Returns a line for each note and each next step. Control characters are not escaped.
    pub fn advice(&self) -> String {
        let notes = self.notes().into_iter().map(|note| format!("note: {note}\n"));
        notes.chain(self.next.iter().map(|step| format!("next: {step}\n"))).collect()
    }

    /// Formats the health for scripts. `well` means healthy.
    pub fn json(&self) -> Value {
        let server_json = |(name, result): &(String, PollResult)| {
            let sample = result.sample();
            let zxid = sample.and_then(|sample| sample.zxid).map(|zxid| format!("{zxid:#x}"));
            let awaiting_restart = sample.filter(|sample| !sample.is_leaders_view).map(|sample| {
                sample.notes.iter().find_map(|note| AwaitingRestart::parse(note)).map_or(Vec::new(), |names| names.0)
            });
            json!({
                "server": name, "serves": sample.is_some(), "state": state(result), "zxid": zxid,
                "rejected": result.is_rejected(), "awaitingRestart": awaiting_restart,
            })
        };
        json!({
            "health": match self.status {
                HealthStatus::Healthy => "well",
                HealthStatus::Impaired => "impaired",
                HealthStatus::Down => "down",
            },
            "summary": self.summary,
            "servers": self.servers.iter().map(server_json).collect::<Vec<_>>(),
            "next": self.next,
            "notes": self.notes(),
            "upgradePending": self.samples().any(|sample| sample.is_upgrade_pending),
            "takeoverPending": self.samples().any(|sample| sample.is_takeover_pending),
        })
    }
}

/// Returns the role of a server, "serving" if its role is unknown, or the reason why it gave no sample.
pub fn state(result: &PollResult) -> String {
    match result {
        PollResult::Serving(sample) if sample.is_leaders_view => "serving, according to the leader".to_owned(),
        PollResult::Rejected(_, reason) => format!("running, but the connection is rejected: {reason}"),
        PollResult::Serving(sample) => sample.role.clone().unwrap_or_else(|| "serving".to_owned()),
        PollResult::Unavailable(reason) => reason.to_string(),
        PollResult::Unreachable(reason) => format!("unreachable: {reason}"),
    }
}
