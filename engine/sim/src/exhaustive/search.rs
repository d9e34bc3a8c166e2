//! Visits every world within the bounds once, breadth first.

use super::rules::Violation;
use super::server::Setup;
use super::store::Store;
use super::world::{Action, World};
use super::{Bounds, clock::Mix, fault_free};
use ringkeeper_core::zab::Defects;
use std::collections::HashSet;
use std::fmt;
use std::hash::{BuildHasherDefault, Hasher};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Reason for the end of a search.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum End {
    /// Every world within the bounds was visited.
    #[default]
    Complete,
    Violated,
    States,
    Memory,
}

/// Result of a search.
#[derive(Clone, Default, Debug)]
pub struct Report {
    pub end: End,
    pub states: u64,
    pub steps: u64,
    pub depth: u32,
    pub took: Duration,
    /// Distinct servers, and inputs that were tried on them.
    pub servers: (usize, usize),
    /// Worlds that were also checked for their outcome when faults stop.
    pub recovered: u64,
    /// The violation, and the shortest way to it.
    pub violation: Option<(Violation, Vec<String>)>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((violation, path)) = &self.violation {
            for (number, step) in path.iter().enumerate() {
                writeln!(f, "{:4}. {step}", number + 1)?;
            }
            writeln!(f, "VIOLATED: {}\n  {}", violation.rule, violation.what)?;
        }
        let Report { states, steps, depth, took, servers: (servers, inputs), recovered, .. } = self;
        let end = match self.end {
            End::Complete => "search complete",
            End::Violated => "stopped at the violation",
            End::States => "stopped at the state limit",
            End::Memory => "stopped at the memory limit",
        };
        let seconds = took.as_secs_f64();
        write!(
            f,
            "{states} states, {steps} steps, depth {depth}, {seconds:.1} s: {end}\n{servers} distinct server states \
             processed {inputs} inputs; {recovered} states recovered after faults stopped"
        )
    }
}

/// The worlds that were visited, by 64 bits of hash: two of 100 million are mistaken for each other with a probability of
/// 1 in 3,700.
struct Seen(Vec<HashSet<u64, BuildHasherDefault<Itself>>>);

/// Hasher for keys that are hashes already.
#[derive(Default)]
struct Itself(u64);

impl Hasher for Itself {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("only numbers are hashed")
    }

    fn write_u64(&mut self, n: u64) {
        self.0 = n;
    }
}

impl Seen {
    /// Many small sets, so that only little is copied when one grows.
    fn new() -> Seen {
        Seen((0..256).map(|_| HashSet::default()).collect())
    }

    fn insert(&mut self, hash: u64) -> bool {
        self.0[(hash >> 32) as usize & 255].insert(hash)
    }
}

/// Predecessor of each world, and the action that led from there.
struct Origins {
    parents: Vec<u32>,
    actions: Vec<u8>,
}

struct Search<'a> {
    bounds: &'a Bounds,
    store: Store,
    begin: World,
    seen: Seen,
    origins: Origins,
    report: Report,
    began: Instant,
}

/// Searches all worlds within `bounds`. `progress` gets a line for each level.
pub fn search(bounds: &Bounds, defects: Defects, progress: impl Fn(String)) -> Report {
    let began = Instant::now();
    let mut store = Store::new(Setup { voters: bounds.servers, defects, only: bounds.only });
    let mut report = Report { states: 1, ..Report::default() };
    let begin = match World::begin(&mut store, bounds.start) {
        Ok(world) => world,
        Err(violation) => {
            (report.end, report.took) = (End::Violated, began.elapsed());
            report.violation = Some(((*violation).clone(), Vec::new()));
            return report;
        }
    };
    let (seen, origins) = (Seen::new(), Origins { parents: vec![0], actions: vec![0] });
    let mut search = Search { bounds, store, begin, seen, origins, report, began };
    if let Err((violation, last)) = search.run(progress) {
        search.report.end = End::Violated;
        search.report.violation = Some(((*violation).clone(), search.path(last)));
    }
    Report { took: began.elapsed(), servers: search.store.sizes(), ..search.report }
}

/// A violation, the world before it, and the action that led to it; without one, the world itself is wrong.
type Wrong = (Rc<Violation>, (u32, Option<Action>));

impl Search<'_> {
    fn run(&mut self, progress: impl Fn(String)) -> Result<(), Wrong> {
        let voters = usize::from(self.bounds.servers);
        let width = World::packed_len(voters);
        let (mut level, mut next, mut actions) = (Vec::new(), Vec::new(), Vec::new());
        self.begin.pack(voters, &mut level);
        // The number of the first world of the level.
        let mut first = 0;
        while !level.is_empty() {
            let len = (level.len() / width) as u32;
            for (number, words) in (first..).zip(level.chunks_exact(width)) {
                let world = World::unpack(voters, words);
                world.actions(&self.store, self.bounds, &mut actions);
                for (at, action) in actions.iter().enumerate() {
                    self.report.steps += 1;
                    match world.after(&mut self.store, *action) {
                        Ok(after) => self.visit(after, (number, at as u8), &mut next)?,
                        Err(why) if self.store.setup.minds(why.rule) => return Err((why, (number, Some(*action)))),
                        Err(_) => {}
                    }
                }
                if number % 0x1_0000 == 0 && self.is_full() {
                    return Ok(());
                }
            }
            (first, level) = (first + len, core::mem::take(&mut next));
            if level.is_empty() {
                break;
            }
            self.report.depth += 1;
            let (depth, states, seconds) = (self.report.depth, self.report.states, self.began.elapsed().as_secs_f64());
            progress(format!("depth {depth}: {states} states, {seconds:.0} s, {} MiB", resident()));
        }
        Ok(())
    }

    fn visit(&mut self, world: World, origin: (u32, u8), next: &mut Vec<u32>) -> Result<(), Wrong> {
        let from = next.len();
        world.pack(usize::from(self.bounds.servers), next);
        let mut hasher = Mix::default();
        next[from..].iter().for_each(|word| hasher.write_u32(*word));
        let hash = hasher.finish();
        if !world.is_within(&self.store, self.bounds) || !self.seen.insert(hash) {
            next.truncate(from);
            return Ok(());
        }
        let number = self.origins.parents.len() as u32;
        self.origins.parents.push(origin.0);
        self.origins.actions.push(origin.1);
        self.report.states += 1;
        if self.bounds.recover_every > 0 && hash.is_multiple_of(self.bounds.recover_every) {
            match fault_free::settle(&mut self.store, world, &mut None) {
                Err(why) if self.store.setup.minds(why.rule) => return Err((why, (number, None))),
                _ => self.report.recovered += 1,
            }
        }
        Ok(())
    }

    fn is_full(&mut self) -> bool {
        self.report.end = match () {
            () if self.report.states >= self.bounds.states => End::States,
            () if resident() >= self.bounds.memory => End::Memory,
            () => return false,
        };
        true
    }

    /// The way to a world, in words.
    fn path(&mut self, (last, action): (u32, Option<Action>)) -> Vec<String> {
        let mut taken = Vec::new();
        let mut number = last as usize;
        while number != 0 {
            taken.push(self.origins.actions[number]);
            number = self.origins.parents[number] as usize;
        }
        let (mut world, mut steps, mut actions) = (self.begin, Vec::new(), Vec::new());
        for at in taken.into_iter().rev() {
            world.actions(&self.store, self.bounds, &mut actions);
            let action = actions[usize::from(at)];
            steps.push(world.describe(&self.store, action));
            world = world.after(&mut self.store, action).expect("it was done before");
        }
        match action {
            Some(action) => steps.push(world.describe(&self.store, action)),
            None => {
                steps.push("faults stop, and delayed events resume".to_owned());
                // It fails as it did before.
                let mut told = Some(Vec::new());
                let _ = fault_free::settle(&mut self.store, world, &mut told);
                steps.extend(told.into_iter().flatten());
            }
        }
        steps
    }
}

/// Memory of this process, in MiB.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or_default() >> 10
}
