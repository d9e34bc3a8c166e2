//! Small worlds that are searched to their end, and the proof that each rule can fail in one. Larger ones are for the program:
//! `ringkeeper-sim exhaustive`.

use clap::ValueEnum as _;
use ringkeeper_core::zab::Defects;
use ringkeeper_sim::exhaustive::{End, Rule, planted, search, small_worlds};
use ringkeeper_sim::scenario;

#[test]
fn nothing_wrong_can_happen_in_small_worlds() {
    for bounds in small_worlds() {
        let report = search(&bounds, Defects::default(), |_| {});
        assert_eq!(report.end, End::Complete, "{bounds:?}\n{report}");
        assert!(report.states > 1_000, "{bounds:?}: hardly anything happens\n{report}");
    }
}

#[test]
fn every_rule_finds_a_planted_mistake() {
    scenario::keep_panics();
    for rule in Rule::value_variants() {
        assert!(planted().iter().any(|planted| planted.rule == *rule), "no bug is injected for {rule:?}");
    }
    for planted in planted() {
        let report = planted.search();
        let found = report.violation.as_ref().map(|(violation, _)| violation.rule);
        assert_eq!(found, Some(planted.rule), "{:?}\n{report}", planted.defect);
    }
}
