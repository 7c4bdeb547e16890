//! The external labels with which this member delivers the data of shared targets and files.

use std::collections::BTreeMap;

use alloy_config::{FromValue, evaluate};
use alloy_ownership::Ownership;
use alloy_server::progress::Sender;

use super::Pipelines;
use crate::live::Live;

/// The most labels of a component that members compare, and the most bytes of each name and value. Mimir allows 30
/// labels.
const LABELS_MAX: usize = 64;
const TEXT_BYTES_MAX: usize = 256;

/// Returns the sinks that get data of shared targets or files. Other sinks may name their member on purpose.
pub(super) fn of_shared_data(pipelines: &Pipelines, ownership: &Ownership) -> Vec<Sender> {
    let (keys, mut sinks) = (ownership.key_counts(), BTreeMap::new());
    for (index, live) in pipelines.components().enumerate() {
        let own = keys.get(live.id());
        if let Some(own) = own.filter(|own| own.are_shared && own.count > 0) {
            for sink in pipelines.sinks(index) {
                *sinks.entry(*sink).or_insert(false) |= own.are_targets;
            }
        }
    }
    let mut senders = Vec::new();
    for (sink, has_targets) in sinks {
        let live = pipelines.component(sink);
        let mut sender = Sender {
            component: live.id().to_string(),
            has_targets,
            external_labels: BTreeMap::new(),
        };
        let cut = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        for (name, value) in external_labels(live).iter().flatten().take(LABELS_MAX) {
            sender.external_labels.insert(cut(name), cut(value));
        }
        senders.push(sender);
    }
    senders
}

/// Evaluates the argument `external_labels`, which has this name in all sinks that have it.
fn external_labels(live: &Live) -> Option<BTreeMap<String, String>> {
    let given = live.given();
    let mut attributes = given.block.attributes();
    let attribute = attributes.find(|attribute| attribute.name.text == "external_labels")?;
    FromValue::from_value(&evaluate(&attribute.value, &given.scope).ok()?).ok()
}
