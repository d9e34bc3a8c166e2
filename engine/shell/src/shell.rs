//! A running shell: its session, and the dispatch of its commands. Those that need a server go to [`execute`].

use crate::command::Command;
use crate::failure::{self, Failure, FailureKind};
use crate::history::History;
use crate::output::Output;
use crate::parse::{self, ExtraArguments, ParseError, ParsedCommand};
use crate::screen::{Format, Screen};
use crate::settings::Settings;
use crate::{execute, help, status, table, tokenize};
use ringkeeper_client::{Client, CreateMode, Error, EventKind, HostList, Options};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Time that a command waits for a connection, or the session timeout if that is shorter. The client finishes its pass
/// over the servers even if that takes longer. It does not limit the wait for a response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// The current session, shared with the completion of paths.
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
    history: History,
    /// The `printwatches` setting, shared with the session's thread. It guards no other data, so relaxed ordering is
    /// enough.
    print_watches: Arc<AtomicBool>,
    /// True if events of the session itself are printed.
    prints_session_events: bool,
    /// True if this shell has created an ephemeral znode, in this session or an earlier one.
    has_created_ephemerals: bool,
    /// True once the session has the identity in the settings.
    is_authenticated: Cell<bool>,
}

impl Shell {
    pub(crate) fn new(settings: &Settings) -> Shell {
        Shell {
            settings: settings.clone(),
            screen: Arc::new(Screen::new(settings.format)),
            session: Rc::new(RefCell::new(None)),
            history: History::default(),
            print_watches: Arc::new(AtomicBool::new(true)),
            prints_session_events: settings.format == Format::ZkCli,
            has_created_ephemerals: false,
            is_authenticated: Cell::new(false),
        }
    }

    /// Creates a shell for a user at a terminal, who also sees the events of the session itself.
    pub(crate) fn interactive(settings: &Settings) -> Shell {
        Shell { prints_session_events: true, ..Shell::new(settings) }
    }

    /// Starts to open a session with the servers of the command line, or of the last `connect`. It waits, and can fail,
    /// only with `wait_for_connection`; even then the client is kept.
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
        let screen = Arc::clone(&self.screen);
        let print_watches = Arc::clone(&self.print_watches);
        let prints_session_events = self.prints_session_events;
        let client = Client::open(options, move |event| {
            if print_watches.load(Ordering::Relaxed) && (prints_session_events || event.kind != EventKind::None) {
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
    pub(crate) fn await_first_connection_attempt(&self) {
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
        format!("[zk: {}({state}) {}] ", self.settings.servers, self.history.next_number())
    }

    /// Executes a line, and adds it to the history, whatever its result. Returns whether to continue, and the status.
    pub(crate) fn execute_line(&mut self, line: &str) -> (Next, u8) {
        let result = self.dispatch_line(line);
        self.history.push(line);
        self.report(result)
    }

    fn dispatch_line(&mut self, line: &str) -> Result<Next, Failure> {
        let words = tokenize::split(line).map_err(|error| {
            let hint = "an argument that begins with a quote must end with the same quote";
            Failure::new(status::USAGE, error.to_string(), Some(hint))
        })?;
        match self.parse_command(&words)? {
            Command::Redo { number } => {
                let repeated = self.history.line_to_redo(number)?;
                self.dispatch_line(&repeated)
            }
            Command::History => self.emit(Output::Text(self.history.format(line))),
            command => self.execute_command(&command),
        }
    }

    /// Executes a command from the command line, and returns its exit status.
    pub(crate) fn execute_arguments(&mut self, words: &[String]) -> u8 {
        let result = self.parse_command(words).and_then(|command| self.execute_command(&command));
        let (_, status) = self.report(result);
        status
    }

    /// Parses a command, and prints a notice if it uses deprecated syntax or a flag without effect.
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
            // These commands can finish before there is a connection, but the output must include its event.
            self.await_first_connection_attempt();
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
                self.has_created_ephemerals |= result.is_ok() && creates_ephemeral(other);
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
        let result =
            execute::run(client, command, self.settings.read_file, &mut |output| self.screen.print_output(&output));
        result.map_err(|mut failure| {
            let chroot = self.settings.servers.chroot();
            if failure.status == status::NO_NODE && !chroot.is_empty() && matches!(client.exists("/", false), Ok(None))
            {
                failure.hint = Some(failure::missing_chroot_hint(chroot));
            }
            failure
        })
    }

    /// In zkCli mode, turns the failures that zkCli.sh treats as success into plain output. Existing scripts depend on
    /// that.
    fn apply_zkcli_leniency(&self, command: &Command, result: Result<(), Failure>) -> Result<Next, Failure> {
        let is_listquota = matches!(command, Command::ListQuota { .. });
        match result {
            Ok(()) => Ok(Next::Continue),
            Err(failure) if self.settings.format != Format::ZkCli => Err(failure),
            Err(failure) if failure.kind == FailureKind::SessionClosed => self.emit(Output::Text(failure.message)),
            Err(failure) if is_listquota && failure.status == status::NO_NODE => {
                self.emit(Output::Notice(failure.message))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Stops printing events. If the shell has created ephemeral znodes, leaks the session as zkCli.sh does after a
    /// script: they stay until it times out, so that the next script finds them.
    pub(crate) fn detach_session(&self) {
        self.print_watches.store(false, Ordering::Relaxed);
        if self.has_created_ephemerals {
            // Dropping the client would close the session.
            std::mem::forget(self.session.replace(None));
        }
    }

    fn help(&self, name: Option<&str>) -> Result<Next, Failure> {
        let find = |name: &str| table::find(name).ok_or_else(|| ParseError::Unknown(name.to_owned()));
        let spec = name.map(find).transpose()?;
        self.emit(Output::Text(help::render(spec)))
    }

    /// Prints a failure; returns whether to continue, and the status.
    pub(crate) fn report(&self, result: Result<Next, Failure>) -> (Next, u8) {
        match result {
            Ok(next) => (next, 0),
            // A reader that has gone away, such as `| head`, is no failure.
            Err(failure) if failure.kind == FailureKind::BrokenPipe => (Next::Quit, 0),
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

fn creates_ephemeral(command: &Command) -> bool {
    matches!(command, Command::Create { mode: CreateMode::Ephemeral | CreateMode::EphemeralSequential, .. })
}
