//! `config --check` on a machine that is none of the configuration's servers, as in CI. It validates only the file.

use super::config_loading::available_cores;
use super::dns::resolve_all;
use super::machine::Findings;
use ringkeeper_config::{Config, Inputs, Member, Problems, SettingFlag, Settings, keys};
use std::io::ErrorKind;
use std::net::UdpSocket;
use std::path::Path;

/// Validates only the file, and prints a note about the skipped checks. Returns `None` if this machine may be one of
/// the servers, or if the `server.N` entries or `dataDir` are unusable, which the local check reports.
pub(super) fn check(inputs: &Inputs) -> Option<(Problems, Findings)> {
    let settings = Settings::resolve(inputs, &mut Problems::default());
    let entries = settings.members(&keys::SERVER).map(|line| Member::parse(&line.name, &line.value).ok());
    let members: Vec<Member> = entries.collect::<Option<_>>()?;
    let myid = Path::new(settings.text(&keys::DATA_DIR)?).join("myid");
    let lacks_myid = myid.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound);
    // A server that gets its ID from a setting may lack `myid`, but has written the `owner` file.
    if !lacks_myid || myid.with_file_name("owner").exists() || can_bind_any_address(&members) {
        return None;
    }
    // Unless an ID is given, check the file as each server would read it. It passes if it is valid for any of them.
    let (mut results, mut failing_ids) = (Vec::new(), Vec::new());
    for member in &members {
        let mut inputs = inputs.clone();
        if settings.given(&keys::SERVER_ID).is_none() {
            inputs.flags.push(SettingFlag::new(keys::SERVER_ID.name, &member.id.to_string(), "--id"));
        }
        let (problems, findings) = check_file(&inputs, settings.given(&keys::JAAS_FILE).is_some());
        if !problems.errors.is_empty() {
            failing_ids.push(member.id.to_string());
        }
        results.push((problems, findings));
    }
    // If the file is valid for only some servers, the result below hides the errors of the others.
    if (1..results.len()).contains(&failing_ids.len()) {
        eprintln!("note: the file is not valid for the servers {}; pass --id to see why", failing_ids.join(" "));
    }
    let fewest_problems =
        results.into_iter().min_by_key(|(problems, _)| (problems.errors.len(), problems.warnings.len()))?;
    eprintln!(
        "note: only the file was checked, because no server.N entry has an address of this machine and {} does not \
         exist; not checked: directories, key stores, the JAAS file, host names, addresses and the runtime",
        myid.display()
    );
    Some(fewest_problems)
}

/// Resolves the members' host names, and tries to bind each address. A name that does not resolve counts as remote.
fn can_bind_any_address(members: &[Member]) -> bool {
    let hosts: Vec<&str> = members.iter().flat_map(|member| &member.peer).map(|(host, _)| &**host).collect();
    resolve_all(&hosts).into_iter().flatten().flatten().any(|address| UdpSocket::bind(address).is_ok())
}

/// Loads the configuration, and returns its problems, except those that depend on a JAAS file.
fn check_file(inputs: &Inputs, has_jaas_file: bool) -> (Problems, Findings) {
    match Config::load(inputs, available_cores()) {
        Ok((config, problems)) => {
            // A JAAS file may exist only on the servers, so only inline SASL settings can be checked here.
            let failure = if has_jaas_file { None } else { config.access.sasl_failure.as_ref() };
            let errors = failure.into_iter().map(|failure| (failure.status, failure.to_string())).collect();
            (problems, Findings { errors, ..Findings::default() })
        }
        Err(mut problems) => {
            problems.errors.retain(|error| !(has_jaas_file && error.depends_on_jaas));
            (problems, Findings::default())
        }
    }
}
