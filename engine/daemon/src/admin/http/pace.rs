//! Time limits for bodies. A timeout for each read or write is not enough: a byte now and then would satisfy it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

/// Lowest average rate of a transfer, in bytes per second.
const MIN_RATE: u64 = 16 << 10;

/// The time that the server has waited for the caller during one transfer. Its own work does not count.
#[derive(Debug)]
pub(super) struct Pace {
    /// Longest single wait, and the time that the caller may fall behind [`MIN_RATE`].
    timeout: Duration,
    waited: Duration,
    bytes: u64,
}

impl Pace {
    pub(super) fn new(timeout: Duration) -> Pace {
        Pace { timeout, waited: Duration::ZERO, bytes: 0 }
    }

    /// Returns how long the next wait may take.
    pub(super) fn remaining(&self) -> Duration {
        let earned = Duration::from_millis(self.bytes.saturating_mul(1000) / MIN_RATE);
        (self.timeout + earned).saturating_sub(self.waited).min(self.timeout)
    }

    pub(super) fn record(&mut self, waited: Duration, bytes: usize) {
        self.waited += waited;
        self.bytes += bytes as u64;
    }

    pub(super) fn timeout_error(&self) -> io::Error {
        let (seconds, rate) = (self.timeout.as_secs_f64(), MIN_RATE >> 10);
        io::Error::new(io::ErrorKind::TimedOut, format!("it stalled for {seconds} s or was slower than {rate} KiB/s"))
    }
}

/// A socket whose writes fail if the caller reads too slowly.
pub(super) struct PacedSocket {
    socket: TcpStream,
    pace: Pace,
    /// Start and timer of the current wait.
    blocked: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl PacedSocket {
    pub(super) fn new(socket: TcpStream, timeout: Duration) -> PacedSocket {
        PacedSocket { socket, pace: Pace::new(timeout), blocked: None }
    }
}

impl AsyncRead for PacedSocket {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(context, into)
    }
}

impl AsyncWrite for PacedSocket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let PacedSocket { socket, pace, blocked } = self.get_mut();
        if let Poll::Ready(written) = Pin::new(socket).poll_write_vectored(context, slices)? {
            pace.record(blocked.take().map_or(Duration::ZERO, |(since, _)| since.elapsed()), written);
            return Poll::Ready(Ok(written));
        }
        let (_, timer) = blocked.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(pace.remaining()))));
        ready!(timer.as_mut().poll(context));
        Poll::Ready(Err(pace.timeout_error()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the seconds for which a caller may send this many bytes each second, up to an hour.
    fn seconds_tolerated(bytes: usize) -> usize {
        let mut pace = Pace::new(10 * SECOND);
        let is_in_time = |_: &u32| {
            let is_in_time = pace.remaining() >= SECOND;
            pace.record(SECOND, bytes);
            is_in_time
        };
        (0..3600).take_while(is_in_time).count()
    }

    #[test]
    fn a_trickle_times_out_and_a_steady_transfer_does_not() {
        assert_eq!([1, 8 << 10, 16 << 10].map(seconds_tolerated), [10, 19, 3600]);
    }

    #[test]
    fn a_fast_start_does_not_pay_for_a_long_stall() {
        let mut pace = Pace::new(10 * SECOND);
        pace.record(Duration::ZERO, 1 << 30);
        assert_eq!(pace.remaining(), 10 * SECOND);
    }
}
