//! The checks that ask the members at the end of a run.

use serde_json::Value;

use crate::evidence::Stream;
use crate::promise::checker::Verdict;
use crate::promise::history::SLOT_MS;
use crate::promise::schedule::{Kind, Schedule};
use crate::promise::times::TAKEOVER_MS;
use crate::world::World;

impl World {
    /// Runs until the last items that are judged have arrived, or are overdue.
    pub(crate) fn run_until_delivered(&mut self) {
        let first = self.evidence.sources_end() + SLOT_MS;
        for end in (first..=first + TAKEOVER_MS).step_by(1000) {
            self.run_until(end);
            let mut runs = self.evidence.runs.values();
            if runs.all(|run| run.history.pending().next().is_none()) {
                return;
            }
        }
    }

    /// Demands that no member lists a problem that would make `alloy doctor` fail.
    pub(crate) fn check_problems(&mut self) {
        for host in self.running() {
            let page = self.ask_json(host, "/api/v0/problems").unwrap();
            for problem in page["problems"].as_array().unwrap() {
                if problem["severity"] != "notice" && !self.is_true(problem) {
                    let (title, detail) = (&problem["title"], &problem["detail"]);
                    self.evidence
                        .findings
                        .push(format!("Problem: m{host}: {title}: {detail}"));
                }
            }
        }
    }

    /// Returns true if a harmless version can have lost all its items in two trials, because a disk was full in each.
    pub(crate) fn may_refuse_version(&self) -> bool {
        let hits = self.evidence.runs[&Stream::Samples].hits.iter();
        hits.filter(|hit| hit.fault.kind == Kind::FullDisk).count() >= 2
    }

    /// Reads the last reports, and demands that all members see each other.
    pub(crate) fn finish(&mut self) {
        let running = self.running();
        for &host in &running {
            self.read_losses(host);
            let page = self.ask_json(host, "/api/v0/cluster/members").unwrap();
            let members = page["members"].as_array().unwrap();
            if members.len() != running.len() {
                self.evidence.findings.push(format!(
                    "View: m{host} sees {} of {} members",
                    members.len(),
                    running.len()
                ));
            }
        }
        if self.is_rolling() {
            let finding = "Rolling: a rolling restart has not ended".to_owned();
            self.evidence.findings.push(finding);
        }
        crate::clocks::note_passed_scrapes(&mut self.evidence);
        // A task that panics is started again, so only the log tells of it.
        if let Some(line) = self.trace.lines().find(|line| line.contains("panicked")) {
            self.evidence.findings.push(format!("Panic: {line}"));
        }
    }

    /// Saves the trace of a run that has failed.
    pub(crate) fn save_trace(&self, schedule: &Schedule, verdict: &Verdict) {
        if verdict.violations.is_empty() {
            return;
        }
        let path = format!("{}/seed-{}.txt", env!("CARGO_TARGET_TMPDIR"), schedule.seed);
        let violations = verdict.violations.join("\n");
        std::fs::write(path, format!("{schedule}{violations}\n{}", self.trace)).unwrap();
    }

    /// Returns true if a problem tells of something that lasts. `reports.rs` checks the losses.
    fn is_true(&self, problem: &Value) -> bool {
        let detail = problem["detail"].as_str().unwrap();
        let mut machines = self.machines.iter();
        match problem["title"].as_str().unwrap() {
            "Data lost" => true,
            "Rollout refused" => self.may_refuse_version(),
            "Clocks differ" => machines.any(|machine| machine.clock_offset_ms != 0),
            "Member down" | "Delivery delayed" => machines.any(|machine| {
                let mut words = detail.split([' ', ',']);
                machine.member.is_none() && words.any(|word| word == machine.name)
            }),
            _ => false,
        }
    }
}
