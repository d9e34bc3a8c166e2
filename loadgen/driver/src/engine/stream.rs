//! Byte stream of a connection, plain or TLS. The socket is edge-triggered: it reports readiness again only after a
//! read has drained it or a write has filled it.

use mio::net::TcpStream;
use rustls::ClientConnection;
use std::io::{self, Read, Write};

#[derive(Debug)]
pub struct Stream {
    pub socket: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Stream {
    pub fn new(socket: TcpStream, tls: Option<ClientConnection>) -> Stream {
        let tls = tls.map(|mut tls| {
            // With a limit, a short write would look like a full socket, and no writable event would follow it.
            tls.set_buffer_limit(None);
            Box::new(tls)
        });
        Stream { socket, tls }
    }

    /// Takes bytes to send. With TLS they are sent by [`Stream::flush`].
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            None => self.socket.write(bytes),
            Some(tls) => tls.writer().write(bytes),
        }
    }

    /// Writes pending TLS records until the socket would block.
    pub fn flush(&mut self) -> io::Result<()> {
        let Some(tls) = &mut self.tls else { return Ok(()) };
        while tls.wants_write() {
            match tls.write_tls(&mut self.socket) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(e) => return Err(e),
                Ok(_) => {}
            }
        }
        Ok(())
    }

    /// Reads until the buffer is full or the socket is drained, so the caller can stop after a short read.
    pub fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.read(buffer) };
        let mut filled = 0;
        loop {
            match tls.reader().read(&mut buffer[filled..]) {
                Ok(0) => return Ok(filled),
                Ok(n) => {
                    filled += n;
                    continue;
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                // Servers close connections without a TLS alert.
                Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(filled),
                Err(e) => return Err(e),
            }
            match tls.read_tls(&mut self.socket) {
                Ok(_) => {}
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                // This is usually `WouldBlock`. In any case the caller must get the data that was already decrypted.
                Err(_) if filled > 0 => return Ok(filled),
                Err(e) => return Err(e),
            }
            if let Err(error) = tls.process_new_packets() {
                // Sends the alert with the reason, if the server still listens.
                let _ = tls.write_tls(&mut self.socket);
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
        }
    }
}
