//! [`PartialOutages`]: runs a schedule with its partial outage and with a total one. The smaller fault may not lose more.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::Agents;
use crate::promise::checker::{Totals, Verdict};
use crate::promise::schedule::{Kind, Schedule};
use crate::promise::seeds::Simulation;

const PARTIAL: [Kind; 3] = [Kind::DeadShard, Kind::FailingStream, Kind::FlakyEndpoint];

#[derive(Default)]
pub(crate) struct PartialOutages {
    /// The results with a total outage, by their printed schedules. Several partial outages share one.
    total: RefCell<BTreeMap<String, Verdict>>,
}

impl Simulation for PartialOutages {
    fn verdict(&self, schedule: &Schedule) -> Verdict {
        let larger = with_total_outage(schedule);
        assert_ne!(larger, *schedule, "the schedule has no partial outage");
        let mut known = self.total.borrow_mut();
        let total = known
            .entry(larger.to_string())
            .or_insert_with(|| Agents.verdict(&larger));
        let mut verdict = Agents.verdict(schedule);
        for violation in &total.violations {
            let violation = format!("In the total outage, {violation}");
            verdict.violations.push(violation);
        }
        let most = losses(&total.totals);
        for (name, count) in losses(&verdict.totals) {
            let most = most.get(&name).copied().unwrap_or(0);
            if count > most {
                verdict.violations.push(format!(
                    "More {name}: {count} items, but {most} in the total outage"
                ));
            }
        }
        verdict
    }

    fn trace(&self, schedule: &Schedule) {
        Agents.trace(schedule);
    }
}

fn with_total_outage(schedule: &Schedule) -> Schedule {
    let mut larger = schedule.clone();
    for fault in &mut larger.faults {
        if PARTIAL.contains(&fault.kind) {
            fault.kind = Kind::Outage;
        }
    }
    larger
}

/// Returns the numbers of lost and of missed items of each kind.
fn losses(totals: &Totals) -> BTreeMap<String, u64> {
    totals
        .counts()
        .filter(|(name, _)| name.ends_with(" Lost") || name.ends_with(" Missed"))
        .map(|(name, count)| (name.to_owned(), count))
        .collect()
}
