//! Compares the fleets and the failover with those of another build of `muster`, which is measured in the same run.

use super::fleet::{self, FleetFigures};
use super::report::FailoverFigures;
use serde::Serialize;

#[derive(Clone, Debug, Default, Serialize)]
pub struct BaselineFigures {
    pub fleets: Vec<FleetFigures>,
    pub failover: Option<FailoverFigures>,
}

impl BaselineFigures {
    pub fn table(&self) -> String {
        let failover = self.failover.as_ref().map(FailoverFigures::line).unwrap_or_default();
        format!("\nThe baseline:\n\n{}{failover}", fleet::table(&self.fleets))
    }
}
