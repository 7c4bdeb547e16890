//! The blocks of a pipeline as users know them, and the lines that each has taken, dropped and failed on.

use super::pipeline::{DOCKER_STAGES, EMPTY_ARRAY, LIMITED, MALFORMED, Step};
use super::{Match, Stage};
use alloy_component::StageCounts;

/// The `stage` blocks in the order of the text, with those inside `stage.match`.
pub(crate) struct Census {
    /// The blocks, with counts of 0.
    blocks: Vec<StageCounts>,
    /// The index of each step's block.
    of_steps: Vec<usize>,
}

/// The lines of one step.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StepCounts {
    pub(super) taken: u64,
    pub(super) dropped: u64,
    pub(super) failed: u64,
}

impl Census {
    pub(super) fn of(steps: &[Step]) -> Self {
        let (mut blocks, mut of_steps) = (Vec::new(), Vec::new());
        let (mut kinds, mut match_ends) = (Vec::new(), Vec::new());
        while let Some(step) = steps.get(of_steps.len()) {
            match_ends.retain(|end| *end > of_steps.len());
            let count = match step {
                Step::DockerAtOnce { .. } => 1 + DOCKER_STAGES,
                Step::Do(_) | Step::Select { .. } => 1,
            };
            of_steps.extend(std::iter::repeat_n(blocks.len(), count));
            kinds.push(kind(step));
            blocks.push(StageCounts {
                depth: match_ends.len(),
                reason: drop_reason(step).to_owned(),
                ..StageCounts::default()
            });
            if let Step::Select { jump, .. } = step {
                match_ends.push(*jump);
            }
        }
        for (at, (block, kind)) in blocks.iter_mut().zip(&kinds).enumerate() {
            let count = |kinds: &[&str]| kinds.iter().filter(|other| *other == kind).count();
            block.name = match count(&kinds) {
                1 => format!("stage.{kind}"),
                all => format!("stage.{kind} ({} of {all})", count(&kinds[..=at])),
            };
        }
        Census { blocks, of_steps }
    }

    /// Returns the index of each step's block.
    pub(super) fn of_steps(&self) -> &[usize] {
        &self.of_steps
    }

    /// Returns the block of a step, without counts.
    pub(crate) fn block(&self, step: usize) -> &StageCounts {
        &self.blocks[self.of_steps[step]]
    }

    /// Returns the blocks with the counts of their steps.
    pub(crate) fn counted(&self, steps: &[StepCounts]) -> Vec<StageCounts> {
        let mut blocks = self.blocks.clone();
        for (counts, block) in steps.iter().zip(&self.of_steps) {
            let block = &mut blocks[*block];
            // Each line passes the first step of a block, and may skip the others.
            block.taken = block.taken.max(counts.taken);
            block.dropped += counts.dropped;
            block.failed += counts.failed;
        }
        blocks
    }
}

impl std::ops::AddAssign for StepCounts {
    fn add_assign(&mut self, other: Self) {
        self.taken += other.taken;
        self.dropped += other.dropped;
        self.failed += other.failed;
    }
}

/// Returns the reason for the lines that a step drops. It is empty if the step drops none.
fn drop_reason(step: &Step) -> &str {
    match step {
        Step::Do(
            Stage::Drop(_, reason)
            | Stage::Match(Match::Drop(_, reason))
            | Stage::Sampling(_, reason),
        ) => reason,
        Step::Do(Stage::Json(_)) => MALFORMED,
        Step::Do(Stage::Limit(_)) => LIMITED,
        Step::Do(Stage::SplitJson(_)) => EMPTY_ARRAY,
        _ => "",
    }
}

/// Returns the name of a step's block, without `stage.`.
fn kind(step: &Step) -> &'static str {
    let stage = match step {
        Step::DockerAtOnce { .. } => return "docker",
        Step::Select { .. } => return "match",
        Step::Do(stage) => stage,
    };
    match stage {
        Stage::Cri(_) => "cri",
        Stage::Decolorize => "decolorize",
        Stage::Docker => "docker",
        Stage::Drop(..) => "drop",
        Stage::GeoIp(_) => "geoip",
        Stage::Json(_) => "json",
        Stage::LabelDrop(_) => "label_drop",
        Stage::LabelKeep(_) => "label_keep",
        Stage::Labels(..) => "labels",
        Stage::Limit(_) => "limit",
        Stage::Logfmt(_) => "logfmt",
        Stage::Luhn(_) => "luhn",
        Stage::Match(_) => "match",
        Stage::MetadataDrop(_) => "structured_metadata_drop",
        Stage::Metrics(_) => "metrics",
        Stage::Multiline(_) => "multiline",
        Stage::Output(_) => "output",
        Stage::Pack(_) => "pack",
        Stage::Pattern(_) => "pattern",
        Stage::Regex(_) => "regex",
        Stage::Replace(_) => "replace",
        Stage::Sampling(..) => "sampling",
        Stage::SplitJson(_) => "split_json",
        Stage::StaticLabels(_) => "static_labels",
        Stage::StructuredMetadata(_) => "structured_metadata",
        Stage::Template(_) => "template",
        Stage::Tenant(_) => "tenant",
        Stage::Timestamp(_) => "timestamp",
        Stage::Truncate(_) => "truncate",
    }
}
