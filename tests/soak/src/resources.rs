//! Memory and descriptors of a server, measured from outside.

use socket2::{Domain, Protocol, Socket, Type};
use std::fmt;
use std::fs;
use std::io::{self, Read};

/// Memory that a cgroup would charge and could not reclaim, in bytes.
#[derive(Clone, Copy, Default)]
pub struct Memory {
    pub anonymous: usize,
    /// Most anonymous memory that the process has ever had.
    pub peak: usize,
    /// Queues of the client sockets.
    pub unread: usize,
    pub unsent: usize,
}

impl Memory {
    /// Measures all but the sockets. Returns `None` if the process has exited.
    pub fn of_process(pid: u32) -> Option<Memory> {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let bytes = |name: &str| -> Option<usize> {
            let line = status.lines().find_map(|line| line.strip_prefix(name))?;
            Some(line.trim().trim_end_matches(" kB").parse::<usize>().ok()? << 10)
        };
        let peak = bytes("VmHWM:")?.saturating_sub(bytes("RssFile:")?);
        Some(Memory { anonymous: bytes("RssAnon:")?, peak, unread: 0, unsent: 0 })
    }

    /// Adds the sockets if they may take the total beyond `limit`. Finding them takes the kernel milliseconds.
    pub fn with_sockets(mut self, client_port: u16, limit: usize) -> Memory {
        if tcp_memory().is_none_or(|bytes| self.anonymous + bytes > limit) {
            (self.unread, self.unsent) = socket_queues(client_port).expect("the kernel supports sock_diag for TCP");
        }
        self
    }

    pub fn total(&self) -> usize {
        self.peak.max(self.anonymous + self.unread + self.unsent)
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [anonymous, peak, unread, unsent] = [self.anonymous, self.peak, self.unread, self.unsent].map(|n| n >> 20);
        write!(f, "{anonymous} MiB anonymous (peak {peak}), {unread} MiB unread and {unsent} MiB unsent in sockets")
    }
}

pub fn descriptors(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count)
}

/// Returns the memory of all TCP sockets of the machine.
fn tcp_memory() -> Option<usize> {
    let text = fs::read_to_string("/proc/net/sockstat").ok()?;
    let pages: usize = text.lines().find(|line| line.starts_with("TCP:"))?.rsplit_once(" mem ")?.1.parse().ok()?;
    Some(pages * rustix::param::page_size())
}

/// Returns the bytes in the receive and send queues of the connections to a port, by sock_diag(7). `/proc/net/tcp`
/// would format every socket of the machine.
fn socket_queues(port: u16) -> io::Result<(usize, usize)> {
    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const TCP_LISTEN: u32 = 10;
    let protocol = Protocol::from(libc::NETLINK_SOCK_DIAG);
    let mut socket = Socket::new(Domain::from(libc::AF_NETLINK), Type::DGRAM, Some(protocol))?;
    // A `nlmsghdr` of 16 bytes, and an `inet_diag_req_v2`.
    let mut request = [0; 72];
    request[..4].copy_from_slice(&72_u32.to_ne_bytes());
    request[4..6].copy_from_slice(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request[6..8].copy_from_slice(&((libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16).to_ne_bytes());
    request[16..18].copy_from_slice(&[libc::AF_INET as u8, libc::IPPROTO_TCP as u8]);
    request[20..24].copy_from_slice(&(!(1_u32 << TCP_LISTEN)).to_ne_bytes());
    request[24..26].copy_from_slice(&port.to_be_bytes());
    socket.send(&request)?;
    let (mut unread, mut unsent, mut buffer) = (0, 0, vec![0; 32 << 10]);
    loop {
        let len = socket.read(&mut buffer)?;
        let mut messages = &buffer[..len];
        while !messages.is_empty() {
            let word = |at: usize| u32::from_ne_bytes(*messages[at..].first_chunk().unwrap());
            match u16::from_ne_bytes([messages[4], messages[5]]) {
                // A `nlmsghdr`, and an `inet_diag_msg` with `idiag_rqueue` and `idiag_wqueue`.
                SOCK_DIAG_BY_FAMILY => (unread, unsent) = (unread + word(72) as usize, unsent + word(76) as usize),
                // The last message has an error number.
                _ if word(16) == 0 => return Ok((unread, unsent)),
                _ => return Err(io::Error::from_raw_os_error(-(word(16) as i32))),
            }
            messages = &messages[(word(0) as usize).next_multiple_of(4)..];
        }
    }
}
