//! Decides whether a peer's certificate and principal are those of a server. Pure: host names that must be resolved are
//! returned to the caller.
//!
//! One CA or Kerberos realm often serves applications too, so a credential that it has issued proves little by itself.

use crate::links::peer_certificate::{PeerCertificate, escape_for_log};
use regex::Regex;
use rustls::pki_types::DnsName;
use std::net::IpAddr;

/// Maximum number of host names of one certificate that are resolved. Further ones are ignored.
const MAX_LOOKUPS: usize = 32;

/// Settings that say which peers are servers.
#[derive(Clone, Debug)]
pub struct AdmissionRules {
    /// The certificate of a peer that connects must be for its host.
    pub verify_accepted: bool,
    /// The certificate of a peer that this server connects to must be for its host.
    pub verify_connected: bool,
    /// Servers connect with separate client certificates, so the extended key usage does not distinguish them from
    /// applications.
    pub has_client_certificates: bool,
    /// Pattern that the names of all servers match. An unlisted server with such a name may connect from any address.
    pub server_names: Option<Regex>,
    /// Hosts in this server's own entry.
    pub own_hosts: Vec<String>,
}

/// What a peer has proved on one connection.
#[derive(Debug, Default)]
pub(crate) struct Credentials {
    pub(crate) certificate: Option<PeerCertificate>,
    /// SASL user or principal.
    pub(crate) principal: Option<String>,
    /// Host in the principal, if each server has its own.
    pub(crate) principal_host: Option<String>,
}

/// Condition that only DNS can decide: one of these names resolves to the peer's source address.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct AddressCheck {
    pub(crate) names: Vec<String>,
    /// Reason for the rejection if none does.
    pub(crate) failure: String,
}

impl Credentials {
    /// Checks the credentials presented so far against the pattern: one name of the certificate must match, and so must
    /// the principal's host. A missing credential passes.
    pub(crate) fn check_pattern(&self, rules: &AdmissionRules) -> Result<(), String> {
        let Some(pattern) = &rules.server_names else { return Ok(()) };
        if let Some(certificate) = self.certificate.as_ref().filter(|certificate| !certificate.matches(pattern)) {
            let subject = &certificate.subject;
            return Err(format!("no name in its certificate ({subject}) matches quorum.auth.serverNameRegex"));
        }
        match self.principal_host.as_ref().filter(|host| !pattern.is_match(host)) {
            Some(host) => Err(format!(
                "the host in its principal ({}) does not match quorum.auth.serverNameRegex",
                escape_for_log(host)
            )),
            None => Ok(()),
        }
    }

    /// Checks the certificate's extended key usage. `verified_entry`: the hosts of the peer's entry, if it connects
    /// from the address in that entry.
    pub(crate) fn check_usage(
        &self,
        rules: &AdmissionRules,
        is_listed: bool,
        verified_entry: Option<&[String]>,
    ) -> Result<(), String> {
        let Some(certificate) = self.certificate.as_ref().filter(|certificate| !certificate.has_server_auth) else {
            return Ok(());
        };
        if rules.has_client_certificates {
            // The names decide, unless their check is off. For an unlisted peer, the source address is not enough: an
            // application may have a client certificate for its own host.
            if is_listed || rules.server_names.is_some() || !rules.verify_accepted {
                return Ok(());
            }
            return Err(format!(
                "it is not a member, and its certificate ({}) lacks the extended key usage serverAuth: set \
                 quorum.auth.serverNameRegex to admit new servers by name",
                certificate.subject
            ));
        }
        // The server with the highest ID only opens connections, so ensembles exist in which it lacks serverAuth.
        let is_member = verified_entry.is_some_and(|hosts| certificate.verify_hosts(hosts).is_ok());
        if is_member && rules.server_names.is_none() {
            return Ok(());
        }
        Err(format!("its certificate ({}) lacks the extended key usage serverAuth", certificate.subject))
    }

    /// Returns the conditions that remain for a peer without an entry, whose names must belong to its source address.
    /// `member_hosts`: the hosts of all listed servers.
    pub(crate) fn address_checks(
        &self,
        rules: &AdmissionRules,
        source: IpAddr,
        member_hosts: &[String],
    ) -> Vec<AddressCheck> {
        if rules.server_names.is_some() {
            return Vec::new();
        }
        // A wildcard cannot be resolved. If it covers a member, its holder could connect as that member anyway.
        let is_member_wildcard = |certificate: &PeerCertificate| {
            certificate.hosts.iter().any(|host| host.contains('*')) && certificate.verify_hosts(member_hosts).is_ok()
        };
        let mut checks = Vec::new();
        if let Some(certificate) = &self.certificate
            && rules.verify_accepted
            && !is_member_wildcard(certificate)
        {
            let credential = format!("certificate ({})", certificate.subject);
            checks.extend(address_check(&certificate.hosts, &credential, source));
        }
        if let Some(host) = &self.principal_host {
            checks.extend(address_check(std::slice::from_ref(host), "principal", source));
        }
        checks
    }
}

/// Returns the check for the hosts of one credential; `None` if the source address is literally among them.
fn address_check(hosts: &[String], credential: &str, source: IpAddr) -> Option<AddressCheck> {
    if hosts.iter().any(|host| host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical() == source)) {
        return None;
    }
    Some(AddressCheck {
        names: hosts.iter().filter(|host| is_dns_name(host)).take(MAX_LOOKUPS).cloned().collect(),
        failure: format!(
            "it is not a member, and its {credential} is for {}, which does not resolve to its source address \
             {source}: correct the name or DNS, or set quorum.auth.serverNameRegex",
            escape_for_log(&hosts.join(", "))
        ),
    })
}

fn is_dns_name(host: &str) -> bool {
    DnsName::try_from(host).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::ExtendedKeyUsagePurpose::{Any, ClientAuth, ServerAuth};
    use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair};

    fn credentials(hosts: &[&str], usages: &[ExtendedKeyUsagePurpose]) -> Credentials {
        let mut params = CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
        params.extended_key_usages = usages.to_vec();
        let der =
            params.self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap().der().to_vec();
        Credentials { certificate: Some(PeerCertificate::parse(der).unwrap()), ..Credentials::default() }
    }

    fn rules(pattern: Option<&str>) -> AdmissionRules {
        let server_names = pattern.map(|pattern| Regex::new(pattern).unwrap());
        AdmissionRules {
            verify_accepted: true,
            verify_connected: true,
            has_client_certificates: false,
            server_names,
            own_hosts: Vec::new(),
        }
    }

    #[test]
    fn only_a_member_at_its_own_address_may_lack_server_auth() {
        for usages in [&[][..], &[Any], &[ServerAuth, ClientAuth]] {
            assert_eq!(credentials(&["zk1"], usages).check_usage(&rules(None), true, None), Ok(()));
        }
        let (client, zk1, zk2) = (credentials(&["zk1"], &[ClientAuth]), ["zk1".to_owned()], ["zk2".to_owned()]);
        assert_eq!(client.check_usage(&rules(None), true, Some(&zk1)), Ok(()));
        assert!(client.check_usage(&rules(None), true, Some(&zk2)).is_err());
        assert!(client.check_usage(&rules(None), true, None).is_err());
        assert!(client.check_usage(&rules(Some("zk1")), true, Some(&zk1)).is_err());
    }

    #[test]
    fn only_host_names_match_a_pattern_for_hosts() {
        let is_match = |pattern: &str, host: &str, uri: &str| {
            let mut certificate = credentials(&["unused"], &[]).certificate.unwrap();
            (certificate.hosts, certificate.uris) = (vec![host.to_owned()], vec![uri.to_owned()]);
            certificate.matches(&Regex::new(&format!("(?i)^(?:{pattern})$")).unwrap())
        };
        assert!(is_match("zk[0-9]", "ZK4", ""));
        assert!(is_match("::1", "::1", ""));
        assert!(is_match("spiffe://example/zk", "app", "spiffe://example/zk"));
        assert!(!is_match("zk[0-9]|spiffe://example/zk", "app", "zk4"));
        assert!(!is_match(".*[.]zk", "app", "spiffe://example/a.zk"));
        assert!(!is_match(".*[.]zk", "an app.zk", ""));
        assert!(!is_match("zk[0-9]", "z\u{212a}4", ""), "the Kelvin sign is a capital k to the pattern");
    }

    #[test]
    fn names_of_an_unlisted_server_are_resolved_unless_they_decide_by_themselves() {
        let lookups = |hosts: &[&str]| -> Vec<Vec<String>> {
            let (source, member_hosts) = ([10, 0, 0, 4].into(), ["zk1.zk.example".to_owned()]);
            let checks = credentials(hosts, &[]).address_checks(&rules(None), source, &member_hosts);
            checks.into_iter().map(|check| check.names).collect()
        };
        assert!(lookups(&["zk4.example", "10.0.0.4"]).is_empty());
        assert!(lookups(&["*.zk.example"]).is_empty());
        assert_eq!(lookups(&["zk4.example", "10.0.0.5", "*.apps.example"]), [["zk4.example"]]);
        assert_eq!(lookups(&["zk1.zk.example"]), [["zk1.zk.example"]]);
        assert_eq!(lookups(&["zk4.example"; 100])[0].len(), MAX_LOOKUPS);
    }
}
