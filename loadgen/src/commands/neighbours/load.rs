//! The heavy loads and their sizes.

use crate::units::count;
use clap::ValueEnum;
use serde::Serialize;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Load {
    /// No heavy client: the baseline.
    None,
    /// One client with 1,000 pipelined getAllChildrenNumber over 100,000 znodes.
    Count,
    /// 200 clients list 20,000 children.
    List,
    /// 8 clients with 1,000 writes of 1 KiB in flight each.
    Write,
    /// 100 sessions with 1,000 ephemeral znodes each close at once.
    Close,
    /// 100 sessions with 1,000 ephemeral znodes each disconnect and expire.
    Expire,
}

impl Load {
    pub fn name(self) -> &'static str {
        match self {
            Load::None => "none",
            Load::Count => "count",
            Load::List => "list",
            Load::Write => "write",
            Load::Close => "close",
            Load::Expire => "expire",
        }
    }

    pub fn clients(self) -> usize {
        match self {
            Load::None => 0,
            Load::Count => 1,
            Load::List => 200,
            Load::Write => 8,
            Load::Close | Load::Expire => 100,
        }
    }

    /// Returns the number of requests that each client has in flight.
    pub fn depth(self, scale: f64) -> usize {
        match self {
            Load::Count => 1_000,
            Load::Write => scaled(1_000, scale) as usize,
            Load::None | Load::List | Load::Close | Load::Expire => 1,
        }
    }

    /// Returns the number of children of the load's parent znode.
    pub fn znodes(self, scale: f64) -> u32 {
        match self {
            Load::None | Load::Write => 0,
            Load::Count => scaled(100_000, scale),
            Load::List => scaled(20_000, scale),
            Load::Close | Load::Expire => scaled(1_000, scale) * self.clients() as u32,
        }
    }

    pub fn has_ephemerals(self) -> bool {
        matches!(self, Load::Close | Load::Expire)
    }

    pub fn description(self, scale: f64) -> String {
        let clients = self.clients();
        let depth = count(self.depth(scale) as f64);
        let znodes = f64::from(self.znodes(scale));
        let sessions = || format!("{clients} sessions with {} ephemerals each", count(znodes / clients as f64));
        match self {
            Load::None => "no heavy client".into(),
            Load::Count => format!("{depth} pipelined getAllChildrenNumber over {} znodes", count(znodes)),
            Load::List => format!("{clients} clients list {} children", count(znodes)),
            Load::Write => format!("{clients} clients with {depth} writes of 1 KiB in flight each"),
            Load::Close => format!("{} close at once", sessions()),
            Load::Expire => format!("{} disconnect and expire", sessions()),
        }
    }
}

fn scaled(size: u32, scale: f64) -> u32 {
    (f64::from(size) * scale).round() as u32
}
