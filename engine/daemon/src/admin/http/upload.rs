//! Request bodies. hyper reads none of a body, and sends no `100 Continue`, before one of these functions asks for it.

use super::pace::Pace;
use hyper::body::{Body as _, Bytes, Incoming};
use std::error::Error as _;
use std::future::poll_fn;
use std::io::{self, Write};
use std::pin::Pin;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// A body that has not been read yet.
pub(super) struct PendingBody {
    incoming: Incoming,
    /// Value of `Content-Length`; `None` without that header, or with chunked encoding.
    pub(super) length: Option<u64>,
}

impl PendingBody {
    pub(super) fn new(incoming: Incoming, has_length: bool) -> PendingBody {
        let length = if has_length { incoming.size_hint().exact() } else { None };
        PendingBody { incoming, length }
    }

    /// Returns the next chunk; `None` at the end.
    async fn next_chunk(&mut self, pace: &mut Pace) -> io::Result<Option<Bytes>> {
        let started_at = Instant::now();
        let frame = poll_fn(|context| Pin::new(&mut self.incoming).poll_frame(context));
        let frame = tokio::time::timeout(pace.remaining(), frame).await.map_err(|_| pace.timeout_error())?;
        let frame = frame.transpose().map_err(|error| to_io_error(&error))?;
        // A frame without data holds trailers, which are ignored.
        let chunk = frame.map(|frame| frame.into_data().unwrap_or_default());
        pace.record(started_at.elapsed(), chunk.as_ref().map_or(0, Bytes::len));
        Ok(chunk)
    }

    /// Reads the whole body without occupying a thread. `on_growth` gets the number of bytes received so far.
    ///
    /// # Errors
    /// `FileTooLarge` beyond the limit, `TimedOut`, or the connection fails.
    pub(super) async fn collect(
        &mut self,
        limit: usize,
        timeout: Duration,
        on_growth: impl Fn(usize),
    ) -> io::Result<Vec<u8>> {
        if self.length.is_some_and(|length| length > limit as u64) {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let (mut bytes, mut pace) = (Vec::new(), Pace::new(timeout));
        while let Some(chunk) = self.next_chunk(&mut pace).await? {
            if bytes.len() + chunk.len() > limit {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            bytes.extend_from_slice(&chunk);
            on_growth(bytes.len());
        }
        Ok(bytes)
    }
}

fn to_io_error(error: &hyper::Error) -> io::Error {
    match error.source().and_then(|cause| cause.downcast_ref::<io::Error>()) {
        Some(cause) if cause.kind() != io::ErrorKind::UnexpectedEof => io::Error::other(cause.to_string()),
        _ => io::Error::other("the connection was closed before the request body was complete"),
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    #[error("the Content-Length header is required")]
    UnknownLength,
    /// The connection has failed, or is too slow.
    #[error(transparent)]
    Receive(io::Error),
    #[error("the server cannot store the upload: {0}")]
    Store(io::Error),
}

/// A body that a handler reads on its worker thread, after it has checked that the caller may replace all data.
pub struct Upload<'a> {
    body: PendingBody,
    /// Length of the body in bytes, if the client states it.
    pub length: Option<u64>,
    timeout: Duration,
    /// Makes the connection the last to be evicted.
    protect: &'a dyn Fn(),
}

impl<'a> Upload<'a> {
    pub(super) fn new(body: PendingBody, timeout: Duration, protect: &'a dyn Fn()) -> Upload<'a> {
        Upload { length: body.length, body, timeout, protect }
    }

    /// Makes the connection the last to be evicted. Use it only for a caller who may access all data.
    pub fn protect_connection(&self) {
        (self.protect)();
    }

    /// Protects the connection from eviction, and blocks until the whole body is written to `to`. The handler must
    /// first check [`Upload::length`] against its limit.
    pub fn save(&mut self, to: &mut impl Write) -> Result<(), SaveError> {
        if self.length.is_none() {
            return Err(SaveError::UnknownLength);
        }
        self.protect_connection();
        let (runtime, mut pace) = (Handle::current(), Pace::new(self.timeout));
        while let Some(chunk) = runtime.block_on(self.body.next_chunk(&mut pace)).map_err(SaveError::Receive)? {
            to.write_all(&chunk).map_err(SaveError::Store)?;
        }
        Ok(())
    }
}
