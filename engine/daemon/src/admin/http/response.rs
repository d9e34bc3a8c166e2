//! A response as the handlers build it, and its conversion for hyper.

use crate::storage::Download;
use hyper::body::{Bytes, Frame, SizeHint};
use hyper::header::{CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE};
use std::fs::File;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

pub type Status = hyper::StatusCode;

/// Body of a response.
#[derive(Debug)]
pub enum Body {
    Bytes(Vec<u8>),
    /// A large listing. The next one of its kind starts when this one is sent.
    Listing(Listing),
    /// A file, and the number of its bytes to send. Only callers who may read all data get files.
    File(File, u64),
}

/// A large body with the permit of its kind of listing, which is released when hyper drops the bytes.
#[derive(Debug)]
pub struct Listing {
    bytes: Vec<u8>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Listing {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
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

    pub fn html(page: String) -> Response {
        Response::new(Status::OK, "text/html; charset=utf-8", page.into_bytes())
    }

    pub fn new(status: Status, content_type: &'static str, bytes: Vec<u8>) -> Response {
        Response { status, content_type, headers: Vec::new(), body: Body::Bytes(bytes) }
    }

    pub fn download(headers: Vec<(&'static str, String)>, body: Body) -> Response {
        Response { status: Status::OK, content_type: "application/octet-stream", headers, body }
    }

    pub fn method_not_allowed(allowed: &str) -> Response {
        let response = Response::text(Status::METHOD_NOT_ALLOWED, format!("method not allowed: use {allowed}\n"));
        Response { headers: vec![("Allow", allowed.to_owned())], ..response }
    }

    /// Keeps the permit of a listing until the response is sent, if the response is large.
    pub fn with_permit(self, permit: Option<OwnedSemaphorePermit>) -> Response {
        const LARGE_BODY_BYTES: usize = 1 << 20;
        let body = match (self.body, permit) {
            (Body::Bytes(bytes), Some(permit)) if bytes.len() > LARGE_BODY_BYTES => {
                Body::Listing(Listing { bytes, _permit: permit })
            }
            (body, _) => body,
        };
        Response { body, ..self }
    }

    /// Converts the response for hyper, and adds the headers that all responses have.
    ///
    /// # Errors
    /// A header is invalid.
    pub(super) fn into_hyper(self) -> hyper::http::Result<hyper::Response<Outgoing>> {
        let body = match self.body {
            Body::Bytes(bytes) => Outgoing::Memory(Bytes::from(bytes)),
            Body::Listing(listing) => Outgoing::Memory(Bytes::from_owner(listing)),
            Body::File(file, remaining) => {
                Outgoing::File { file: file.into(), remaining, buffer: Vec::new(), _download: Download::begin() }
            }
        };
        let head = hyper::Response::builder()
            .status(self.status)
            .header(CONTENT_TYPE, self.content_type)
            .header(CONTENT_LENGTH, body.remaining())
            .header(CACHE_CONTROL, "no-store")
            .header(CONNECTION, "close");
        self.headers.into_iter().fold(head, |head, (name, value)| head.header(name, value)).body(body)
    }
}

/// The part of a body that hyper has not taken yet.
pub(super) enum Outgoing {
    Memory(Bytes),
    File { file: tokio::fs::File, remaining: u64, buffer: Vec<u8>, _download: Download },
}

impl Outgoing {
    fn remaining(&self) -> u64 {
        match self {
            Outgoing::Memory(bytes) => bytes.len() as u64,
            Outgoing::File { remaining, .. } => *remaining,
        }
    }
}

impl hyper::body::Body for Outgoing {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        const CHUNK_BYTES: u64 = ringkeeper_txnlog::disk::REQUEST_BYTES as u64;
        if self.is_end_stream() {
            return Poll::Ready(None);
        }
        let chunk = match self.get_mut() {
            Outgoing::Memory(bytes) => std::mem::take(bytes),
            Outgoing::File { file, remaining, buffer, .. } => {
                buffer.resize(CHUNK_BYTES.min(*remaining) as usize, 0);
                let mut into = ReadBuf::new(buffer);
                ready!(Pin::new(file).poll_read(context, &mut into))?;
                if into.filled().is_empty() {
                    return Poll::Ready(Some(Err(io::Error::other("the file was truncated while it was being sent"))));
                }
                *remaining -= into.filled().len() as u64;
                Bytes::copy_from_slice(into.filled())
            }
        };
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.remaining() == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining())
    }
}
