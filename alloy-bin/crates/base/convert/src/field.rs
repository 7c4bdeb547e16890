//! Settings that become one argument or block, as rows of tables.

use std::path::Path;

use alloy_go_compat::duration::format_duration;

use crate::output::{Block, Expression};
use crate::section::Section;
use crate::units;
use crate::value::Value;

/// A setting: its key in the original, its name in the result, and its type.
pub(crate) struct Field {
    key: &'static str,
    name: &'static str,
    kind: Kind,
}

/// The type of a setting, or the reason why the result does not have it.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text,
    /// A text whose default is not empty, and for which null means the empty text.
    TextOrEmpty,
    /// A word that the old program takes in any letter case.
    Keyword,
    /// The path of a file.
    File,
    Boolean,
    Number,
    Duration,
    Size,
    List(&'static Kind),
    /// A mapping with any keys.
    Map(&'static Kind),
    /// A mapping that becomes a block.
    Nested(&'static [Field]),
    /// A list of mappings that become one block each.
    Repeated(&'static [Field]),
    /// A mapping whose settings go into the enclosing block.
    Flattened(&'static [Field]),
    /// A setting with a conversion of its own.
    Custom(fn(Value<'_>, &mut Block)),
    /// A setting about the old program's internals that changes no data.
    Needless,
    /// A setting that has no effect here, with the reason. It causes a warning unless it is blank.
    Ignored(&'static str),
    /// A setting that the agent lacks, with the alternative. It causes an error unless it is blank.
    Refused(&'static str),
}

/// Returns a setting that keeps its name.
pub(crate) const fn same(key: &'static str, kind: Kind) -> Field {
    renamed(key, key, kind)
}

pub(crate) const fn renamed(key: &'static str, name: &'static str, kind: Kind) -> Field {
    Field { key, name, kind }
}

impl Field {
    /// Converts this setting, if the section has it.
    pub(crate) fn copy(&self, section: &mut Section<'_>, block: &mut Block) {
        let Some(value) = section.take_with_null(self.key) else {
            return;
        };
        match self.kind {
            _ if value.is_null() && !matches!(self.kind, Kind::TextOrEmpty) => {}
            Kind::Nested(fields) => {
                let nested = block_of(self.name, value, fields);
                if !nested.is_empty() {
                    block.push(nested);
                }
            }
            Kind::Repeated(fields) => {
                for item in value.items() {
                    block.push(block_of(self.name, item, fields));
                }
            }
            Kind::Flattened(fields) => copy_all(value, fields, block),
            Kind::Custom(convert) => convert(value, block),
            Kind::Needless => {}
            Kind::Ignored(_) | Kind::Refused(_) if value.is_blank() => {}
            Kind::Ignored(reason) => {
                value.warn(&format!("{:?} has no effect here", self.key), reason)
            }
            Kind::Refused(alternative) => value.refuse_setting(alternative),
            kind => {
                if let Some(converted) = kind.convert(value) {
                    block.set_from(self.name, converted, value.place());
                }
            }
        }
    }
}

/// Converts a mapping that has only these settings into a block.
pub(crate) fn block_of(name: &'static str, value: Value<'_>, fields: &'static [Field]) -> Block {
    let mut block = Block::new(name, value.place());
    copy_all(value, fields, &mut block);
    block
}

/// Converts a mapping that has only these settings into arguments and blocks of `block`.
pub(crate) fn copy_all(value: Value<'_>, fields: &'static [Field], block: &mut Block) {
    let mut section = value.section();
    section.copy(fields, block);
    section.finish();
}

impl Kind {
    /// Converts the value of an argument.
    pub(crate) fn convert(self, value: Value<'_>) -> Option<Expression> {
        match self {
            Kind::List(kind) => {
                let items = value.items().into_iter();
                let items = items.filter_map(|item| kind.convert(item));
                Some(Expression::List(items.collect()))
            }
            Kind::Map(kind) => {
                let field = |entry: Value<'_>| Some((entry.key().to_owned(), kind.convert(entry)?));
                let fields = value.entries().into_iter().filter_map(field);
                Some(Expression::Object(fields.collect()))
            }
            Kind::File => file(value),
            Kind::Keyword => value.string_of(&value.text()?.to_ascii_lowercase()),
            Kind::Boolean if value.has_variables() => {
                let code = value.string()?.written();
                Some(Expression::Code(format!(
                    "string.to_lower({code}) == \"true\""
                )))
            }
            Kind::Boolean => Some(Expression::Code(value.boolean()?.to_string())),
            // The agent converts strings to numbers, durations and sizes.
            _ if value.has_variables() => value.string(),
            Kind::Number => {
                let number = value.text()?.replace('_', "").parse::<f64>().ok();
                let number = number.filter(|number| number.is_finite());
                let number = expect(number, value, "a number")?;
                Some(Expression::Code(number.to_string()))
            }
            Kind::Duration => {
                let duration = units::duration(value.text()?);
                let duration = expect(duration, value, "a duration such as 30s")?;
                Some(Expression::text(&format_duration(duration)))
            }
            Kind::Size => {
                let size = expect(units::size(value.text()?), value, "a size such as 10MB")?;
                Some(Expression::text(&size.to_string()))
            }
            _ => value.string(),
        }
    }
}

fn expect<T>(parsed: Option<T>, value: Value<'_>, shape: &str) -> Option<T> {
    if parsed.is_none() {
        value.expected(shape);
    }
    parsed
}

/// Converts a path. Prometheus resolves it against the folder of its configuration; Promtail, like the agent, against
/// the working directory.
fn file(value: Value<'_>) -> Option<Expression> {
    let text = value.text().filter(|text| !text.is_empty())?;
    let begins_with_variable = value
        .context
        .variables
        .are_in(&text[..text.ceil_char_boundary(1)]);
    let is_relative = !Path::new(text).is_absolute() && !begins_with_variable;
    let Some(folder) = value.context.folder.filter(|_| is_relative) else {
        return value.string();
    };
    let path = folder.join(text.trim_start_matches("./"));
    let message = format!("the relative path becomes {path:?}");
    value.warn(&message, "change it if the agent runs elsewhere");
    value.string_of(&path.to_string_lossy())
}
