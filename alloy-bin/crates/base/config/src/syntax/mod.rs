//! The syntax of a configuration: converts text into a tree and back, without interpreting it.
//!
//! | file             | purpose                                                        |
//! | ---------------- | -------------------------------------------------------------- |
//! | `source.rs`      | the source texts, and positions in them                        |
//! | `diagnostics.rs` | messages that point at a position, and their output            |
//! | `hiding.rs`      | hides secrets in the source text that messages show            |
//! | `bare_words.rs`  | finds the words that may be secrets without their quotes       |
//! | `ast.rs`         | the tree                                                       |
//! | `lexer.rs`       | splits a text into tokens and comments                         |
//! | `literals.rs`    | the values of string and number tokens                         |
//! | `parser.rs`      | builds the tree; continues after an error to report all errors |
//! | `formatter.rs`   | writes tokens as text in the standard style                    |
//!
//! Invariant: this folder knows no component, no value, no file and no runtime. The caller reads
//! the files, adds their text to [`Sources`] and parses each one. The statements of all files in a
//! folder are simply joined.
//!
//! ```
//! use alloy_config::syntax::{Sources, parse};
//!
//! let mut sources = Sources::default();
//! let id = sources.add("main.alloy", "logging {\n\tlevel = \"debug\"\n}\n");
//! let (file, diagnostics) = parse(&sources, id);
//! assert_eq!(file.statements.len(), 1);
//! assert!(diagnostics.is_empty(), "{}", diagnostics.render(&sources));
//! ```

mod source;
pub use source::{Location, SourceId, Sources, Span};

mod diagnostics;
pub use diagnostics::{Diagnostic, Diagnostics, Severity};

pub mod ast;

mod bare_words;
mod hiding;
mod lexer;
mod literals;

mod parser;
pub use parser::{parse, parse_expression};

mod formatter;
pub use formatter::format;
