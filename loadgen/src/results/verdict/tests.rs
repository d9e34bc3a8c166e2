//! The rule is tested on recorded noise: that of real machines has outliers and drifts, which generated noise lacks.

use super::*;
use crate::results::metric::Summary;
use crate::servers::rotation::rotation;
use itertools::Itertools;

const IDLE: &str = include_str!("noise-idle.csv");
const BUSY: &str = include_str!("noise-busy.csv");
/// As in `fsync.toml`.
const VARIANTS: usize = 5;
const REPETITIONS: u32 = 12;

/// Returns the latencies and the throughputs of a recording.
fn columns(recording: &str) -> [Vec<f64>; 2] {
    let rows = || recording.lines().filter(|line| !line.starts_with('#'));
    [0, 1].map(|column| rows().map(|row| row.split(',').nth(column).unwrap().parse().unwrap()).collect())
}

/// Takes each stretch of the recorded values as a comparison. Returns the pairs of every variant with the first, whose values
/// are `factor` times smaller than recorded.
fn comparisons(values: &[f64], repetitions: u32, factor: f64) -> Vec<Vec<(f64, f64)>> {
    let pairs = |stretch: &[f64], variant: usize| {
        let of_repetition = |(measured, repetition): (&[f64], u32)| {
            let of =
                |wanted| measured[rotation(VARIANTS, repetition, repetitions).position(|at| at == wanted).unwrap()];
            (of(variant), of(0) / factor)
        };
        stretch.chunks(VARIANTS).zip(1..).map(of_repetition).collect_vec()
    };
    let stretches = values.windows(VARIANTS * repetitions as usize);
    stretches.flat_map(|stretch| (1..VARIANTS).map(move |variant| pairs(stretch, variant))).collect()
}

fn verdict(pairs: &[(f64, f64)]) -> Verdict {
    Ratio::paired(pairs.iter().copied(), Summary::Median).unwrap().verdict()
}

/// Returns the share of the comparisons that get a verdict.
fn share(wanted: Verdict, values: &[f64], repetitions: u32, factor: f64) -> f64 {
    let all = comparisons(values, repetitions, factor);
    assert!(all.len() >= 100, "the recording is too short");
    all.iter().filter(|pairs| verdict(pairs) == wanted).count() as f64 / all.len() as f64
}

#[test]
fn identical_variants_are_rarely_different_and_a_difference_of_30_percent_is_hardly_ever_equivalent() {
    for (values, repetitions) in [IDLE, BUSY].into_iter().flat_map(columns).cartesian_product([2, 3, 5, REPETITIONS]) {
        let false_alarms = share(Verdict::Different, &values, repetitions, 1.0);
        assert!(false_alarms <= 0.05, "{false_alarms} with {repetitions} repetitions");
        for factor in [1.3, 1.0 / 1.3] {
            let missed = share(Verdict::Equivalent, &values, repetitions, factor);
            assert!(missed <= 0.01, "{missed} with {repetitions} repetitions");
        }
    }
}

#[test]
fn the_default_comparison_finds_most_differences_of_30_percent() {
    for (values, factor) in columns(IDLE).into_iter().cartesian_product([1.3, 1.0 / 1.3]) {
        let found = share(Verdict::Different, &values, REPETITIONS, factor);
        assert!(found > 0.6, "{found}");
    }
}

#[test]
fn stopping_at_the_first_decision_keeps_false_alarms_rare() {
    for (recording, most) in [(IDLE, 30), (BUSY, 15)] {
        for values in columns(recording) {
            let first_decision = |pairs: &Vec<(f64, f64)>| {
                let mut verdicts = (MIN_REPETITIONS_TO_STOP..=most).map(|done| verdict(&pairs[..done as usize]));
                verdicts.find(|verdict| *verdict != Verdict::Undecided)
            };
            let all = comparisons(&values, most, 1.0);
            let false_alarms = all.iter().filter(|pairs| first_decision(pairs) == Some(Verdict::Different)).count();
            assert!(all.len() >= 100 && false_alarms * 20 <= all.len(), "{false_alarms} of {}", all.len());
        }
    }
}

#[test]
fn pairs_show_a_difference_under_a_drift_that_hides_it_from_unpaired_values() {
    let (first, second) = ([100.0, 200.0, 400.0], [120.0, 241.0, 479.0]);
    assert_eq!(verdict(&first.into_iter().zip(second).collect_vec()), Verdict::Different);
    assert_eq!(Ratio::unpaired(&first, &second, Summary::Median).unwrap().verdict(), Verdict::Undecided);
}

#[test]
fn a_repeatable_small_difference_is_equivalent_and_a_loss_of_one_against_none_is_not() {
    assert_eq!(verdict(&[(100.0, 104.0); 3]), Verdict::Equivalent);
    assert_eq!((verdict(&[(0.0, 0.0); 3]), verdict(&[(1.0, 0.0); 3])), (Verdict::Equivalent, Verdict::Different));
    assert_eq!(Ratio::paired([(1.0, 9.0)], Summary::Median), None);
}

#[test]
fn one_stalled_run_hides_no_difference_and_one_bad_maximum_prevents_equivalence() {
    let mut pairs = [(650.0, 900.0); 12];
    pairs[10].0 = 67_000.0;
    assert_eq!(verdict(&pairs), Verdict::Different);
    let mut lost_writes = [(0.0, 0.0); 12];
    lost_writes[3].0 = 1.0;
    assert_eq!(Ratio::paired(lost_writes, Summary::Maximum).unwrap().verdict(), Verdict::Undecided);
}

#[test]
fn two_pairs_have_a_wider_interval_but_still_flag_a_likely_regression() {
    let ratio = Ratio::paired([(50.0, 100.0), (54.0, 100.0)], Summary::Median).unwrap();
    assert_eq!((ratio.verdict(), ratio.is_likely_different), (Verdict::Undecided, true));
}
