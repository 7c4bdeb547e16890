//! The stages that change a line by itself, without memory of other lines.

use super::label_sets::LabelSets;
use super::line::Line;
use super::searches::Tally;
use super::{Stage, Tenant, decolorize};
use alloy_formats::telemetry::{Labels, TENANT_LABEL};

impl Stage {
    /// Changes the line. The error is the reason why a template has no result. Stages that drop,
    /// join or count lines do nothing here.
    pub(super) fn edit<'p>(
        &'p self,
        line: &mut Line<'p>,
        sets: &mut LabelSets,
        mut tally: Tally<'_>,
    ) -> Result<(), String> {
        match self {
            Stage::Decolorize => decolorize::apply(line),
            Stage::GeoIp(stage) => _ = tally.count(stage.apply(line)),
            Stage::LabelDrop(names) => {
                tally.count(has_any(&line.labels, names));
                line.labels = sets.retain(&line.labels, |name| !contains(names, name));
            }
            Stage::LabelKeep(names) => {
                tally.count(has_any(&line.labels, names));
                line.labels = sets.retain(&line.labels, |name| contains(names, name));
            }
            Stage::Labels(mapping, source) => mapping.set_labels(line, *source, sets, tally),
            Stage::Logfmt(stage) => _ = tally.count(stage.apply(line)),
            Stage::Luhn(stage) => stage.apply(line),
            Stage::MetadataDrop(names) => {
                tally.count(
                    line.metadata
                        .as_ref()
                        .is_some_and(|all| has_any(all, names)),
                );
                if let Some(metadata) = &line.metadata {
                    let kept: Vec<_> = metadata
                        .iter()
                        .filter(|(name, _)| !contains(names, name))
                        .collect();
                    line.metadata = if kept.is_empty() {
                        None
                    } else {
                        Some(Labels::new(kept))
                    };
                }
            }
            Stage::Output(source) => {
                let text = line.extracted.get(source).and_then(|found| found.bytes());
                tally.count(text.is_some());
                if let Some(text) = text {
                    line.text = text;
                }
            }
            Stage::Pattern(stage) => _ = tally.count(stage.apply(line, sets)),
            Stage::Regex(stage) => _ = tally.count(stage.apply(line, sets)),
            Stage::Replace(stage) => _ = tally.count(stage.apply(line)?),
            Stage::StaticLabels(labels) => {
                for (name, value) in labels {
                    line.labels = sets.with(&line.labels, name, value);
                }
            }
            Stage::StructuredMetadata(mapping) => mapping.set_metadata(line, sets, tally),
            Stage::Template(stage) => _ = tally.count(stage.apply(line)?),
            Stage::Tenant(tenant) => {
                let found = match tenant {
                    Tenant::Label(name) => line.labels.get(name).map(Into::into),
                    Tenant::Source(name) => line.extracted.text(name),
                    Tenant::Value(value) => Some(value.into()),
                };
                let found = found.filter(|found| !found.is_empty());
                tally.count(found.is_some());
                if let Some(found) = found {
                    line.labels = sets.with(&line.labels, TENANT_LABEL, &found);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn contains(names: &[String], name: &str) -> bool {
    names.iter().any(|other| other == name)
}

fn has_any(labels: &Labels, names: &[String]) -> bool {
    labels.iter().any(|(name, _)| contains(names, name))
}
