//! The files in which a server keeps the members of its ensemble.

use crate::support::four_letter::mode;
use crate::support::ports::free_port;
use crate::support::server::{KillOnDrop, kill_with_parent, ringkeeper_binary, scratch};
use crate::support::wait_until;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, Stdio};

fn start(config: &Path, addr: SocketAddr) -> KillOnDrop {
    let mut command = Command::new(ringkeeper_binary());
    command.arg("serve").arg(config).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    kill_with_parent(&mut command);
    let child = KillOnDrop(command.spawn().unwrap());
    wait_until("the server leads", || mode(addr).as_deref() == Some("leader"));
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

    let server = start(&config, addr);
    wait_until("the members are in a file of their own", || !fs::read_to_string(&config).unwrap().contains(&list));
    let rewritten = fs::read_to_string(&config).unwrap();
    let pointer = rewritten.lines().find(|line| line.starts_with("dynamicConfigFile=")).unwrap();
    assert_eq!(rewritten, text(&format!("{pointer}\r\n")));
    assert_eq!(fs::read_to_string(dir.path().join("zoo.cfg.bak")).unwrap(), text(&list));
    let members = fs::read_to_string(&pointer["dynamicConfigFile=".len()..]).unwrap();
    assert_eq!(members, list.trim_end().replace(';', ":participant;"));

    drop(server);
    drop(start(&config, addr));
    assert_eq!(fs::read_to_string(&config).unwrap(), rewritten);
}
