//! Compares results with the tables that `fixtures/generate.go` writes: one JSON array per line.

use std::fmt::Debug;

use serde::de::DeserializeOwned;

/// Calls `compare` for each row. It returns our result and Go's, which must be equal.
pub(crate) fn check<Row: DeserializeOwned, T: PartialEq + Debug>(
    table: &str,
    compare: impl Fn(Row) -> (T, T),
) {
    let mut differences = Vec::new();
    for line in table.lines() {
        let (ours, go) = compare(serde_json::from_str(line).expect(line));
        if ours != go {
            differences.push(format!("{line}\n    ours: {ours:?}\n    Go's: {go:?}"));
        }
    }
    assert!(table.lines().count() >= 100, "the table is cut short");
    let count = differences.len();
    differences.truncate(25);
    assert!(
        count == 0,
        "{count} rows differ:\n{}",
        differences.join("\n")
    );
}
