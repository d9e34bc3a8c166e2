//! `ringkeeper cli`: the command line of the shell.

use super::Failure;
use super::shared_flags::PropertiesFile;
use clap::Args;
use ringkeeper_client::{Login, Tls};
use ringkeeper_config::{properties, units, user_file};
use ringkeeper_connect::{Connection, ConnectionArgs, FLAGS, Sources};
use ringkeeper_monitoring::version;
use ringkeeper_shell::{EXIT_STATUSES, Format, Settings, Source};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Flags of zkCli.sh that have a single dash.
const SINGLE_DASH_FLAGS: [&str; 4] = ["-server", "-timeout", "-waitforconnection", "-client-configuration"];
/// Flags that take a value, in addition to the connection flags in `FLAGS`.
const FLAGS_WITH_VALUE: [&str; 6] = ["servers", "s", "timeout", "client-configuration", "file", "f"];
/// Set by the image's `zookeeper-shell`. It is not a setting.
const IMAGE_KAFKA_SHELL: &str = "IMAGE_KAFKA_SHELL";

const EXAMPLES: &str = "\
Examples:
  Start the shell; `help` lists its commands, and Tab completes commands and paths:
    ringkeeper cli
    ringkeeper cli -s zk1:2181,zk2:2181,zk3:2181
  List everything below a chroot, as an application with that chroot sees it:
    ringkeeper cli -s zk1:2181/app ls -R /
  Run one command from a script (results go to standard output, errors to standard error):
    ringkeeper cli -s zk1:2181 get /app/config
    ringkeeper cli -s zk1:2181 set /app/config \"$(cat config.json)\" -v 3
  Run commands from a file or a pipe:
    ringkeeper cli -s zk1:2181 --stop -f setup.txt
    printf 'create /app\\ncreate /app/config x\\n' | ringkeeper cli -s zk1:2181
  Print JSON:
    ringkeeper cli -s zk1:2181 --json stat /app | jq .stat.version
  Connect with TLS and a client certificate:
    ringkeeper cli -s zk1:2281 --tls-ca ca.pem --tls-cert me.pem ls /
  Use the flags of zkCli.sh:
    ringkeeper cli -server zk1:2181 -timeout 5000 -r -waitforconnection ls /

The shell also works with ZooKeeper servers. Without --login, it uses `-Djava.security.auth.login.config` in
CLIENT_JVMFLAGS.
";

/// Interactive shell for Ringkeeper or ZooKeeper, with the commands of zkCli.sh and more
#[derive(Args)]
#[command(after_help = format!("{EXAMPLES}{EXIT_STATUSES}"))]
pub(super) struct Arguments {
    /// Session timeout to request
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    #[arg(value_parser = parse_milliseconds)]
    timeout: u32,
    /// Also accept a read-only server, which has lost its quorum and rejects writes
    #[arg(short, long)]
    read_only: bool,
    /// Wait up to the session timeout for a connection [default: 2 s]
    #[arg(long = "waitforconnection")]
    wait: bool,
    #[command(flatten)]
    properties: PropertiesFile,
    /// Read commands from a file, one per line (# starts a comment); - is standard input
    #[arg(short, long, conflicts_with = "command")]
    file: Option<PathBuf>,
    /// Stop at the first failed command of a file or pipe
    #[arg(long)]
    stop: bool,
    /// Print results, events and errors to standard output, one JSON object per line
    #[arg(long)]
    json: bool,
    /// Match the output and exit status of zkCli.sh, for scripts that parse its output
    #[arg(long, conflicts_with = "json")]
    zkcli: bool,
    /// Command to run, with its flags; if omitted, commands are read from the terminal or a pipe
    #[arg(num_args = 0.., trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

fn parse_milliseconds(text: &str) -> Result<u32, String> {
    let number = units::parse(text, "ms").map_err(|error| format!("it {error}"))?;
    // The protocol carries the session timeout as an `i32`.
    let positive = i32::try_from(number).ok().filter(|number| *number > 0);
    positive.map(i32::unsigned_abs).ok_or_else(|| format!("it is not from 1 to {} ms", i32::MAX))
}

/// Adds a second dash to the flags of zkCli.sh that have one. The shell's command and its flags stay as they are.
pub(super) fn with_long_flags(arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = arguments.collect();
    if arguments.get(1).is_none_or(|name| name != "cli") {
        return arguments;
    }
    // Skip the program name and `cli`.
    let mut index = 2;
    while let Some(argument) = arguments.get(index).and_then(|argument| argument.to_str()).map(str::to_owned) {
        if !argument.starts_with('-') || argument == "--" {
            break;
        }
        if SINGLE_DASH_FLAGS.contains(&argument.as_str()) {
            arguments[index] = format!("-{argument}").into();
        }
        let name = argument.trim_start_matches('-');
        let takes_value = FLAGS.contains(&name) || FLAGS_WITH_VALUE.contains(&name);
        index += if takes_value { 2 } else { 1 };
    }
    arguments
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    try_run(arguments).map(ExitCode::from).map_err(Failure::usage)
}

/// Returns the shell's exit status. Fails if a connection option is invalid, or a file that is named cannot be used.
fn try_run(arguments: &Arguments) -> Result<u8, String> {
    let properties_file = arguments.properties.client_configuration.as_deref();
    let sources = Sources { properties_file, is_zkcli: arguments.zkcli, ..Sources::default() };
    let connection = Connection::new(&arguments.connection, sources)?;
    let format = match (arguments.json, arguments.zkcli) {
        (true, _) => Format::Json,
        (_, true) => Format::ZkCli,
        _ => Format::Text,
    };
    let settings = Settings {
        servers: connection.servers()?,
        session_timeout: Duration::from_millis(u64::from(arguments.timeout)),
        read_only: arguments.read_only,
        wait_for_connection: arguments.wait,
        format,
        echo: std::env::var_os(IMAGE_KAFKA_SHELL).is_none(),
        tls: connection.load_tls()?.map(Tls::new),
        login: connection.load_login_or_java_flags()?.map(Login::from),
        auth: connection.session_auth()?.map(|(scheme, credential)| (scheme, credential.expose().into())),
        stop_on_failure: arguments.stop,
        read_file: |path| {
            let text = user_file::read_to_string(path)?;
            properties::parse(&text).map_err(io::Error::other)?;
            Ok(text)
        },
        version: match format {
            Format::ZkCli => format!("ZooKeeper CLI version: {}", version::zookeeper()),
            Format::Text | Format::Json => format!("Ringkeeper CLI version: {}", version::long()),
        },
    };
    Ok(ringkeeper_shell::run(&settings, command_source(arguments)?))
}

fn command_source(arguments: &Arguments) -> Result<Source, String> {
    if !arguments.command.is_empty() {
        return Ok(Source::Arguments(arguments.command.clone()));
    }
    let stdin_lines = || Source::Lines(Box::new(user_file::lines(BufReader::new(io::stdin()))));
    match &arguments.file {
        Some(path) if path.as_os_str() == "-" => Ok(stdin_lines()),
        Some(path) => match File::open(path) {
            Ok(file) => {
                let name = path.display().to_string();
                let with_name = move |error: io::Error| io::Error::new(error.kind(), format!("{name}: {error}"));
                let lines = user_file::lines(BufReader::new(file)).map(move |line| line.map_err(&with_name));
                Ok(Source::Lines(Box::new(lines)))
            }
            Err(error) => Err(format!("cannot read the commands in {}: {error}", path.display())),
        },
        None if io::stdin().is_terminal() => Ok(Source::Terminal),
        None => Ok(stdin_lines()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn long(line: &str) -> String {
        let words = with_long_flags(line.split(' ').map(OsString::from));
        words.iter().map(|argument| argument.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn zkcli_single_dash_flags_become_long_flags() {
        assert_eq!(long("rk cli -server a:1 -r -timeout 5 ls -R /"), "rk cli --server a:1 -r --timeout 5 ls -R /");
        assert_eq!(long("rk cli -waitforconnection"), "rk cli --waitforconnection");
        // Flags of the shell's command, or of another subcommand, stay as they are.
        assert_eq!(long("rk cli create -server"), "rk cli create -server");
        assert_eq!(long("rk cli -s -server ls"), "rk cli -s -server ls");
        assert_eq!(long("rk serve -server"), "rk serve -server");
    }

    #[test]
    fn a_command_keeps_its_flags() {
        // loadgen and `top` use the plural.
        assert_eq!(parse("--servers a:1 ls").unwrap().connection.server.unwrap().to_string(), "a:1");
        let arguments = parse("-s a:1 --json create -s -e /x -- -1").unwrap();
        assert_eq!(arguments.command, ["create", "-s", "-e", "/x", "--", "-1"]);
        assert_eq!(arguments.connection.server.unwrap().to_string(), "a:1");
        assert!(parse("-s a:x").is_err() && parse("--timeout 0").is_err());
    }

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        let command = Arguments::augment_args(clap::Command::new("cli").no_binary_name(true));
        clap::FromArgMatches::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)
    }
}
