//! A server that immediately sends a canned reply to each request of a load, to measure and test loadgen itself. Any
//! other request closes the connection.
//!
//! It encodes its replies by hand, so that it cannot share a bug with the codec that loadgen uses. `self-test` measures
//! loadgen against it. The system tests include this module by path, so it must not import the rest of the crate.

pub mod behaviour;
pub mod counts;
mod event_loop;
mod wire;

use behaviour::Behaviour;
use counts::Counts;
use event_loop::{EventLoop, LISTENER, WAKER};
use mio::net::TcpListener;
use mio::{Interest, Poll, Waker};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

/// The server, in a separate thread. Dropping this stops it.
#[derive(Debug)]
pub struct NullServer {
    pub address: SocketAddr,
    pub counts: Arc<Counts>,
    stop: Arc<AtomicBool>,
    waker: Waker,
    thread: Option<JoinHandle<()>>,
}

impl NullServer {
    /// Starts a server on a free port of loopback.
    pub fn spawn(behaviour: Behaviour) -> io::Result<NullServer> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKER)?;
        let mut listener = TcpListener::bind(SocketAddr::from((behaviour.host, 0)))?;
        let address = listener.local_addr()?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let counts = Arc::new(Counts::default());
        let stop = Arc::new(AtomicBool::new(false));
        let event_loop = EventLoop::new(behaviour, Arc::clone(&counts));
        let thread = {
            let stop = Arc::clone(&stop);
            std::thread::Builder::new()
                .name("null server".into())
                .spawn(move || event_loop.serve(poll, &listener, &stop))?
        };
        Ok(NullServer { address, counts, stop, waker, thread: Some(thread) })
    }

    /// Asks the server's thread to close all connections, and does not wait for it.
    pub fn close_connections(&self) {
        // Writing to an open eventfd does not fail.
        let _ = self.waker.wake();
    }
}

impl Drop for NullServer {
    fn drop(&mut self) {
        // The flag publishes no other data. The wake-up below makes the thread read it.
        self.stop.store(true, Ordering::Relaxed);
        self.close_connections();
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has printed its message.
            let _ = thread.join();
        }
    }
}
