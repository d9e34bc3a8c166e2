//! The network between a group of clients and the servers: its sockets, bandwidth and encryption.

use crate::plan::{KIB, LinkShape, MIB};
use rustls::{ClientConfig, ClientConnection};
use socket2::SockRef;
use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::{TcpSocket, TcpStream};

pub struct Link {
    pub shape: LinkShape,
    tls: Option<Arc<ClientConfig>>,
    /// End of the transfers so far. Connections queue behind it, and so share the bandwidth equally.
    busy_until: Cell<Instant>,
    bytes: Cell<usize>,
    /// Receive buffer of all connections, whose length is the most that one reads in its turn.
    pub buffer: RefCell<Vec<u8>>,
}

impl Link {
    pub fn new(shape: LinkShape, tls: Option<Arc<ClientConfig>>) -> Link {
        let turn = if matches!(shape, LinkShape::Loopback) { MIB } else { 64 * KIB };
        Link { shape, tls, busy_until: Cell::new(Instant::now()), bytes: Cell::new(0), buffer: vec![0; turn].into() }
    }

    pub async fn connect(&self, addr: SocketAddr) -> io::Result<(TcpStream, Option<ClientConnection>)> {
        let socket = TcpSocket::new_v4()?;
        socket.set_nodelay(true)?;
        if matches!(self.shape, LinkShape::Loopback) {
            socket.set_recv_buffer_size(4 * MIB as u32)?;
        } else {
            SockRef::from(&socket).set_tcp_mss(1448)?;
            socket.set_recv_buffer_size(32 * KIB as u32)?;
            socket.set_send_buffer_size(32 * KIB as u32)?;
        }
        let tls = self.tls.clone().map(|config| {
            let mut tls = ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
            tls.set_buffer_limit(None);
            tls
        });
        Ok((socket.connect(addr).await?, tls))
    }

    /// Accounts for a transfer. Returns the time at which its connection may continue, if the link limits that.
    pub fn transfer(&self, bytes: usize) -> Option<Instant> {
        self.bytes.set(self.bytes.get() + bytes);
        let LinkShape::Ethernet { kib_per_second } = self.shape else { return None };
        let takes = Duration::from_secs_f64(bytes as f64 / (kib_per_second * KIB) as f64);
        self.busy_until.set(self.busy_until.get().max(Instant::now()) + takes);
        Some(self.busy_until.get())
    }

    /// Returns the bytes that were transferred since the last call.
    pub fn take_bytes(&self) -> usize {
        self.bytes.take()
    }
}
