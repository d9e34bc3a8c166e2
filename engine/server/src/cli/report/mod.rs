//! `ringkeeper report`: one archive with the settings, logs, metrics and slow requests of all servers.

mod admin_server;
mod archive;
mod collected;
mod server;
mod this_machine;

use super::admin_client::AdminCredentials;
use super::ensemble::{Ensemble, Targets};
use super::shared_flags::seconds_parser;
use super::{Failure, destination_parser, print};
use admin_server::AdminOptions;
use anyhow::Context as _;
use archive::write_archive;
use clap::{Args, value_parser};
use collected::Collected;
use ringkeeper_client::HostList;
use ringkeeper_config::{Inputs, Problems, Settings, user_file};
use ringkeeper_core::ids::WallMs;
use ringkeeper_core::text::escape_controls_in_lines;
use ringkeeper_host::date;
use ringkeeper_monitoring::version;
use ringkeeper_top::health;
use ringkeeper_top::in_parallel;
use server::collect_from_server;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};
use this_machine::collect_from_this_machine;

const EXAMPLES: &str = "\
Examples:
  Collect from an ensemble, given one of its servers:
    ringkeeper report zk1:2181
  On a server, also include doctor's findings and the journal; credentials add the server logs:
    RINGKEEPER_AUTH=digest:super:secret ringkeeper report /etc/ringkeeper/zoo.cfg

The command queries Ringkeeper or ZooKeeper servers on the client port (the four-letter words that
4lw.commands.whitelist allows) and through the admin server (admin.enableServer). Anything that cannot be collected
is listed with the reason.

The report contains client addresses, and the paths of slow or frequently used znodes. It contains no znode data, and
passwords are masked.
Exit status: 0 written (regardless of the ensemble's health), 1 failed, 2 invalid command line.";

/// Collect the settings, logs, metrics and slow requests of all servers in one archive for troubleshooting
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(flatten)]
    ensemble: Ensemble,
    /// The archive to write [default: ringkeeper-report-TIME.tar.gz]
    #[arg(long, value_name = "FILE", value_parser = destination_parser())]
    to: Option<PathBuf>,
    /// Port of the admin servers [default: the port that each server reports, the one in zoo.cfg, or 8080]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    admin_port: Option<u16>,
    /// Timeout for each response
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = seconds_parser())]
    timeout: Duration,
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    let targets = Targets::resolve(&arguments.ensemble, None)?;
    let config_file = targets.connection.config_file().map(|(path, _)| path);
    let admin = AdminOptions {
        credentials: AdminCredentials::from_connection(&targets.connection)?,
        port: arguments.admin_port,
        settings: config_file.map(read_settings).transpose()?.unwrap_or_default(),
        timeout: arguments.timeout,
    };
    let mut report = Collected::default();
    let mut summary = match &targets.servers {
        Ok(servers) => collect_from_ensemble(servers, &targets, &admin, &mut report),
        // An invalid configuration is a common reason to ask for a report.
        Err(reason) => {
            report.record_missing("all servers".to_owned(), reason);
            String::new()
        }
    };
    report.append(collect_from_this_machine(config_file));
    // The time only dates the archive, so a clock before 1970 must not prevent the report.
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let archive_name = format!("ringkeeper-report-{}", date::compact(WallMs(now.as_millis() as i64)));
    for (reason, items) in &report.missing {
        let _ = writeln!(summary, "missing: {}: {reason}", items.join(", "));
    }
    report.add("summary.txt", format!("ringkeeper {}\n{summary}", version::long()));
    let to = arguments.to.clone().unwrap_or_else(|| PathBuf::from(format!("{archive_name}.tar.gz")));
    write_archive(&to, &archive_name, &report.files, now).with_context(|| to.display().to_string())?;
    let _ = writeln!(summary, "\nwritten: {} ({} files)", to.display(), report.files.len());
    Ok(print(&escape_controls_in_lines(&summary)))
}

/// Adds the files of each server to `report`, and returns the ensemble's health as text.
fn collect_from_ensemble(
    servers: &HostList,
    targets: &Targets,
    admin: &AdminOptions,
    report: &mut Collected,
) -> String {
    let health = health::check(servers, targets.scope, &targets.credentials, admin.timeout);
    // A server is named `host:port` if its client address is known.
    let (addressed, unaddressed): (Vec<_>, Vec<_>) = health.servers.iter().partition(|(name, _)| name.contains(':'));
    let per_server =
        in_parallel(addressed, |(name, _)| collect_from_server(name, targets.credentials.tls.as_ref(), admin));
    for collected in per_server {
        report.append(collected);
    }
    for (name, _) in unaddressed {
        report.record_missing(name.clone(), "its address is not known: name it");
    }
    health.text()
}

/// Reads a configuration file. Its problems appear in the output of `ringkeeper config`, which is in the archive.
fn read_settings(file: &Path) -> anyhow::Result<Settings> {
    let bytes = user_file::read(file).with_context(|| file.display().to_string())?;
    let inputs = Inputs { file: Some((file.to_owned(), bytes)), ..Inputs::default() };
    Ok(Settings::resolve(&inputs, &mut Problems::default()))
}
