//! The main loops of `top`: interactive on a terminal, or printing after each interval.

use crate::discovery::{Credentials, Discovery};
use crate::model::Model;
use crate::output::{json, text};
use crate::poller::{Poller, Update, next_tick};
use crate::screen::{self, ViewState};
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEventKind, KeyModifiers};
use ringkeeper_client::HostList;
use std::io::{self, IsTerminal, Write};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Longest wait for a key before the view is drawn again.
const KEY_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub struct Options {
    pub servers: HostList,
    /// True if the other servers of the ensemble are looked up in its configuration.
    pub discover: bool,
    /// Time between two polls; it must not be zero.
    pub interval: Duration,
    /// True for one JSON object a line. Otherwise the view is drawn on the terminal, or printed as text without one.
    pub json: bool,
    /// True to print the view once and exit.
    pub once: bool,
    pub credentials: Credentials,
}

/// Shows the view. Returns true if at least one server was serving in the last view shown.
///
/// # Errors
/// Fails if the terminal cannot be used, or standard output cannot be written.
pub fn run(options: &Options) -> io::Result<bool> {
    let discover = options.discover;
    let servers =
        if discover { Discovery::run(&options.servers, &options.credentials).names() } else { options.servers.names() };
    let (sender, updates) = channel();
    let poller = Poller {
        tls: options.credentials.tls.clone(),
        started_at: Instant::now(),
        interval: options.interval,
        updates: sender,
        servers: Arc::new(Mutex::new(servers.clone())),
    };
    for (index, server) in servers.iter().enumerate() {
        poller.start(index, server);
    }
    if discover && let Err(error) = poller.follow_members(&options.servers, options.credentials.clone()) {
        writeln!(io::stderr(), "warning: membership changes will not be shown: cannot start a thread: {error}")?;
    }
    let view = View { model: Model::new(&servers), updates, poller };
    if options.json || options.once || !io::stdout().is_terminal() {
        return print_loop(view, options);
    }
    let mut terminal = ratatui::try_init()?;
    let result = event_loop(&mut terminal, view, options);
    ratatui::restore();
    result
}

/// The servers of the view, and what their threads send.
struct View {
    model: Model,
    updates: Receiver<Update>,
    poller: Poller,
}

impl View {
    /// Intervals end halfway between two polls, when the responses have usually arrived.
    fn first_interval_end(&self) -> Instant {
        self.poller.started_at + self.poller.interval + self.poller.interval / 2
    }

    /// Applies the pollers' updates until the deadline.
    fn collect(&mut self, deadline: Instant) {
        while let Ok(update) = self.updates.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            match update {
                Update::Polled { server, at, result } => self.model.record(server, at, result),
                Update::Servers(servers) => {
                    self.poller.set_servers(&servers);
                    for (index, server) in self.model.set_servers(&servers) {
                        self.poller.start(index, &server);
                    }
                }
            }
        }
    }
}

/// Prints the view after each interval. Rates need two samples, so the first output comes after one and a half
/// intervals, whether or not the servers have responded.
fn print_loop(mut view: View, options: &Options) -> io::Result<bool> {
    let mut interval_ends_at = view.first_interval_end();
    loop {
        view.collect(interval_ends_at);
        view.model.end_interval();
        let text = if options.json { format!("{}\n", json(&view.model)) } else { text(&view.model) };
        let serves = view.model.summary().serving > 0;
        match io::stdout().write_all(text.as_bytes()) {
            // A closed pipe, as with `| head`, is not an error.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(serves),
            other => other?,
        }
        if options.once {
            return Ok(serves);
        }
        interval_ends_at = next_tick(interval_ends_at, options.interval, Instant::now());
    }
}

fn event_loop(terminal: &mut DefaultTerminal, mut view: View, options: &Options) -> io::Result<bool> {
    let colours = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let mut view_state = ViewState { colours, ..ViewState::default() };
    let mut displayed = view.model.clone();
    let mut interval_ends_at = view.first_interval_end();
    loop {
        view.collect(Instant::now());
        if Instant::now() >= interval_ends_at {
            view.model.end_interval();
            interval_ends_at = next_tick(interval_ends_at, options.interval, Instant::now());
        }
        if !view_state.paused {
            displayed = view.model.clone();
        }
        let server_count = displayed.rows().len();
        // The selected server may have been removed from the ensemble.
        view_state.selected = view_state.selected.min(server_count.saturating_sub(1));
        terminal.draw(|frame| screen::draw(frame, &displayed, &view_state))?;
        if event::poll(KEY_POLL_INTERVAL)? && handle_key(&event::read()?, &mut view_state, server_count) {
            return Ok(displayed.summary().serving > 0);
        }
    }
}

/// Handles a key. Returns true if the user quits.
fn handle_key(event: &Event, view_state: &mut ViewState, server_count: usize) -> bool {
    let Event::Key(key) = event else { return false };
    if key.kind == KeyEventKind::Release {
        return false;
    }
    match key.code {
        KeyCode::Char('q') | KeyCode::Esc => return true,
        KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return true,
        KeyCode::Char(' ') => view_state.paused = !view_state.paused,
        KeyCode::Up | KeyCode::Char('k') => view_state.selected = view_state.selected.saturating_sub(1),
        KeyCode::Down | KeyCode::Char('j') => {
            view_state.selected = (view_state.selected + 1).min(server_count.saturating_sub(1))
        }
        _ => {}
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    use ratatui::crossterm::event::KeyEvent;

    fn key(code: KeyCode, modifiers: KeyModifiers) -> Event {
        Event::Key(KeyEvent::new(code, modifiers))
    }

    #[test]
    fn keys_select_pause_and_quit() {
        let mut view_state = ViewState::default();
        let mut press = |code| handle_key(&key(code, KeyModifiers::NONE), &mut view_state, 2);
        assert!(!press(KeyCode::Down) && !press(KeyCode::Down) && !press(KeyCode::Char(' ')));
        assert!(press(KeyCode::Char('q')) && press(KeyCode::Esc) && !press(KeyCode::Char('c')));
        assert_eq!((view_state.selected, view_state.paused), (1, true));
        assert!(handle_key(&key(KeyCode::Char('c'), KeyModifiers::CONTROL), &mut view_state, 2));
        handle_key(&key(KeyCode::Up, KeyModifiers::NONE), &mut view_state, 2);
        assert_eq!(view_state.selected, 0);
        handle_key(&key(KeyCode::Down, KeyModifiers::NONE), &mut view_state, 0);
        assert_eq!(view_state.selected, 0);
    }
}
