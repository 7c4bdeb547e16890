//! The table of a component's stages or rules, with the items that each has taken, dropped and failed on.

use maud::{Html, html};

use alloy_component::StageCounts;

/// The deepest nesting that is drawn.
const DEPTH_MAX: usize = 8;

/// Adds the counts of another member's stages. Returns false, and adds nothing, if it has other stages.
pub(super) fn add(sums: &mut Vec<StageCounts>, more: &[StageCounts]) -> bool {
    if sums
        .iter()
        .zip(more)
        .any(|(sum, other)| sum.name != other.name)
    {
        return false;
    }
    for (sum, other) in sums.iter_mut().zip(more) {
        sum.taken += other.taken;
        sum.dropped += other.dropped;
        sum.failed += other.failed;
    }
    // A member lists items without a label only if it has some.
    sums.extend(more.iter().skip(sums.len()).cloned());
    true
}

pub(super) fn table(stages: &[StageCounts]) -> Html {
    html! {
        div .scroll tabindex="0" role="region" aria-label="Stages and rules" {
            table #stages {
                thead { tr {
                    th scope="col" { "Stage or rule" } th scope="col" .number { "In" } th scope="col" .number { "Dropped" }
                    th scope="col" .number { "Failed" } th scope="col" { "Reason of drops" }
                } }
                tbody {
                    @for stage in stages {
                        tr data-key=(stage.name) {
                            td .name .mono {
                                ("\u{a0}\u{a0}\u{a0}".repeat(stage.depth.min(DEPTH_MAX))) (stage.name)
                                @if !stage.arguments.is_empty() { br; span .faint { (stage.arguments) } }
                            }
                            td .number { (stage.taken) }
                            td .number { (stage.dropped) }
                            td .number { span .warn[stage.failed > 0] { (stage.failed) } }
                            td .mono { @if stage.dropped > 0 { (stage.reason) } }
                        }
                    }
                }
            }
        }
    }
}
