//! `--steady-warmup`: runs the workload until its cost per operation no longer falls.
//!
//! A JVM compiles for half a minute or more under load, and is several times slower meanwhile.

use super::runner::Run;
use crate::measurement::load::Span;
use crate::results::measured::Measured;
use crate::results::spread::Spread;
use crate::results::status::Status;
use crate::results::warm_up::{Basis, WarmUp};
use anyhow::{Result, bail};
use loadgen_driver::engine::{Failure, OpKind};
use loadgen_driver::keyspace::KeySpace;
use std::time::Duration;

/// The cost still falls if the last third of the warm-up is cheaper than the middle third by more than this share.
const TOLERANCE: f64 = 0.05;
/// The warm-up ends once its samples add up to this multiple of its minimum, or to [`MIN_TIME_LIMIT`] if that is
/// longer. Connecting and deleting znodes between samples take extra time.
const LIMIT_FACTOR: u32 = 6;
const MIN_TIME_LIMIT: Duration = Duration::from_secs(10);
/// Bounds for the length of one sample, which is a third of the minimum.
const MIN_SAMPLE_TIME: Duration = Duration::from_millis(200);
const MAX_SAMPLE_TIME: Duration = Duration::from_secs(1);
/// Step number of the first sample. Created znodes are named after their step, so it is above those of the
/// measurements.
const FIRST_STEP: u32 = 1_000;
const SAMPLES_PER_PROGRESS_LINE: u32 = 5;

/// Warms the servers up for `minimum` or longer, at `rate` or in a closed loop. Reaching the time limit is not an
/// error: `steady` is false then.
pub fn warm_up(run: &mut Run<'_>, rate: Option<f64>, minimum: Duration) -> Result<WarmUp> {
    let sample_time = (minimum / 3).clamp(MIN_SAMPLE_TIME, MAX_SAMPLE_TIME);
    let limit = minimum.saturating_mul(LIMIT_FACTOR).max(MIN_TIME_LIMIT);
    let mut warm_up = WarmUp { steady: false, seconds: 0.0, basis: Basis::Latency, cost_us: Vec::new() };
    let mut elapsed = Duration::ZERO;
    let mut step = FIRST_STEP;
    while !warm_up.steady && elapsed < limit {
        let measured = run.sample(rate, Span::Time(sample_time), step);
        if let Some(failure) = measured.failures.first() {
            bail!("during the warm-up: {failure}");
        }
        if measured.status == Status::Interrupted {
            return Err(Failure::Interrupted.into());
        }
        // The size of the tree must not depend on how fast a server is, or on how long its warm-up takes.
        if run.plan.mix.kinds().contains(&OpKind::Create) {
            let is_new = |name: &str| KeySpace::is_created_by(name, run.id.wrapping_add(step));
            run.setup.prepare(run.stop, |tree| tree.remove_children(is_new))?;
        }
        // A remote server's metrics can be late for the first samples.
        if matches!(warm_up.basis, Basis::Latency) && cost_us(Basis::Cpu, &measured).is_some() {
            warm_up.basis = Basis::Cpu;
            warm_up.cost_us.clear();
        }
        warm_up.cost_us.extend(cost_us(warm_up.basis, &measured).map(|us| (us * 1e3).round() / 1e3));
        elapsed += sample_time;
        step += 1;
        warm_up.seconds = elapsed.as_secs_f64();
        warm_up.steady = elapsed >= minimum && is_steady(&warm_up.cost_us);
        if let Some(cost) = warm_up.cost_us.last()
            && !run.plan.output.quiet
            && step.is_multiple_of(SAMPLES_PER_PROGRESS_LINE)
        {
            eprintln!("warming up for {:.0} s: {} {cost:.1} µs", warm_up.seconds, warm_up.basis.name());
        }
    }
    Ok(warm_up)
}

/// Compares thirds and not neighbouring samples, so that a slow decline and a short plateau do not look steady.
fn is_steady(costs: &[f64]) -> bool {
    let third = costs.len() / 3;
    let median = |from: usize| Spread::of(costs[from..from + third].iter().copied()).map(|spread| spread.median);
    match (median(costs.len() - 2 * third), median(costs.len() - third)) {
        (Some(middle), Some(last)) => last >= middle * (1.0 - TOLERANCE),
        _ => false,
    }
}

/// Returns the cost of an operation in microseconds.
fn cost_us(basis: Basis, measured: &Measured) -> Option<f64> {
    match basis {
        Basis::Cpu => measured.server.as_ref()?.cost.cpu_us_per_op,
        Basis::Latency => measured.all.service_us.or(measured.all.latency_us).map(|times| times.p50),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cost_that_falls_slowly_is_not_steady_until_it_levels_off() {
        // 2 % less in each sample, for 40 samples.
        let costs: Vec<f64> = (0..120).map(|at: i32| 100.0 * 0.98_f64.powi(at.min(40))).collect();
        let first_steady = (30..=120).find(|samples| is_steady(&costs[..*samples])).unwrap();
        assert!((45..90).contains(&first_steady), "{first_steady}");
    }

    #[test]
    fn outliers_do_not_decide_and_two_samples_are_too_few() {
        assert!(is_steady(&[50.0, 20.0, 10.0, 10.0, 90.0, 10.0, 10.0, 1.0, 10.0]));
        assert!(!is_steady(&[10.0, 10.0]) && !is_steady(&[]));
    }
}
