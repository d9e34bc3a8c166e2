//! A request as the handlers see it.

use super::origin::Provenance;
use super::response::{Response, Status};
use hyper::Method;
use hyper::header::{ACCEPT, AUTHORIZATION, AsHeaderName, COOKIE, HeaderMap};
use hyper::http::request::Parts;
use percent_encoding::percent_decode_str;

/// A request without its body. It holds credentials, and so does not implement `Debug`.
pub struct Request {
    /// `GET`, `HEAD` or `POST`.
    pub method: Method,
    /// Decoded path, without the query.
    pub path: String,
    /// Names and values of the query, decoded.
    pub query: Vec<(String, String)>,
    /// Header `Authorization`: the identity that the client claims.
    pub authorization: Option<String>,
    /// Header `X-Console-Token`, which only the console's page sends.
    pub token: Option<String>,
    /// The caller asks for HTML, as a browser does.
    pub accepts_html: bool,
    pub provenance: Provenance,
    cookies: Vec<String>,
}

impl Request {
    /// Converts the head of a request.
    ///
    /// # Errors
    /// The response that rejects it.
    pub(super) fn new(head: &Parts) -> Result<Request, Response> {
        if !matches!(head.method, Method::GET | Method::HEAD | Method::POST) {
            return Err(Response::method_not_allowed("GET, HEAD, POST"));
        }
        let provenance =
            Provenance::from_head(head).map_err(|reason| Response::text(Status::BAD_REQUEST, format!("{reason}\n")))?;
        Ok(Request {
            method: head.method.clone(),
            path: percent_decode_str(head.uri.path()).decode_utf8_lossy().into_owned(),
            query: form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect(),
            authorization: header_values(&head.headers, AUTHORIZATION).next(),
            token: header_values(&head.headers, "x-console-token").next(),
            accepts_html: header_values(&head.headers, ACCEPT).any(|types| types.starts_with("text/html")),
            provenance,
            cookies: header_values(&head.headers, COOKIE).collect(),
        })
    }

    /// Returns the first value with this name from the query.
    pub fn argument(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns the value of the cookie with this name. Browsers send the one with the most specific path first.
    pub fn cookie(&self, name: &str) -> Option<&str> {
        let pairs = self.cookies.iter().flat_map(|line| line.split(';'));
        pairs.filter_map(|pair| pair.trim().split_once('=')).find(|(key, _)| *key == name).map(|(_, value)| value)
    }
}

/// Returns the values of a header. They are trimmed, and decoded as lossy UTF-8: passwords need not be ASCII.
pub(super) fn header_values(headers: &HeaderMap, name: impl AsHeaderName) -> impl Iterator<Item = String> {
    headers.get_all(name).into_iter().map(|value| String::from_utf8_lossy(value.as_bytes()).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(target: &str, headers: &[(&str, &str)]) -> Request {
        let builder =
            headers.iter().fold(hyper::Request::get(target), |all, (name, value)| all.header(*name, value.as_bytes()));
        Request::new(&builder.body(()).unwrap().into_parts().0).unwrap()
    }

    #[test]
    fn the_target_is_decoded() {
        let request = request("http://host:8080/commands/st%6dk?traceMask=1%2b1&x=a+b&flag&odd=%zz%ff", &[]);
        assert_eq!(request.path, "/commands/stmk");
        assert_eq!(
            ["traceMask", "x", "flag", "odd", "y"].map(|name| request.argument(name)),
            [Some("1+1"), Some("a b"), Some(""), Some("%zz\u{fffd}"), None]
        );
    }

    #[test]
    fn credentials_are_read() {
        let headers = [("Authorization", "digest zoë:b "), ("Cookie", "a=1; key=x=y"), ("Cookie", "b=; a=2")];
        let request = request("/", &headers);
        assert_eq!(request.authorization.as_deref(), Some("digest zoë:b"));
        assert_eq!(["a", "key", "b", "c"].map(|name| request.cookie(name)), [Some("1"), Some("x=y"), Some(""), None]);
    }
}
