//! Carries out a membership change with `reconfig` requests.

use super::change::{Change, RequestedChange};
use super::committed_config::{CommittedConfig, fetch_config};
use super::connector::Connector;
use super::survey::Survey;
use super::undo::undo_commands;
use super::{Report, checks, errors, retry_while};
use ringkeeper_client::{self as client, Client, Error, code};
use ringkeeper_core::membership::Membership;

/// Plans, checks and commits a change. Then polls for a leader, and succeeds even if that times out. `force`
/// skips the preflight checks.
pub(super) fn change_members(connector: &Connector, requested: RequestedChange, force: bool) -> Result<Report, String> {
    let describe = |error: Error| errors::describe(&error);
    let client: Client = connector.connect_with_diagnosis()?;
    client.sync("/").map_err(describe)?;
    let current: CommittedConfig = fetch_config(&client)?;
    let survey = Survey::collect(connector, &current);
    let before = survey.members_by_id();
    let change = Change::plan(requested, &before)?;
    let next: Membership = members_after(&current.members, &change)?;
    if !force {
        invite(&client, &change).map_err(describe)?;
        checks::check(connector, &survey, &current, &next, &change)?;
    }
    let committed: CommittedConfig = match reconfigure(&client, &change, &current) {
        Err(Error::Refused { code: code::NEW_CONFIG_NO_QUORUM, .. })
            if let Some(steps) = change.split_promotion(&current.members) =>
        {
            promote_in_two_steps(connector, &client, steps, &current)?
        }
        result => result.map_err(describe)?,
    };
    let remaining_servers: Option<String> = survey.resolve_remaining_servers(&change.leaving, &connector.servers);
    // A new voter set may have to elect a leader first.
    let survey: Survey =
        retry_while(connector, || Survey::collect(connector, &committed), |survey| survey.leader().is_none());
    let undo = undo_commands(&before, &survey.members_by_id());
    Ok(Report { survey, undo, remaining_servers, ..Report::default() })
}

/// Lets the joining servers catch up. Other rejections do not matter: a leader that does not know the request admits
/// every server.
fn invite(client: &Client, change: &Change) -> Result<(), Error> {
    match change.joining_text().map(|entries| client.invite(&entries)) {
        Some(Err(error @ Error::Refused { code: code::NO_AUTH, .. })) => Err(error),
        _ => Ok(()),
    }
}

/// Returns the members after a change.
fn members_after(current: &Membership, change: &Change) -> Result<Membership, String> {
    if !current.rule().is_empty() {
        return Err(
            "the ensemble uses groups, so its members can only be changed as a whole: use `reconfig -members` \
            in `ringkeeper cli`"
                .to_owned(),
        );
    }
    let next = current.changed(change.joining_text().as_deref(), change.leaving_text().as_deref());
    let next: Membership = next.map_err(|code| errors::describe(&Error::refused(code as i32, None)))?;
    if next.voters().is_empty() { Err("the change would leave no voters".to_owned()) } else { Ok(next) }
}

/// Sends a change, and returns the configuration once it is committed. The servers reject the change if `current` is no
/// longer their configuration.
fn reconfigure(client: &Client, change: &Change, current: &CommittedConfig) -> Result<CommittedConfig, Error> {
    let (joining, leaving) = (change.joining_text(), change.leaving_text());
    let request = client::Change { joining: joining.as_deref(), leaving: leaving.as_deref(), members: None };
    let text = match client.reconfigure(&request, current.version.0.cast_signed()) {
        Ok((text, _)) => text,
        // The change itself may have closed the connection. Read the configuration to see whether it was applied.
        Err(error @ Error::ConnectionLost { .. }) => {
            client.sync("/")?;
            let (text, _) = client.config(false)?;
            // A change that is invalid for these members cannot have been applied.
            let next = current.members.changed(joining.as_deref(), leaving.as_deref()).ok();
            let is_applied = CommittedConfig::parse(text.clone()).is_some_and(|found| Some(found.members) == next);
            if is_applied { text } else { return Err(error) }
        }
        Err(error) => return Err(error),
    };
    CommittedConfig::parse(text).ok_or(Error::Mismatch)
}

/// Removes observers, and then adds them again as voters: see [`Change::split_promotion`]. If the second step fails,
/// they stay removed.
fn promote_in_two_steps(
    connector: &Connector,
    client: &Client,
    [leave, join]: [Change; 2],
    current: &CommittedConfig,
) -> Result<CommittedConfig, String> {
    let after_removal: CommittedConfig =
        reconfigure(client, &leave, current).map_err(|error| errors::describe(&error))?;
    // The second step is rejected until the removed servers follow the leader as non-members.
    let lacks_quorum =
        |result: &Result<_, _>| matches!(result, Err(Error::Refused { code: code::NEW_CONFIG_NO_QUORUM, .. }));
    retry_while(connector, || reconfigure(client, &join, &after_removal), lacks_quorum).map_err(|error| {
        let lines: Vec<String> = join.joining.iter().map(|(id, line)| format!("'{id}={line}'")).collect();
        let (reason, lines) = (errors::describe(&error), lines.join(" "));
        format!(
            "{reason}; the observers have been removed and are not members now: run `ringkeeper members add {lines}` \
             to complete the change"
        )
    })
}
