//! Runs the manual's example for real hosts, `bench-results/hosts.toml`, with network namespaces as the five hosts.

use crate::support::comparison::Comparison;
use crate::support::network::Network;
use crate::support::{number, ringkeeper, skipped};
use std::fs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;

const HOSTS: [&str; 5] = ["zk1", "zk2", "zk3", "load1", "load2"];

#[test]
fn a_matrix_runs_on_three_hosts_with_the_load_from_two_others() {
    let Some(program) = ringkeeper() else { return };
    let network = match Network::new(HOSTS.len()) {
        Ok(network) => network,
        Err(why) => return skipped("the example for real hosts", &why),
    };
    let comparison = Comparison::new();
    // As ssh does, it joins its arguments and gives them to a shell on the host.
    let (ssh, calls) = (comparison.path("ssh"), comparison.path("calls"));
    let mut script = format!("#!/bin/sh\necho \"$*\" >> {}\ncase $1 in\n", calls.display());
    let mut definition = include_str!("../../bench-results/hosts.toml").to_owned();
    for (at, name) in HOSTS.iter().enumerate() {
        let (host, namespace) = (network.addresses(at).0.ip().to_string(), network.namespace(at).as_raw_fd());
        // As on Debian, a host's own name stands for a loopback address.
        let address = |of| if of == at { "127.0.1.1".into() } else { network.addresses(of).0.ip().to_string() };
        let names = comparison.path(&format!("names{at}"));
        fs::write(&names, [0, 1, 2].map(|of| format!("{} peer{of}.invalid\n", address(of))).concat()).unwrap();
        script +=
            &format!("{host}) namespace=/proc/{}/fd/{namespace} names={};;\n", std::process::id(), names.display());
        definition =
            definition.replace(&format!("{name}:2888"), &format!("peer{at}.invalid:2888")).replace(name, &host);
    }
    let programs = program.parent().unwrap().display();
    script += &format!("esac\nshift\nPATH={programs}:$PATH exec nsenter --net=$namespace ");
    script += "unshare --mount sh -c \"mount --bind $names /etc/hosts && $*\"\n";
    fs::write(&ssh, script).unwrap();
    fs::set_permissions(&ssh, fs::Permissions::from_mode(0o755)).unwrap();
    let definition = definition
        .replace("ssh ", &format!("{} ", ssh.display()))
        .replace("/var/tmp", &comparison.path("").display().to_string())
        .replace("repetitions = 3", "repetitions = 1")
        .replace("[4194304, 131072]", "[4194304]")
        .replace("-c 120", "-c 6 --keys 9 -w 0s --arrival fixed")
        .replace("10s", "1s")
        .replace("[10000, 50000, 200000]", "[100]");
    comparison.compare(&definition).expect(0);

    let document = comparison.document();
    let cells = document["result"]["cells"].as_array().unwrap();
    assert_eq!(cells.len(), 2);
    for cell in cells {
        let run = &cell["repetitions"][0];
        assert_eq!(number(run, "operations") + number(run, "unsent"), 100.0, "from both generators: {run:#}");
        assert_eq!(run["server"]["pids"].as_array().unwrap().len(), 0, "no process was read: {run:#}");
        assert!(number(run, "server/rss_bytes_after") > 3e6 && number(run, "server/threads") >= 3.0, "{run:#}");
        assert_eq!(run["warm_up"]["basis"], "cpu");
    }
    assert!(number(&cells[0], "overall/fsync_p99_us") > 0.0, "{:#}", cells[0]);
    let log =
        fs::read_to_string(comparison.path("out/logs/log.batch.max.bytes=4194304-log.durability=os-1-2.log")).unwrap();
    assert!(log.contains("durability os"), "the settings arrived: {log}");
    assert!(document["result"]["advice"].is_object(), "the defaults are the baseline");
    assert!(comparison.page().contains("can lose acknowledged writes"));
    let calls = fs::read_to_string(calls).unwrap();
    for generator in [3, 4].map(|at| network.addresses(at).0.ip()) {
        assert!(calls.contains(&format!("{generator} loadgen worker")), "{calls}");
    }
    assert!(document["result"]["floor"].is_null(), "this machine's disk says nothing about the hosts");
}
