//! Workload of a run: a random mix of operations on a key space.

mod choice;

pub use choice::{Choice, Distribution, Sizes, Values};

use crate::engine::{CheckResult, Job, Next};
use crate::keyspace::{CreatedNodes, EphemeralNodes, KeySpace, Random};
use crate::op_kind::OpKind;
use ringkeeper_protocol::jute::{Create, List, MultiOp, OPEN_ACL, OpCode, Request, Response, SetData, append_request};
use serde::Deserialize;
use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

/// Flag of a create for a node that ends with its session.
const EPHEMERAL: i32 = 1;

/// Draws operations for one thread's connections.
#[derive(Debug)]
pub struct Workload {
    thresholds: Vec<(u32, OpKind)>,
    keys: KeySpace,
    choice: Choice,
    values: Values,
    random: Random,
    connections: Vec<Nodes>,
    path: String,
    /// Paths of a multi.
    paths: Vec<String>,
}

/// Nodes that a connection's operations create and delete.
#[derive(Clone, Debug)]
pub struct Nodes {
    fresh: CreatedNodes,
    own: EphemeralNodes,
}

impl Nodes {
    /// Names the nodes of connection `connection` of the run `run`.
    pub fn new(prefix: &str, run: u32, connection: usize) -> Nodes {
        Nodes { fresh: CreatedNodes::new(prefix, run, connection), own: EphemeralNodes::new(prefix, run, connection) }
    }
}

impl Workload {
    /// Makes the workload of a thread with these connections.
    pub fn new(
        mix: &Mix,
        keys: KeySpace,
        (distribution, sizes): (Distribution, &Sizes),
        mut random: Random,
        connections: Vec<Nodes>,
    ) -> Workload {
        Workload {
            thresholds: mix.thresholds(),
            choice: Choice::new(distribution, keys.keys()),
            keys,
            values: Values::new(sizes, &mut random),
            random,
            connections,
            path: String::new(),
            paths: vec![String::new(); mix.multi()],
        }
    }

    fn draw(&mut self, conn: usize) -> OpKind {
        let drawn = (self.random.bits() >> 32) as u32;
        let found = self.thresholds.iter().find(|(bound, _)| drawn <= *bound);
        let kind = found.expect("the last bound is the highest number").1;
        let nodes = &mut self.connections[conn];
        match kind {
            OpKind::Delete if nodes.fresh.delete(&mut self.path) => return OpKind::Delete,
            OpKind::Delete | OpKind::Create => {
                nodes.fresh.create(&mut self.path);
                return OpKind::Create;
            }
            OpKind::Ephemeral if nodes.own.turn(&mut self.path) => return OpKind::Release,
            OpKind::Ephemeral => {}
            OpKind::Children => {
                let parent = self.keys.parent_of(self.choice.draw(&mut self.random));
                self.keys.parent(parent, &mut self.path);
            }
            OpKind::Multi => {
                for path in &mut self.paths {
                    self.keys.key(self.choice.draw(&mut self.random), path);
                }
            }
            _ => self.keys.key(self.choice.draw(&mut self.random), &mut self.path),
        }
        kind
    }
}

impl Job for Workload {
    fn next(&mut self, conn: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        let kind = self.draw(conn);
        let path = Cow::Borrowed(self.path.as_str());
        let (sets, both): (Vec<MultiOp<'_>>, [MultiOp<'_>; 2]);
        let request = match kind {
            OpKind::Set => Request::SetData(set(&self.path, self.values.draw(&mut self.random))),
            OpKind::Get => Request::GetData { path, watch: false },
            OpKind::Watch => Request::GetData { path, watch: true },
            OpKind::Exists => Request::Exists { path, watch: false },
            OpKind::Children => Request::GetChildren { path, watch: false },
            OpKind::Delete | OpKind::Release => Request::Delete { path, version: -1 },
            OpKind::Create => create(path, self.values.draw(&mut self.random)),
            OpKind::Ephemeral => create_with(EPHEMERAL, path, self.values.draw(&mut self.random)),
            OpKind::Multi => {
                let (values, random) = (&self.values, &mut self.random);
                sets = self.paths.iter().map(|path| MultiOp::SetData(set(path, values.draw(random)))).collect();
                Request::Multi(List::new(&sets))
            }
            OpKind::CheckSet => {
                let set = MultiOp::SetData(set(&self.path, self.values.draw(&mut self.random)));
                both = [MultiOp::Check { path, version: -1 }, set];
                Request::Multi(List::new(&both))
            }
            OpKind::Ping | OpKind::Sync => unreachable!("a mix has neither"),
        };
        append_request(out, xid, &request);
        Next::Request(kind, 0)
    }

    fn check_reply(&mut self, kind: OpKind, _: u32, err: i32, body: &[u8]) -> CheckResult {
        check_body(kind, err, body)
    }

    fn check_event(&mut self) -> CheckResult {
        Ok(())
    }
}

fn set<'a>(path: &'a str, data: &'a [u8]) -> SetData<'a> {
    SetData { path: Cow::Borrowed(path), data: Some(data), version: -1 }
}

/// Returns the create request for a persistent node with an open ACL.
pub fn create<'a>(path: Cow<'a, str>, data: &'a [u8]) -> Request<'a> {
    create_with(0, path, data)
}

fn create_with<'a>(flags: i32, path: Cow<'a, str>, data: &'a [u8]) -> Request<'a> {
    let acl = Some(OPEN_ACL);
    Request::Create(Create { op: OpCode::Create, path: Some(path), data: Some(data), acl, flags, ttl: None })
}

/// Checks that the body of a reply fits the kind of operation.
pub fn check_body(kind: OpKind, err: i32, body: &[u8]) -> CheckResult {
    if err != 0 {
        return Ok(());
    }
    match Response::decode(kind.code(), body) {
        Ok(_) => Ok(()),
        Err(e) => Err(format!("reply to a {} with a body of {} bytes: {e}", kind.name(), body.len())),
    }
}

// Weights of the kinds of operations.

/// Maximum number of sets in a multi.
const LARGEST_MULTI: usize = 1_000;

/// Kinds of operations with their weights.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct Mix {
    /// Kinds with their weights, which may have any sum.
    weights: Vec<(OpKind, f64)>,
    multi: usize,
}

impl Mix {
    /// Makes a mix of gets with the share `ratio` (0 to 1), and sets.
    pub fn reads(ratio: f64) -> Mix {
        let weights = [(OpKind::Get, ratio * 100.0), (OpKind::Set, 100.0 - ratio * 100.0)];
        Mix { weights: weights.into_iter().filter(|(_, weight)| *weight > 0.0).collect(), multi: 0 }
    }

    pub fn multi(&self) -> usize {
        self.multi
    }

    /// Returns the kinds of the mix, and those that may replace or undo them.
    pub fn kinds(&self) -> Vec<OpKind> {
        let mut kinds: Vec<OpKind> = self.weights.iter().map(|(kind, _)| *kind).collect();
        if kinds.contains(&OpKind::Delete) && !kinds.contains(&OpKind::Create) {
            kinds.push(OpKind::Create);
        }
        if kinds.contains(&OpKind::Ephemeral) {
            kinds.push(OpKind::Release);
        }
        kinds
    }

    /// Returns true if any operation uses the key space.
    pub fn uses_keys(&self) -> bool {
        let makes_its_own = |kind| matches!(kind, OpKind::Create | OpKind::Delete | OpKind::Ephemeral);
        self.weights.iter().any(|(kind, _)| !makes_its_own(*kind))
    }

    /// Returns the upper bound of each kind's share of the 32-bit numbers.
    pub fn thresholds(&self) -> Vec<(u32, OpKind)> {
        let total: f64 = self.weights.iter().map(|(_, weight)| weight).sum();
        let mut sum = 0.0;
        let mut thresholds: Vec<(u32, OpKind)> = Vec::new();
        for (kind, weight) in &self.weights {
            sum += weight;
            thresholds.push(((sum / total * f64::from(u32::MAX)) as u32, *kind));
        }
        if let Some((last, _)) = thresholds.last_mut() {
            *last = u32::MAX;
        }
        thresholds
    }

    fn of<'t>(parts: impl Iterator<Item = (&'t str, f64)>) -> Result<Mix, String> {
        let mut mix = Mix { weights: Vec::new(), multi: 0 };
        for (name, weight) in parts {
            let kind = mix.kind(name)?;
            if !(weight.is_finite() && weight >= 0.0) {
                return Err(format!("weight {weight} of {name}: it must be finite and not negative"));
            }
            if mix.weights.iter().any(|(known, _)| *known == kind) {
                return Err(format!("{} is named twice", kind.name()));
            }
            mix.weights.push((kind, weight));
        }
        mix.weights.retain(|(_, weight)| *weight > 0.0);
        if mix.weights.is_empty() {
            return Err("every weight is 0: there is nothing to do".into());
        }
        Ok(mix)
    }

    /// Reads a kind; for a multi, also its length.
    fn kind(&mut self, name: &str) -> Result<OpKind, String> {
        let (name, length) = name.split_once(':').map_or((name, None), |(name, length)| (name, Some(length)));
        let is_mixed = |kind: &OpKind| !matches!(kind, OpKind::Release | OpKind::Ping | OpKind::Sync);
        let mixed = OpKind::ALL.into_iter().map(|(kind, ..)| kind).filter(is_mixed);
        let kind = mixed.clone().find(|kind| kind.name() == name).ok_or_else(|| {
            let known: Vec<_> = mixed.map(OpKind::name).collect();
            format!("unknown operation {name:?}; the operations are {}", known.join(", "))
        })?;
        if kind == OpKind::Multi {
            let length = length.and_then(|length| length.parse().ok()).filter(|n| (1..=LARGEST_MULTI).contains(n));
            self.multi =
                length.ok_or_else(|| format!("expected multi:N, a transaction of N sets (1 to {LARGEST_MULTI})"))?;
        } else if length.is_some() {
            return Err(format!("{name} takes no number; only multi does"));
        }
        Ok(kind)
    }
}

impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (kind, weight)) in self.weights.iter().enumerate() {
            let comma = if i == 0 { "" } else { "," };
            write!(f, "{comma}{}", kind.name())?;
            if *kind == OpKind::Multi {
                write!(f, ":{}", self.multi)?;
            }
            write!(f, "={weight}")?;
        }
        Ok(())
    }
}

impl FromStr for Mix {
    type Err = String;

    fn from_str(text: &str) -> Result<Mix, String> {
        let mut parts = Vec::new();
        for part in text.split(',') {
            let (name, weight) = part.split_once('=').ok_or_else(|| format!("{part:?}: expected KIND=WEIGHT"))?;
            let weight: f64 =
                weight.trim().parse().map_err(|_| format!("{}: {weight:?} is not a number", name.trim()))?;
            parts.push((name.trim(), weight));
        }
        Mix::of(parts.into_iter())
    }
}

/// Reads a text as on the command line, or a table of weights.
impl TryFrom<toml::Value> for Mix {
    type Error = String;

    fn try_from(value: toml::Value) -> Result<Mix, String> {
        use toml::Value::{Float, Integer, String as Text, Table};
        let weight = |name: &str, value: &toml::Value| {
            let number = match value {
                Integer(number) => Some(*number as f64),
                Float(number) => Some(*number),
                Text(text) => text.trim().parse().ok(),
                _ => None,
            };
            number.ok_or_else(|| format!("the weight of {name} must be a number, not {value}"))
        };
        match &value {
            Text(text) => text.parse(),
            Table(table) => {
                let parts = table.iter().map(|(name, value)| Ok((name.as_str(), weight(name, value)?)));
                Mix::of(parts.collect::<Result<Vec<_>, String>>()?.into_iter())
            }
            _ => Err("expected \"get=80,set=20\" or { get = 80, set = 20 }".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_protocol::jute::RequestHeader;

    fn workload(mix: &Mix) -> Workload {
        let keys = KeySpace::new("/p", 10, 3).unwrap();
        let values = (Distribution::Uniform, &Sizes::fixed(8));
        Workload::new(mix, keys, values, Random::new(3), vec![Nodes::new("/p", 0, 0)])
    }

    fn drawn(work: &mut Workload) -> OpKind {
        match work.next(0, &mut Vec::new(), 1) {
            Next::Request(kind, _) => kind,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn operations_are_drawn_by_weight() {
        let mix: Mix = "set=1,get=2,exists=1".parse().unwrap();
        let mut work = workload(&mix);
        let mut counts = [0u32; OpKind::COUNT];
        for _ in 0..40_000 {
            counts[drawn(&mut work) as usize] += 1;
        }
        let near = |kind: OpKind, expected: u32| counts[kind as usize].abs_diff(expected) < 400;
        assert!(near(OpKind::Set, 10_000) && near(OpKind::Get, 20_000) && near(OpKind::Exists, 10_000), "{counts:?}");
        assert_eq!(counts.iter().sum::<u32>(), 40_000);
    }

    #[test]
    fn delete_only_mix_creates_its_own_znodes() {
        let mix: Mix = "delete=1".parse().unwrap();
        assert_eq!(mix.kinds(), [OpKind::Delete, OpKind::Create]);
        assert!(!mix.uses_keys());
        let mut work = workload(&mix);
        let kinds: Vec<_> = (0..5).map(|_| drawn(&mut work)).collect();
        use OpKind::{Create, Delete};
        assert_eq!(kinds, [Create, Create, Delete, Create, Delete]);
    }

    #[test]
    fn multi_check_set_and_watch_operations_encode_the_right_requests() {
        let ask = |mix: &str| {
            let mut out = Vec::new();
            workload(&mix.parse().unwrap()).next(0, &mut out, 7);
            out
        };
        let out = ask("multi:3=1");
        let (header, body) = RequestHeader::decode(&out[4..]).unwrap();
        let Ok(Request::Multi(ops)) = Request::decode(header.op, body) else { panic!() };
        assert_eq!(ops.iter().map(|op| op.op()).collect::<Vec<_>>(), [OpCode::SetData; 3]);
        let out = ask("check-set=1");
        let (header, body) = RequestHeader::decode(&out[4..]).unwrap();
        let Ok(Request::Multi(ops)) = Request::decode(header.op, body) else { panic!() };
        assert_eq!(ops.iter().map(|op| op.op()).collect::<Vec<_>>(), [OpCode::Check, OpCode::SetData]);
        assert_eq!(ask("watch=1").last(), Some(&1), "a watch is left");
        assert_eq!(ask("get=1").last(), Some(&0));
    }

    #[test]
    fn ephemeral_mix_alternates_create_and_release() {
        let mut work = workload(&"ephemeral=1".parse().unwrap());
        let kinds: Vec<_> = (0..3).map(|_| drawn(&mut work)).collect();
        assert_eq!(kinds, [OpKind::Ephemeral, OpKind::Release, OpKind::Ephemeral]);
        let mut out = Vec::new();
        workload(&"ephemeral=1".parse().unwrap()).next(0, &mut out, 7);
        let (header, body) = RequestHeader::decode(&out[4..]).unwrap();
        let Ok(Request::Create(create)) = Request::decode(header.op, body) else { panic!() };
        assert_eq!(create.flags, EPHEMERAL);
    }

    #[test]
    fn mixes_are_read_and_written() {
        let mix: Mix = "set=50,get=40,create=5,delete=5,children=0".parse().unwrap();
        assert_eq!(mix.to_string(), "set=50,get=40,create=5,delete=5");
        assert_eq!(Mix::reads(1.0).to_string(), "get=100");
        let mix: Mix = "multi:5=1,check-set=2,ephemeral=1,watch=1".parse().unwrap();
        assert_eq!(mix.to_string(), "multi:5=1,check-set=2,ephemeral=1,watch=1");
        assert_eq!(mix.multi(), 5);
        for (bad, why) in [
            ("set", "KIND=WEIGHT"),
            ("sat=1", "unknown operation"),
            ("set=x", "not a number"),
            ("set=-1", "negative"),
            ("set=1,set=2", "twice"),
            ("multi:2=1,multi:3=1", "twice"),
            ("multi=1", "multi:N"),
            ("multi:0=1", "multi:N"),
            ("multi:many=1", "multi:N"),
            ("get:3=1", "takes no number"),
            ("release=1", "unknown operation"),
            ("set=0", "nothing to do"),
        ] {
            let error = bad.parse::<Mix>().unwrap_err();
            assert!(error.contains(why), "{bad}: {error}");
        }
    }

    #[test]
    fn ephemeral_mix_records_releases_and_needs_no_keys() {
        let mix: Mix = "ephemeral=1".parse().unwrap();
        assert_eq!(mix.kinds(), [OpKind::Ephemeral, OpKind::Release]);
        assert!(!mix.uses_keys());
        assert!("multi:2=1".parse::<Mix>().unwrap().uses_keys());
    }
}
