//! Templates with the syntax of Go's `text/template`, for the stages of `loki.process` and the names of groups of processes.
//!
//! | file | content |
//! | --- | --- |
//! | `lexer.rs` | text -> plain text and the tokens of actions |
//! | `tree.rs`, `parser.rs` | tokens -> nodes; the errors that a configuration shows |
//! | `run.rs` | executes the nodes, within limits |
//! | `value.rs` | values, and their text as Go prints it |
//! | `functions/` | the functions of Go, Sprig and Alloy |
//!
//! Source: <https://pkg.go.dev/text/template>, <https://masterminds.github.io/sprig/>.
//!
//! The result depends only on the template and the fields: there is no function for the time, for
//! random numbers, for the environment or for the network. So a line that is processed again after
//! a crash becomes the same line.
//!
//! ```
//! use std::collections::BTreeMap;
//! let template = alloy_template::Template::new("{{ if eq .level \"warn\" }}{{ ToUpper .app }}{{ end }}").unwrap();
//! let fields = BTreeMap::from([("level", "warn"), ("app", "web")]);
//! assert_eq!(template.expand(&fields).unwrap(), "WEB");
//! let error = alloy_template::Template::new("{{ .app | Shout }}").unwrap_err();
//! assert_eq!((error.at, error.message.as_str()), (10, "function \"Shout\" does not exist"));
//! ```
#![forbid(unsafe_code)]

mod functions;
mod lexer;
mod parser;
mod run;
mod tree;
mod value;

use std::borrow::Cow;
use std::collections::BTreeMap;

use value::Value;

pub use run::{DEPTH_MAX, TEXT_MAX, WORK_MAX};

/// The fields to which a template refers: `{{ .name }}`.
pub trait Fields {
    /// Returns the text of a field, or `None` if it does not exist.
    fn field(&self, name: &str) -> Option<Cow<'_, str>>;
    /// Returns all fields, for templates that use `{{ . }}` as a whole.
    fn all(&self) -> BTreeMap<String, String>;
    /// Returns a field that has several texts.
    fn nested(&self, _name: &str) -> Option<Nested> {
        None
    }
}

/// A field with several texts.
pub enum Nested {
    /// A list, for `index` and `range`.
    List(Vec<String>),
    /// A map, for `.field.name`.
    Map(BTreeMap<String, String>),
}

impl Fields for BTreeMap<&str, &str> {
    fn field(&self, name: &str) -> Option<Cow<'_, str>> {
        self.get(name).map(|value| Cow::Borrowed(*value))
    }

    fn all(&self) -> BTreeMap<String, String> {
        self.iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }
}

/// A mistake in a template.
#[derive(Debug, Clone, PartialEq)]
pub struct Mistake {
    /// The position in the template, in bytes.
    pub at: usize,
    /// A description of the mistake, in one line.
    pub message: String,
}

/// A compiled template.
#[derive(Debug, Clone, Default)]
pub struct Template {
    tree: tree::Tree,
}

impl Template {
    /// Compiles a template.
    pub fn new(text: &str) -> Result<Self, Mistake> {
        Ok(Template {
            tree: parser::parse(text)?,
        })
    }

    /// Returns the names of the fields that the template uses, or `None` if it may use any field.
    pub fn fields(&self) -> Option<&[String]> {
        self.tree.fields.as_deref()
    }

    /// Returns the text of the template with the values of the fields. An error has the reason: a
    /// function does not accept a value, or the template exceeds a limit.
    pub fn expand(&self, fields: &dyn Fields) -> Result<String, String> {
        run::expand(&self.tree, fields)
    }
}

#[cfg(test)]
mod tests;
