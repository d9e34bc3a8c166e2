//! A leaking application, as its neighbours and the operator see it.

use super::{THROTTLED, change, start};
use crate::support::client::{Client, Fault};
use crate::support::http::get;
use crate::support::program::{command, json_object, ringkeeper, stdout_of};
use crate::support::server::ADMIN;
use crate::support::wait_until;
use crate::support::wire::Acl;

#[test]
fn a_leak_is_contained_named_and_ended() {
    for cores in ["0", "2"] {
        let mut server =
            start(&[ADMIN, ("client.cores", cores), ("memory.limit.bytes", "128MiB"), ("memory.refuse.percent", "50")]);
        let (mut client, address) = (Client::connect(server.addr()), server.addr().to_string());
        client.auth("digest", b"owner:password").unwrap();
        client.create_acl("/secret", b"", &[Acl::new(31, "auth", "")], 0).unwrap();
        for path in ["/leaky", "/orders"] {
            client.create(path, b"", 0).unwrap();
        }
        for prefix in ["/leaky/n-", "/secret/n-"] {
            assert_eq!((0..2_000).find_map(|_| client.create(prefix, &[7; 100_000], 2).err()), Some(THROTTLED));
        }
        let mut neighbours: Vec<Client> = (0..10).map(|_| Client::connect(server.addr())).collect();
        neighbours.iter_mut().for_each(|neighbour| _ = neighbour.create("/orders/lock-", b"", 3).unwrap());

        wait_until("the log names both", || {
            ["/leaky", "/secret"].iter().all(|path| server.has_logged(&["keeps growing", path]))
        });
        let metrics = get(server.admin(), "/metrics").text().to_owned();
        assert!(metrics.contains("ringkeeper_namespace_znodes{key=\"orders\"} 10"), "{metrics}");
        let value = |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok());
        assert_eq!(value("ringkeeper_memory_pressure_level"), Some(1.0));
        assert!(value("ringkeeper_memory_lasting_bytes").is_some_and(|bytes| (6e7..8e7).contains(&bytes)), "{metrics}");
        let top = json_object(&[&"top", &"--once", &address]);
        assert_eq!(top["largestNamespaces"][0]["path"], "/leaky");
        for output in [metrics, top.to_string(), ringkeeper(&[&"status", &address]).out] {
            assert!(output.contains("leaky") && !output.contains("secret"), "{output}");
        }
        assert!(server.query("hotp").lines().all(|line| line.split('\t').count() == 3), "the released format");

        stdout_of(&mut command(&[&"cli", &"-s", &address, &"setquota", &"-N", &"1", &"/orders"]));
        change(&mut server, &[("enforceQuota", "true")], "enforceQuota changed");
        wait_until("the quota is enforced", || client.create("/orders/n-", b"", 2) == Err(Fault::Code(-125)));
        stdout_of(&mut command(&[&"cli", &"-s", &address, &"deleteall", &"/leaky"]));
        wait_until("all writes work again", || client.create("/secret/n-", b"", 2).is_ok());
    }
}
