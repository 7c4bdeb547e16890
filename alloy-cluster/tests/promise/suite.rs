//! [`Suite`]: the simulation of the library with one kind of jobs.

use super::budgets::Rules;
use super::checker::{Verdict, check};
use super::jobs::NewJobs;
use super::run::Run;
use super::schedule::Schedule;
use super::seeds::Simulation;
use super::world::World;

pub(crate) struct Suite {
    pub(crate) new_jobs: NewJobs,
    pub(crate) rules: Rules,
}

impl Suite {
    pub(crate) fn simulate(&self, schedule: &Schedule) -> Run {
        World::simulate(schedule, self.new_jobs)
    }

    pub(crate) fn check(&self, run: &Run) -> Verdict {
        check(run, &self.rules)
    }
}

impl Simulation for Suite {
    fn verdict(&self, schedule: &Schedule) -> Verdict {
        self.check(&self.simulate(schedule))
    }

    fn trace(&self, schedule: &Schedule) {
        World::trace(schedule, self.new_jobs);
    }
}
