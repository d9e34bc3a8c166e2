//! State of one shell: a session, the commands given so far, and the commands on the shell itself.

use crate::command::Command;
use crate::failure::{Failure, status};
use crate::output::Output;
use crate::parse::{self, ExtraArguments, ParseError, ParsedCommand};
use crate::screen::{Format, Screen};
use crate::{execute, table, tokenize};
use ringkeeper_client::{Client, CreateMode, Error, EventKind, HostList, Login, Options, Tls};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Number of commands that `history` lists before the present one.
const HISTORY_LIST_LENGTH: usize = 10;
/// Longest time that a command waits for a server, unless a longer one is requested.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// The present session, shared with the completion of paths.
pub(crate) type SharedSession = Rc<RefCell<Option<Client>>>;

/// What the shell does after a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    Continue,
    Quit,
}

pub(crate) struct Shell {
    pub(crate) settings: Settings,
    pub(crate) screen: Arc<Screen>,
    pub(crate) session: SharedSession,
    history: Vec<String>,
    /// The `printwatches` setting, shared with the session's thread. It guards no other data, so relaxed ordering is
    /// enough.
    print_watches: Arc<AtomicBool>,
    /// True if events of the session itself are printed.
    prints_session_events: bool,
    /// True if the session has created ephemeral nodes.
    has_ephemerals: bool,
    /// True once the session has the identity in the settings.
    is_authenticated: Cell<bool>,
}

impl Shell {
    pub(crate) fn new(settings: &Settings, interactive: bool) -> Shell {
        Shell {
            settings: settings.clone(),
            screen: Arc::new(Screen::new(settings.format)),
            session: Rc::new(RefCell::new(None)),
            history: Vec::new(),
            print_watches: Arc::new(AtomicBool::new(true)),
            prints_session_events: interactive || settings.format == Format::ZkCli,
            has_ephemerals: false,
            is_authenticated: Cell::new(false),
        }
    }

    /// Opens a session with the servers of the command line, or of the last `connect`.
    pub(crate) fn connect(&self) -> Result<(), Failure> {
        // There is only one session at a time: the former one closes first.
        self.close_session();
        self.is_authenticated.set(false);
        let mut options = Options::new(self.settings.servers.clone())
            .with_session_timeout(self.settings.session_timeout)
            .with_connection_timeout(CONNECTION_TIMEOUT.min(self.settings.session_timeout));
        options.tls.clone_from(&self.settings.tls);
        options.login.clone_from(&self.settings.login);
        options.read_only = self.settings.read_only;
        let (screen, print, prints_session_events) =
            (Arc::clone(&self.screen), Arc::clone(&self.print_watches), self.prints_session_events);
        let client = Client::open(options, move |event| {
            if print.load(Ordering::Relaxed) && (prints_session_events || event.kind != EventKind::None) {
                screen.print_event(&event);
            }
        });
        let waited = if self.settings.wait_for_connection {
            client.wait_connected(self.settings.session_timeout)
        } else {
            Ok(())
        };
        self.session.replace(Some(client));
        waited.map_err(Failure::from)
    }

    /// Closes the session by dropping its client.
    fn close_session(&self) {
        self.session.take();
    }

    /// Tries all servers once, so that the first prompt shows whether there is a connection.
    pub(crate) fn try_connect(&self) {
        if let Some(client) = &*self.session.borrow() {
            // If there is none, the first command reports it.
            let _ = client.wait_connected(Duration::ZERO).and_then(|()| self.authenticate(client));
        }
    }

    /// Adds the identity in the settings, once there is a connection. The client repeats it when it reconnects.
    fn authenticate(&self, client: &Client) -> Result<(), Error> {
        if let Some((scheme, credential)) = self.settings.auth.as_ref()
            && !self.is_authenticated.get()
        {
            client.add_auth(scheme, credential)?;
            self.is_authenticated.set(true);
        }
        Ok(())
    }

    pub(crate) fn prompt(&self) -> String {
        let state =
            self.session.borrow().as_ref().map_or_else(|| "CLOSED".to_owned(), |client| client.state().to_string());
        format!("[zk: {}({state}) {}] ", self.settings.servers, self.history.len())
    }

    /// Executes a line, and adds it to the history, whatever its result. Returns whether to continue, and the status.
    pub(crate) fn execute_line(&mut self, line: &str) -> (Next, u8) {
        let result = self.dispatch_line(line);
        self.history.push(self.history_entry(line));
        self.report(result)
    }

    /// Returns the history entry for a line: for a valid `redo` the line that it repeats, otherwise the line itself.
    fn history_entry(&self, line: &str) -> String {
        if !is_redo(line) {
            return line.to_owned();
        }
        let number = tokenize::split(line).ok().and_then(|words| words.get(1)?.parse::<usize>().ok());
        number.and_then(|number| self.history.get(number)).map_or_else(|| line.to_owned(), String::clone)
    }

    fn dispatch_line(&mut self, line: &str) -> Result<Next, Failure> {
        let usage_error = |message: &str, hint| Failure::new(status::USAGE, message, hint);
        let words = tokenize::split(line).map_err(|error| {
            usage_error(&error.to_string(), Some("an argument that begins with a quote must end with the same quote"))
        })?;
        match self.parse_command(&words)? {
            Command::Redo { number: index } => {
                let Some(repeated) = self.history.get(index).cloned() else {
                    return Err(usage_error("Command index out of range", Some("`history` lists the numbers")));
                };
                if is_redo(&repeated) {
                    return Err(usage_error("No redoing redos", None));
                }
                self.dispatch_line(&repeated)
            }
            Command::History => self.emit(Output::Text(self.format_history(line))),
            command => self.execute_command(&command),
        }
    }

    fn format_history(&self, current: &str) -> String {
        let all: Vec<&str> = self.history.iter().map(String::as_str).chain([current]).collect();
        let first = all.len().saturating_sub(HISTORY_LIST_LENGTH + 1);
        let lines: Vec<String> =
            all[first..].iter().enumerate().map(|(at, line)| format!("{} - {line}", first + at)).collect();
        lines.join("\n")
    }

    /// Executes a command from the command line, and returns its exit status.
    pub(crate) fn execute_arguments(&mut self, words: &[String]) -> u8 {
        let result = self.parse_command(words).and_then(|command| self.execute_command(&command));
        let (_, status) = self.report(result);
        status
    }

    fn parse_command(&self, words: &[String]) -> Result<Command, Failure> {
        let zkcli = self.settings.format == Format::ZkCli;
        let extra = if zkcli { ExtraArguments::Ignore } else { ExtraArguments::Reject };
        let ParsedCommand { command, notice } = parse::parse(words, extra).map_err(|error| match error {
            // zkCli.sh prints only the usage.
            ParseError::Usage(name, _) if zkcli => {
                Failure::new(status::USAGE, table::find(name).map_or_else(String::new, table::Spec::usage), None)
            }
            error => error.into(),
        })?;
        if let Some(notice) = notice {
            self.screen.print_notice(notice);
        }
        Ok(command)
    }

    fn execute_command(&mut self, command: &Command) -> Result<Next, Failure> {
        let needs_no_server = matches!(command, Command::Quit | Command::Close | Command::RemoveWatches { .. });
        if self.settings.format == Format::ZkCli && needs_no_server {
            // These commands do not wait for a server here, but the event of the connection is part of the output.
            self.try_connect();
        }
        match command {
            Command::Quit => {
                self.close_session();
                return Ok(Next::Quit);
            }
            Command::Close => self.close_session(),
            Command::Connect { servers } => {
                if let Some(servers) = servers {
                    self.settings.servers = HostList::parse(servers).map_err(Error::from)?;
                }
                self.connect()?;
            }
            Command::Help { command } => return self.help(command.as_deref()),
            Command::PrintWatches { on: Some(on) } => self.print_watches.store(*on, Ordering::Relaxed),
            Command::PrintWatches { on: None } => {
                let state = if self.print_watches.load(Ordering::Relaxed) { "on" } else { "off" };
                return self.emit(Output::Text(format!("printwatches is {state}")));
            }
            Command::Version => return self.emit(Output::Text(self.settings.version.clone())),
            Command::Redo { .. } | Command::History => {
                let hint = Some("there is no history when the command is given on the command line");
                return Err(Failure::new(status::USAGE, "Command index out of range", hint));
            }
            other => {
                let result = self.execute_on_session(other);
                self.has_ephemerals |= result.is_ok() && is_ephemeral(other);
                return self.apply_zkcli_leniency(other, result);
            }
        }
        Ok(Next::Continue)
    }

    fn execute_on_session(&self, command: &Command) -> Result<(), Failure> {
        let session = self.session.borrow();
        // zkCli.sh prints the same for every session that has ended; this shell gives the reason.
        let is_usable = |client: &&Client| self.settings.format != Format::ZkCli || client.state().is_alive();
        let client = session.as_ref().filter(is_usable).ok_or(Error::Closed)?;
        self.authenticate(client)?;
        execute::run(client, command, &mut |output| self.screen.print_output(&output))
    }

    /// In zkCli mode, turns the failures that zkCli.sh treats as success into plain output. Existing scripts depend on
    /// that.
    fn apply_zkcli_leniency(&self, command: &Command, result: Result<(), Failure>) -> Result<Next, Failure> {
        let is_listquota = matches!(command, Command::ListQuota { .. });
        match result {
            Ok(()) => Ok(Next::Continue),
            Err(failure) if self.settings.format != Format::ZkCli => Err(failure),
            Err(failure) if failure == Error::Closed.into() => self.emit(Output::Text(failure.message)),
            Err(failure) if is_listquota && failure.status == status::NO_NODE => {
                self.emit(Output::Notice(failure.message))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Leaves as zkCli.sh does at the end of a script: ephemeral nodes stay until their session times out, so that the
    /// next script finds them.
    pub(crate) fn detach_session(&self) {
        self.print_watches.store(false, Ordering::Relaxed);
        if self.has_ephemerals {
            // Dropping the client would close the session.
            std::mem::forget(self.session.replace(None));
        }
    }

    fn help(&self, name: Option<&str>) -> Result<Next, Failure> {
        let find = |name: &str| table::find(name).ok_or_else(|| ParseError::Unknown(name.to_owned()));
        let spec = name.map(find).transpose()?;
        self.emit(Output::Text(table::help(spec)))
    }

    /// Prints a failure; returns whether to continue, and the status.
    pub(crate) fn report(&self, result: Result<Next, Failure>) -> (Next, u8) {
        match result {
            Ok(next) => (next, 0),
            // A reader that has gone away, such as `| head`, is no failure.
            Err(_) if self.screen.is_closed() => (Next::Quit, 0),
            Err(failure) => {
                self.screen.print_failure(&failure);
                (Next::Continue, failure.status)
            }
        }
    }

    fn emit(&self, output: Output) -> Result<Next, Failure> {
        self.screen.print_output(&output).map(|()| Next::Continue)
    }
}

fn is_ephemeral(command: &Command) -> bool {
    matches!(command, Command::Create { mode: CreateMode::Ephemeral | CreateMode::EphemeralSequential, .. })
}

fn is_redo(line: &str) -> bool {
    line.split_whitespace().next() == Some("redo")
}

/// Settings of a shell.
#[derive(Clone)]
pub struct Settings {
    /// The servers, and an optional chroot.
    pub servers: HostList,
    /// Session timeout to request.
    pub session_timeout: Duration,
    /// True if a read-only server is acceptable.
    pub read_only: bool,
    /// True to wait for a server, for at most the session timeout, before the first command.
    pub wait_for_connection: bool,
    /// Format of results and failures.
    pub format: Format,
    /// True if commands from a file or a pipe end at the first failure.
    pub stop_on_failure: bool,
    pub tls: Option<Tls>,
    /// SASL credentials.
    pub login: Option<Login>,
    /// Scheme and credential to add to each session.
    pub auth: Option<(String, Vec<u8>)>,
    /// Text that the command `version` prints.
    pub version: String,
}

/// Returns true if a line is empty or a comment.
pub(crate) fn is_blank_or_comment(line: &str) -> bool {
    line.trim().is_empty() || line.trim_start().starts_with('#')
}
