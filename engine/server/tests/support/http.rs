//! An HTTP client that sends one request per connection.

use super::TIMEOUT;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};

/// `Authorization` header of the super user of [`super::server::SUPER`].
pub const AUTHORIZATION: &str = "Authorization: digest super:admin\r\n";

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub head: String,
    pub body: Vec<u8>,
}

impl Response {
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }

    /// Returns the error of a failed admin command.
    pub fn error(&self) -> String {
        self.json()["error"].as_str().unwrap_or_default().to_owned()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().skip(1).filter_map(|line| line.split_once(':'));
        lines.find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }
}

/// Requests a path by HTTP/1.0, in which responses have no chunks.
pub fn get(addr: SocketAddr, path: &str) -> Response {
    send_request(addr, format!("GET {path} HTTP/1.0\r\n\r\n"))
}

/// Sends a request as it is. Returns the response.
pub fn send_request(addr: SocketAddr, request: impl AsRef<[u8]>) -> Response {
    let mut stream = TcpStream::connect(addr).unwrap();
    stream.write_all(request.as_ref()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    read_response(stream).unwrap()
}

/// Reads a response until the server closes the connection.
pub fn read_response(mut stream: impl Read) -> io::Result<Response> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    let at = bytes.windows(4).position(|four| four == b"\r\n\r\n").expect("an answer has a head");
    let body = bytes.split_off(at + 4);
    let head = String::from_utf8(bytes).unwrap();
    let status = head.split(' ').nth(1).and_then(|text| text.parse().ok()).expect("a status");
    Ok(Response { status, head, body })
}
