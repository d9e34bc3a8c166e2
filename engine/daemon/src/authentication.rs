//! Builds the rules for client authentication from the configuration, and replaces them and the server-to-server SASL
//! credentials at a reload.

use crate::error::ServerFailed;
use crate::sasl::{self, SaslPeerAuthenticator};
use ringkeeper_config::{Config, Key, Logins, PeerSasl, keys};
use ringkeeper_core::acl::Id;
use ringkeeper_core::authentication::Authentication;
use ringkeeper_core::sasl::Sasl;
use std::sync::Arc;

/// The settings that decide how clients prove their identities, but need a restart.
const FIXED_AT_START: [&Key; 4] = [&keys::DIGEST, &keys::DIGEST_ALGORITHM, &keys::KERBEROS_FILE, &keys::X509_ID_TYPE];
/// The settings that map Kerberos principals to user names.
const NAME_RULES: [&Key; 4] =
    [&keys::AUTH_TO_LOCAL, &keys::SERVER_REALM, &keys::KERBEROS_REMOVE_HOST, &keys::KERBEROS_REMOVE_REALM];

/// The credentials of clients and servers that one configuration names, all opened.
#[derive(Clone)]
pub(crate) struct Credentials {
    config: Arc<Config>,
    pub(crate) clients: Authentication,
    pub(crate) servers: Option<(PeerSasl, Arc<SaslPeerAuthenticator>)>,
}

impl Credentials {
    pub(crate) fn open(config: &Config) -> Result<Credentials, ServerFailed> {
        let clients = client_rules(config, sasl::for_clients(config)?);
        let servers = peer_sasl(config).map(open_servers).transpose()?;
        Ok(Credentials { config: Arc::new(config.clone()), clients, servers })
    }

    /// Returns true if the authentication in a new configuration relies on a change that needs a restart, so that it
    /// would lock clients out until then.
    pub(crate) fn need_restart(started: &Config, config: &Config) -> bool {
        let requires_certificate = config.access.required_schemes.iter().flatten().any(|scheme| scheme == "x509");
        requires_certificate && started.tls.is_none() && config.tls.is_some()
            || FIXED_AT_START.iter().any(|key| config.settings.text(key) != started.settings.text(key))
    }

    /// Opens the credentials that a new configuration has changed, for [`Credentials::replace`].
    ///
    /// # Errors
    /// They are unusable. The old ones stay active then, so that a typing error cannot lock all users out.
    pub(crate) fn reopen(&self, config: &Config) -> Result<Credentials, String> {
        let old = &self.clients;
        let is_same = |key: &&Key| config.settings.text(key) == self.config.settings.text(key);
        let sasl = match &old.sasl {
            Some(sasl) if config.access.sasl == self.config.access.sasl && NAME_RULES.iter().all(is_same) => {
                Some(Arc::clone(sasl))
            }
            _ => sasl::for_clients(config).map_err(reason)?,
        };
        // An empty or truncated file must not turn SASL off. One that has the sections for servers is neither.
        let has_file = [&keys::JAAS_FILE, &keys::JAAS_TEXT].iter().any(|key| config.settings.given(key).is_some());
        if old.sasl.is_some() && sasl.is_none() && has_file && peer_sasl(config).is_none() {
            return Err("the JAAS configuration has lost its section for clients; add it, or remove the setting".into());
        }
        let mut clients = Authentication { generation: old.generation + 1, ..client_rules(config, sasl) };
        for (user, since) in &mut clients.super_users {
            *since = old.super_users.iter().find(|(known, _)| known == user).map_or(clients.generation, |old| old.1);
        }
        let [before, after] = [&*self.config, config].map(|config| config.settings.secret(&keys::SASL_SUPER_PASSWORD));
        clients.super_password_since =
            if before.is_some() && before != after { clients.generation } else { old.super_password_since };
        // SASL between servers is neither enabled nor disabled without a restart.
        let servers = match (&self.servers, peer_sasl(config)) {
            (Some((old, _)), Some(new)) if (&old.accepted, &old.presented) != (&new.accepted, &new.presented) => {
                Some(open_servers(new).map_err(reason)?)
            }
            (unchanged, _) => unchanged.clone(),
        };
        Ok(Credentials { config: Arc::new(config.clone()), clients, servers })
    }

    /// Gives the links the new credentials of servers. The caller publishes those of clients.
    pub(crate) fn replace(&mut self, new: Credentials) {
        if let (Some((settings, active)), Some((new_settings, opened))) = (&mut self.servers, new.servers)
            && *settings != new_settings
        {
            active.replace(&opened);
            *settings = new_settings;
            tracing::info!("reloaded the server-to-server SASL credentials from the JAAS file");
        }
        if self.clients.sasl.is_some() && new.clients.sasl.is_none() {
            tracing::warn!("SASL authentication is disabled for clients");
        }
        (self.config, self.clients) = (new.config, new.clients);
    }
}

fn reason(error: ServerFailed) -> String {
    match error {
        ServerFailed::Start { what, source } => format!("{what}: {source}"),
        other => other.to_string(),
    }
}

fn peer_sasl(config: &Config) -> Option<&PeerSasl> {
    config.ensemble.as_ref()?.sasl.as_ref()
}

fn open_servers(settings: &PeerSasl) -> Result<(PeerSasl, Arc<SaslPeerAuthenticator>), ServerFailed> {
    Ok((settings.clone(), SaslPeerAuthenticator::new(settings)?))
}

/// Returns the rules of a configuration, as those of a start.
fn client_rules(config: &Config, sasl: Option<Arc<Sasl>>) -> Authentication {
    let access = &config.access;
    let mut super_users = Vec::from_iter(access.super_digest.as_ref().map(|digest| Id::new("digest", digest.expose())));
    super_users.extend(access.super_subject.as_ref().map(|subject| Id::new("x509", subject)));
    if let Some((settings, sasl)) = access.sasl.as_ref().zip(sasl.as_ref()) {
        // A user who is deleted from the JAAS file must not stay a super user on an open connection.
        let can_log_in = |name: &&String| match &settings.logins {
            Logins::Passwords(users) => users.0.keys().any(|user| sasl.names.name(user).as_ref() == Ok(name)),
            Logins::Kerberos { .. } => true,
        };
        super_users.extend(settings.super_users.iter().filter(can_log_in).map(|name| Id::new("sasl", name)));
    }
    Authentication {
        sasl,
        super_users: super_users.into_iter().map(|user| (user, 0)).collect(),
        required_schemes: access.required_schemes.clone().unwrap_or_default(),
        only_report: access.only_report,
        ..Authentication::default()
    }
}
