//! Access control settings: how clients authenticate, and who bypasses the ACLs.

use super::sasl::{self, Sasl};
use crate::UnusablePath;
use crate::secret::Secret;
use crate::settings::problem::Problems;
use crate::settings::values::list;
use crate::settings::{Settings, keys, zookeeper};
use ringkeeper_core::acl::DigestAlgorithm;
use ringkeeper_core::text::Risk;

/// Settings for authentication and ACLs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Access {
    pub super_digest: Option<Secret>,
    /// Hash for passwords of the scheme `digest`; `None`: the scheme is not available.
    pub digest: Option<DigestAlgorithm>,
    /// Names of this ensemble that the scheme `ensemble` accepts; empty: every name. `None`: the scheme is not
    /// available.
    pub ensemble_names: Option<Vec<String>>,
    /// The name in the super user's certificate.
    pub super_subject: Option<String>,
    /// Alternative name that identifies the owner of a certificate; `None`: the subject does.
    pub alternative_name: Option<AlternativeName>,
    pub skip_acl: bool,
    /// SASL authentication of clients; `None` if it is disabled.
    pub sasl: Option<Sasl>,
    /// ACLs may name users of SASL.
    pub names_sasl_users: bool,
    /// Reason why the configured SASL for clients cannot work. A server does not start then, but tools need no SASL.
    pub sasl_failure: Option<UnusablePath>,
    /// A session must authenticate with one of these schemes; `None` if authentication is optional.
    pub required_schemes: Option<Vec<String>>,
    /// Sessions without a required scheme are logged, but still served (`enforce.auth.dryRun`).
    pub only_report: bool,
}

/// Selects the alternative name that identifies the owner of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlternativeName {
    /// Kind of the name as numbered by RFC 5280: 6 is a URI.
    pub kind: u8,
    /// Regular expression that must match exactly one of the certificate's names.
    pub matching: String,
    /// Regular expression that extracts the identity from that name.
    pub extract: String,
    /// Capture group of `extract` that contains the identity.
    pub group: usize,
}

/// Reads the settings. Each value was validated when it was read, so parsing it again cannot fail.
pub(super) fn build(settings: &Settings, problems: &mut Problems) -> Access {
    let (sasl, sasl_failure) = match sasl::build(settings, problems) {
        Ok(sasl) => (sasl, None),
        Err(failure) => (None, Some(failure)),
    };
    if settings.is_on(&keys::SKIP_ACL) {
        problems.warn(settings.problem(&keys::SKIP_ACL, Risk::NoAcls.to_string(), ""));
    }
    Access {
        super_subject: settings.text(&keys::X509_SUPER_USER).map(str::to_owned),
        alternative_name: alternative_name(settings, problems),
        super_digest: settings.secret(&keys::SUPER_DIGEST),
        digest: settings
            .is_on(&keys::DIGEST)
            .then(|| settings.text(&keys::DIGEST_ALGORITHM).and_then(DigestAlgorithm::parse).unwrap_or_default()),
        ensemble_names: ensemble_names(settings),
        skip_acl: settings.is_on(&keys::SKIP_ACL),
        only_report: settings.is_on(&keys::ENFORCE_AUTH_DRY_RUN),
        required_schemes: required_schemes(settings, sasl.is_some() || sasl_failure.is_some(), problems),
        sasl_failure,
        names_sasl_users: sasl.is_some() || zookeeper::has_provider(settings, "SASL"),
        sasl,
    }
}

fn alternative_name(settings: &Settings, problems: &mut Problems) -> Option<AlternativeName> {
    if !settings.text(&keys::X509_ID_TYPE)?.eq_ignore_ascii_case("SAN") {
        return None;
    }
    let text = |key| settings.text(key).unwrap_or_default().to_owned();
    let name = AlternativeName {
        kind: text(&keys::X509_ID_SAN_TYPE).parse().expect("the table allows only numeric kinds"),
        matching: text(&keys::X509_ID_SAN_MATCH),
        extract: text(&keys::X509_ID_SAN_EXTRACT),
        group: settings.count(&keys::X509_ID_SAN_GROUP) as usize,
    };
    if regex::Regex::new(&name.extract).is_ok_and(|pattern| name.group >= pattern.captures_len()) {
        let reason =
            format!("refers to a capture group that {}={} does not have", keys::X509_ID_SAN_EXTRACT.name, name.extract);
        problems.reject(settings.problem(
            &keys::X509_ID_SAN_GROUP,
            reason,
            "groups are numbered by their opening parentheses",
        ));
    }
    Some(name)
}

fn ensemble_names(settings: &Settings) -> Option<Vec<String>> {
    let names = settings.text(&keys::ENSEMBLE_AUTH_NAME);
    let names = names.map(|names| list(names).map(str::to_owned).collect());
    names.or_else(|| zookeeper::has_provider(settings, "Ensemble").then(Vec::new))
}

/// Returns the schemes that satisfy mandatory authentication; `None` if authentication is optional.
fn required_schemes(settings: &Settings, has_sasl: bool, problems: &mut Problems) -> Option<Vec<String>> {
    let (key, schemes): (_, Vec<String>) = if settings.is_on(&keys::SESSION_REQUIRE_SASL) {
        (&keys::SESSION_REQUIRE_SASL, vec!["sasl".to_owned()])
    } else if settings.is_on(&keys::ENFORCE_AUTH) {
        let schemes = settings.text(&keys::ENFORCE_AUTH_SCHEMES).unwrap_or_default();
        (&keys::ENFORCE_AUTH, list(schemes).map(str::to_owned).collect())
    } else {
        return None;
    };
    if schemes.is_empty() {
        let hint = "set enforce.auth.schemes, for example enforce.auth.schemes=digest";
        problems.reject(settings.problem(key, "requires a list of authentication schemes", hint));
    }
    if !has_sasl && schemes.iter().any(|scheme| scheme == "sasl") {
        let hint = "set java.security.auth.login.config to a JAAS file that defines the users";
        let is_only_scheme = schemes.iter().all(|scheme| scheme == "sasl");
        let clients = if is_only_scheme { "every client" } else { "every client that relies on SASL" };
        let reason = format!("would reject {clients}, because SASL authentication is not configured");
        problems.reject(settings.problem(key, reason, hint));
    }
    Some(schemes)
}
