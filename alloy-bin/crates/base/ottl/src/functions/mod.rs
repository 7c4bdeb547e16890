//! The functions of the language.
//!
//! | file | functions |
//! | --- | --- |
//! | `editors.rs`, `replacing.rs` | those that change a value where it is |
//! | `types.rs` | what a value is, and conversions between types |
//! | `lists.rs` | lists and maps |
//! | `texts.rs`, `formatting.rs` | strings |
//! | `hashes.rs` | hashes, base64, random IDs |
//! | `parsing.rs` | JSON, CSV, keys with values, URLs, regular expressions |
//! | `grok.rs` | Grok patterns |
//! | `times.rs` | times and durations |
//! | `spans.rs`, `metrics.rs` | functions of one signal |

mod editors;
mod formatting;
mod grok;
mod hashes;
mod lists;
mod metrics;
mod parsing;
mod replacing;
mod spans;
mod texts;
mod times;
mod types;

use crate::call::Function;

const ALL: [&[Function]; 12] = [
    editors::ALL,
    replacing::ALL,
    types::ALL,
    lists::ALL,
    texts::ALL,
    formatting::ALL,
    hashes::ALL,
    parsing::ALL,
    grok::ALL,
    times::ALL,
    spans::ALL,
    metrics::ALL,
];

/// Returns the function with this name.
pub(crate) fn find(name: &str) -> Option<&'static Function> {
    all().find(|function| function.name == name)
}

/// Returns all functions.
pub(crate) fn all() -> impl Iterator<Item = &'static Function> {
    ALL.into_iter().flatten()
}
