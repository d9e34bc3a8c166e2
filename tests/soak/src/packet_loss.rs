//! Drops the packets that a server gets from other servers, by a filter on its sockets. Unlike a proxy, that leaves the
//! retransmissions to TCP. Unlike a network namespace, it leaves the clients on the loopback device.

use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use socket2::{SockAddr, SockFilter, Socket};
use std::net::SocketAddr;
use std::{fs, io};

/// Packets are lost until this is dropped.
pub struct PacketLoss(Vec<Socket>);

impl PacketLoss {
    /// Affects the present connections of a process from or to `peers`. Needs the permission to trace the process.
    pub fn begin(pid: u32, peers: &[SocketAddr]) -> io::Result<PacketLoss> {
        let process = pidfd_open(Pid::from_raw(pid.cast_signed()).unwrap(), PidfdFlags::empty())?;
        let duplicate = |fd| pidfd_getfd(&process, fd, PidfdGetfdFlags::empty()).map(Socket::from);
        // Checks the permission. Other descriptors may be closed at any time.
        duplicate(0)?;
        let is_peer = |addr: &SockAddr| addr.as_socket().is_some_and(|addr| peers.contains(&addr));
        let is_link = |socket: &Socket| {
            socket
                .peer_addr()
                .is_ok_and(|remote| is_peer(&remote) || socket.local_addr().is_ok_and(|local| is_peer(&local)))
        };
        let fds =
            fs::read_dir(format!("/proc/{pid}/fd"))?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        let loss = PacketLoss(fds.filter_map(|fd| duplicate(fd).ok()).filter(is_link).collect());
        assert!(!loss.0.is_empty(), "a server has no links");
        let accept_nothing = [SockFilter::new((libc::BPF_RET | libc::BPF_K) as u16, 0, 0, 0)];
        loss.0.iter().try_for_each(|socket| socket.attach_filter(&accept_nothing))?;
        Ok(loss)
    }
}

impl Drop for PacketLoss {
    fn drop(&mut self) {
        self.0.iter().for_each(|socket| drop(socket.detach_filter()));
    }
}
