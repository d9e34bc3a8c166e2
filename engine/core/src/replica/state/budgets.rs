//! The budgets of one iteration. Each stage has its own, so that none can starve another.

use crate::work::{Budget, Work};

#[derive(Debug)]
pub struct Budgets {
    pub apply: Budget,
    /// Preparing ordinary requests, and parking others.
    pub ordinary: Budget,
    pub expensive: Budget,
    /// Finding expired sessions, and reaping.
    pub timers: Budget,
    /// All stages together, once the iteration has ended.
    pub total: Budget,
}

impl Budgets {
    pub fn new(budget: Work) -> Budgets {
        let part = |divisor: Work| Budget::new(budget.div_ceil(divisor).max(1));
        Budgets { apply: part(1), ordinary: part(1), expensive: part(2), timers: part(4), total: Budget::new(budget) }
    }

    pub fn end_iteration(&mut self) {
        self.total.charge(self.apply.spent() + self.ordinary.spent() + self.expensive.spent() + self.timers.spent());
    }
}
