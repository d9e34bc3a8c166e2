//! `--until-saturated`: finds the highest rate at which a bound holds, by doubling the rate and then bisecting.

use super::runner::{Run, RunOutput};
use crate::results::measured::Measured;
use crate::results::saturation::{Saturation, Step};
use crate::results::status::Status;
use crate::results::threshold::Threshold;
use crate::units::{count, exact};

/// Rate at which the search starts by default.
const DEFAULT_START_RATE: f64 = 1_000.0;
/// Factor by which the rate grows until it does not hold.
const GROWTH_FACTOR: f64 = 2.0;
/// Factor by which the rate falls until it holds.
const BACKOFF_FACTOR: f64 = 4.0;
/// The search ends once the lowest rate that did not hold is within this factor of the highest that did.
const PRECISION: f64 = 1.05;
/// Below this rate, a step has too few operations to be meaningful.
const MIN_RATE: f64 = 1.0;
/// Maximum number of steps, after which the search ends even if it has not reached `PRECISION`.
const MAX_STEPS: u32 = 20;

#[derive(Clone, Debug)]
pub struct Search {
    /// Next rate to try; `None` at the end.
    next_rate: Option<f64>,
    steps: u32,
    /// The highest rate at which the bound held.
    held_rate: Option<f64>,
    /// The lowest rate at which it did not hold.
    failed_rate: Option<f64>,
}

impl Search {
    pub fn new(rate: f64) -> Search {
        Search { next_rate: Some(rate), steps: 0, held_rate: None, failed_rate: None }
    }

    /// Records whether the bound held at `next_rate`.
    pub fn record(&mut self, held: bool) {
        let Some(rate) = self.next_rate else { return };
        self.steps += 1;
        if held {
            self.held_rate = Some(rate);
        } else {
            self.failed_rate = Some(rate);
        }
        self.next_rate = match (self.held_rate, self.failed_rate) {
            _ if self.steps == MAX_STEPS => None,
            (Some(held), Some(failed)) if failed / held <= PRECISION => None,
            (Some(held), Some(failed)) => Some(round_to_three_digits((held * failed).sqrt())),
            (Some(held), None) => Some(held * GROWTH_FACTOR),
            (None, Some(failed)) => Some(failed / BACKOFF_FACTOR).filter(|rate| *rate >= MIN_RATE),
            (None, None) => None,
        };
    }
}

/// Rounds a rate to three significant digits, because people read it.
fn round_to_three_digits(rate: f64) -> f64 {
    let unit = 10f64.powf(rate.log10().floor() - 2.0);
    (rate / unit).round() * unit
}

/// Runs the search. The result is the step at the rate found, or the last step if no rate held, or if that step was
/// interrupted or ended in a failure.
pub fn saturate(run: &mut Run<'_>, bound: &Threshold) -> RunOutput {
    let mut rate = run.plan.rate.unwrap_or(DEFAULT_START_RATE);
    let mut search = Search::new(rate);
    let mut steps: Vec<Step> = Vec::new();
    let mut best = None;
    let mut output = loop {
        let output = run.measure(Some(rate), steps.len() as u32);
        let is_complete = output.measured.status == Status::Complete;
        let step = Step::new(rate, &output.measured, evaluate(&output.measured, bound));
        if !run.plan.output.quiet {
            eprintln!("step {}: {}/s: {}", steps.len() + 1, exact(rate), step.verdict);
        }
        let held = step.held;
        steps.push(step);
        // A step that was interrupted or ended in a failure says nothing about its rate, and ends the search.
        if !is_complete {
            break output;
        }
        search.record(held);
        match search.next_rate {
            Some(next) => rate = next,
            None if held => break output,
            None => break best.unwrap_or(output),
        }
        if held {
            best = Some(output);
        }
    };
    output.measured.saturation =
        Some(Saturation { bound: bound.to_string(), rate: search.held_rate, broke_at: search.failed_rate, steps });
    output
}

/// Whether a rate held, with the reason for the user.
enum StepOutcome {
    Held(String),
    Failed(String),
}

fn evaluate(measured: &Measured, bound: &Threshold) -> StepOutcome {
    if let Some(failure) = measured.failures.first() {
        return StepOutcome::Failed(failure.clone());
    }
    if measured.status == Status::Interrupted {
        return StepOutcome::Failed("interrupted".into());
    }
    let errors = measured.error_replies();
    if errors > 0 {
        return StepOutcome::Failed(format!("error replies: {}", count(errors as f64)));
    }
    if !measured.keeps_up() {
        return StepOutcome::Failed(format!("only {}/s were completed", count(measured.rate)));
    }
    let value = bound.describe(measured);
    match bound.holds(measured) {
        Some(true) => StepOutcome::Held(value),
        Some(false) => StepOutcome::Failed(format!("{value}: bound exceeded")),
        None => StepOutcome::Failed(value),
    }
}

impl Step {
    fn new(offered_rate: f64, measured: &Measured, outcome: StepOutcome) -> Step {
        let (held, verdict) = match outcome {
            StepOutcome::Held(reason) => (true, reason),
            StepOutcome::Failed(reason) => (false, reason),
        };
        Step {
            offered_rate,
            rate: measured.rate,
            held,
            verdict,
            latency_us: measured.all.latency_us,
            service_us: measured.all.service_us,
            errors: measured.error_replies(),
            unsent: measured.unsent,
            server_cpu_us_per_op: measured.server.as_ref().and_then(|server| server.cost.cpu_us_per_op),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::measured::keeps_up;

    /// Runs a search where the rates up to `limit` hold. Returns it with the rates that were tried.
    fn search(begin: f64, limit: f64) -> (Search, Vec<f64>) {
        let mut search = Search::new(begin);
        let mut tried = Vec::new();
        while let Some(rate) = search.next_rate {
            tried.push(rate);
            search.record(rate <= limit);
        }
        (search, tried)
    }

    #[test]
    fn rate_doubles_until_saturation_and_then_bisects() {
        let (search, tried) = search(1_000.0, 5_100.0);
        assert_eq!(tried, [1_000.0, 2_000.0, 4_000.0, 8_000.0, 5_660.0, 4_760.0, 5_190.0, 4_970.0]);
        assert_eq!((search.held_rate, search.failed_rate), (Some(4_970.0), Some(5_190.0)));
    }

    #[test]
    fn rate_falls_if_the_first_one_is_too_high() {
        let (search, tried) = search(10_000.0, 700.0);
        assert_eq!(tried[..3], [10_000.0, 2_500.0, 625.0]);
        assert!(search.held_rate.is_some_and(|held| (660.0..=700.0).contains(&held)), "{search:?}");
    }

    #[test]
    fn search_terminates_for_any_saturation_rate() {
        let (nothing, tried) = search(1_000.0, 0.0);
        assert_eq!((nothing.held_rate, tried.len()), (None, 5), "{tried:?}");
        let (everything, tried) = search(1_000.0, f64::INFINITY);
        assert_eq!((everything.failed_rate, tried.len()), (None, MAX_STEPS as usize));
        for exponent in 0..60 {
            let limit = 1.3f64.powi(exponent);
            let (found, tried) = search(1_000.0, limit);
            assert!(tried.len() <= MAX_STEPS as usize);
            let close = |held: f64| held <= limit && limit / held < PRECISION * 1.01;
            assert!(found.held_rate.is_none_or(close), "{limit}: {found:?}");
            assert!(found.held_rate.is_some() || limit < 4.0, "{limit}: {found:?}");
        }
    }

    #[test]
    fn no_rate_is_tried_twice() {
        // All combinations of holding and not holding in the first twelve steps.
        for outcomes in 0..1u32 << 12 {
            let mut search = Search::new(100.0);
            let mut tried: Vec<f64> = Vec::new();
            for step in 0..MAX_STEPS {
                let Some(rate) = search.next_rate else { break };
                assert!(!tried.contains(&rate), "{outcomes:b}: {rate} after {tried:?}");
                tried.push(rate);
                search.record(outcomes >> (step % 12) & 1 == 1);
            }
            assert!(tried.len() <= MAX_STEPS as usize);
        }
    }

    #[test]
    fn operations_at_the_end_of_a_window_need_not_complete_within_it() {
        assert!(keeps_up(9_710, 10_000, 10.0) && !keeps_up(9_690, 10_000, 10.0));
        assert!(keeps_up(860, 1_000, 1.0) && !keeps_up(840, 1_000, 1.0), "the last 150 ms are exempt");
        assert!(keeps_up(3, 4, 60.0), "one operation is no backlog");
        assert!(keeps_up(0, 10, 0.1) && keeps_up(0, 0, 0.0), "the window is too short to show a backlog");
    }
}
