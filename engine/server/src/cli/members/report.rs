//! Formats the result of a `members` command as text or JSON.

use super::survey::Survey;
use ringkeeper_connect::{ConnectionArgs, Servers};
use serde_json::json;

/// Output of the command.
#[derive(Default)]
pub(super) struct Report {
    /// State of the servers after the command.
    pub(super) survey: Survey,
    /// Arguments of the `ringkeeper members` commands that undo the change.
    pub(super) undo: Vec<Vec<String>>,
    /// Servers for these commands, if those of the command line have left the ensemble.
    pub(super) remaining_servers: Option<String>,
    /// Number of connections of each server, if the command is about them.
    pub(super) connections: Option<String>,
}

impl Report {
    /// Formats the report. The undo commands repeat the connection options, except for a password.
    pub(super) fn text(&self, connection: &ConnectionArgs) -> String {
        let servers: Option<String> = match &connection.server {
            // A configuration file also has the TLS settings, so it is never replaced by addresses.
            Some(file @ Servers::File(..)) => Some(file.to_string()),
            hosts => self.remaining_servers.clone().or_else(|| hosts.as_ref().map(ToString::to_string)),
        };
        let files: Vec<String> = connection.credentials.file_flags();
        let mut text: String = self.survey.text();
        text.extend(self.connections.iter().map(|connections| format!("connections {connections}\n")));
        if !self.undo.is_empty() && connection.credentials.auth.is_some() {
            text += "note: to undo this, pass --auth again, or set RINGKEEPER_AUTH\n";
        }
        for arguments in &self.undo {
            let servers = servers.iter().flat_map(|servers| ["-s", servers]);
            let arguments: Vec<&str> = servers.chain(files.iter().chain(arguments).map(String::as_str)).collect();
            // Quoting fails only on a NUL byte, which no command line can contain.
            text += &format!("undo: ringkeeper members {}\n", shlex::try_join(arguments).unwrap_or_default());
        }
        text
    }

    pub(super) fn json(&self) -> String {
        let mut object = self.survey.json();
        if !self.undo.is_empty() {
            object["undo"] = json!(self.undo);
        }
        format!("{object}\n")
    }
}
