//! `ringkeeper members balance`: spreads clients over the servers, a few at a time.
//!
//! Balancing is not automatic, because only an operator knows whether the clients' connection strings list other
//! servers.

use super::committed_config::CommittedConfig;
use super::connector::Connector;
use super::server::Server;
use super::survey::Survey;
use super::{Report, errors, fetch_config};
use ringkeeper_client::{Client, Error};
use std::thread;
use std::time::Duration;

/// Time that disconnected clients get to reconnect elsewhere before the next round.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// Delay after a round without progress. Only idle clients are moved, so this avoids multiples of common polling
/// intervals, at which the clients could be busy in every round.
const RETRY_INTERVAL: Duration = Duration::from_millis(270);
/// In one round, a server sheds at most its connection count divided by this, rounded up.
const SHED_DIVISOR: u64 = 10;
/// A server may exceed its share of the clients by that share divided by this.
const TOLERANCE_DIVISOR: u64 = 10;
/// Lower bound of that tolerance, which allows for the connections of this command.
const MIN_TOLERANCE: u64 = 2;
/// Consecutive rounds without progress after which the command stops. At the maximum shedding rate, that is twice a
/// server's connection count.
const MAX_STALLED_ROUNDS: u64 = 2 * SHED_DIVISOR;

/// Moves clients off overloaded servers, until the load is even or stops improving. Both count as success.
pub(super) fn balance(connector: &Connector) -> Result<Report, String> {
    let config: CommittedConfig = fetch_config(&connector.connect_with_diagnosis()?)?;
    let (mut lowest_surplus, mut stalled_rounds) = (u64::MAX, 0);
    loop {
        let survey = Survey::collect(connector, &config);
        let surpluses: Vec<(&Server, u64)> = surplus_by_server(&survey)?;
        let total: u64 = surpluses.iter().map(|(_, surplus)| surplus).sum();
        stalled_rounds = if total < lowest_surplus { 0 } else { stalled_rounds + 1 };
        lowest_surplus = lowest_surplus.min(total);
        if total == 0 || stalled_rounds == MAX_STALLED_ROUNDS {
            let connections = Some(survey.format_connections());
            return Ok(Report { survey, connections, ..Report::default() });
        }
        for (server, surplus) in surpluses.into_iter().filter(|(_, surplus)| *surplus > 0) {
            let connections = server.connections().expect("a surplus is derived from a connection count");
            let clients: u64 = surplus.min(connections.div_ceil(SHED_DIVISOR));
            shed_clients(connector, server, u16::try_from(clients).unwrap_or(u16::MAX)).map_err(|error| {
                let reason: String = errors::describe_admin_error(&error);
                format!("cannot move clients away from server {}: {reason}", server.id)
            })?;
        }
        thread::sleep(if stalled_rounds == 0 { ROUND_INTERVAL } else { RETRY_INTERVAL });
    }
}

/// Returns the number of clients above its share for each server that is serving; 0 if that is within the tolerance.
fn surplus_by_server(survey: &Survey) -> Result<Vec<(&Server, u64)>, String> {
    let serving: Vec<(&Server, u64)> =
        survey.servers.iter().filter_map(|server| Some((server, server.connections()?))).collect();
    if serving.len() < 2 {
        return Err("fewer than two servers are reachable and serving clients".to_owned());
    }
    let total: u64 = serving.iter().map(|(_, clients)| clients).sum();
    let share: u64 = total.div_ceil(serving.len() as u64);
    let tolerated: u64 = share + (share / TOLERANCE_DIVISOR).max(MIN_TOLERANCE);
    let surplus = |clients: u64| if clients > tolerated { clients - share } else { 0 };
    Ok(serving.into_iter().map(|(server, clients)| (server, surplus(clients))).collect())
}

fn shed_clients(connector: &Connector, server: &Server, clients: u16) -> Result<(), Error> {
    let address: &str = server.address.as_deref().expect("a server that has responded has an address");
    let session: Client = connector.connect_authenticated_to(address)?;
    session.shed_clients(clients)
}
