//! The names under which the results of the stages that parse lines are counted.

use super::pipeline::Step;
use super::{Pipeline, Stage};

impl Pipeline {
    /// Returns the steps that parse lines, each with a name such as `stage.regex (2 of 3)`. A reload that adds such a
    /// stage changes the names, so that no stage is compared with the past of another one.
    pub(crate) fn parsers(&self) -> Vec<(usize, String)> {
        let mut kinds = Vec::new();
        for (at, step) in self.steps.iter().enumerate() {
            let is_docker = at > 0 && matches!(self.steps[at - 1], Step::DockerAtOnce { .. });
            match step {
                Step::Do(Stage::Json(_)) if !is_docker => kinds.push((at, "stage.json")),
                Step::Do(Stage::Logfmt(_)) => kinds.push((at, "stage.logfmt")),
                Step::Do(Stage::Regex(_)) => kinds.push((at, "stage.regex")),
                _ => {}
            }
        }
        let mut parsers = Vec::new();
        for &(at, kind) in &kinds {
            let same = || kinds.iter().filter(|(_, other)| *other == kind);
            let number = same().filter(|(other, _)| *other <= at).count();
            parsers.push(match same().count() {
                1 => (at, kind.to_owned()),
                count => (at, format!("{kind} ({number} of {count})")),
            });
        }
        parsers
    }
}
