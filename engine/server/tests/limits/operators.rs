//! The shell and the console, with a tree that fills the server's memory.

use super::{NO_NODE, THROTTLED, change, start};
use crate::support::client::{Client, create_body};
use crate::support::http::get;
use crate::support::program::{ringkeeper, run};
use crate::support::server::{ADMIN, ringkeeper_binary};
use crate::support::wait_until;
use crate::support::wire::{Acl, op, open_acl};
use serde_json::Value;
use std::process::Command;

#[test]
fn deleteall_takes_less_memory_than_the_names_of_the_children() {
    let server = start(&[]);
    let mut client = Client::connect(server.addr());
    client.create("/queue", b"", 0).unwrap();
    let create = create_body(&format!("/queue/{}", "n".repeat(1_000)), b"", &open_acl(), 2);
    for _ in 0..400 {
        (0..100).for_each(|_| _ = client.send(op::CREATE, &create.0));
        (0..100).for_each(|_| assert_eq!(client.reply().unwrap().0.err, 0));
    }
    let script = format!("ulimit -d 32768 && exec \"$0\" cli -s {} deleteall /queue", server.addr());
    let output = run(Command::new("sh").args(["-c", &script]).arg(ringkeeper_binary()));
    assert_eq!(output.status, Some(0), "{output:?}");
    assert_eq!(client.exists("/queue", false), Err(NO_NODE));
}

#[test]
fn a_listing_that_is_too_large_has_a_hint() {
    let mut server = start(&[]);
    let (mut client, address) = (Client::connect(server.addr()), server.addr().to_string());
    client.create("/queue", b"", 0).unwrap();
    (0..30).for_each(|_| _ = client.create(&format!("/queue/{}", "n".repeat(100_000)), b"", 2).unwrap());
    change(&mut server, &[("memory.limit.bytes", "1000")], "memory pressure: rejecting");
    wait_until("the listing fails", || client.children("/queue", false).is_err());
    for flag in ["-s", "-l", "-R"] {
        let output = ringkeeper(&[&"cli", &"-s", &address, &"ls", &flag, &"/queue"]);
        assert!(output.status == Some(1) && output.err.contains("`deleteall /queue`"), "{flag}: {}", output.err);
    }
}

#[test]
fn the_console_names_a_leak_only_to_those_who_may_read_it() {
    for (acl, is_public) in [(open_acl(), true), (vec![Acl::new(31, "auth", "")], false)] {
        let server = start(&[ADMIN, ("memory.limit.bytes", "128MiB"), ("memory.refuse.percent", "50")]);
        let console = |name: &str| get(server.admin(), &format!("/console/api/{name}")).json();
        let mut client = Client::connect(server.addr());
        client.auth("digest", b"owner:password").unwrap();
        client.create_acl("/leaky", b"", &acl, 0).unwrap();
        assert_eq!((0..2_000).find_map(|_| client.create("/leaky/n-", &[7; 100_000], 2).err()), Some(THROTTLED));
        let expected = if is_public { "the growth is below /leaky" } else { "below a path that the server log names" };
        wait_until("the banner has a cause", || console("ensemble")["problems"].to_string().contains(expected));
        assert_eq!(console("ensemble").to_string().contains("leaky"), is_public);

        let requests = console("requests");
        let memory = |usage: &Value| usage["memory"].as_i64().unwrap();
        let rows: Vec<i64> = requests["namespaces"].as_array().unwrap().iter().map(memory).collect();
        let remainder = memory(&requests["total"]) - rows.iter().sum::<i64>();
        assert!(rows.is_sorted_by(|one, next| one >= next) && (remainder == 0) == is_public, "{requests}");
    }
}
