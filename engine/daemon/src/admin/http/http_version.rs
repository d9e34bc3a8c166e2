//! Makes every response begin with `HTTP/1.1`, which scripts search for.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream whose first bytes are replaced by `HTTP/1.1`. hyper repeats the version of the request, whereas ZooKeeper
/// and RFC 9110 (section 6.2) respond to HTTP/1.0 with the server's own.
pub(super) struct AlwaysHttp11<S> {
    stream: S,
    /// The part of the version that is not written yet.
    version: &'static [u8],
}

impl<S> AlwaysHttp11<S> {
    pub(super) fn new(stream: S) -> AlwaysHttp11<S> {
        AlwaysHttp11 { stream, version: b"HTTP/1.1" }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AlwaysHttp11<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AlwaysHttp11<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let AlwaysHttp11 { stream, version } = self.get_mut();
        // hyper writes a head as one slice.
        let Some(rest) = slices.first().and_then(|head| head.get(version.len()..)) else {
            return Pin::new(stream).poll_write_vectored(context, slices);
        };
        let replaced = [&[IoSlice::new(version), IoSlice::new(rest)], &slices[1..]].concat();
        let written = ready!(Pin::new(stream).poll_write_vectored(context, &replaced))?;
        *version = version.get(written..).unwrap_or_default();
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
