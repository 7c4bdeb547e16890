//! Writes the records that have arrived into a test file. Only the expectations that differ are replaced, so comments and
//! the layout of the rest stay.

use super::difference::Difference;
use super::record::Record;
use super::test_file::{Expectation, TestFile};
use super::yaml::Error;

const NOT_IN_PLACE: &str =
    "--update cannot replace this; give the key a line of its own, and use no anchor or alias";

/// New records for one expectation of one test.
pub(super) struct Update {
    pub(super) test: usize,
    pub(super) expectation: usize,
    pub(super) arrived: Vec<Record>,
}

/// Returns the new text of a file. `parse` reads it again, to make sure that it says what was meant.
pub(super) fn rewrite(
    text: &str,
    file: &TestFile,
    updates: &[Update],
    parse: &dyn Fn(&str) -> Result<TestFile, Error>,
) -> Result<String, Error> {
    let old = |update: &Update| &file.tests[update.test].expectations[update.expectation];
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let mut ordered = Vec::from_iter(updates);
    // Replacing from the end keeps the positions of the others.
    ordered.sort_by_key(|update| std::cmp::Reverse(old(update).key.line));
    for update in ordered {
        replace(&mut lines, old(update), &update.arrived)?;
    }
    let text = lines.join("\n") + "\n";
    let new = parse(&text).map_err(|_| old(&updates[0]).key.error(NOT_IN_PLACE))?;
    for (number, test) in file.tests.iter().enumerate() {
        for (index, before) in test.expectations.iter().enumerate() {
            let update = updates
                .iter()
                .find(|one| (one.test, one.expectation) == (number, index));
            let meant = update.map_or(&before.records, |update| &update.arrived);
            let after = new
                .tests
                .get(number)
                .and_then(|test| test.expectations.get(index));
            if !after.is_some_and(|after| Difference::new(&after.records, meant).is_empty()) {
                return Err(before.key.error(NOT_IN_PLACE));
            }
        }
    }
    Ok(text)
}

fn replace(lines: &mut Vec<String>, old: &Expectation, records: &[Record]) -> Result<(), Error> {
    let (first, column) = (old.key.line - 1, old.key.column);
    let before_key = lines.get(first).and_then(|line| line.get(..column));
    let Some(before_key) = before_key.filter(|text| text.chars().all(|c| c == ' ' || c == '-'))
    else {
        return Err(old.key.error(NOT_IN_PLACE));
    };
    let mut last = first;
    for (index, line) in lines.iter().enumerate().skip(first + 1) {
        let content = line.trim_start_matches(' ');
        let indent = line.len() - content.len();
        if content.trim().is_empty() {
            continue;
        }
        // The elements of a list may have the indentation of its key.
        if indent < column || (indent == column && !content.starts_with("- ")) {
            break;
        }
        last = index;
    }
    let value = if records.is_empty() { "[]" } else { "|" };
    let mut new = vec![format!("{before_key}{}: {value}", old.kind.key())];
    new.extend(
        records
            .iter()
            .map(|record| format!("{:column$}  {record}", "")),
    );
    lines.splice(first..=last, new);
    Ok(())
}
