//! The result of `run --steady-warmup`.

use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct WarmUp {
    /// False if the time limit came before the cost was found to be steady.
    pub steady: bool,
    pub seconds: f64,
    pub basis: Basis,
    /// Cost of an operation in each sample.
    #[serde(serialize_with = "crate::results::document::on_one_line")]
    pub cost_us: Vec<f64>,
}

/// The metric that stands for the cost of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Basis {
    /// The servers' CPU time per operation.
    Cpu,
    /// The median latency, if the servers' CPU time is not known.
    Latency,
}

impl Basis {
    pub const fn name(self) -> &'static str {
        match self {
            Basis::Cpu => "CPU per operation",
            Basis::Latency => "median latency",
        }
    }
}
