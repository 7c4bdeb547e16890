//! One value of the original. Asking for another shape than it has reports an error.

use std::path::Path;

use crate::findings::{Findings, Level};
use crate::flags::Flags;
use crate::output::Expression;
use crate::section::Section;
use crate::variables::{Variables, has_variable_of_vmagent, seems_to_have_variable};
use crate::yaml::{Content, Node, Place};
use crate::{Format, Options};

/// The state that all values of a file share.
pub(crate) struct Context<'a> {
    pub(crate) options: &'a Options<'a>,
    pub(crate) flags: &'a Flags,
    pub(crate) variables: &'a Variables,
    pub(crate) findings: &'a Findings,
    /// The folder of relative paths. `None`: the working directory.
    pub(crate) folder: Option<&'a Path>,
}

/// A value with its key. The elements of a list have the key of the list.
#[derive(Clone, Copy)]
pub(crate) struct Value<'a> {
    key: &'a str,
    node: &'a Node,
    pub(crate) context: &'a Context<'a>,
}

impl<'a> Value<'a> {
    pub(crate) fn new(root: &'a Node, context: &'a Context<'a>) -> Self {
        Value {
            key: "",
            node: root,
            context,
        }
    }

    pub(crate) fn key(self) -> &'a str {
        self.key
    }

    pub(crate) fn place(self) -> Place {
        self.node.place
    }

    pub(crate) fn weight(self) -> usize {
        self.node.weight
    }

    pub(crate) fn is_null(self) -> bool {
        matches!(*self.node.content, Content::Null)
    }

    pub(crate) fn is_list(self) -> bool {
        matches!(*self.node.content, Content::List(_))
    }

    /// Returns true if the value asks for nothing: it is empty, zero or false, or has only such values.
    pub(crate) fn is_blank(self) -> bool {
        let is_blank = |node| Value { node, ..self }.is_blank();
        match &*self.node.content {
            Content::Null => true,
            Content::Text(text) => {
                matches!(text.as_str(), "" | "0") || parse_boolean(text) == Some(false)
            }
            Content::List(items) => items.iter().all(is_blank),
            Content::Mapping(entries) => entries.iter().all(|(_, node)| is_blank(node)),
        }
    }

    /// Reports that the result lacks this value.
    pub(crate) fn refuse(self, message: &str, hint: &str) {
        self.report(Level::LeftOut, message, hint);
    }

    /// Reports that the agent has nothing like this setting.
    pub(crate) fn refuse_setting(self, alternative: &str) {
        self.refuse(&format!("{:?} cannot be converted", self.key), alternative);
    }

    pub(crate) fn warn(self, message: &str, hint: &str) {
        self.report(Level::Warning, message, hint);
    }

    pub(crate) fn report(self, level: Level, message: &str, hint: &str) {
        let findings = self.context.findings;
        findings.add(level, self.place(), message, hint);
    }

    /// Reports that the value has the wrong shape. This cannot be bypassed: without one of its conditions, a rule would
    /// drop more. The message does not quote the value, because it may be a secret.
    pub(crate) fn expected(self, shape: &str) {
        let message = match self.key {
            "" => format!("the file must contain {shape}"),
            key => format!("expected {shape} in {key:?}"),
        };
        let hint = match *self.node.content {
            Content::Text(_) if self.has_variables() => "write the value instead of the variable",
            Content::Text(_) | Content::Null => "",
            _ => "check the indentation and the dashes",
        };
        self.report(Level::Fatal, &message, hint);
    }

    /// Returns the text of a scalar, with one character for each variable. Null is empty.
    pub(crate) fn text(self) -> Option<&'a str> {
        match &*self.node.content {
            Content::Null => Some(""),
            Content::Text(text) => Some(text),
            _ => {
                self.expected("a single value");
                None
            }
        }
    }

    pub(crate) fn has_variables(self) -> bool {
        matches!(&*self.node.content, Content::Text(text) if self.context.variables.are_in(text))
    }

    /// Returns a boolean that decides which blocks are written, and so cannot be a variable.
    pub(crate) fn is_true(self) -> bool {
        self.boolean().unwrap_or(false)
    }

    pub(crate) fn boolean(self) -> Option<bool> {
        let found = parse_boolean(self.text()?);
        if found.is_none() {
            self.expected("true or false");
        }
        found
    }

    /// Converts a scalar into a string.
    pub(crate) fn string(self) -> Option<Expression> {
        self.string_of(self.text()?)
    }

    /// Converts a text that was made from this value into a string.
    pub(crate) fn string_of(self, text: &str) -> Option<Expression> {
        let Context { options, flags, .. } = self.context;
        let is_literal = options.format == Format::Promtail && !flags.expands_variables();
        if is_literal && self.key != "replacement" && seems_to_have_variable(text) {
            self.warn(
                "${...} stays literal text, as in Promtail without -config.expand-env",
                "if Promtail has that flag, add it to the extra arguments: -config.expand-env=true",
            );
        }
        if options.format == Format::Prometheus && has_variable_of_vmagent(text) {
            self.warn(
                "%{...} stays literal text, as in Prometheus",
                "if it is a variable of vmagent, choose the format vmagent",
            );
        }
        let code = self.context.variables.code(text);
        if code.is_none() {
            self.refuse(
                "this form of a variable cannot be converted",
                "use ${NAME}, ${NAME:-default}, ${NAME,,} or ${NAME^^}",
            );
        }
        code.map(Expression::Code)
    }

    /// Returns the elements of a list. Null is empty.
    pub(crate) fn items(self) -> Vec<Value<'a>> {
        match &*self.node.content {
            Content::List(items) => items.iter().map(|node| Value { node, ..self }).collect(),
            Content::Null => Vec::new(),
            _ => {
                self.expected("a list");
                Vec::new()
            }
        }
    }

    /// Converts a list of scalars.
    pub(crate) fn strings(self) -> Vec<Expression> {
        self.items().into_iter().filter_map(Value::string).collect()
    }

    /// Returns the values of a mapping. Null is empty.
    pub(crate) fn entries(self) -> Vec<Value<'a>> {
        let mut values = Vec::new();
        match &*self.node.content {
            Content::Mapping(entries) => {
                for (key, node) in entries {
                    let value = Value { key, node, ..self };
                    if self.context.variables.are_in(key) {
                        let hint = "write the name instead of the variable";
                        value.refuse("a variable in a key cannot be converted", hint);
                    } else {
                        values.push(value);
                    }
                }
            }
            Content::Null => {}
            _ => self.expected("keys with values"),
        }
        values
    }

    /// Converts a mapping of scalars, such as labels.
    pub(crate) fn pairs(self) -> Vec<(String, Expression)> {
        let pair = |value: Value<'_>| Some((value.key.to_owned(), value.string()?));
        self.entries().into_iter().filter_map(pair).collect()
    }

    /// Returns a reader for a mapping of settings.
    pub(crate) fn section(self) -> Section<'a> {
        Section::new(self)
    }
}

/// Reads a boolean of YAML 1.1, which Go's parser follows.
fn parse_boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "y" => Some(true),
        "false" | "no" | "off" | "n" => Some(false),
        _ => None,
    }
}
