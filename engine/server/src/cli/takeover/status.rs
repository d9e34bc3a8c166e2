//! `ringkeeper takeover status`: prints the progress of a takeover.

use super::flags::{Credentials, TO_HELP};
use super::new_server::{NewServer, STATE_NOT_CONFIGURED, replication_lag, stage_field};
use super::next_step::next_step;
use super::requests::fetch_status;
use super::survey::Survey;
use clap::{ArgAction, Args};
use ringkeeper_status::TakeoverStage;
use serde_json::{Value, json};
use std::process::ExitCode;

/// Show the replication progress and the next step
#[derive(Args)]
pub(in crate::cli) struct Arguments {
    #[arg(long, value_name = "URL,...", value_delimiter = ',', action = ArgAction::Set, help = TO_HELP)]
    #[arg(default_value = "localhost:8080")]
    to: Vec<String>,
    #[command(flatten)]
    credentials: Credentials,
    /// Print a JSON object for each server
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let addresses = arguments.credentials.addresses(&arguments.to)?;
    let responses: Vec<anyhow::Result<Value>> = addresses.iter().map(fetch_status).collect();
    if arguments.json {
        for (server, status) in addresses.iter().zip(responses) {
            let status = status.unwrap_or_else(|error| json!({"error": format!("{error:#}")}));
            println!("{}", json!({"server": server.authority, "takeover": status}));
        }
        // Scripts find the errors in the output, so this succeeds even if no server has responded.
        return Ok(ExitCode::SUCCESS);
    }
    // The errors of the other servers are printed below.
    let reachable = addresses.iter().zip(&responses).filter_map(|(to, status)| Some((to, status.as_ref().ok()?)));
    let survey =
        Survey::from_servers(reachable.map(|(to, status)| NewServer::new(to.clone(), status.clone())).collect());
    let successor_ensemble_id = survey.successors().next().map(|server| &server.status["ensemble_id"]);
    let width = addresses.iter().map(|server| server.authority.len()).max().unwrap_or(0);
    for (server, status) in addresses.iter().zip(&responses) {
        let line = |status: &Value| describe_server(status, successor_ensemble_id == Some(&status["ensemble_id"]));
        println!("{:width$}   {}", server.authority, status.as_ref().map_or_else(|error| format!("{error:#}"), line));
    }
    if !survey.servers.is_empty() {
        println!("{:width$}   {}", "next", next_step(&survey));
    }
    Ok(if survey.servers.is_empty() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Describes one server. A successor has the data of the takeover, whether or not it knows the decision.
fn describe_server(status: &Value, is_successor: bool) -> String {
    let stage = stage_field(status);
    let has_taken_over = is_successor || stage == Some(TakeoverStage::Over);
    let state_text = match stage {
        _ if status["has_ended"] == true => Some("was rolled back, and accepts no more writes"),
        _ if has_taken_over && status["serving"] == true => Some("has taken over, and is serving"),
        _ if has_taken_over => Some("has taken over, and is waiting for a leader"),
        None if status["state"] == STATE_NOT_CONFIGURED => Some("no takeover is configured (takeover.from)"),
        Some(TakeoverStage::OwnData) => Some("has data of its own, and copies nothing"),
        Some(TakeoverStage::Completing) => Some("is taking over"),
        _ => None,
    };
    if let Some(line) = state_text {
        return line.to_owned();
    }
    // `contradiction` is the reason why the copy cannot be completed, and `trouble` is the replication error.
    let progress = match (status["contradiction"].as_str().or(status["trouble"].as_str()), status["leader"].as_str()) {
        (Some(error), _) => error.to_owned(),
        (None, Some(leader)) => format!("follows {leader}, {} transactions behind", replication_lag(status)),
        (None, None) => "looking for the leader".to_owned(),
    };
    let differs = status["digests_differ_since"].as_str().map(|zxid| format!("; digests differ since {zxid}"));
    let last_zxid = status["last_zxid"].as_str().unwrap_or("0x0");
    let matching_digests = status["digests_agree"].as_u64().unwrap_or(0);
    format!("at {last_zxid}: {progress}; {matching_digests} digests match{}", differs.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replicating_server_shows_its_leader_and_lag() {
        let status = json!({
            "state": "copying", "leader": "zk3:2888:3888", "last_zxid": "0x700000005", "proposed_zxid": "0x700000005",
            "digests_agree": 7,
        });
        assert_eq!(
            describe_server(&status, false),
            "at 0x700000005: follows zk3:2888:3888, 0 transactions behind; 7 digests match"
        );
    }
}
