//! Sets up the TUN device to which all packets between servers go.

use super::nat::SERVER_ADDRESS;
use anyhow::{Context, Result, bail};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Command, Stdio};

const DEVICE: &str = "places";
/// Length of the device's queue in packets. A longer burst would lose packets.
const DEVICE_QUEUE_LEN: &str = "10000";

/// Moves this thread, and so all processes and threads that it starts from now on, to a new network namespace with
/// a TUN device. Returns the device, in non-blocking mode.
pub fn create_in_new_namespace() -> Result<File> {
    // SAFETY: no pointers are passed.
    if unsafe { libc::unshare(libc::CLONE_NEWNET) } != 0 {
        let error = io::Error::last_os_error();
        bail!("--packets needs a network namespace: {error}; run it as root, or after `unshare --map-root-user --net`");
    }
    let opened = OpenOptions::new().read(true).write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun");
    let file = opened.context("--packets needs /dev/net/tun")?;
    attach(&file).context("--packets needs a TUN device")?;
    // The prefix covers both ranges of the NAT: 198.18.0.0/16 (outbound) and 198.19.0.0/16 (return traffic).
    let address = format!("{SERVER_ADDRESS}/15");
    ip(&["link", "set", "lo", "up"])?;
    ip(&["address", "add", &address, "dev", DEVICE])?;
    ip(&["link", "set", DEVICE, "txqueuelen", DEVICE_QUEUE_LEN, "up"])?;
    Ok(file)
}

/// Creates the TUN device, and attaches it to an open `/dev/net/tun`.
fn attach(file: &File) -> io::Result<()> {
    // SAFETY: `ifreq` consists of integers and raw pointers, for which all-zero bytes are valid.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(DEVICE.bytes()) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: `file` keeps the descriptor open. `TUNSETIFF` reads and writes one `ifreq`, which outlives the call.
    if unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF as _, &raw mut request) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

fn ip(arguments: &[&str]) -> Result<()> {
    let output = Command::new("ip").args(arguments).stdin(Stdio::null()).output();
    let output = output.context("--packets needs the ip command (package iproute2)")?;
    if !output.status.success() {
        bail!("ip {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}
