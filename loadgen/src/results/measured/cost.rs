//! The resources that processes used in the measured window.

use crate::machine::cpu::CpuTime;
use crate::measurement::totals::Totals;
use crate::servers::metrics::Scrapes;
use serde::Serialize;

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Cost {
    /// CPU time for each completed operation.
    pub cpu_us_per_op: Option<f64>,
    pub user_us_per_op: Option<f64>,
    pub system_us_per_op: Option<f64>,
    /// Average number of busy cores. The released format has 0 if it is unknown; `cpu_us_per_op` is then `None`.
    pub cores: f64,
}

impl Cost {
    pub(super) fn new(cpu: CpuTime, totals: &Totals) -> Cost {
        let operations = totals.completed as f64;
        let seconds = totals.seconds();
        let per_op = |us: f64| (operations > 0.0).then_some(us / operations);
        Cost {
            cpu_us_per_op: per_op(cpu.total_us()),
            user_us_per_op: per_op(cpu.user_us),
            system_us_per_op: per_op(cpu.system_us),
            cores: if seconds > 0.0 { cpu.total_us() / 1e6 / seconds } else { 0.0 },
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct ServerCost {
    /// Empty if the cost comes from the servers' metrics.
    pub pids: Vec<u32>,
    #[serde(flatten)]
    pub cost: Cost,
    pub rss_bytes_before: u64,
    pub rss_bytes_after: u64,
    pub threads: u64,
}

impl ServerCost {
    /// Derives the cost from the servers' metrics, which do not separate user from system time. Returns `None` unless
    /// all servers report their memory.
    pub(super) fn of_metrics(scrapes: &Scrapes, totals: &Totals) -> Option<ServerCost> {
        let (rss_bytes_before, rss_bytes_after) = scrapes.rss_bytes()?;
        let per_op = |cores: f64| cores * 1e6 * totals.seconds() / totals.completed as f64;
        let cpu_us_per_op = if totals.completed > 0 { scrapes.cores().map(per_op) } else { None };
        let cost = Cost { cpu_us_per_op, cores: scrapes.cores().unwrap_or_default(), ..Cost::default() };
        Some(ServerCost { pids: Vec::new(), cost, rss_bytes_before, rss_bytes_after, threads: scrapes.threads() })
    }
}
