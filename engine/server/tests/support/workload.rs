//! Fills a tree with nodes of all kinds, and its log with transactions of all kinds; and reads all that a client can
//! see of a tree.

use crate::support::Rng;
use crate::support::client::{Client, Fault, create_body, get_body, set_body};
use crate::support::wire::{self, Acl, Dec, Enc, Stat, op, open_acl};
use std::collections::BTreeMap;

const EPHEMERAL: i32 = 1;
const SEQUENTIAL: i32 = 2;
const CONTAINER: i32 = 4;
const TTL: i32 = 5;
/// Longer than any test.
const TTL_MS: i64 = 100_000_000;
/// Number of requests in flight.
const WINDOW: usize = 200;

/// User who may read all nodes that are created here.
pub const USER: &[u8] = b"user:secret";

/// Requests in flight; refusals are a part of the load.
struct Pipeline<'a> {
    client: &'a mut Client,
    waiting: usize,
}

impl Pipeline<'_> {
    fn send(&mut self, op: i32, body: Enc) {
        if self.waiting == WINDOW {
            self.take();
        }
        self.client.send(op, &body.0);
        self.waiting += 1;
    }

    fn take(&mut self) {
        self.client.reply().unwrap();
        self.waiting -= 1;
    }

    fn flush(&mut self) {
        while self.waiting > 0 {
            self.take();
        }
    }
}

/// Creates at least this number of nodes. The client's session owns the ephemeral ones, and stays open.
pub fn fill(client: &mut Client, nodes: u64, seed: u64) {
    client.auth("digest", USER).unwrap();
    for path in ["/app", "/app/kept", "/seq", "/zookeeper/quota/app"] {
        client.create(path, b"", 0).unwrap();
    }
    client.create("/zookeeper/quota/app/zookeeper_limits", b"count=1000000,bytes=100000000", 0).unwrap();
    client.create("/zookeeper/quota/app/zookeeper_stats", b"count=0,bytes=0", 0).unwrap();
    let mut rng = Rng::new(seed);
    let mut created = Created { parents: vec!["/app".to_owned(), String::new()], leaves: Vec::new() };
    let mut pipe = Pipeline { client, waiting: 0 };
    // Some of the steps create nothing, or delete a node.
    for n in 0..nodes * 3 / 2 {
        step(&mut pipe, &mut rng, &mut created, n);
    }
    pipe.flush();
}

/// Nodes that were created: those that may have children, and those that have none.
struct Created {
    parents: Vec<String>,
    leaves: Vec<String>,
}

fn step(pipe: &mut Pipeline<'_>, rng: &mut Rng, created: &mut Created, n: u64) {
    let Created { parents, leaves } = created;
    // Any earlier node may be the parent, not only the last ones: so the depth grows with the logarithm of their
    // number, and so do the paths.
    let parent = parents[rng.below(parents.len() as u64) as usize].clone();
    let known = parents[rng.below(parents.len() as u64) as usize].clone();
    let known = if known.is_empty() { "/app".to_owned() } else { known };
    let path = format!("{parent}/n{n}");
    let data = vec![b'a' + (n % 26) as u8; rng.below(60) as usize];
    let acl = [
        Acl::new(31, "auth", ""),
        Acl::new(1 + (n % 31) as i32, "digest", &format!("other{}:aGFzaGhhc2hoYXNoaGFzaGhhc2g=", n % 7)),
    ];
    match rng.below(20) {
        0..8 => {
            pipe.send(op::CREATE, create_body(&path, &data, &open_acl(), 0));
            parents.push(path);
        }
        8..10 => pipe.send(op::CREATE2, create_body("/seq/s-", &data, &acl, SEQUENTIAL)),
        10 => {
            pipe.send(op::CREATE_CONTAINER, create_body(&path, &data, &open_acl(), CONTAINER));
            leaves.push(path);
        }
        11 => pipe.send(op::CREATE_TTL, create_body(&path, &data, &open_acl(), TTL).i64(TTL_MS + n as i64)),
        12..14 => pipe.send(op::CREATE, create_body(&path, &data, &acl, EPHEMERAL)),
        14 => pipe.send(op::SET_DATA, set_body(&known, &data)),
        15 => pipe.send(op::SET_ACL, Enc::new().str(&known).acl(Some(&acl)).i32(-1)),
        16 => {
            // Without a leaf, the delete is refused: `/app` has children.
            let path = leaves.pop().filter(|_| !n.is_multiple_of(3)).unwrap_or_else(|| "/app".to_owned());
            pipe.send(op::DELETE, Enc::new().str(&path).i32(-1));
        }
        17 => pipe.send(op::SET_DATA, Enc::new().str(&known).buf(Some(&data)).i32(1_000_000)),
        18 => pipe.send(op::MULTI, multi(&path, &known, 0)),
        _ => pipe.send(op::MULTI, multi(&path, &known, 1_000_000)),
    }
}

/// Returns a multi that creates, changes and deletes. It succeeds only if `version` is the one of the node that it creates.
fn multi(path: &str, known: &str, version: i32) -> Enc {
    let gone = format!("{path}-gone");
    wire::multi(&[
        (op::CREATE, create_body(path, b"made", &open_acl(), 0)),
        (op::SET_DATA, set_body(known, b"set")),
        (op::CREATE, create_body(&gone, b"", &open_acl(), 0)),
        (op::CHECK, Enc::new().str(path).i32(version)),
        (op::DELETE, Enc::new().str(&gone).i32(-1)),
    ])
}

/// Creates ephemeral nodes, and closes their session.
pub fn create_ephemerals_and_close(mut client: Client, name: &str) {
    for n in 0..3 {
        let created = client.create(&format!("/app/{name}-{n}"), b"", EPHEMERAL);
        assert!(matches!(created, Ok(_) | Err(Fault::Code(_))), "{created:?}");
    }
    client.close();
}

/// A node as a client sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeView {
    pub data: Option<Vec<u8>>,
    pub stat: Stat,
    pub acl: Vec<Acl>,
}

/// Number of nodes that are requested before the first response is read.
const PIPELINE_DEPTH: usize = 100;

/// Returns all nodes by path, except `without` and those below it.
pub fn contents(client: &mut Client, without: &str) -> BTreeMap<String, NodeView> {
    let mut seen = BTreeMap::new();
    let mut open = vec!["/".to_owned()];
    while !open.is_empty() {
        let paths = open.split_off(open.len().saturating_sub(PIPELINE_DEPTH));
        for path in &paths {
            client.send(op::GET_DATA, &get_body(path).0);
            client.send(op::GET_ACL, &Enc::new().str(path).0);
            client.send(op::GET_CHILDREN, &get_body(path).0);
        }
        for path in paths {
            let [data, acl, children] = [(); 3].map(|()| match client.reply().unwrap() {
                (header, body) if header.err == 0 => body,
                (header, _) => panic!("{path}: {header:?}"),
            });
            let mut dec = Dec(&data);
            let (data, stat) = (dec.buf().unwrap().map(<[u8]>::to_vec), dec.stat().unwrap());
            let children = Dec(&children).strs().unwrap().unwrap();
            assert_eq!(children.len(), stat.num_children as usize, "{path}");
            let base = if path == "/" { "" } else { &path };
            open.extend(children.into_iter().map(|name| format!("{base}/{name}")).filter(|path| path != without));
            seen.insert(path, NodeView { data, stat, acl: Dec(&acl).acl().unwrap().unwrap() });
        }
    }
    seen
}
