//! Tells from the texts of two versions whether the members would divide the same targets and files with both.
//!
//! A key depends on the id of its component and on the labels of its target. So the hash covers everything but the parts
//! that cannot change these. If in doubt, a part counts.

use std::hash::{Hash, Hasher};

use alloy_component::Registration;
use alloy_config::syntax::ast::{Block, Statement};
use alloy_config::syntax::{Diagnostics, Sources};
use alloy_system::Flow;
use twox_hash::XxHash64;

use super::snapshot::Snapshot;
use super::{foreign, load};

/// The names by which a component refers to its receivers.
const RECEIVERS: [&str; 2] = ["forward_to", "output"];
/// The parts that determine the keys of a shared component that is given its targets.
const KEYS: [&str; 3] = ["targets", "file_match", "clustering"];
/// The blocks with modules whose texts are not in the files, and may share work.
const MODULES: [&str; 4] = ["import.git", "import.http", "import.string", "remotecfg"];

struct Walk<'a> {
    registrations: &'a [Registration],
    sources: &'a Sources,
    hasher: XxHash64,
    is_shared: bool,
}

/// Returns the hash of the parts that determine shared keys, or `None` if no work is shared. Blocks.
pub(super) fn hash(snapshot: &Snapshot, registrations: &[Registration]) -> Option<u64> {
    let (mut sources, mut checked_before) = (Sources::default(), Diagnostics::default());
    let mut statements = foreign::parse(&snapshot.original, &mut sources, &mut checked_before);
    for texts in snapshot.imported.values() {
        statements.extend(load::parse_all(texts, &mut sources, &mut checked_before));
    }
    let mut walk = Walk {
        registrations,
        sources: &sources,
        hasher: XxHash64::with_seed(0),
        is_shared: false,
    };
    statements.iter().for_each(|statement| walk.add(statement));
    walk.is_shared.then(|| walk.hasher.finish())
}

impl Walk<'_> {
    fn add(&mut self, statement: &Statement) {
        let block = match statement {
            Statement::Block(block) => block,
            Statement::Attribute(attribute) => {
                let span = attribute.name.span.to(attribute.value.span);
                return self.sources.text(span.source)[span.start..span.end].hash(&mut self.hasher);
            }
        };
        let is_clustered = has(block, &["clustering"]);
        self.is_shared |= is_clustered || MODULES.contains(&block.full_name().as_str());
        if !is_clustered && self.handles_data(block) {
            return;
        }
        block.id().hash(&mut self.hasher);
        let has_targets = is_clustered && has(block, &["targets"]);
        for part in &block.statements {
            let counts = match has_targets {
                true => is_one_of(part, &KEYS),
                false => !is_one_of(part, &RECEIVERS),
            };
            if counts {
                self.add(part);
            }
        }
    }

    /// True for a component that sends or takes data. The others provide targets and values.
    fn handles_data(&self, block: &Block) -> bool {
        let name = block.full_name();
        let found = self.registrations.iter().find(|known| known.name == name);
        found.is_some_and(|known| known.flow() != Flow::Source || has(block, &RECEIVERS))
    }
}

fn has(block: &Block, names: &[&str]) -> bool {
    block.statements.iter().any(|part| is_one_of(part, names))
}

fn is_one_of(statement: &Statement, names: &[&str]) -> bool {
    match statement {
        Statement::Attribute(attribute) => names.contains(&attribute.name.text.as_str()),
        Statement::Block(block) => names.contains(&block.full_name().as_str()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::check::Original;
    use crate::tests::REGISTRATIONS;

    const TEXT: &str = r#"
discovery.relabel "pods" { rule { regex = "pod" } }
prometheus.scrape "job" {
  targets = discovery.relabel.pods.output
  forward_to = [first]
  scrape_interval = "5s"
  clustering { enabled = true }
}
test.node "sender" {
  forward_to = [second]
  value = "unshared"
}
"#;

    fn hash_of(text: &str) -> Option<u64> {
        let original = Original {
            path: "config.alloy".into(),
            texts: vec![(String::new(), text.into())],
        };
        let snapshot = Snapshot {
            original: Arc::new(original),
            imported: Arc::default(),
        };
        hash(&snapshot, &REGISTRATIONS)
    }

    #[test]
    fn only_changes_that_can_alter_shared_keys_count() {
        let counts = |old, new| hash_of(TEXT) != hash_of(&TEXT.replace(old, new));
        assert!(counts("\"pod\"", "\"node\""));
        assert!(counts("\"job\"", "\"renamed\""));
        assert!(counts("pods.output", "pods.other"));
        assert!(counts("enabled = true", "enabled = false"));
        assert!(!counts("first", "third"));
        assert!(!counts("5s", "9s"));
        assert!(!counts("unshared", "changed"));
        assert!(!counts("  targets", "  // A comment.\n  targets"));
        assert_eq!(hash_of(&TEXT.replace("clustering", "other")), None);
    }
}
