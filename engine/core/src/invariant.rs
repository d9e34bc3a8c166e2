//! Rules that hold for one server between any two calls of its driver. The simulators check them after every step.

use thiserror::Error;

/// An invariant that does not hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("an invariant is violated: {0}")]
pub struct Violation(pub &'static str);

pub(crate) fn require(holds: bool, invariant: &'static str) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation(invariant)) }
}
