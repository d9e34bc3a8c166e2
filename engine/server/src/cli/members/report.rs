//! Formats the result of a `members` command as text or JSON.

use super::server::Server;
use super::survey::Survey;
use ringkeeper_connect::{ConnectionArgs, Servers};
use ringkeeper_core::text::escape_controls_in_lines;
use ringkeeper_top::health::Health;
use serde_json::{Value, json};

/// Output of the command.
#[derive(Default)]
pub(super) struct Report {
    /// State of the servers after the command.
    pub(super) survey: Survey,
    /// Arguments of the `ringkeeper members` commands that undo the change.
    pub(super) undo: Vec<Vec<String>>,
    /// Servers for the undo commands, if those of the command line have left the ensemble.
    pub(super) remaining_servers: Option<String>,
    /// Number of connections of each server, if the command is about them.
    pub(super) connections: Option<String>,
    /// Notes and next steps. Only a listing has them: right after a change, they would be about its passing states.
    pub(super) health: Option<Health>,
}

impl Report {
    /// Formats the report. The undo commands repeat the connection options, except for a password.
    pub(super) fn text(&self, connection: &ConnectionArgs) -> String {
        let servers: Option<String> = match &connection.server {
            // A configuration file also has the TLS settings, so it is never replaced by addresses.
            Some(file @ Servers::File(..)) => Some(file.to_string()),
            hosts => self.remaining_servers.clone().or_else(|| hosts.as_ref().map(ToString::to_string)),
        };
        let file_flags: Vec<String> = connection.credentials.file_flags();
        let mut text: String = format_table(&self.survey);
        text.extend(self.health.iter().map(Health::advice));
        text.extend(self.connections.iter().map(|connections| format!("connections {connections}\n")));
        if !self.undo.is_empty() && connection.credentials.auth.is_some() {
            text += "note: to undo this, pass --auth again, or set RINGKEEPER_AUTH\n";
        }
        for arguments in &self.undo {
            let servers = servers.iter().flat_map(|servers| ["-s", servers]);
            let arguments: Vec<&str> = servers.chain(file_flags.iter().chain(arguments).map(String::as_str)).collect();
            let quoted = shlex::try_join(arguments).unwrap_or_else(|error| format!("({error})"));
            text += &format!("undo: ringkeeper members {quoted}\n");
        }
        escape_controls_in_lines(&text).into_owned()
    }

    pub(super) fn json(&self) -> String {
        let mut object = survey_json(&self.survey);
        if !self.undo.is_empty() {
            object["undo"] = json!(self.undo);
        }
        if let Some(health) = &self.health {
            object["notes"] = json!(health.notes());
            object["next"] = json!(health.next);
        }
        format!("{object}\n")
    }
}

/// Formats the servers as a table.
pub(super) fn format_table(survey: &Survey) -> String {
    if survey.servers.is_empty() {
        return "standalone server: no members\n".to_owned();
    }
    let mut rows: Vec<[String; 5]> = vec![["ID", "ROLE", "RELEASE", "ENTRY", "STATE"].map(str::to_owned)];
    rows.extend(survey.servers.iter().map(table_row));
    let widths: [usize; 4] =
        [0, 1, 2, 3].map(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default());
    let [id_width, role_width, release_width, entry_width] = widths;
    let format_row = |[id, role, release, entry, state]: &[String; 5]| {
        let row =
            format!("{id:id_width$}  {role:role_width$}  {release:release_width$}  {entry:entry_width$}  {state}");
        row.trim_end().to_owned() + "\n"
    };
    let mut text: String = rows.iter().map(format_row).collect();
    match survey.unlisted_followers() {
        0 => {}
        1 => text += "one more server follows without being a member\n",
        more => text += &format!("{more} more servers follow without being members\n"),
    }
    text + &survey.groups_and_weights + &format!("version {:x}\n", survey.version.0)
}

fn survey_json(survey: &Survey) -> Value {
    json!({
        "version": format!("{:x}", survey.version.0),
        "servers": survey.servers.iter().map(server_json).collect::<Vec<_>>(),
        "groupsAndWeights": survey.groups_and_weights.lines().collect::<Vec<_>>(),
        "furtherFollowers": survey.unlisted_followers(),
    })
}

fn table_row(server: &Server) -> [String; 5] {
    let cell = |text: Option<&str>| text.unwrap_or("-").to_owned();
    let entry: Option<String> = server.member.as_ref().map(ToString::to_string);
    let role: Option<&str> = server.role().or(server.configured_role());
    [server.id.to_string(), cell(role), cell(server.release()), cell(entry.as_deref()), server.state()]
}

fn server_json(server: &Server) -> Value {
    json!({
        "id": server.id,
        "member": server.member.is_some(),
        "role": server.configured_role(),
        "now": server.role(),
        "serves": server.sample().is_some(),
        "state": server.state(),
        "line": server.member.as_ref().map(ToString::to_string),
        "address": server.address,
        "release": server.release(),
        "connections": server.connections(),
        "zxid": server.sample().and_then(|sample| sample.zxid).map(|zxid| format!("{zxid:#x}")),
    })
}
