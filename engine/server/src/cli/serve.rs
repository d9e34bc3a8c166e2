//! `ringkeeper serve`: runs a server until it is stopped.

use super::Failure;
use super::config_loading::{ConfigFile, configure_kerberos, load_config};
use ringkeeper_config::{Inputs, SettingFlag};
use ringkeeper_connect::directories;
use ringkeeper_daemon::logging;
use ringkeeper_daemon::start::{self, RuntimeControls};
use std::process::ExitCode;

pub(super) const EXAMPLES: &str = "\
Examples:
  Start in an empty directory, for local clients only:
    ringkeeper serve --data-dir /tmp/rk --client-port-address 127.0.0.1
  Use ZooKeeper's configuration file:
    ringkeeper serve /etc/zookeeper/conf/zoo.cfg
  Override the port, and any other setting by its zoo.cfg name:
    ringkeeper serve zoo.cfg --client-port 2182 --set snapCount=50000
  Start a member of the ensemble that the file lists (server.1=, server.2=, ...):
    ringkeeper serve zoo.cfg --id 2
  Read settings from the environment, as in a container:
    RINGKEEPER_DATA_DIR=/data RINGKEEPER_LOGGING_FORMAT=json ringkeeper serve

Flags override environment variables, which override the file, which overrides the defaults. `ringkeeper config` shows
the effective values.

SIGTERM and SIGINT stop the server. SIGHUP reloads the configuration: the server applies the settings that can change
at run time, and logs which ones changed and which need a restart.";

pub(super) fn run(file: ConfigFile, flags: Vec<SettingFlag>) -> Result<ExitCode, Failure> {
    let mut inputs = Inputs { file: file.read()?, env: ringkeeper_connect::settings_environment(), flags };
    // In a container, the image's entry point may select other directories, depending on all of these inputs.
    inputs.env = directories::server_environment(inputs.clone());
    let (config, problems) = load_config(&inputs)?;
    let kerberos_warning = configure_kerberos(&config);
    let logging = logging::start(&config.logging)?;
    let memory_warning = start::memory_bound(&config).warning();
    for warning in problems.warnings.iter().map(ToString::to_string).chain(kerberos_warning).chain(memory_warning) {
        tracing::warn!("{warning}");
    }
    let reload = Box::new(move || {
        file.read().and_then(|file| load_config(&Inputs { file, ..inputs.clone() })).map_err(|failure| failure.lines)
    });
    let status = match start::run(config, RuntimeControls { reload, logging }) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            error.status().into()
        }
    };
    logging::flush();
    Ok(status)
}
