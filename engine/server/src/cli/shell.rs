//! `ringkeeper cli`: the command line of the shell.

use super::client_settings::{ClientSettings, configuration_option, login_option};
use super::{option, switch};
use clap::{Arg, ArgMatches, Command, value_parser};
use ringkeeper_client::HostList;
use ringkeeper_shell::{EXIT_STATUSES, Format, Settings, Source, status};
use ringkeeper_status::version;
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufReader, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Flags of zkCli.sh that have a single dash.
const ONE_DASH: [&str; 4] = ["-server", "-timeout", "-waitforconnection", "-client-configuration"];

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

The shell also works with ZooKeeper servers.
";

pub fn command() -> Command {
    let file = "Read commands from a file, one per line (# starts a comment); - is standard input";
    Command::new("cli")
        .about("Interactive shell for Ringkeeper or ZooKeeper, with the commands of zkCli.sh and more")
        .args([
            option("server", "HOST:PORT,...[/ROOT]", "Servers to try, in this order, and an optional chroot path")
                .short('s')
                .alias("servers")
                .default_value("localhost:2181")
                .value_parser(HostList::parse),
            option("timeout", "MS", "Session timeout to request")
                .default_value("30000")
                .value_parser(value_parser!(u32).range(1..=i64::from(i32::MAX))),
            switch("read-only", "Also accept a read-only server, which has lost its quorum and rejects writes")
                .short('r'),
            switch("waitforconnection", "Wait up to the session timeout for a connection [default: 2 s]"),
            configuration_option(),
            login_option(),
            option("file", "FILE", file).short('f').value_parser(value_parser!(PathBuf)).conflicts_with("command"),
            switch("stop", "Stop at the first failed command of a file or pipe"),
            switch("json", "Print results, events and errors to standard output, one JSON object per line"),
            switch("zkcli", "Match the output and exit status of zkCli.sh, for scripts that parse its output")
                .conflicts_with("json"),
            Arg::new("command")
                .value_name("COMMAND")
                .num_args(0..)
                .trailing_var_arg(true)
                .allow_hyphen_values(true)
                .help("Command to run, with its flags; if omitted, commands are read from the terminal or a pipe"),
        ])
        .args(super::tls_arguments())
        .after_help(format!("{EXAMPLES}{EXIT_STATUSES}"))
}

/// Adds a second dash to the flags of zkCli.sh that have one. The shell's command and its flags stay as they are.
pub fn with_long_flags(arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = arguments.collect();
    if arguments.get(1).is_none_or(|name| name != "cli") {
        return arguments;
    }
    let mut at = 2;
    while let Some(word) = arguments.get(at).and_then(|word| word.to_str()).map(str::to_owned) {
        if !word.starts_with('-') || word == "--" {
            break;
        }
        if ONE_DASH.contains(&word.as_str()) {
            arguments[at] = format!("-{word}").into();
        }
        let name = word.trim_start_matches('-');
        let takes_value =
            ["server", "servers", "s", "timeout", "client-configuration", "file", "f", "tls-ca", "tls-cert", "login"]
                .contains(&name);
        at += if takes_value { 2 } else { 1 };
    }
    arguments
}

pub fn run(arguments: &ArgMatches) -> ExitCode {
    let (tls, login) = match ClientSettings::of(arguments).and_then(|given| Ok((given.tls()?, given.login()?))) {
        Ok(both) => both,
        Err(error) => {
            eprintln!("error: {error}");
            return ExitCode::from(status::USAGE);
        }
    };
    let (Some(servers), Some(timeout)) = (arguments.get_one::<HostList>("server"), arguments.get_one::<u32>("timeout"))
    else {
        unreachable!("both have defaults");
    };
    let format = match (arguments.get_flag("json"), arguments.get_flag("zkcli")) {
        (true, _) => Format::Json,
        (_, true) => Format::ZkCli,
        _ => Format::Text,
    };
    let settings = Settings {
        servers: servers.clone(),
        timeout: Duration::from_millis(u64::from(*timeout)),
        read_only: arguments.get_flag("read-only"),
        wait: arguments.get_flag("waitforconnection"),
        format,
        tls,
        login,
        stop: arguments.get_flag("stop"),
        version: match format {
            Format::ZkCli => format!("ZooKeeper CLI version: {}", version::zookeeper()),
            Format::Text | Format::Json => format!("Ringkeeper CLI version: {}", version::long()),
        },
    };
    match source(arguments) {
        Ok(source) => ExitCode::from(ringkeeper_shell::run(&settings, source)),
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(status::USAGE)
        }
    }
}

fn source(arguments: &ArgMatches) -> Result<Source, String> {
    if let Some(words) = arguments.get_many::<String>("command") {
        return Ok(Source::Words(words.cloned().collect()));
    }
    let input = || Source::Lines(Box::new(BufReader::new(std::io::stdin())));
    match arguments.get_one::<PathBuf>("file") {
        Some(file) if file.as_os_str() == "-" => Ok(input()),
        Some(file) => match File::open(file) {
            Ok(lines) => Ok(Source::Lines(Box::new(BufReader::new(lines)))),
            Err(error) => Err(format!("cannot read the commands in {}: {error}", file.display())),
        },
        None if std::io::stdin().is_terminal() => Ok(Source::Terminal),
        None => Ok(input()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn long(line: &str) -> String {
        let words = with_long_flags(line.split(' ').map(OsString::from));
        words.iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn flags_of_zookeepers_shell_get_a_second_dash() {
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
        let plural = command().try_get_matches_from(["cli", "--servers", "a:1", "ls"]).unwrap();
        assert_eq!(plural.get_one::<HostList>("server").unwrap().to_string(), "a:1");
        let words = ["cli", "-s", "a:1", "--json", "create", "-s", "-e", "/x", "--", "-1"];
        let matches = command().try_get_matches_from(words).unwrap();
        let command: Vec<_> = matches.get_many::<String>("command").unwrap().cloned().collect();
        assert_eq!(command, ["create", "-s", "-e", "/x", "--", "-1"]);
        assert_eq!(matches.get_one::<HostList>("server").unwrap().to_string(), "a:1");
        assert!(command_fails(["cli", "-s", "a:x"]) && command_fails(["cli", "--timeout", "0"]));
    }

    fn command_fails(words: [&str; 3]) -> bool {
        command().try_get_matches_from(words).is_err()
    }
}
