//! The HTTP layer of the admin server and the metrics ports, on hyper.
//!
//! One thread per port runs the I/O of all its connections, so a slow caller costs no thread, except during an
//! authorized upload. Handlers block, and run on worker threads. Each connection carries one request.

mod connections;
mod exchange;
mod http_version;
mod listener;
mod origin;
mod pace;
mod request;
mod response;
mod upload;
mod workers;

pub(super) use hyper::Method;
pub(crate) use listener::{PortTls, serve};
pub(super) use request::Request;
pub(super) use response::{Body, Response, Status};
pub(super) use upload::{SaveError, Upload};
pub(super) use workers::Pool;
