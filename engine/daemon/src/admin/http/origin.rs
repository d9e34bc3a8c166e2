//! Checks of `Host` and `Origin`. They keep pages of other sites from using a browser to reach the admin server.
//!
//! Programs can send any header, so these checks are no access control. They rely on what a page cannot make a
//! browser do: send HTTP/1.0, set `Host`, `Origin`, `Via` or `Sec-Fetch-*`, or add a header to a cross-origin request.

use super::request::header_values;
use hyper::Version;
use hyper::header::{HOST, ORIGIN, VIA};
use hyper::http::request::Parts;
use hyper::http::uri::{Authority, Uri};
use ringkeeper_core::text::ErrorPhrase;
use std::net::IpAddr;
use thiserror::Error;

/// Headers that proxies add. A page can add them too, but only to requests to its own origin.
const FORWARDING_HEADERS: [&str; 5] =
    ["forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// The origin that a request claims in its headers.
#[derive(Debug, Default)]
pub struct Provenance {
    /// Health checkers and shell scripts often send no host; browsers always do.
    host: Option<String>,
    origin: Option<String>,
    /// `Sec-Fetch-Site`. Browsers send it only over HTTPS and to loopback names.
    site: Option<String>,
    /// The user follows a link.
    is_navigation: bool,
    /// The request uses HTTP/1.0 or has a `Via` header, so no browser has sent it directly.
    is_relayed: bool,
    has_forwarding_header: bool,
    has_console_token: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(super) enum ForeignRequest {
    #[error(
        "the host name in this URL is not allowed: use an IP address, or add the name to {}",
        ErrorPhrase::ForeignHost
    )]
    Host,
    #[error(
        "cross-origin requests are not allowed: if a proxy is in front of this server, have it pass on the Host \
         header, or add its host name to {}",
        ErrorPhrase::ForeignHost
    )]
    Origin,
}

impl Provenance {
    /// Reads the headers that show where a request comes from.
    ///
    /// # Errors
    /// The request names more than one host or origin.
    pub(super) fn from_head(head: &Parts) -> Result<Provenance, &'static str> {
        let headers = &head.headers;
        if [HOST, ORIGIN].iter().any(|name| headers.get_all(name).iter().count() > 1) {
            return Err("the request has more than one Host or Origin header");
        }
        let has_value = |name: &str, value: &str| headers.get(name).is_some_and(|given| given == value);
        let host = head.uri.authority().map(Authority::to_string).or_else(|| header_values(headers, HOST).next());
        Ok(Provenance {
            host: host.filter(|host| !host.is_empty()),
            origin: header_values(headers, ORIGIN).next(),
            site: header_values(headers, "sec-fetch-site").next(),
            is_navigation: has_value("sec-fetch-mode", "navigate") && has_value("sec-fetch-dest", "document"),
            is_relayed: head.version == Version::HTTP_10 || headers.contains_key(VIA),
            has_forwarding_header: FORWARDING_HEADERS.iter().any(|name| headers.contains_key(*name)),
            has_console_token: headers.contains_key("x-console-token"),
        })
    }

    /// Returns the host and the origin that the request names, for the log.
    pub(super) fn host_and_origin(&self) -> (Option<&str>, Option<&str>) {
        (self.host.as_deref(), self.origin.as_deref())
    }

    /// Returns true if the browser says that a page of another origin caused the request.
    pub fn is_cross_site(&self) -> bool {
        matches!(self.site.as_deref(), Some("cross-site" | "same-site"))
    }
}

/// The names under which a port may be addressed.
#[derive(Debug)]
pub(super) struct HostPolicy {
    /// `admin.allowedHosts`.
    allowed: Vec<String>,
    /// The machine's host name, and the name in `admin.serverAddress`.
    local_names: Vec<String>,
    is_loopback: bool,
}

impl HostPolicy {
    pub(super) fn new(allowed: &[String], local_names: impl IntoIterator<Item = String>, bound: IpAddr) -> HostPolicy {
        HostPolicy {
            allowed: allowed.iter().map(|name| normalized(name)).collect(),
            local_names: local_names.into_iter().map(|name| normalized(&name)).collect(),
            is_loopback: bound.to_canonical().is_loopback(),
        }
    }

    pub(super) fn check(&self, request: &Provenance, is_tls: bool) -> Result<(), ForeignRequest> {
        if !self.accepts_host(request, is_tls) {
            return Err(ForeignRequest::Host);
        }
        if self.accepts_origin(request) { Ok(()) } else { Err(ForeignRequest::Origin) }
    }

    /// Stops DNS rebinding, in which a site's name is made to resolve to this server. On a port that the network can
    /// reach, only the operator knows the legitimate names. Over TLS, the certificate does not match such a name.
    fn accepts_host(&self, request: &Provenance, is_tls: bool) -> bool {
        let is_checked = !self.allowed.is_empty() || (self.is_loopback && !is_tls && !request.is_relayed);
        if !is_checked {
            return true;
        }
        let Some(host) = &request.host else { return true };
        // A malformed host gets an empty name, which is neither local nor private.
        let name = host.parse::<Authority>().map_or_else(|_| String::new(), |host| normalized(host.host()));
        // No public site has a name without a dot, but the upstreams of proxies and the services of containers do.
        let is_single_label = !name.is_empty() && !host.contains('.');
        // Public DNS does not delegate these domains: `localhost.localdomain`, `host.docker.internal`.
        let is_private = [".localdomain", ".internal"].iter().any(|domain| name.ends_with(domain));
        is_single_label
            || (is_private && self.allowed.is_empty())
            || name.parse::<IpAddr>().is_ok()
            || name == "localhost"
            || name.ends_with(".localhost")
            || self.local_names.contains(&name)
            || self.allowed.iter().any(|pattern| pattern == "*" || matches(pattern, &name))
    }

    fn accepts_origin(&self, request: &Provenance) -> bool {
        if request.is_cross_site() {
            return request.is_navigation && request.origin.is_none();
        }
        if request.site.as_deref() == Some("same-origin") {
            return true;
        }
        let Some(origin) = &request.origin else { return true };
        let Some(origin) = origin.parse::<Uri>().ok().filter(|uri| uri.scheme().is_some()) else { return false };
        let name = normalized(origin.host().unwrap_or_default());
        let host = request.host.as_ref().and_then(|host| host.parse::<Authority>().ok());
        let is_proxied = request.is_relayed || request.has_forwarding_header;
        // A proxy may drop the port from `Host`, or replace that header. A page of another origin cannot have sent the
        // console's header, because this server grants no CORS preflight.
        host.is_some_and(|host| normalized(host.host()) == name && host.port_u16() == origin.port_u16())
            || (request.has_console_token && is_proxied)
            || (request.has_console_token && self.allowed.iter().any(|pattern| matches(pattern, &name)))
    }
}

fn normalized(name: &str) -> String {
    name.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase()
}

/// `*.example.com` matches every name below that domain.
fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_prefix('*') {
        Some(suffix) => name.ends_with(suffix),
        None => pattern == name,
    }
}

#[cfg(test)]
mod tests {
    use super::ForeignRequest::{Host, Origin};
    use super::*;

    /// Checks a request whose headers are separated by `|`.
    fn check(bound: &str, allowed: &[&str], headers: &str) -> Result<(), ForeignRequest> {
        let mut request = hyper::Request::get("/");
        for header in headers.split('|').filter(|header| !header.is_empty()) {
            request = match header.split_once(": ") {
                Some((name, value)) => request.header(name, value),
                None => request.version(Version::HTTP_10),
            };
        }
        let allowed: Vec<String> = allowed.iter().map(ToString::to_string).collect();
        let provenance = Provenance::from_head(&request.body(()).unwrap().into_parts().0).unwrap();
        HostPolicy::new(&allowed, ["zk1.test".to_owned()], bound.parse().unwrap()).check(&provenance, false)
    }

    #[test]
    fn a_loopback_port_accepts_only_names_that_cannot_be_rebound() {
        for host in
            ["localhost:8080", "LOCALHOST.", "a.localhost", "127.0.0.1:1", "[::1]:8080", "10.0.0.7", "zk1.test", "x"]
        {
            assert_eq!(check("127.0.0.1", &[], &format!("Host: {host}")), Ok(()), "{host}");
        }
        for host in ["other.test", "localhost.other.test", "127.0.0.1.other.test", "a b", "a.test|X-Real-IP: ::1"] {
            assert_eq!(check("::1", &[], &format!("Host: {host}")), Err(Host), "{host}");
        }
        for headers in ["Host: localhost.localdomain:8080", "Host: host.docker.internal"] {
            assert_eq!(check("127.0.0.1", &[], headers), Ok(()), "{headers}");
        }
        for headers in ["", "Host: zk.example.com|HTTP/1.0", "Host: zk.example.com|Via: 1.1 proxy"] {
            assert_eq!(check("127.0.0.1", &[], headers), Ok(()), "{headers}");
        }
        assert_eq!(check("0.0.0.0", &[], "Host: zk.example.com"), Ok(()));
    }

    #[test]
    fn a_list_of_hosts_applies_to_every_address_and_to_proxies() {
        let check = |headers| check("0.0.0.0", &["ZK.example.com", "*.svc.local"], headers);
        assert_eq!(["Host: zk.example.com:80", "Host: a.b.svc.local", "Host: 10.0.0.7"].map(check), [Ok(()); 3]);
        assert_eq!(check("Host: upstream|HTTP/1.0"), Ok(()));
        assert_eq!(["Host: example.com", "Host: xsvc.local", "Host: other.test|HTTP/1.0"].map(check), [Err(Host); 3]);
    }

    #[test]
    fn pages_of_other_origins_are_rejected() {
        for (headers, expected) in [
            ("Origin: http://zk:8080", Ok(())),
            ("Origin: http://zk:3000", Err(Origin)),
            ("Origin: http://other.test:8080", Err(Origin)),
            ("Origin: http://other.test:8080|X-Console-Token: a", Err(Origin)),
            ("Origin: null", Err(Origin)),
            ("Origin: http://other.test|HTTP/1.0|X-Forwarded-For: 10.0.0.7", Err(Origin)),
            ("Origin: http://proxy|X-Console-Token: a|HTTP/1.0", Ok(())),
            ("Origin: http://proxy|X-Console-Token: a|X-Forwarded-For: 10.0.0.7", Ok(())),
            ("Origin: https://proxy|Sec-Fetch-Site: same-origin", Ok(())),
            ("Sec-Fetch-Site: cross-site|Sec-Fetch-Mode: no-cors", Err(Origin)),
            ("Sec-Fetch-Site: same-site|Sec-Fetch-Mode: navigate|Sec-Fetch-Dest: iframe", Err(Origin)),
            ("Sec-Fetch-Site: cross-site|Sec-Fetch-Mode: navigate|Sec-Fetch-Dest: document", Ok(())),
        ] {
            assert_eq!(check("0.0.0.0", &[], &format!("Host: zk:8080|{headers}")), expected, "{headers}");
        }
        assert_eq!(check("::1", &["proxy"], "Host: [::1]:1|Origin: http://proxy|X-Console-Token: a"), Ok(()));
    }
}
