//! The client side of Kerberos authentication: a tool, or a server that connects to another one.

use super::gss::{Context, Credential, InitiateOutput, Name, Store};
use ringkeeper_config::secret::{printable_path, redact_embedded};
use ringkeeper_config::{KerberosClient, OwnCredentials, TicketCache};
use ringkeeper_protocol::sasl::Initiator;
use std::path::Path;

/// Checks that there is a ticket, or a key for which the KDC issues one. A password always passes.
///
/// # Errors
/// The Kerberos library's error for each source of credentials.
pub fn check_credentials(credentials: &OwnCredentials) -> Result<(), String> {
    let OwnCredentials::Kerberos { client, .. } = credentials else { return Ok(()) };
    acquire_credential(client, Store::ClientKey).map(drop)
}

/// Checks that there is a key or a ticket, without contacting the KDC. A password always passes.
///
/// # Errors
/// The Kerberos library's error for each source of credentials.
pub fn check_credentials_offline(credentials: &OwnCredentials) -> Result<(), String> {
    let OwnCredentials::Kerberos { client, .. } = credentials else { return Ok(()) };
    // Opened as a server's, the keytab is only searched. Opened as a client's, it makes the library request a ticket.
    acquire_credential(client, Store::ServerKey).map(drop)
}

/// Reads the first credential that is usable. `keytab_store` selects how the library opens a keytab.
///
/// # Errors
/// The library's error for each source.
fn acquire_credential<'a>(
    client: &'a KerberosClient,
    keytab_store: fn(&'a Path) -> Store<'a>,
) -> Result<Credential, String> {
    let principal = client.principal.as_deref();
    // A keytab can hold many keys, so it is used only if a principal selects one.
    let keytab = if principal.is_some() { client.keytab.as_deref() } else { None };
    let keytab = keytab.map(|path| (format!("keytab {}", printable_path(path)), keytab_store(path)));
    let tickets = client.ticket_cache.as_ref().map(|cache| match cache {
        TicketCache::Default => ("ticket cache (run kinit)".to_owned(), Store::Tickets(None)),
        TicketCache::Named(name) => {
            (format!("ticket cache {0} (run kinit -c {0})", redact_embedded(name)), Store::Tickets(Some(name)))
        }
    });
    let mut errors = Vec::new();
    for (source, store) in keytab.into_iter().chain(tickets) {
        match Credential::acquire(principal, &store) {
            Ok(credential) => return Ok(credential),
            Err(error) => errors.push(format!("{source}: {}", redact_embedded(&error))),
        }
    }
    Err(format!("cannot get a Kerberos ticket for {}: {}", principal.unwrap_or("this user"), errors.join("; ")))
}

/// The client's side of one GSSAPI exchange.
#[derive(Debug)]
pub struct TicketLogin {
    client: KerberosClient,
    /// Names that the server may have. The first one that the KDC knows is used.
    server_names: Vec<Name>,
    /// `None` before the first token.
    negotiation: Option<Negotiation>,
}

/// The state of an exchange whose first token was sent.
#[derive(Debug)]
struct Negotiation {
    credential: Credential,
    context: Context,
    server: Name,
    next_step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    /// Verify the server's response to the ticket.
    VerifyServer,
    /// Respond to the server's offer of security layers.
    SecurityLayer,
    Done,
}

impl TicketLogin {
    pub fn new(client: &KerberosClient, server_names: Vec<Name>) -> TicketLogin {
        TicketLogin { client: client.clone(), server_names, negotiation: None }
    }

    /// Gets a ticket, and returns the first token.
    fn start_negotiation(&mut self) -> Result<Vec<u8>, String> {
        let credential = acquire_credential(&self.client, Store::ClientKey)?;
        let mut errors = Vec::new();
        let as_client = self.client.principal.as_ref().map(|name| format!(" as {name}")).unwrap_or_default();
        for server in &self.server_names {
            let mut context = Context::new(&credential);
            match context.initiate(&credential, server, &[]) {
                Ok(InitiateOutput { reply, is_complete }) => {
                    let next_step = if is_complete { Step::SecurityLayer } else { Step::VerifyServer };
                    self.negotiation = Some(Negotiation { credential, context, server: server.clone(), next_step });
                    return Ok(reply);
                }
                Err(error) => errors.push(format!("cannot get a Kerberos ticket for {server}{as_client}: {error}")),
            }
        }
        errors.dedup();
        Err(errors.join("; "))
    }
}

impl Initiator for TicketLogin {
    fn answer(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        let Some(Negotiation { credential, context, server, next_step }) = &mut self.negotiation else {
            return self.start_negotiation();
        };
        match *next_step {
            Step::VerifyServer => {
                let InitiateOutput { reply, is_complete } = context
                    .initiate(credential, server, token)
                    .map_err(|error| format!("the server did not prove that it is {server}: {error}"))?;
                if is_complete {
                    *next_step = Step::SecurityLayer;
                }
                Ok(reply)
            }
            Step::SecurityLayer => {
                // The offer does not matter: no security layer is ever used.
                context.unwrap_message(token)?;
                let response = context.wrap_no_layer()?;
                *next_step = Step::Done;
                Ok(response)
            }
            Step::Done => Err("unexpected token: the SASL exchange is already finished".to_owned()),
        }
    }

    fn has_said_all(&self) -> bool {
        self.negotiation.as_ref().is_some_and(|negotiation| negotiation.next_step == Step::Done)
    }

    fn finish(&mut self, _token: &[u8]) -> Result<(), String> {
        // The server has already proved its identity, by mutual authentication in `Step::VerifyServer`.
        if self.has_said_all() { Ok(()) } else { Err("the server did not complete mutual authentication".to_owned()) }
    }
}
