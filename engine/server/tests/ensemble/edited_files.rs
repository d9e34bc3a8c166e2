//! What operators do with ZooKeeper by editing files and restarting. The operator simulator does the same with faults.

use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::ports::free_port;
use crate::support::program::{command, run};
use crate::support::server::Server;
use crate::support::wait_until;
use std::mem::take;

fn prepare(voters: usize, reconfig: &str) -> Ensemble {
    let settings = [("reconfigEnabled", reconfig), ("log.segment.bytes", "1048576")];
    Ensemble::prepare(&Plan { voters, settings: &settings, client_ports: true, ..Plan::default() })
}

fn members_at(server: &Server) -> String {
    String::from_utf8(Client::connect(server.addr()).get("/zookeeper/config", false).unwrap().0.unwrap()).unwrap()
}

/// Starts three servers, and creates `/kept`.
fn running(reconfig: &str) -> Ensemble {
    let mut servers = prepare(3, reconfig);
    servers.launch_all();
    wait_until("members", || reconfig == "false" || servers.iter().all(|at| !members_at(at).ends_with("version=0")));
    Client::connect(servers[0].addr()).create("/kept", b"", 0).unwrap();
    servers.wait_until_equal();
    servers
}

fn assert_has_data(server: &Server) {
    let mut client = Client::connect(server.addr());
    client.sync("/").unwrap();
    client.set("/kept", b"written", -1).unwrap();
}

/// Runs a server without its entries, and lets a client do `what`.
fn run_standalone(server: &mut Server, what: impl FnOnce(&mut Client)) {
    let entries = take(&mut server.members);
    server.restart();
    what(&mut Client::connect(server.addr()));
    server.stop();
    server.members = entries;
}

/// Returns the entry of a server with another port for its peers, and the present one.
fn new_entry(servers: &Ensemble, at: usize) -> (String, String) {
    let old = servers.line(at);
    let mut parts: Vec<String> = old.splitn(3, ':').map(str::to_owned).collect();
    parts[1] = free_port().to_string();
    (parts.join(":"), old)
}

fn status(servers: &Ensemble) -> String {
    run(&mut command(&[&"status", &servers.hosts()])).out
}

#[test]
fn servers_that_ran_standalone_form_an_ensemble_with_the_data_of_the_one_that_has_any() {
    for has_data in [false, true] {
        let mut servers = prepare(3, "false");
        run_standalone(&mut servers[0], |client| {
            if has_data {
                client.create("/kept", b"", 0).unwrap();
            }
        });
        servers[1..].iter_mut().for_each(|server| run_standalone(server, |client| _ = client.exists("/", false)));
        servers.launch_all();
        assert_eq!(Client::connect(servers[2].addr()).exists("/kept", false).is_ok(), has_data);
    }
}

#[test]
fn killed_standalone_servers_without_data_form_an_ensemble() {
    let mut servers = prepare(3, "false");
    for (at, server) in servers.iter_mut().enumerate() {
        let entries = take(&mut server.members);
        server.restart();
        wait_until("it has finalized itself", || server.query("srvr").contains("Zxid: 0x100000001"));
        // A later transaction records that the finalization is committed.
        let _session = (at == 0).then(|| Client::connect(server.addr()));
        server.kill();
        server.members = entries;
    }
    servers.launch_all();
    Client::connect(servers[2].addr()).create("/kept", b"", 0).unwrap();
}

#[test]
fn status_advises_to_choose_if_several_standalone_servers_have_data() {
    let mut servers = prepare(3, "false");
    for server in &mut servers[..2] {
        run_standalone(server, |client| _ = client.create("/kept", b"", 0).unwrap());
    }
    servers.iter_mut().for_each(Server::launch);
    wait_until("all are connected", || status(&servers).matches("unreachable: none").count() == 3);
    let said = status(&servers);
    let steps: Vec<&str> = said.lines().filter(|line| line.starts_with("next:")).collect();
    assert!(steps.len() == 1 && steps[0].contains("servers 1, 2 have data of different ensembles"), "{said}");
    servers[1].stop();
    servers[1].wipe();
    servers[1].restart();
    assert_has_data(&servers[1]);
}

#[test]
fn two_of_three_empty_servers_bootstrap_with_the_advised_command() {
    let mut servers = prepare(3, "true");
    servers[1..].iter_mut().for_each(Server::launch);
    let advice = "restart server 2 once with --bootstrap true";
    wait_until("advice", || servers[1..].iter().all(|server| server.try_query("srvr").contains(advice)));
    servers[1].stop();
    servers[1].configure(&[("ensemble.bootstrap", "true")]);
    servers[1].restart();
    Client::connect(servers[1].addr()).create("/kept", b"", 0).unwrap();
    servers[0].restart();
    assert_has_data(&servers[0]);
}

/// The Helm chart gives the setting to all servers, and the one with the data may start last.
#[test]
fn empty_servers_that_all_have_the_bootstrap_setting_wait_for_the_one_with_data() {
    let mut servers = prepare(3, "false");
    run_standalone(&mut servers[0], |client| _ = client.create("/kept", b"", 0).unwrap());
    servers.iter_mut().for_each(|server| server.configure(&[("ensemble.bootstrap", "true")]));
    servers[1..].iter_mut().for_each(Server::launch);
    wait_until("both wait", || servers[1].try_query("srvr").contains("is set on servers 2, 3"));
    let advice = servers[1].query("srvr");
    assert!(advice.contains("start server 1, which may have newer data. Only if"), "{advice}");
    assert!(advice.contains("restart server 3 without it") && !advice.contains("empty data"), "{advice}");
    servers[0].launch();
    servers.wait_until_serving();
    assert_has_data(&servers[2]);
}

#[test]
fn a_moved_server_votes_before_the_others_have_its_address() {
    for reconfig in ["false", "true"] {
        let mut servers = running(reconfig);
        let (new, old) = new_entry(&servers, 2);
        for at in [2, 0, 1] {
            servers[at].stop();
            // The other two are a quorum at each step.
            servers[(at + 1) % 3].wait_until_serving();
            assert_has_data(&servers[(at + 1) % 3]);
            servers[at].members = servers[at].members.replace(&old, &new);
            servers[at].restart();
        }
        let address = new.rsplit_once(';').unwrap().0;
        wait_until("the new entry", || members_at(&servers[0]).contains(address));
    }
}

#[test]
fn stopped_servers_move_with_their_data() {
    for (reconfig, moved) in [("true", 1), ("true", 2), ("true", 3), ("false", 2)] {
        let mut servers = running(reconfig);
        servers.kill_all();
        let changes: Vec<(String, String)> = (0..moved).map(|at| new_entry(&servers, at)).collect();
        for (new, old) in &changes {
            servers.iter_mut().for_each(|server| server.members = server.members.replace(old, new));
        }
        servers.launch_all();
        assert_has_data(&servers[0]);
        let has_all =
            |members: String| changes.iter().all(|(new, _)| members.contains(new.rsplit_once(';').unwrap().0));
        wait_until("the new entries", || has_all(members_at(&servers[2])));
    }
}

#[test]
fn disabling_reconfig_returns_to_the_members_in_the_config_files() {
    let mut servers = prepare(7, "true");
    let entries = |count: usize| (0..count).map(|at| servers.line(at) + "\n").collect::<String>();
    let [three, five, seven] = [3, 5, 7].map(entries);
    let mut start = |count: usize, entries: &str, reconfig: &str| {
        servers.kill_all();
        for server in &mut servers[..count] {
            entries.clone_into(&mut server.members);
            server.configure(&[("reconfigEnabled", reconfig)]);
            server.launch();
        }
        servers[..count].iter().for_each(Server::wait_until_serving);
        wait_until("the members", || {
            let members = members_at(&servers[count - 1]);
            members.matches("server.").count() == count && members.ends_with("version=0") == (reconfig == "false")
        });
        Client::connect(servers[count - 1].addr())
    };
    start(3, &three, "true").create("/kept", b"", 0).unwrap();
    for (count, entries, reconfig) in
        [(7, &seven, "false"), (5, &five, "false"), (3, &three, "false"), (3, &three, "true")]
    {
        start(count, entries, reconfig).set("/kept", b"written", -1).unwrap();
    }
}
