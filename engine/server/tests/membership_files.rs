//! The files in which a server keeps the members of its ensemble.

use crate::support::client::four_letter_word;
use crate::support::ports::free_port;
use crate::support::server::{kill_with_parent, ringkeeper_binary, scratch};
use crate::support::wait_until;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

fn start(config: &Path, addr: SocketAddr) -> Child {
    let mut command = Command::new(ringkeeper_binary());
    command.arg("serve").arg(config).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    kill_with_parent(&mut command);
    let child = command.spawn().unwrap();
    wait_until("the server leads", || {
        four_letter_word(addr, "srvr", Duration::from_secs(1)).is_ok_and(|told| told.contains("Mode: leader"))
    });
    child
}

#[test]
fn a_server_starts_with_the_files_that_it_has_written() {
    let dir = scratch();
    let config = dir.path().join("zoo.cfg");
    let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let list = format!("server.1=127.0.0.1:{}:{};{addr}\r\n", free_port(), free_port());
    let text = |members: &str| {
        format!(
            "# Members\r\n{members}\r\ndataDir={}\r\nserver.id=1\r\nreconfigEnabled=true\r\nstandaloneEnabled=false\r\n\
             admin.enableServer=false\r\n4lw.commands.whitelist=*\r\n",
            dir.path().join("data").display()
        )
    };
    fs::write(&config, text(&list)).unwrap();

    let mut server = start(&config, addr);
    wait_until("the members are in a file of their own", || !fs::read_to_string(&config).unwrap().contains(&list));
    let rewritten = fs::read_to_string(&config).unwrap();
    let pointer = rewritten.lines().find(|line| line.starts_with("dynamicConfigFile=")).unwrap();
    assert_eq!(rewritten, text(&format!("{pointer}\r\n")));
    assert_eq!(fs::read_to_string(dir.path().join("zoo.cfg.bak")).unwrap(), text(&list));
    let members = fs::read_to_string(&pointer["dynamicConfigFile=".len()..]).unwrap();
    assert_eq!(members, list.trim_end().replace(';', ":participant;"));

    server.kill().unwrap();
    server.wait().unwrap();
    let mut server = start(&config, addr);
    server.kill().unwrap();
    server.wait().unwrap();
    assert_eq!(fs::read_to_string(&config).unwrap(), rewritten);
}
