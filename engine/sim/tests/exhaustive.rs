//! Small worlds that are searched to their end, and the proof that each rule can fail in one. Larger ones are for the program:
//! `ringkeeper-sim exhaustive`.

use clap::ValueEnum as _;
use ringkeeper_core::zab::Defects;
use ringkeeper_sim::exhaustive::{End, Rule, injected_bugs, search, small_worlds};
use ringkeeper_sim::scenario;

#[test]
fn exhaustive_search_of_small_worlds_finds_no_violation() {
    for bounds in small_worlds() {
        let report = search(&bounds, Defects::default(), |_| {});
        assert_eq!(report.end, End::Complete, "{bounds:?}\n{report}");
        assert!(report.states > 1_000, "{bounds:?}: hardly anything happens\n{report}");
    }
}

#[test]
fn every_rule_finds_an_injected_bug() {
    scenario::keep_panics();
    for rule in Rule::value_variants() {
        assert!(injected_bugs().iter().any(|bug| bug.rule == *rule), "no bug is injected for {rule:?}");
    }
    for bug in injected_bugs() {
        let report = bug.search();
        let found = report.violation.as_ref().map(|(violation, _)| violation.rule);
        assert_eq!(found, Some(bug.rule), "{:?}\n{report}", bug.defect);
    }
}
