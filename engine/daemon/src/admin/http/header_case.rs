//! Keeps the letter case of the response headers that scripts search for.

use hyper::http::Extensions;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::cell::RefCell;
use std::convert::Infallible;

/// A request with the headers that are not written in title case.
const TEMPLATE: &[u8] = b"GET / HTTP/1.0\r\nlast_zxid:\r\nsnapshot_size:\r\nensemble:\r\nWWW-Authenticate:\r\n\r\n";

/// Returns the extensions that make a response spell its headers as `TEMPLATE` does. hyper writes all names in
/// lowercase or all in title case, unless a response carries the spellings that hyper recorded in a request.
pub(super) async fn record_spellings() -> Extensions {
    let recorded = RefCell::new(Extensions::new());
    let record = service_fn(|request: hyper::Request<_>| {
        recorded.replace(request.into_parts().0.extensions);
        std::future::ready(Ok::<_, Infallible>(hyper::Response::new(String::new())))
    });
    let connection = TokioIo::new(tokio::io::join(TEMPLATE, tokio::io::sink()));
    let served = http1::Builder::new().preserve_header_case(true).half_close(true).serve_connection(connection, record);
    served.await.expect("the template is a valid request");
    recorded.into_inner()
}
