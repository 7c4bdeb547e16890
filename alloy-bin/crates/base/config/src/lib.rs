//! The meaning of a configuration: converts the syntax tree into typed values.
//!
//! | file             | purpose                                                              |
//! | ---------------- | -------------------------------------------------------------------- |
//! | `value.rs`       | the values of expressions                                            |
//! | `object.rs`      | the fields of objects                                                |
//! | `capsule.rs`     | values that the language can only pass on, such as receivers         |
//! | `secret.rs`      | text that is never printed                                           |
//! | `scope.rs`       | the values of names                                                  |
//! | `eval.rs`        | evaluates an expression in a scope                                   |
//! | `operators.rs`   | the operators, such as `+` and `==`                                  |
//! | `references.rs`  | the names that expressions use, for the edges of the graph           |
//! | `stdlib.rs`      | the functions and constants of the standard library                  |
//! | `encoding.rs`    | its functions for JSON, YAML, base64, percent-encoding               |
//! | `json_path.rs`   | the paths of its function `json_path`                                |
//! | `string_format.rs` | its largest function, `string.format`                                |
//! | `body.rs`        | reads a block into a struct: a component's arguments, one line per field |
//! | `inside_text.rs` | positions inside string literals, for errors in a template         |
//! | `asked.rs`       | the arguments that the decoding of a block asks for, to check the docs |
//! | `foreign.rs`     | decodes JSON as if it were part of a configuration                   |
//! | `shown.rs`       | human-readable arguments and exports, without secrets                |
//! | `private.rs`     | values from files and responses, of which only the size is shown     |
//! | `urls.rs`        | checks URLs, and displays them and labels without credentials        |
//! | `from_value.rs`  | converts a value for a field: the implicit conversions of an assignment |
//! | `text.rs`        | decodes the text of small files, with or without a byte-order mark   |
//! | `yaml.rs`        | reads YAML                                                           |
//! | `unsupported.rs` | arguments of Alloy that have no effect here, or are refused |
//! | `suggest.rs`     | the hint "did you mean"                                              |
//! | `known_elsewhere.rs` | the names of Alloy's components                                      |
//!
//! Invariant: the modules here depend on `syntax` only. They know no component, no file and no
//! runtime.
//!
//! A component's arguments are one struct with one line per field. All errors of a block are reported at once:
//!
//! ```
//! use alloy_config::{Body, Decode, Scope, decode_block};
//! use alloy_config::syntax::{Sources, ast::Statement, parse};
//! use std::time::Duration;
//!
//! struct Endpoint { url: String, timeout: Duration }
//!
//! impl Decode for Endpoint {
//!     fn decode(body: &mut Body<'_>) -> Self {
//!         Endpoint { url: body.required("url"), timeout: body.optional("timeout", Duration::from_secs(10)) }
//!     }
//! }
//!
//! let mut sources = Sources::default();
//! let id = sources.add("main.alloy", "endpoint {\n\turll = \"http://localhost\"\n}\n");
//! let (file, _) = parse(&sources, id);
//! let Statement::Block(block) = &file.statements[0] else { panic!() };
//! let errors = decode_block::<Endpoint>(block, &Scope::default()).err().unwrap().render(&sources);
//! assert!(errors.contains("main.alloy:1:1: missing required attribute \"url\""));
//! assert!(errors.contains("main.alloy:2:2: unrecognized attribute name \"urll\""));
//! assert!(errors.contains("did you mean \"url\"?"));
//! ```
#![forbid(unsafe_code)]

pub mod syntax;

mod value;
pub use value::{Function, FunctionError, Number, Value};

mod object;
pub use object::{Object, Pairs, Texts};

mod capsule;
pub use capsule::{Capsule, CapsuleType, Shared};

mod secret;
pub use secret::Secret;

mod scope;
pub use scope::Scope;

mod eval;
pub use eval::evaluate;

mod operators;

mod private;
pub use private::without_quotations;

mod urls;
pub use urls::{ShownUrl, check_url, shown_label, with_shown_urls};

mod references;
pub use references::{Reference, references};

mod encoding;
pub use encoding::json_of;
#[cfg(feature = "json_path")]
mod json_path;
mod string_format;

mod stdlib;
pub use stdlib::stdlib;

mod foreign;
pub use foreign::decode_foreign;

mod shown;
pub use shown::{Argument, Content, shown_exports, shown_private_exports};

mod asked;
pub use asked::{Asked, AskedBody, Fallback, What};

mod inside_text;

mod body;
pub use body::{
    Body, Decode, asked, check_block, decode_block, decode_statements, shown_arguments,
};

mod from_value;
pub use from_value::{ConversionError, FromValue};

mod text;
pub use text::{decode_text, decode_text_lossy};

mod unsupported;
pub use unsupported::{
    always, at_least, check_backoff, default_for_zero, ignore_with_warning, only, positive, refused,
};

mod suggest;
pub use suggest::did_you_mean;

mod known_elsewhere;
pub use known_elsewhere::{known_elsewhere, unknown_component};

mod yaml;
pub use yaml::from_yaml;

#[cfg(test)]
mod as_in_alloy;
