//! Responses to `reconfig` requests, and what clients see of a change: as recorded from ZooKeeper 3.9.3.

use crate::support::client::{Client, Fault, Item, Reconfig};
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::load::{Load, check};
use crate::support::ports::free_port;
use crate::support::server::{SUPER, Server, Settings, Target};
use crate::support::wire::{Acl, Dec, Event, op};
use crate::support::{wait_for, wait_until};
use std::net::{SocketAddr, TcpStream};
use std::slice;

const CONFIG: &str = "/zookeeper/config";

const ENABLED: (&str, &str) = ("reconfigEnabled", "true");

const BAD_ARGUMENTS: i32 = -8;
const NO_QUORUM: i32 = -13;
const NO_AUTH: i32 = -102;
const DISABLED: i32 = -123;

fn ensemble(voters: usize, settings: Settings<'_>) -> Ensemble {
    let settings = [HOLD, &[ENABLED, SUPER], settings].concat();
    let ensemble = Ensemble::of(&Plan { voters, settings: &settings, client_ports: true, ..Plan::default() });
    // A new leader refuses changes until it has written down the first members.
    let mut client = Client::connect(ensemble[0].addr());
    wait_until("members", || client.get(CONFIG, false).unwrap().1.mzxid != 0);
    ensemble
}

/// Returns a client that may do everything.
pub(super) fn operator(server: &Server) -> Client {
    let mut client = Client::connect(server.addr());
    client.auth("digest", b"super:admin").unwrap();
    client
}

/// Returns the error code of a response; 0 for success.
fn code<T>(response: Result<T, Fault>) -> i32 {
    match response {
        Ok(_) => 0,
        Err(Fault::Code(code)) => code,
        Err(Fault::Closed) => panic!("the connection is gone"),
    }
}

fn add(lines: &str) -> Reconfig<'_> {
    Reconfig { joining: Some(lines), ..Reconfig::default() }
}

fn remove(ids: &str) -> Reconfig<'_> {
    Reconfig { leaving: Some(ids), ..Reconfig::default() }
}

fn replace(members: &str) -> Reconfig<'_> {
    Reconfig { members: Some(members), ..Reconfig::default() }
}

/// Makes a change as soon as enough of the new members follow the leader.
fn done_in_time(client: &mut Client, change: &Reconfig<'_>) -> String {
    wait_for("the change", || match client.reconfig(change) {
        Ok((text, _)) => Some(text),
        Err(Fault::Code(NO_QUORUM)) => None,
        Err(fault) => panic!("{change:?}: {fault:?}"),
    })
}

#[test]
fn reconfig_is_rejected_unless_enabled() {
    for server in [Server::start(Target::Ringkeeper, &[]), Server::start(Target::Ringkeeper, &[SUPER])] {
        let mut client = operator(&server);
        for change in [add("nonsense"), remove("1")] {
            assert_eq!(code(client.reconfig(&change)), DISABLED, "{change:?}");
        }
    }
    let ensemble = Ensemble::of(&Plan::default());
    assert_eq!(code(Client::connect(ensemble[0].addr()).reconfig(&remove("1"))), DISABLED);
}

#[test]
fn reconfig_error_codes_match_zookeepers() {
    let ensemble = ensemble(3, &[]);
    let [mut guest, mut operator] = [Client::connect(ensemble[0].addr()), operator(&ensemble[1])];
    // Nothing listens there.
    let [quorum, election, clients] = [(); 3].map(|()| free_port());
    let [four, five, six] = [4, 5, 6].map(|id| format!("server.{id}=127.0.0.1:{quorum}:{election};{clients}"));
    let (two_more, three_more) = (format!("{four},{five}"), format!("{four},{five},{six}"));
    let unreadable = format!("{},group.1=1:2,group.01=3", [0, 1, 2].map(|at| ensemble.line(at)).join(","));
    // The responses to a client without permission, and to the super user.
    for (change, to_guest, to_operator) in [
        (Reconfig::default(), NO_AUTH, 0),
        (Reconfig { version: 1, ..add("nonsense") }, -103, -103),
        (remove("abc"), -5, -5),
        (remove("77"), NO_AUTH, 0),
        (add("server.4=127.0.0.1:2888:3888"), BAD_ARGUMENTS, BAD_ARGUMENTS),
        (add("server.4=127.0.0.1:2888:3888;70000"), -5, -5),
        (add(&three_more), NO_QUORUM, NO_QUORUM),
        // Three of five are there.
        (add(&two_more), NO_AUTH, 0),
        (remove("4,5"), NO_AUTH, 0),
        (remove("2,3"), BAD_ARGUMENTS, BAD_ARGUMENTS),
        (replace(""), BAD_ARGUMENTS, BAD_ARGUMENTS),
        // Limits that ZooKeeper does not have are checked after the permission.
        (add("server.999=127.0.0.1:2888:3888:observer;2181"), NO_AUTH, BAD_ARGUMENTS),
        (remove("256"), NO_AUTH, BAD_ARGUMENTS),
        (replace(&unreadable), NO_AUTH, BAD_ARGUMENTS),
    ] {
        assert_eq!(code(guest.reconfig(&change)), to_guest, "without permission: {change:?}");
        assert_eq!(code(operator.reconfig(&change)), to_operator, "{change:?}");
    }

    assert_eq!(code(operator.delete(CONFIG, -1)), BAD_ARGUMENTS);
    assert_eq!(code(guest.set(CONFIG, b"", -1)), NO_AUTH);
    const READ_AND_WRITE: i32 = 3;
    operator.set_acl(CONFIG, &[Acl::new(READ_AND_WRITE, "world", "anyone")], -1).unwrap();
    for _ in 0..2 {
        assert_eq!(code(guest.reconfig(&Reconfig::default())), 0, "the right to write is granted, and kept");
    }
}

#[test]
fn reconfig_is_visible_on_every_server_before_its_reply() {
    const PERSISTENT: i32 = 0;
    let ensemble = ensemble(3, &[]);
    let mut once = [0, 1, 2].map(|at| Client::connect(ensemble[at].addr()));
    let mut always = [0, 1, 2].map(|at| Client::connect(ensemble[at].addr()));
    let mut operator = operator(&ensemble[0]);
    let lines: String = (0..3).map(|at| ensemble.line(at).replace(';', ":participant;") + "\n").collect();
    let (_, mut before) = operator.get(CONFIG, false).unwrap();
    for change in [Reconfig::default(), replace(&format!("{lines}version=ff"))] {
        always.iter_mut().for_each(|client| client.add_watch(CONFIG, PERSISTENT).unwrap());
        once.iter_mut().for_each(|client| assert!(client.get(CONFIG, true).is_ok()));
        operator.get(CONFIG, true).unwrap();

        operator.send(op::RECONFIG, &change.body().0);
        let Item::Event(event) = operator.item() else { panic!("the event comes first") };
        let Item::Reply(header, body) = operator.item() else { panic!("one event") };
        assert_eq!(header.err, 0, "{change:?}");
        let mut response = Dec(&body);
        let (text, stat) = (response.str().unwrap(), response.stat().unwrap());
        assert_eq!(text, format!("{lines}version={:x}", header.zxid), "{change:?}");
        assert!(stat.mzxid > before.mzxid);
        assert_eq!((stat.mzxid, stat.czxid, stat.pzxid, stat.ctime), (header.zxid, 0, 0, 0));
        assert_eq!((stat.version, stat.cversion, stat.aversion), (-1, 0, -1));
        assert_eq!((stat.data_length as usize, stat.num_children, stat.ephemeral_owner), (text.len(), 0, 0));
        assert_eq!(operator.get(CONFIG, false).unwrap(), (Some(text.into_bytes()), stat));

        assert_eq!(event, Event { zxid: header.zxid, kind: 3, state: 3, path: CONFIG.to_owned() });
        for client in once.iter_mut().chain(&mut always) {
            assert_eq!(client.events_until_now(), slice::from_ref(&event), "{change:?}");
            assert_eq!(client.get(CONFIG, false).unwrap().1, stat);
        }
        before = stat;
    }
}

/// ZooKeeper refuses the second one with -14.
#[test]
fn two_changes_at_once_are_made_one_after_the_other() {
    let ensemble = ensemble(3, &[]);
    let mut operator = operator(&ensemble[0]);
    let [first, second] = [(); 2].map(|()| operator.send(op::RECONFIG, &Reconfig::default().body().0));
    let responses = [(); 2].map(|()| operator.reply().unwrap().0);
    assert_eq!(responses.map(|header| (header.xid, header.err)), [(first, 0), (second, 0)]);
    assert!(responses[0].zxid < responses[1].zxid);
}

#[test]
fn an_ensemble_shrinks_to_one_voter_and_grows_again() {
    let mut ensemble = ensemble(2, &[("standaloneEnabled", "false")]);
    let leader = ensemble.leader();
    let other = 1 - leader;
    let (id, line) = ((other + 1).to_string(), ensemble.line(other));
    let mut operator = operator(&ensemble[leader]);
    done_in_time(&mut operator, &remove(&id));
    assert_eq!(code(operator.reconfig(&remove(&(leader + 1).to_string()))), BAD_ARGUMENTS, "the last voter");

    // An observer does not count for its own promotion.
    let observer = line.replace(';', ":observer;");
    done_in_time(&mut operator, &add(&observer));
    assert_eq!(code(operator.reconfig(&add(&line))), NO_QUORUM);
    done_in_time(&mut operator, &remove(&id));

    // Servers that are no members may restart, and serve clients.
    ensemble[other].stop();
    operator.create("/alone", b"", 0).unwrap();
    ensemble[other].restart();
    let mut client = Client::connect(ensemble[other].addr());
    client.create("/through-a-guest", b"", 0).unwrap();
    client.sync("/").unwrap();
    assert!(client.exists("/alone", false).is_ok());
    done_in_time(&mut operator, &add(&line));
    ensemble[leader].kill();
    ensemble[leader].restart();
    ensemble.wait_until_equal();
}

#[test]
fn clients_of_a_leader_that_is_removed_keep_their_connections() {
    let ensemble = ensemble(3, &[]);
    let leader = ensemble.leader();
    let writers = Load::start(&ensemble.addrs(), 6, "writer");
    writers.progress(500);
    let mut operator = operator(&ensemble[(leader + 1) % 3]);
    operator.reconfig(&remove(&(leader + 1).to_string())).expect("the answer comes, although the leader changes");
    writers.progress(500);
    assert_ne!(ensemble.leader(), leader);
    check(&ensemble, [writers]);
}

#[test]
fn a_running_server_takes_over_changed_ports_and_keeps_its_clients() {
    let mut ensemble = ensemble(3, &[]);
    let former = ensemble[0].addr();
    let (mut operator, mut other) = (operator(&ensemble[0]), operator(&ensemble[1]));
    let [quorum, election, clients] = [(); 3].map(|()| free_port());
    let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
    done_in_time(&mut operator, &add(&format!("server.1=127.0.0.1:{quorum}:{election};127.0.0.1:{clients}")));
    let listens = |port| TcpStream::connect(at(port)).is_ok();
    wait_until("the new ports", || listens(quorum) && listens(clients) && !listens(former.port()));
    operator.create("/by-the-former-port", b"", 0).unwrap();
    let mut newcomer = Client::connect(at(clients));
    newcomer.sync("/").unwrap();
    newcomer.get("/by-the-former-port", false).unwrap();

    // A server that is away during the change finds its new ports when it is back.
    ensemble[0].kill();
    let [quorum, election, clients] = [(); 3].map(|()| free_port());
    done_in_time(&mut other, &add(&format!("server.1=127.0.0.1:{quorum}:{election};127.0.0.1:{clients}")));
    ensemble[0].launch();
    wait_until("the newer ports", || listens(quorum) && listens(clients));
}

#[test]
fn static_members_need_a_majority_and_their_groups() {
    // The first server has more weight than the others together.
    let mut ensemble = Ensemble::of(&Plan { settings: &[("group.1", "1:2:3"), ("weight.1", "3")], ..Plan::default() });
    ensemble[0].kill();
    wait_until("no quorum", || ensemble[1].try_query("srvr").contains("a majority of the groups"));
    // The groups need it, although it cannot vote before a leader has admitted its new disk.
    ensemble[0].wipe();
    ensemble[0].launch();
    ensemble.wait_until_serving();
    Client::connect(ensemble[0].addr()).create("/admitted", b"", 0).unwrap();
    // From then on, it is needed for every write again.
    let mut client = Client::connect(ensemble[1].addr());
    ensemble[0].pause();
    std::thread::scope(|scope| {
        let write = scope.spawn(|| client.create("/waits", b"", 0));
        std::thread::sleep(std::time::Duration::from_millis(300));
        let is_acknowledged = write.is_finished();
        ensemble[0].resume();
        assert!(!is_acknowledged && write.join().unwrap().is_ok());
    });
    ensemble[1].kill();
    Client::connect(ensemble[ensemble.leader_without(1)].addr()).create("/with-both", b"", 0).unwrap();
    ensemble[2].kill();
    ensemble[0].wait_until_without_leader();
}

#[test]
fn groups_and_weights_determine_the_quorum() {
    let mut ensemble = ensemble(3, &[]);
    let mut operator = operator(&ensemble[0]);
    let lines: String = (0..3).map(|at| ensemble.line(at) + "\n").collect();
    for refused in
        ["group.1=1:2", "weight.1=3", "group.1=1:2:3\ngroup.2=3", "group.1=1:2:3\nweight.1=0\nweight.2=0\nweight.3=0"]
    {
        assert_eq!(code(operator.reconfig(&replace(&format!("{lines}{refused}")))), BAD_ARGUMENTS, "{refused}");
    }
    let text = done_in_time(&mut operator, &replace(&format!("{lines}group.1=1:2:3\nweight.1=3")));
    let rule = "\ngroup.1=1:2:3\nweight.1=3\nweight.2=1\nweight.3=1\nversion=";
    assert!(text.contains(rule), "{text}");
    assert_eq!(code(operator.reconfig(&remove("3"))), BAD_ARGUMENTS, "members with groups are changed as a whole");

    // The first server has more weight than the others together.
    ensemble[1].kill();
    ensemble[2].kill();
    operator.create("/alone", b"", 0).unwrap();
    ensemble.iter_mut().filter(|server| !server.is_running()).for_each(Server::launch);
    ensemble.wait_until_serving();
    let text = done_in_time(&mut operator, &replace(&lines));
    assert!(!text.contains("group"), "{text}");
    ensemble[0].kill();
    let leader = ensemble.leader_without(0);
    Client::connect(ensemble[leader].addr()).get("/alone", false).unwrap();
}
