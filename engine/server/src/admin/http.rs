//! HTTP/1.1 for a server that answers one request a connection: parses requests and writes responses.

use super::listener::Wire;
use std::fs::File;
use std::io::{self, Read, Write};
use tokio::sync::OwnedSemaphorePermit;

/// Maximum length of a request's head in bytes.
pub const MAX_HEAD: usize = 16 << 10;
/// Maximum number of header lines.
const MAX_HEADERS: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Get,
    /// Like `Get`, but the response has no body.
    Head,
    Post,
}

/// A request without its body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub method: Method,
    /// Decoded path, without the query.
    pub path: String,
    /// Names and values of the query, decoded.
    pub query: Vec<(String, String)>,
    /// Header `Authorization`: the identity that the client claims.
    pub authorization: Option<String>,
    /// Header `Cookie`.
    pub cookies: Option<String>,
    /// Header `X-Console-Token`, which only the console's page sends.
    pub token: Option<String>,
    /// Length of the head in bytes; the body begins behind it.
    pub head: usize,
    /// Length of the body in bytes, if the client states it.
    pub length: Option<u64>,
    /// The client sends the body only after `100 Continue`.
    pub expects_continue: bool,
}

impl Request {
    /// Returns the value with this name from the query.
    pub fn argument(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns the value of the cookie with this name.
    pub fn cookie(&self, name: &str) -> Option<&str> {
        let pairs = self.cookies.as_deref()?.split(';').filter_map(|pair| pair.trim().split_once('='));
        pairs.into_iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }
}

/// Status and text of the response to a request that is refused.
pub type BadRequest = (Status, &'static str);

const MALFORMED: BadRequest = (status::BAD_REQUEST, "malformed HTTP request\n");
pub const TOO_LONG: BadRequest = (status::HEAD_TOO_LONG, "the request headers are too large\n");
const OTHER_METHOD: BadRequest =
    (status::METHOD_NOT_ALLOWED, "method not allowed: only GET, HEAD and POST are supported\n");

/// Parses the head of a request; `None` if it is not complete yet.
pub fn parse(bytes: &[u8]) -> Result<Option<Request>, BadRequest> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut head = httparse::Request::new(&mut headers);
    let length_of_head = match head.parse(bytes) {
        Ok(httparse::Status::Complete(length)) => length,
        Ok(httparse::Status::Partial) if bytes.len() >= MAX_HEAD => return Err(TOO_LONG),
        Ok(httparse::Status::Partial) => return Ok(None),
        Err(httparse::Error::TooManyHeaders) => return Err(TOO_LONG),
        Err(_) => return Err(MALFORMED),
    };
    let method = match head.method {
        Some("GET") => Method::Get,
        Some("HEAD") => Method::Head,
        Some("POST") => Method::Post,
        _ => return Err(OTHER_METHOD),
    };
    let target = without_authority(head.path.unwrap_or("/"));
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let value = |name: &str| {
        let header = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        header.map(|header| String::from_utf8_lossy(header.value).trim().to_owned())
    };
    Ok(Some(Request {
        method,
        path: decoded(path),
        query: arguments(query),
        authorization: value("authorization"),
        cookies: value("cookie"),
        token: value("x-console-token"),
        head: length_of_head,
        length: value("content-length").and_then(|text| text.parse().ok()),
        expects_continue: value("expect").is_some_and(|text| text.eq_ignore_ascii_case("100-continue")),
    }))
}

/// Removes scheme and host from a request's target: proxies, and some clients, send the full URL.
fn without_authority(target: &str) -> &str {
    let is_web = |scheme: &str| scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https");
    match target.split_once("://").filter(|(scheme, _)| is_web(scheme)) {
        Some((_, rest)) => rest.find(['/', '?']).map_or("/", |at| &rest[at..]),
        None => target,
    }
}

fn arguments(query: &str) -> Vec<(String, String)> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let split = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    split.map(|(name, value)| (decoded(&name.replace('+', " ")), decoded(&value.replace('+', " ")))).collect()
}

/// Decodes percent escapes: `%41` is `A`. Invalid escapes stay as they are.
fn decoded(text: &str) -> String {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, behind)) = rest.split_first() {
        let code = behind.get(..2).filter(|hex| hex.iter().all(u8::is_ascii_hexdigit));
        let code = code.and_then(|hex| std::str::from_utf8(hex).ok());
        let byte = code.and_then(|hex| u8::from_str_radix(hex, 16).ok());
        match byte {
            Some(byte) if *first == b'%' => {
                bytes.push(byte);
                rest = &behind[2..];
            }
            _ => {
                bytes.push(*first);
                rest = behind;
            }
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Status code and reason of a response.
pub type Status = &'static str;

pub mod status {
    pub const OK: &str = "200 OK";
    pub const MOVED: &str = "308 Permanent Redirect";
    pub const BAD_REQUEST: &str = "400 Bad Request";
    pub const UNAUTHORIZED: &str = "401 Unauthorized";
    pub const FORBIDDEN: &str = "403 Forbidden";
    pub const NOT_FOUND: &str = "404 Not Found";
    pub const METHOD_NOT_ALLOWED: &str = "405 Method Not Allowed";
    pub const CONFLICT: &str = "409 Conflict";
    pub const GONE: &str = "410 Gone";
    pub const LENGTH_REQUIRED: &str = "411 Length Required";
    pub const CONTENT_TOO_LARGE: &str = "413 Content Too Large";
    pub const TOO_MANY_REQUESTS: &str = "429 Too Many Requests";
    pub const HEAD_TOO_LONG: &str = "431 Request Header Fields Too Large";
    pub const INTERNAL_SERVER_ERROR: &str = "500 Internal Server Error";
    pub const SERVICE_UNAVAILABLE: &str = "503 Service Unavailable";
}

/// Body of a response.
#[derive(Debug)]
pub enum Body {
    Bytes(Vec<u8>),
    /// A large listing. The next one of its kind starts when this one is sent.
    Listing {
        bytes: Vec<u8>,
        _permit: OwnedSemaphorePermit,
    },
    /// The first bytes of a file, and their number.
    File(File, u64),
}

#[derive(Debug)]
pub struct Response {
    pub status: Status,
    pub content_type: &'static str,
    pub headers: Vec<(&'static str, String)>,
    pub body: Body,
}

impl Response {
    pub fn text(status: Status, text: impl Into<String>) -> Response {
        Response::new(status, "text/plain; charset=utf-8", text.into().into_bytes())
    }

    pub fn new(status: Status, content_type: &'static str, bytes: Vec<u8>) -> Response {
        Response { status, content_type, headers: Vec::new(), body: Body::Bytes(bytes) }
    }

    /// Keeps the permit of a listing until the response is sent, if the response is large.
    pub(super) fn holding(self, permit: Option<OwnedSemaphorePermit>) -> Response {
        const LARGE: usize = 1 << 20;
        let body = match (self.body, permit) {
            (Body::Bytes(bytes), Some(permit)) if bytes.len() > LARGE => Body::Listing { bytes, _permit: permit },
            (body, _) => body,
        };
        Response { body, ..self }
    }

    /// Writes the response, without its body if the method is HEAD.
    /// Errors: the connection or the file fails.
    pub fn write(self, method: Method, out: &mut impl Write) -> io::Result<()> {
        let length = match &self.body {
            Body::Bytes(bytes) | Body::Listing { bytes, .. } => bytes.len() as u64,
            Body::File(_, length) => *length,
        };
        let mut head = format!("HTTP/1.1 {}\r\n", self.status);
        let usual = [
            ("Content-Type", self.content_type.to_owned()),
            ("Content-Length", length.to_string()),
            ("Cache-Control", "no-store".to_owned()),
            ("Connection", "close".to_owned()),
        ];
        for (name, value) in usual.into_iter().chain(self.headers) {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        head.push_str("\r\n");
        out.write_all(head.as_bytes())?;
        match self.body {
            _ if method == Method::Head => {}
            Body::Bytes(ref bytes) | Body::Listing { ref bytes, .. } => out.write_all(bytes)?,
            Body::File(file, length) => {
                let sent = io::copy(&mut io::Read::take(file, length), out)?;
                if sent < length {
                    return Err(io::Error::new(
                        io::ErrorKind::UnexpectedEof,
                        "the file was truncated while it was being sent",
                    ));
                }
            }
        }
        out.flush()
    }
}

/// Size of the buffer for receiving a body.
const PIECE: usize = 256 << 10;

/// Body of a request, which is read from the connection on demand.
pub(super) struct Upload<'a> {
    wire: &'a mut Wire,
    /// Part of the body that arrived with the head.
    begun: Vec<u8>,
    pub(super) length: Option<u64>,
    expects_continue: bool,
}

impl<'a> Upload<'a> {
    pub(super) fn new(wire: &'a mut Wire, request: &Request, begun: Vec<u8>) -> Upload<'a> {
        Upload { wire, begun, length: request.length, expects_continue: request.expects_continue }
    }

    /// Writes the whole body to `to`.
    /// Errors: the connection fails or closes before the end, or `to` fails.
    pub(super) fn save(&mut self, to: &mut impl Write) -> io::Result<()> {
        let mut left = self.length.unwrap_or(0);
        if self.expects_continue {
            self.wire.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
            self.wire.flush()?;
        }
        let begun = std::mem::take(&mut self.begun);
        let here = begun.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        to.write_all(&begun[..here])?;
        left -= here as u64;
        let mut piece = vec![0; PIECE];
        while left > 0 {
            let most = piece.len().min(usize::try_from(left).unwrap_or(usize::MAX));
            let read = self.wire.read(&mut piece[..most])?;
            if read == 0 {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the connection was closed before the request body was complete",
                ));
            }
            to.write_all(&piece[..read])?;
            left -= read as u64;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Option<Request>, BadRequest> {
        parse(text.as_bytes())
    }

    #[test]
    fn requests_are_read() {
        let text =
            "GET /commands/stmk?traceMask=1%2b1&x=a+b&flag HTTP/1.1\r\nHost: x\r\naUthorization:  digest a:b \r\n\r\n";
        let request = parsed(text).unwrap().unwrap();
        assert_eq!((request.method, &*request.path), (Method::Get, "/commands/stmk"));
        assert_eq!(
            (request.argument("traceMask"), request.argument("x"), request.argument("flag"), request.argument("y")),
            (Some("1+1"), Some("a b"), Some(""), None)
        );
        assert_eq!(request.authorization.as_deref(), Some("digest a:b"));
        assert_eq!(parsed(&text[..40]), Ok(None), "the rest may come");
        let text = "GET / HTTP/1.1\r\nCookie: a=1; key=x=y ;b=\r\n\r\n";
        let cookies = parsed(text).unwrap().unwrap();
        assert_eq!(["a", "key", "b", "c"].map(|name| cookies.cookie(name)), [Some("1"), Some("x=y"), Some(""), None]);

        for (target, path) in [
            ("http://host:8080/commands/ruok?x=a://b", "/commands/ruok"),
            ("HTTP://host", "/"),
            ("/a?b=http://c/d", "/a"),
        ] {
            let request = parsed(&format!("GET {target} HTTP/1.1\r\nHost: x\r\n\r\n")).unwrap().unwrap();
            assert_eq!(request.path, path, "{target}");
        }
    }

    #[test]
    fn what_is_no_request_is_refused() {
        assert_eq!(parsed("ruok\r\n\r\n"), Err(MALFORMED));
        assert_eq!(parsed("\x16\x03\x01\x02"), Err(MALFORMED), "TLS");
        assert_eq!(parsed("DELETE / HTTP/1.1\r\n\r\n"), Err(OTHER_METHOD));
        assert_eq!(parsed(&format!("GET /{} HTTP/1.1\r\n", "a".repeat(MAX_HEAD))), Err(TOO_LONG));
        let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(MAX_HEADERS + 1));
        assert_eq!(parsed(&many), Err(TOO_LONG));
    }

    #[test]
    fn odd_encodings_stay_as_they_are() {
        for (text, meant) in
            [("%", "%"), ("%4", "%4"), ("%zz", "%zz"), ("%41%", "A%"), ("%+1", "%+1"), ("%ff", "\u{fffd}")]
        {
            assert_eq!(decoded(text), meant, "{text}");
        }
    }

    #[test]
    fn responses_are_written() {
        let mut out = Vec::new();
        let mut response = Response::text(status::FORBIDDEN, "no\n");
        response.headers.push(("X-Why", "because".to_owned()));
        response.write(Method::Get, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        let head = "HTTP/1.1 403 Forbidden\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: 3\r\n";
        assert!(text.starts_with(head), "{text}");
        assert!(text.ends_with("Connection: close\r\nX-Why: because\r\n\r\nno\n"), "{text}");
        let mut out = Vec::new();
        Response::text(status::OK, "body").write(Method::Head, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert!(text.contains("Content-Length: 4\r\n") && text.ends_with("\r\n\r\n"), "{text}");
    }
}
