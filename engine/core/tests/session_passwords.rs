//! Passwords of global, local and read-only sessions.

use crate::support::{Server, create, exchange, exists, unite};
use core::time::Duration;
use ringkeeper_core::ensemble_origin::EnsembleOrigin;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::Standing;
use ringkeeper_core::ids::{ConnId, Epoch, ServerId, SessionId};
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::session::{PasswordKey, password};
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::{Epochs, Quorum, RoleChange};

const EPHEMERAL: i32 = 1;

fn config(id: u8) -> ReplicaConfig {
    let (password_key, tick) = (Some(PasswordKey::new(&[id])), Duration::from_secs(1));
    ReplicaConfig { id: ServerId(id), seed: id.into(), password_key, tick, ..ReplicaConfig::default() }
}

fn derived(session: i64) -> Vec<u8> {
    password(SessionId(session)).to_vec()
}

/// Returns the connection, and the session and password of the response.
fn connect(server: &mut Server, session: i64, passwd: &[u8]) -> (ConnId, i64, Vec<u8>) {
    let conn = server.open();
    server.connect_as(conn, session, passwd, Some(true));
    server.sync();
    let (session, passwd) = server.connected(conn);
    (conn, session, passwd)
}

fn member(config: ReplicaConfig, ensemble: u64) -> Server {
    let config = ReplicaConfig { quorum: Quorum::majority([1, 2, 3].map(ServerId)), ..config };
    let epochs =
        Epochs { accepted: Epoch(1), current: Epoch(1), ensemble, standing: Standing::Member, ..Epochs::default() };
    Server::recover(config, FrontendConfig { upgrade_sessions: true, ..FrontendConfig::default() }, epochs, Tree::new())
}

/// Returns a server for each kind of session.
fn servers() -> [(&'static str, Server); 3] {
    let start = |config| Server::start_with(config, FrontendConfig::default());
    let mut read_only = member(ReplicaConfig { read_only_after: Some(Duration::ZERO), ..config(1) }, 7);
    (0..2).for_each(|_| read_only.pass(Duration::from_millis(20)));
    let local = start(ReplicaConfig { local_sessions: true, ..config(1) });
    let mut servers = [("global", start(config(1))), ("local", local), ("read-only", read_only)];
    servers.iter_mut().for_each(|(_, server)| server.sync());
    servers
}

/// Returns passwords that are not `right`, among them those that a careless comparison accepts.
fn wrong_passwords(session: i64, right: &[u8]) -> Vec<Vec<u8>> {
    let flipped = (0..right.len()).map(|at| [&right[..at], &[!right[at]], &right[at + 1..]].concat());
    flipped.chain([derived(session), vec![0; 16], Vec::new(), right[..15].to_vec(), [right, &[0]].concat()]).collect()
}

#[test]
fn only_the_random_password_resumes_a_session_and_others_leave_its_owner_alone() {
    for (kind, mut server) in servers() {
        let (owner, session, passwd) = connect(&mut server, 0, &[0; 16]);
        let (_, _, others) = connect(&mut server, 0, &[0; 16]);
        let zxid = server.tree.last_zxid();
        let (_, _, for_unknown) = connect(&mut server, 4711, &passwd);
        for wrong in wrong_passwords(session, &passwd).into_iter().chain([others]) {
            let (_, granted, answer) = connect(&mut server, session, &wrong);
            assert_eq!((granted, &answer), (0, &for_unknown), "{kind}: {wrong:?}");
        }
        assert_eq!(server.tree.last_zxid(), zxid, "{kind}");
        assert!(server.call(owner, &exists("/", false)).is_ok(), "{kind}");
        assert_eq!(server.replica.session_password(&server.tree, SessionId(session)).unwrap()[..], passwd, "{kind}");
        let (_, again, same) = connect(&mut server, session, &passwd);
        assert_eq!((again, same), (session, passwd), "{kind}");
    }
}

#[test]
fn a_wrong_password_does_not_extend_a_session() {
    for (kind, mut server) in servers() {
        let (_, session, passwd) = connect(&mut server, 0, &[0; 16]);
        for _ in 0..12 {
            assert_eq!(connect(&mut server, session, &derived(session)).1, 0, "{kind}");
            server.pass(Duration::from_secs(1));
        }
        assert_eq!(connect(&mut server, session, &passwd).1, 0, "{kind}");
    }
}

#[test]
fn a_password_depends_on_the_key_which_is_not_printed() {
    let open = |secret: &[u8]| {
        let config = ReplicaConfig { password_key: Some(PasswordKey::new(secret)), ..config(1) };
        let mut server = Server::start_with(config, FrontendConfig::default());
        let (_, session, passwd) = connect(&mut server, 0, &[0; 16]);
        let printed = format!("{:?} {:?}", server.replica, server.tree.session(SessionId(session)));
        assert!(!printed.contains(&format!("{passwd:?}")), "{printed}");
        (session, passwd)
    };
    let (one, other) = (open(b"one"), open(b"other"));
    assert!(one.0 == other.0 && one.1 != other.1);
}

#[test]
fn a_session_that_is_only_proposed_has_its_password() {
    // A server with the same key and clock shows which session comes next.
    let [(_, mut twin), ..] = servers();
    let (_, session, passwd) = connect(&mut twin, 0, &[0; 16]);
    let [(_, mut server), ..] = servers();
    let conns = [(0, vec![0; 16]), (session, derived(session)), (session, passwd)].map(|(session, passwd)| {
        let conn = server.open();
        server.connect(conn, session, &passwd);
        server.iterate();
        conn
    });
    assert_eq!(server.tree.session_count(), 0);
    server.sync();
    assert_eq!([conns[1], conns[2]].map(|conn| server.connected(conn).0), [0, session]);
}

/// Two servers of three.
struct Pair {
    servers: [Server; 2],
    leader: usize,
    follower: usize,
}

impl Pair {
    fn start(local_sessions: bool, ensemble: u64) -> Pair {
        let mut servers = [1, 2].map(|id| member(ReplicaConfig { local_sessions, ..config(id) }, ensemble));
        unite(&mut servers);
        let leader = usize::from(!matches!(servers[0].replica.role(), RoleChange::Leading { .. }));
        let mut pair = Pair { servers, leader, follower: 1 - leader };
        pair.settle();
        pair
    }

    fn settle(&mut self) {
        (0..20).for_each(|_| exchange(&mut self.servers));
    }

    fn connect(&mut self, at: usize, session: i64, passwd: &[u8]) -> (ConnId, i64, Vec<u8>) {
        let conn = self.servers[at].open();
        self.servers[at].connect(conn, session, passwd);
        self.settle();
        let (session, passwd) = self.servers[at].connected(conn);
        (conn, session, passwd)
    }

    /// Creates an ephemeral znode through the follower. Returns true if it exists then.
    fn lock(&mut self, conn: ConnId) -> bool {
        self.servers[self.follower].send(conn, 1, &create("/lock", b"", EPHEMERAL));
        self.settle();
        self.servers[self.leader].tree.get("/lock").is_some()
    }
}

#[test]
fn the_leader_stores_the_password_that_the_client_of_a_follower_has() {
    for (local, took_over) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut pair = Pair::start(local, if took_over { EnsembleOrigin::Takeover.id(7) } else { 7 });
        let (conn, session, passwd) = pair.connect(pair.follower, 0, &[0; 16]);
        assert_eq!(passwd == derived(session), took_over, "local: {local}");
        assert!(pair.lock(conn));
        assert_eq!(pair.connect(pair.leader, session, &derived(session)).1 == session, took_over);
        assert_eq!(pair.connect(pair.leader, session, &passwd).1, session);
    }
}

#[test]
fn a_standalone_server_finalizes_itself_except_after_a_takeover() {
    let level = |epochs, copies| {
        let config = ReplicaConfig { is_standalone: true, copies, ..config(1) };
        let mut server = Server::recover(config, FrontendConfig::default(), epochs, Tree::new());
        server.sync();
        server.tree.admissions().level()
    };
    let (accepted, current, standing) = (Epoch(1), Epoch(1), Standing::Member);
    let existing = Epochs { accepted, current, ensemble: 7, standing, ..Epochs::default() };
    assert_eq!([level(Epochs::default(), false), level(existing, false)], [2; 2]);
    assert_eq!([level(Epochs::default(), true), level(existing, true)], [0; 2]);
}

#[test]
fn an_ensemble_that_grows_from_a_standalone_takeover_does_not_finalize_itself() {
    for (ensemble, finalizes) in [(7, true), (EnsembleOrigin::Takeover.id(7), false)] {
        let seed =
            Epochs { accepted: Epoch(1), current: Epoch(1), ensemble, standing: Standing::Member, ..Epochs::default() };
        let mut servers = [(1, seed), (2, Epochs::default())].map(|(id, epochs)| {
            let config =
                ReplicaConfig { quorum: Quorum::majority([1, 2].map(ServerId)), bootstrap: id == 1, ..config(id) };
            Server::recover(config, FrontendConfig::default(), epochs, Tree::new())
        });
        unite(&mut servers);
        let mut pair = Pair { servers, leader: 0, follower: 1 };
        pair.settle();
        assert_eq!(pair.servers[0].tree.admissions().was_finalized(), finalizes);
    }
}

#[test]
fn an_ensemble_that_replaces_a_lost_majority_does_not_finalize_a_takeover() {
    for (ensemble, finalizes) in [(7, true), (EnsembleOrigin::Takeover.id(7), false)] {
        let (accepted, current, standing) = (Epoch(1), Epoch(1), Standing::Member);
        let survivor = Epochs { accepted, current, ensemble, standing, shared: true, ..Epochs::default() };
        let mut servers = [(1, survivor), (2, Epochs::default())].map(|(id, epochs)| {
            let (quorum, leave) = (Quorum::majority([1, 2].map(ServerId)), (id == 1).then_some(ensemble));
            let config = ReplicaConfig { quorum, leave, ..config(id) };
            Server::recover(config, FrontendConfig::default(), epochs, Tree::new())
        });
        unite(&mut servers);
        let mut pair = Pair { servers, leader: 0, follower: 1 };
        pair.settle();
        for server in &pair.servers {
            assert_ne!(server.replica.ensemble_id(), ensemble);
            assert_eq!(server.tree.admissions().was_finalized(), finalizes);
            assert_eq!(server.replica.derives_passwords(&server.tree), !finalizes);
        }
    }
}
