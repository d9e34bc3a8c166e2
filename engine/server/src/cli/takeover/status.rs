//! `ringkeeper takeover status`: prints the progress of a takeover.

use super::flags::{Credentials, TO_HELP};
use super::new_server::{NewServer, replication_lag};
use super::next_step::next_step;
use super::requests::fetch_status;
use super::survey::Survey;
use clap::{ArgAction, Args};
use ringkeeper_core::text::escape_controls_in_lines;
use ringkeeper_monitoring::TakeoverStage;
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
    for (address, response) in addresses.iter().zip(responses) {
        let line = match response {
            Ok(status) => {
                let is_successor = successor_ensemble_id == Some(&status["ensemble_id"]);
                describe_server(&NewServer::new(address.clone(), status), is_successor)
            }
            Err(error) => format!("{error:#}"),
        };
        println!("{:width$}   {}", address.authority, escape_controls_in_lines(&line));
    }
    if !survey.servers.is_empty() {
        println!("{:width$}   {}", "next", next_step(&survey));
    }
    Ok(if survey.servers.is_empty() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Describes one server. A successor has the data of the takeover, whether or not it knows the decision.
fn describe_server(server: &NewServer, is_successor: bool) -> String {
    let state = if server.is_rolled_back() {
        "was rolled back, and accepts no more writes"
    } else if is_successor || server.is_in_stage(TakeoverStage::Over) {
        if server.is_serving() {
            "has taken over, and is serving"
        } else {
            "has taken over, and is waiting for a leader"
        }
    } else if server.lacks_takeover_setting() {
        "no takeover is configured (takeover.from)"
    } else if server.is_in_stage(TakeoverStage::OwnData) {
        "has data of its own, and copies nothing"
    } else if server.is_in_stage(TakeoverStage::Completing) {
        "is taking over"
    } else {
        return describe_replication(&server.status);
    };
    state.to_owned()
}

fn describe_replication(status: &Value) -> String {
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
            describe_replication(&status),
            "at 0x700000005: follows zk3:2888:3888, 0 transactions behind; 7 digests match"
        );
    }
}
