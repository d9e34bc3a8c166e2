//! Fetches the text of a server's metrics, over HTTP or with `mntr`.

use crate::arguments::addresses::{resolve_host_names, resolve_one};
use crate::servers::four_letter::send_command;
use crate::servers::https::TlsConnector;
use anyhow::{Result, ensure};
use loadgen_driver::security::Security;
use ringkeeper_client::ProbeError;
use std::io::{self, ErrorKind, Read};
use std::time::Duration;
use ureq::Agent;
use ureq::http::{StatusCode, Version};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, TcpConnector};

/// Timeout for connecting and for each read, not for the whole request.
const HTTP_TIMEOUT: Duration = Duration::from_secs(5);
/// A longer HTTP body is an error. `mntr` has the limits of `send_command`.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// Sends `mntr`. A port that gets no load may be plaintext even if the load uses TLS, so plaintext is tried first
/// there. That is safe, because the request contains no secret.
pub(super) fn mntr(server: &str, security: &Security) -> Result<String> {
    let address = resolve_one(server)?;
    // `hosts` has the addresses of the load, which are known to use TLS.
    if security.tls.is_some() && security.hosts.contains_key(&address) {
        return Ok(send_command(address, security, "mntr")?);
    }
    let plaintext = send_command(address, &Security::default(), "mntr");
    let is_alert = plaintext.as_ref().is_ok_and(|text| ProbeError::from_srvr(text) == Some(ProbeError::Tls));
    // A TLS port responds to plaintext with an alert, or closes the connection.
    if security.tls.is_some() && (is_alert || plaintext.as_ref().map_or(true, String::is_empty)) {
        let security = Security { hosts: resolve_host_names(&[server.to_owned()]).into(), ..security.clone() };
        return Ok(send_command(address, &security, "mntr")?);
    }
    ensure!(!is_alert, "the port requires TLS; pass --tls-ca FILE (RINGKEEPER_TLS_CA)");
    Ok(plaintext?)
}

/// Returns the body of a page. Any status but 200 is an error, including a redirect. HTTP/1.0 rules out chunked
/// encoding.
pub(super) fn http_get(url: &str, security: &Security) -> Result<String> {
    let config = Agent::config_builder().proxy(None).max_redirects(0).http_status_as_error(false);
    let config = config.timeout_connect(Some(HTTP_TIMEOUT)).timeout_per_read(Some(HTTP_TIMEOUT)).build();
    let connector = ().chain(TcpConnector::default()).chain(TlsConnector(security.tls.clone()));
    let agent = Agent::with_parts(config, connector, DefaultResolver::default());
    let response = agent.get(url).version(Version::HTTP_10).call().map_err(|error| match error {
        ureq::Error::Io(error) if error.kind() != ErrorKind::UnexpectedEof => error,
        ureq::Error::Io(_) | ureq::Error::Protocol(_) => io::Error::other("the response is not HTTP"),
        // This error quotes the URL with its password.
        ureq::Error::BadUri(_) => io::Error::other("the URL is not valid"),
        other => other.into_io(),
    })?;
    ensure!(response.status() == StatusCode::OK, "{:?} {}", response.version(), response.status());
    let mut body = Vec::new();
    response.into_body().into_reader().take(MAX_RESPONSE_BYTES + 1).read_to_end(&mut body)?;
    ensure!(body.len() as u64 <= MAX_RESPONSE_BYTES, "the response exceeds {MAX_RESPONSE_BYTES} bytes");
    Ok(String::from_utf8_lossy(&body).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_that_does_not_speak_http_is_reported_as_such() -> Result<()> {
        for reply in ["", "imok, but not HTTP\r\n\r\n"] {
            let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
            let url = format!("http://{}/metrics", listener.local_addr()?);
            let server = std::thread::spawn(move || {
                let (mut stream, _) = listener.accept()?;
                io::Write::write_all(&mut stream, reply.as_bytes())?;
                stream.shutdown(std::net::Shutdown::Write)?;
                io::copy(&mut stream, &mut io::sink())
            });
            assert_eq!(
                http_get(&url, &Security::default()).expect_err("no page").to_string(),
                "the response is not HTTP",
                "{reply:?}"
            );
            drop(server.join());
        }
        Ok(())
    }
}
