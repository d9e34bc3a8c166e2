//! Sends the admin command `takeover` to the new servers.

use super::new_server::NewServer;
use crate::cli::admin_client::{self, Address, Body};
use serde_json::Value;
use std::sync::mpsc::channel;
use std::time::Duration;
use std::{io, thread};

const MIN_RETRY_DELAY_MS: u64 = 5;
const RETRY_JITTER_MS: u64 = 20;

const UNAUTHORIZED: u16 = 401;
const FORBIDDEN: u16 = 403;
const SERVICE_UNAVAILABLE: u16 = 503;

/// A POST request for the admin command `takeover`.
pub(super) struct Request {
    /// The query string, without the question mark.
    pub(super) query: String,
    pub(super) body: Option<Vec<u8>>,
}

struct PostError {
    /// `None` if the server did not respond.
    http_status: Option<u16>,
    error: anyhow::Error,
}

/// The results of one request to each of several servers.
#[derive(Default)]
pub(super) struct RoundResponses {
    /// The servers whose request succeeded.
    pub(super) servers: Vec<NewServer>,
    pub(super) errors: Vec<String>,
    /// The error of a server that has rejected the credentials.
    pub(super) auth_error: Option<String>,
    /// True if a server missed the grace period.
    pub(super) timed_out: bool,
    /// True if a server responded with 503.
    pub(super) is_any_unavailable: bool,
}

/// Sends the requests in parallel. Once a majority has succeeded, waits at most `grace` for each further response. With
/// `None`, it waits for all. A late request is not cancelled, and may still take effect.
pub(super) fn post_all(requests: Vec<(Address, Request)>, grace: Option<Duration>) -> RoundResponses {
    let (sender, results) = channel();
    let request_count = requests.len();
    let mut pending: Vec<String> = requests.iter().map(|(to, _)| to.authority.clone()).collect();
    for (to, request) in requests {
        let sender = sender.clone();
        thread::spawn(move || {
            // The receiver is gone if this server has missed the grace period.
            let _ = sender.send((post(&to, request), to.authority));
        });
    }
    drop(sender);
    let mut responses = RoundResponses::default();
    loop {
        let received = match grace {
            Some(grace) if responses.servers.len() * 2 > request_count => results.recv_timeout(grace).ok(),
            _ => results.recv().ok(),
        };
        // Stop when all requests have finished, or the grace period is over.
        let Some((result, authority)) = received else { break };
        pending.retain(|other| *other != authority);
        match result {
            Ok(server) => responses.servers.push(server),
            Err(PostError { http_status, error }) => {
                let error = format!("{error:#}");
                if matches!(http_status, Some(UNAUTHORIZED | FORBIDDEN)) {
                    responses.auth_error = Some(error.clone());
                }
                responses.is_any_unavailable |= http_status == Some(SERVICE_UNAVAILABLE);
                responses.errors.push(error);
            }
        }
    }
    responses.timed_out = !pending.is_empty();
    responses.errors.extend(pending.iter().map(|authority| format!("{authority}: no response in time")));
    responses.servers.sort_by(|one, other| one.address.authority.cmp(&other.address.authority));
    responses
}

fn post(to: &Address, Request { query, body }: Request) -> Result<NewServer, PostError> {
    let command = format!("takeover?{query}");
    let response = match admin_client::request(to, "POST", &command, body.map(Body::bytes), &mut |_| {}) {
        Ok(response) => response,
        // A socket reports its timeout as `WouldBlock`.
        Err(error) if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::WouldBlock) => {
            return Err(PostError {
                http_status: None,
                error: anyhow::anyhow!("{}: no response in time", to.authority),
            });
        }
        Err(error) => return Err(PostError { http_status: None, error }),
    };
    let http_status = response.status;
    response
        .error_for_status()
        .and_then(admin_client::HttpResponse::json)
        .map(|status| NewServer::new(to.clone(), status))
        .map_err(|error| PostError { http_status: Some(http_status), error: error.context(to.authority.clone()) })
}

/// Fetches a server's takeover status.
pub(super) fn fetch_status(server: &Address) -> anyhow::Result<Value> {
    server.get("takeover")?.error_for_status()?.json()
}

/// Sleeps before a retry. The jitter keeps concurrent commands from preempting each other's ballots forever.
pub(super) fn sleep_with_jitter() {
    thread::sleep(Duration::from_millis(
        MIN_RETRY_DELAY_MS + ringkeeper_daemon::takeover::ids::random() % RETRY_JITTER_MS,
    ));
}
