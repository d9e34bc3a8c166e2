//! Turns the command line's credentials into those of HTTP requests.

use anyhow::Context as _;
use ringkeeper_config::secret::Secret;
use ringkeeper_connect::{AdminAuth, Connection, CredentialArgs, Sources};
use rustls::ClientConfig;
use std::sync::Arc;

/// Credentials for admin servers.
#[derive(Default)]
pub(in crate::cli) struct AdminCredentials {
    pub(super) authorization: Option<Secret>,
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// True if a flag enables TLS. Environment variables also apply to client ports, so they still allow `http://`.
    pub(super) requires_https: bool,
}

impl AdminCredentials {
    pub(in crate::cli) fn from_flags(flags: &CredentialArgs) -> anyhow::Result<AdminCredentials> {
        AdminCredentials::from_connection(
            &Connection::without_servers(flags, Sources::default()).map_err(anyhow::Error::msg)?,
        )
    }

    pub(in crate::cli) fn from_connection(connection: &Connection) -> anyhow::Result<AdminCredentials> {
        let auth = connection.load_admin_auth().map_err(anyhow::Error::msg)?;
        Ok(AdminCredentials {
            authorization: auth.map(|auth| authorization(auth, connection.auth_source())).transpose()?,
            tls: connection.load_admin_tls().map_err(anyhow::Error::msg)?,
            requires_https: connection.has_tls_ca_flag(),
        })
    }
}

/// Formats the value of the `Authorization` header. `source` names the origin of an [`AdminAuth::Scheme`].
fn authorization(auth: AdminAuth, source: &str) -> anyhow::Result<Secret> {
    let auth = match &auth {
        AdminAuth::Scheme(auth) => auth.expose(),
        AdminAuth::Sasl { user, password } => {
            let header = format!("sasl {user}:{}", password.expose());
            anyhow::ensure!(!header.contains(['\r', '\n']), "--login: HTTP cannot send a password with a line break");
            return Ok(header.into());
        }
    };
    if auth == "ip" || auth == "x509" {
        return Ok(auth.into());
    }
    anyhow::ensure!(!auth.contains(['\r', '\n']), "{source} contains a line break, which HTTP cannot send: remove it");
    let credential =
        auth.strip_prefix("digest:").with_context(|| format!("{source}: expected digest:user:password, ip or x509"))?;
    Ok(format!("digest {credential}").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auth_flag_becomes_the_authorization_header() {
        let header = |auth: &str| {
            authorization(AdminAuth::Scheme(auth.into()), "--auth").map(|header| header.expose().to_owned()).ok()
        };
        assert_eq!(header("digest:super:se:cret").as_deref(), Some("digest super:se:cret"));
        assert_eq!((header("ip").as_deref(), header("x509").as_deref()), (Some("ip"), Some("x509")));
        assert_eq!((header("super:secret"), header("digest:a\r\nb")), (None, None));
    }
}
