//! `stage.regex`: the named groups of a regular expression in Go's syntax -> extracted values.

use super::group_search::GroupSearch;
use super::groups;
use super::label_sets::LabelSets;
use super::labels::is_label_name;
use super::line::{Line, Value, input, text};

/// The stage's arguments.
#[derive(Debug, Clone)]
pub struct Regex {
    search: GroupSearch,
    /// The index and the name of each group that has a name.
    names: Vec<(usize, String)>,
    source: Option<String>,
    labels_from_groups: bool,
}

impl Regex {
    /// Compiles the expression. The error is human-readable.
    pub fn new(
        expression: &str,
        source: Option<String>,
        labels_from_groups: bool,
    ) -> Result<Self, String> {
        if expression.is_empty() {
            return Err("the expression must not be empty".to_owned());
        }
        let regex = groups::compile(expression)?;
        if labels_from_groups
            && let Some((_, name)) = groups::names(&regex).find(|(_, name)| !is_label_name(name))
        {
            return Err(format!("{name:?} is not a label's name"));
        }
        Ok(Regex {
            search: GroupSearch::new(&regex)?,
            names: groups::names(&regex)
                .map(|(index, name)| (index, name.to_owned()))
                .collect(),
            source,
            labels_from_groups,
        })
    }

    /// Returns true if the expression has a named group, without which the stage does nothing.
    pub(crate) fn extracts(&self) -> bool {
        !self.names.is_empty()
    }

    /// Returns true if the expression matches.
    pub(super) fn apply<'p>(&'p self, line: &mut Line<'p>, sets: &mut LabelSets) -> bool {
        let Some(input) = input(line, self.source.as_deref()) else {
            return false;
        };
        let whole = text(&input);
        let Some(found) = self.search.groups(&whole) else {
            return false;
        };
        for (index, name) in &self.names {
            let group = found
                .get_group(*index)
                .map_or("", |group| &whole[group.range()]);
            if self.labels_from_groups {
                line.labels = sets.with(&line.labels, name, group);
            }
            line.extracted
                .set(name.as_str(), Value::found_in(&input, group));
        }
        true
    }
}
