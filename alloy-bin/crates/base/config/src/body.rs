//! Reads blocks into structs. A component reads its arguments from a [`Body`], which collects all
//! errors, so that they are reported at once.
//!
//! The generic methods are compiled for hundreds of types, so they leave most work to plain ones.

use super::asked::{Asked, AskedBody, What};
use super::eval::evaluate;
use super::from_value::{ConversionError, FromValue, zero};
use super::inside_text::inside_text;
use super::private::{by_size, is_private, without_private, without_quotations};
use super::scope::Scope;
use super::secret::Secret;
use super::shown::{Argument, Content};
use super::suggest::did_you_mean;
use super::value::Value;
use crate::syntax::ast::{Attribute, Block, Expr, ExprKind, Ident, Statement};
use crate::syntax::{Diagnostic, Diagnostics, Severity, Sources, Span};

/// A struct that can be read from the body of a block.
///
/// # Contract
/// 1. `decode` asks for every attribute and block it knows, whatever it has found before: anything else in the body is
///    reported as unknown.
/// 2. `decode` always returns a value. After an error, and instead of a value that is not known yet, the body returns
///    placeholders, and the result is not used.
pub trait Decode: Sized {
    /// Reads the fields.
    fn decode(body: &mut Body<'_>) -> Self;
}

/// Decodes a block. The caller handles its label.
pub fn decode_block<T: Decode>(block: &Block, scope: &Scope) -> Result<T, Diagnostics> {
    decode_statements(&block.statements, block.header(), scope)
}

/// Decodes statements that have no surrounding block, or an empty list of them. Messages about
/// missing attributes point at `header`.
pub fn decode_statements<T: Decode>(
    statements: &[Statement],
    header: Span,
    scope: &Scope,
) -> Result<T, Diagnostics> {
    let Reading {
        decoded,
        diagnostics,
        ..
    } = read(statements, header, scope);
    if diagnostics.has_errors() {
        Err(diagnostics)
    } else {
        Ok(decoded)
    }
}

/// Decodes a block and returns all errors and warnings.
pub fn check_block<T: Decode>(block: &Block, scope: &Scope) -> Diagnostics {
    read::<T>(&block.statements, block.header(), scope).diagnostics
}

/// Returns the arguments of a block in human-readable form: in the order in which they are read,
/// with secrets hidden.
pub fn shown_arguments<T: Decode>(block: &Block, scope: &Scope) -> Vec<Argument> {
    read::<T>(&block.statements, block.header(), scope).arguments
}

/// The meaning of an attribute that is `null`.
#[derive(Clone, Copy, PartialEq)]
enum NullIs {
    Zero,
    NotSet,
}

/// The result of decoding a body.
struct Reading<T> {
    decoded: T,
    diagnostics: Diagnostics,
    arguments: Vec<Argument>,
    /// True if an attribute got the zero value for `null`.
    has_zeros: bool,
}

/// Decodes statements. As in Alloy, an attribute that is `null` has the zero value. If the struct refuses that, such as an
/// interval of zero, Alloy fails; here the attributes that are `null` then count as not set.
fn read<T: Decode>(statements: &[Statement], header: Span, scope: &Scope) -> Reading<T> {
    let read_with = |null_is| {
        let mut body = Body {
            null_is,
            ..Body::new(statements, header, None, scope)
        };
        let decoded = T::decode(&mut body);
        let (arguments, has_zeros) = (std::mem::take(&mut body.arguments), body.has_zeros);
        Reading {
            decoded,
            diagnostics: body.finish(),
            arguments,
            has_zeros,
        }
    };
    let errors = |reading: &Reading<T>| {
        reading
            .diagnostics
            .iter()
            .filter(|diagnostic| diagnostic.severity == Severity::Error)
            .count()
    };
    let with_zeros = read_with(NullIs::Zero);
    if !with_zeros.has_zeros || errors(&with_zeros) == 0 {
        return with_zeros;
    }
    let with_defaults = read_with(NullIs::NotSet);
    if errors(&with_defaults) <= errors(&with_zeros) {
        with_defaults
    } else {
        with_zeros
    }
}

/// Returns all arguments that the decoding of this type asks for, including nested blocks.
pub fn asked<T: Decode>() -> AskedBody {
    let source = Sources::default().add("", "");
    let scope = Scope::default();
    let mut body = Body::new(
        &[],
        Span {
            source,
            start: 0,
            end: 0,
        },
        None,
        &scope,
    );
    body.survey = Some(Survey::default());
    T::decode(&mut body);
    body.surveyed()
}

/// The record of the arguments that a body is asked for.
#[derive(Default)]
struct Survey {
    asked: Vec<Asked>,
    /// The names of the surrounding blocks. Some blocks may contain themselves.
    around: Vec<String>,
}

/// The body of a block while its fields are being read.
pub struct Body<'a> {
    statements: &'a [Statement],
    header: Span,
    label: Option<&'a Ident>,
    label_is_known: bool,
    scope: &'a Scope,
    known_attributes: Vec<String>,
    known_blocks: Vec<String>,
    diagnostics: Diagnostics,
    /// The arguments that were read, in human-readable form.
    arguments: Vec<Argument>,
    /// The values that come from a file or a response, with the positions of their expressions.
    private: Vec<(Span, Value)>,
    /// Attributes whose values are not known yet.
    unknown: Vec<String>,
    /// True if one of the unknown values may have any type. Errors that the struct's own checks
    /// find may then be caused by a placeholder.
    is_doubtful: bool,
    survey: Option<Survey>,
    /// True if the content of the block does not matter, because the block itself is an error.
    is_skipped: bool,
    null_is: NullIs,
    /// True if an attribute of this block or a nested one got the zero value for `null`.
    has_zeros: bool,
}

impl<'a> Body<'a> {
    fn new(
        statements: &'a [Statement],
        header: Span,
        label: Option<&'a Ident>,
        scope: &'a Scope,
    ) -> Self {
        Body {
            statements,
            header,
            label,
            label_is_known: false,
            scope,
            known_attributes: Vec::new(),
            known_blocks: Vec::new(),
            diagnostics: Diagnostics::default(),
            arguments: Vec::new(),
            private: Vec::new(),
            unknown: Vec::new(),
            is_doubtful: false,
            survey: None,
            is_skipped: false,
            null_is: NullIs::Zero,
            has_zeros: false,
        }
    }

    /// Reads an attribute that must be set. After an error it returns the default of the type as a
    /// placeholder.
    pub fn required<T: FromValue + Default>(&mut self, name: &str) -> T {
        self.note_attribute::<T>(name, None);
        let before = self.diagnostics.iter().count();
        self.attribute(name).unwrap_or_else(|| {
            if self.diagnostics.iter().count() == before && !self.is_unknown(name) {
                self.diagnostics
                    .error(self.header, format!("missing required attribute {name:?}"));
            }
            T::default()
        })
    }

    /// Reads an attribute that may be omitted. For `Option<T>` the default is `None`.
    pub fn optional<T: FromValue>(&mut self, name: &str, default: T) -> T {
        self.note_attribute(name, Some(&default));
        self.attribute(name).unwrap_or(default)
    }

    /// Reads a block that may appear once.
    pub fn block<T: Decode>(&mut self, name: &str) -> Option<T> {
        self.note_block(name, T::decode);
        self.single(name).map(|block| self.nested(block, T::decode))
    }

    /// Reads a block that may appear once. If it is missing, an empty block is decoded.
    pub fn block_or_empty<T>(&mut self, name: &str, decode: impl FnOnce(&mut Body<'a>) -> T) -> T {
        match self.single(name) {
            Some(block) => self.nested(block, decode),
            None if self.survey.is_some() => {
                self.note_block(name, decode).expect("this is a survey")
            }
            None => decode(&mut Body::new(&[], self.header, None, self.scope)),
        }
    }

    /// Reads a block that must appear once.
    pub fn required_block<T: Decode>(&mut self, name: &str) -> T {
        if let Some(decoded) = self.block(name) {
            return decoded;
        }
        self.diagnostics
            .error(self.header, format!("missing required block {name:?}"));
        T::decode(&mut Body::new(&[], self.header, None, self.scope))
    }

    /// Reads a block that may appear any number of times.
    pub fn blocks<T: Decode>(&mut self, name: &str) -> Vec<T> {
        self.blocks_of(&[name], |_, body| T::decode(body))
    }

    /// Reads blocks of several names whose common order matters, such as the stages of a pipeline.
    pub fn blocks_of<T>(
        &mut self,
        names: &[&str],
        mut decode: impl FnMut(&str, &mut Body<'a>) -> T,
    ) -> Vec<T> {
        for name in names {
            self.note_block(name, |body| decode(name, body));
        }
        self.known_blocks
            .extend(names.iter().map(|name| (*name).to_owned()));
        let mut decoded = Vec::new();
        for block in self.statements.iter().filter_map(Statement::as_block) {
            let name = block.full_name();
            if names.contains(&name.as_str()) {
                decoded.push(self.nested(block, |body| decode(&name, body)));
            }
        }
        decoded
    }

    /// Returns a block that may appear once, without decoding it, because its content has a special
    /// meaning.
    pub fn raw_block(&mut self, name: &str) -> Option<&'a Block> {
        self.note_block(name, |_| ());
        self.single(name)
    }

    /// Reports an error for attributes and blocks that Alloy supports but this agent does not, with the reason or a way out.
    pub fn unsupported(&mut self, names: &[&str], instead: &str) {
        for name in names {
            self.note(|| Asked {
                name: (*name).to_owned(),
                what: What::Unsupported,
                is_refused: true,
            });
        }
        for statement in self.statements {
            let (kind, name, span) = match statement {
                Statement::Attribute(attribute) => (
                    "attribute",
                    attribute.name.text.clone(),
                    attribute.name.span,
                ),
                Statement::Block(block) => ("block", block.full_name(), block.header()),
            };
            if names.contains(&name.as_str()) {
                let message =
                    format!("{kind} {name:?} is known to Alloy but not supported here: {instead}");
                self.diagnostics.error(span, message);
                match statement {
                    Statement::Attribute(_) => self.known_attributes.push(name),
                    Statement::Block(_) => self.known_blocks.push(name),
                }
            }
        }
    }

    /// Accepts an attribute or a block of Alloy that has no effect here, with a warning.
    pub(super) fn ignored(&mut self, name: &str, why: &str) {
        self.note(|| Asked {
            name: name.to_owned(),
            what: What::Ignored,
            is_refused: true,
        });
        let warning = |span| Diagnostic::warning(span, format!("{name} has no effect here: {why}"));
        if let Some(Value::Null) | None = self.attribute::<Value>(name) {
        } else if let Some(attribute) = attributes(self.statements, name).next() {
            self.diagnostics.push(warning(attribute.name.span));
        }
        if let Some(block) = self.single(name) {
            self.diagnostics.push(warning(block.header()));
            // The graph evaluates all expressions of a component, so a wrong one is an error here too.
            self.diagnostics
                .extend(evaluate_all(&block.statements, self.scope));
        }
    }

    /// Ignores the attributes and blocks that are not read. Use it if the block as a whole is reported
    /// as an error, so that one mistake causes one message.
    pub fn skip_rest(&mut self) {
        self.is_skipped = true;
    }

    /// Records that the last requested attribute supports only one value.
    pub(crate) fn is_refused(&mut self) {
        if let Some(last) = self
            .survey
            .as_mut()
            .and_then(|survey| survey.asked.last_mut())
        {
            last.is_refused = true;
        }
    }

    /// Returns the label of the block. For a nested block, a label is an error unless this method
    /// is called.
    pub fn label(&mut self) -> Option<&'a str> {
        self.label_is_known = true;
        self.label.map(|label| label.text.as_str())
    }

    /// Returns true if the blocks of this name have to be decoded so that they have no effect.
    pub fn is_turned_off(&self, block: &str) -> bool {
        self.scope.is_turned_off(block)
    }

    /// Returns true if the body contains this attribute.
    pub fn has(&self, name: &str) -> bool {
        attributes(self.statements, name).next().is_some()
    }

    /// Returns true if the value of an attribute comes from a file or a response, so that it must not be shown.
    pub fn is_private(&self, name: &str) -> bool {
        attributes(self.statements, name).any(|found| is_private(&found.value, self.scope))
    }

    /// Shows only the size of an attribute that was read, because it may contain a credential.
    pub fn show_by_size(&mut self, name: &str) {
        for argument in self.arguments.iter_mut().filter(|one| one.name == name) {
            if let Content::Value(value) = &mut argument.content {
                *value = by_size(value);
            }
        }
    }

    /// Returns true if the attribute is set, but its reader got the default, because the value is invalid or not known yet.
    pub fn is_unread(&self, name: &str) -> bool {
        let Some(attribute) = attributes(self.statements, name).next() else {
            return false;
        };
        let value = attribute.value.span;
        let is_inside = |found: &Diagnostic| (value.start..value.end).contains(&found.span.start);
        self.is_unknown(name) || self.diagnostics.iter().any(is_inside)
    }

    /// Returns true if the body contains this block.
    pub fn has_block(&self, name: &str) -> bool {
        self.statements
            .iter()
            .filter_map(Statement::as_block)
            .any(|block| block.full_name() == name)
    }

    /// Reports an error about the value of an attribute, or about the block if the attribute is not
    /// set. The message begins with the attribute's name, unless it contains it.
    pub fn error_at(&mut self, name: &str, message: impl Into<String>) {
        if !self.is_doubtful && !self.is_unknown(name) {
            self.diagnostics
                .error(self.place_of(name), with_name(name, message.into()));
        }
    }

    /// Reports a warning about the value of an attribute, in the same way as [`Body::error_at`].
    pub fn warn_at(&mut self, name: &str, message: impl Into<String>) {
        if !self.is_doubtful && !self.is_unknown(name) {
            let warning = Diagnostic::warning(self.place_of(name), with_name(name, message.into()));
            self.diagnostics.push(warning);
        }
    }

    fn place_of(&self, name: &str) -> Span {
        attributes(self.statements, name)
            .next()
            .map_or(self.header, |attribute| attribute.value.span)
    }

    /// Reports an error at a position inside a text, such as a template. The text is the value of an
    /// attribute, or the element `index` of its list. `at` is in bytes.
    pub fn error_inside(
        &mut self,
        name: &str,
        index: usize,
        at: usize,
        message: impl Into<String>,
    ) {
        let value = attributes(self.statements, name)
            .next()
            .map(|attribute| &attribute.value);
        let text = value.map(|value| match &value.kind {
            ExprKind::Array(elements) => elements.get(index).unwrap_or(value),
            _ => value,
        });
        match text.and_then(|text| inside_text(text, at)) {
            Some(span) if !self.is_doubtful && !self.is_unknown(name) => {
                self.diagnostics.error(span, message)
            }
            _ => self.error_at(
                name,
                format!("{}, at character {} of the text", message.into(), at + 1),
            ),
        }
    }

    /// Reports an error about the block.
    pub fn error(&mut self, message: impl Into<String>) {
        if !self.is_doubtful {
            self.diagnostics.error(self.header, message);
        }
    }

    fn note(&mut self, asked: impl FnOnce() -> Asked) {
        if let Some(survey) = &mut self.survey {
            survey.asked.push(asked());
        }
    }

    fn note_attribute<T: FromValue>(&mut self, name: &str, default: Option<&T>) {
        self.note(|| Asked::attribute(name, default));
    }

    /// During a survey, decodes an empty block of this name to record its arguments.
    fn note_block<T>(&mut self, name: &str, decode: impl FnOnce(&mut Body<'a>) -> T) -> Option<T> {
        let (mut inner, is_inside_itself) = self.begin_survey(name)?;
        let decoded = if is_inside_itself {
            None
        } else {
            Some(decode(&mut inner))
        };
        self.end_survey(name, inner);
        decoded
    }

    /// During a survey, returns an empty body for a block, and whether a block of this name surrounds it.
    fn begin_survey(&self, name: &str) -> Option<(Body<'a>, bool)> {
        let mut around = self.survey.as_ref()?.around.clone();
        let is_inside_itself = around.iter().any(|outer| outer == name);
        around.push(name.to_owned());
        let mut inner = Body::new(&[], self.header, None, self.scope);
        inner.survey = Some(Survey {
            asked: Vec::new(),
            around,
        });
        Some((inner, is_inside_itself))
    }

    fn end_survey(&mut self, name: &str, inner: Body<'a>) {
        self.note(|| Asked {
            name: name.to_owned(),
            what: What::Block(inner.surveyed()),
            is_refused: false,
        });
    }

    fn surveyed(self) -> AskedBody {
        let complaints = self
            .diagnostics
            .iter()
            .map(|diagnostic| diagnostic.message.clone())
            .collect();
        AskedBody {
            asked: self.survey.unwrap_or_default().asked,
            complaints,
        }
    }

    fn is_unknown(&self, name: &str) -> bool {
        self.unknown.iter().any(|unknown| unknown == name)
    }

    /// Returns the value of an attribute if it is set and fits.
    fn attribute<T: FromValue>(&mut self, name: &str) -> Option<T> {
        let (expression, value) = self.evaluate_attribute(name)?;
        if !T::IS_SECRET && !T::IS_TARGET && is_private(expression, self.scope) {
            self.private.push((expression.span, value.clone()));
        }
        match T::from_value(&value) {
            Ok(converted) => {
                let shown = if T::IS_SECRET {
                    Value::Secret(Secret::default())
                } else if T::IS_TARGET {
                    value
                } else {
                    without_private(expression, &value, self.scope)
                };
                self.show_attribute(name, shown);
                Some(converted)
            }
            Err(_) if matches!(value, Value::Null) => {
                if self.null_is == NullIs::NotSet {
                    return None;
                }
                let zero = zero();
                self.has_zeros |= zero.is_some();
                zero
            }
            Err(error) => {
                self.handle_misfit(name, expression, &value, error);
                None
            }
        }
    }

    /// Returns the expression of an attribute and its value, if it is set and has no error.
    fn evaluate_attribute(&mut self, name: &str) -> Option<(&'a Expr, Value)> {
        self.known_attributes.push(name.to_owned());
        let mut found = attributes(self.statements, name);
        let first = found.next()?;
        for again in found {
            let message = format!("attribute {name:?} may only be set once");
            self.diagnostics.error(again.name.span, message);
        }
        match evaluate(&first.value, self.scope) {
            Ok(value) => Some((&first.value, value)),
            Err(diagnostic) => {
                self.diagnostics.push(diagnostic);
                None
            }
        }
    }

    fn show_attribute(&mut self, name: &str, value: Value) {
        self.arguments.push(Argument {
            name: name.to_owned(),
            label: None,
            content: Content::Value(value),
        });
    }

    /// Reports a value that does not fit its attribute, unless the value is not known yet.
    fn handle_misfit(
        &mut self,
        name: &str,
        expression: &Expr,
        value: &Value,
        error: ConversionError,
    ) {
        if error.unknown {
            self.unknown.push(name.to_owned());
            self.is_doubtful |= !matches!(
                value,
                Value::Array(_) | Value::Object(_) | Value::Unknown("array")
            );
        } else {
            self.diagnostics.push(locate(name, error, expression));
        }
    }

    fn single(&mut self, name: &str) -> Option<&'a Block> {
        self.known_blocks.push(name.to_owned());
        let mut blocks = self
            .statements
            .iter()
            .filter_map(Statement::as_block)
            .filter(|block| block.full_name() == name);
        let first = blocks.next()?;
        for again in blocks {
            let message = format!("block {name:?} may only appear once");
            self.diagnostics.error(again.header(), message);
        }
        Some(first)
    }

    fn nested<T>(&mut self, block: &'a Block, decode: impl FnOnce(&mut Body<'a>) -> T) -> T {
        let mut body = self.begin_block(block);
        let decoded = decode(&mut body);
        self.end_block(block, body);
        decoded
    }

    fn begin_block(&self, block: &'a Block) -> Body<'a> {
        let mut body = Body::new(
            &block.statements,
            block.header(),
            block.label.as_ref(),
            self.scope,
        );
        body.null_is = self.null_is;
        body
    }

    fn end_block(&mut self, block: &'a Block, mut body: Body<'a>) {
        if let Some(label) = body.label.filter(|_| !body.label_is_known) {
            body.diagnostics.error(
                label.span,
                format!("block {:?} has no label", block.full_name()),
            );
        }
        self.is_doubtful |= body.is_doubtful;
        self.has_zeros |= body.has_zeros;
        self.arguments.push(Argument {
            name: block.full_name(),
            label: block.label.as_ref().map(|label| label.text.clone()),
            content: Content::Body(std::mem::take(&mut body.arguments)),
        });
        self.diagnostics.extend(body.finish());
    }

    /// Reports all attributes and blocks that the struct did not ask for.
    fn finish(mut self) -> Diagnostics {
        self.hide_private_values();
        if self.is_skipped {
            return self.diagnostics;
        }
        let attributes: Vec<&str> = self.known_attributes.iter().map(String::as_str).collect();
        let blocks: Vec<&str> = self.known_blocks.iter().map(String::as_str).collect();
        for statement in self.statements {
            let (kind, name, span, known, others) = match statement {
                Statement::Attribute(attribute) => {
                    let name = attribute.name.text.clone();
                    ("attribute", name, attribute.name.span, &attributes, &blocks)
                }
                Statement::Block(block) => {
                    let span = block.name[0].span.to(block.name[block.name.len() - 1].span);
                    ("block", block.full_name(), span, &blocks, &attributes)
                }
            };
            if known.contains(&name.as_str()) {
                continue;
            }
            let hint = if others.contains(&name.as_str()) {
                Some(match statement {
                    Statement::Attribute(_) => format!("{name} is a block: {name} {{ ... }}"),
                    Statement::Block(_) => format!("{name} is an attribute: {name} = ..."),
                })
            } else {
                did_you_mean(&name, known.iter().copied())
            };
            let message = format!("unrecognized {kind} name {name:?}");
            self.diagnostics
                .push(Diagnostic::error(span, message).with_hint(hint));
        }
        self.diagnostics
    }

    /// Removes private values from the messages about their attributes and about the block.
    fn hide_private_values(&mut self) {
        if self.private.is_empty() {
            return;
        }
        for mut found in std::mem::take(&mut self.diagnostics) {
            for (span, value) in &self.private {
                if found.span == self.header || (span.start..span.end).contains(&found.span.start) {
                    found.message = without_quotations(&found.message, value);
                }
            }
            self.diagnostics.push(found);
        }
    }
}

fn attributes<'a>(statements: &'a [Statement], name: &str) -> impl Iterator<Item = &'a Attribute> {
    let attributes = statements.iter().filter_map(Statement::as_attribute);
    attributes.filter(move |attribute| attribute.name.text == name)
}

/// Returns the message with the attribute's name in it.
fn with_name(name: &str, message: String) -> String {
    if message.contains(name) {
        message
    } else {
        format!("{name}: {message}")
    }
}

/// Returns the errors of all expressions in a block that is not decoded.
fn evaluate_all(statements: &[Statement], scope: &Scope) -> Diagnostics {
    let mut found = Diagnostics::default();
    for statement in statements {
        match statement {
            Statement::Attribute(attribute) => {
                found.extend(
                    evaluate(&attribute.value, scope)
                        .err()
                        .map(Into::into)
                        .unwrap_or_default(),
                );
            }
            Statement::Block(block) => found.extend(evaluate_all(&block.statements, scope)),
        }
    }
    found
}

/// Points at the element that does not fit, if it is written out in the expression. Otherwise the
/// message contains its path.
fn locate(name: &str, error: ConversionError, value: &Expr) -> Diagnostic {
    let mut expression = value;
    let mut path = error.path.iter();
    let mut rest = String::new();
    for part in path.by_ref() {
        let inner = match &expression.kind {
            ExprKind::Array(elements) => part
                .parse()
                .ok()
                .and_then(|index: usize| elements.get(index)),
            ExprKind::Object(fields) => fields
                .iter()
                .rev()
                .find(|field| field.key.text == *part)
                .map(|field| &field.value),
            _ => None,
        };
        match inner {
            Some(inner) => expression = inner,
            None => {
                rest += &format!("[{part}]");
                break;
            }
        }
    }
    rest.extend(path.map(|part| format!("[{part}]")));
    let message = format!("{name}{rest}: {}", error.message);
    Diagnostic::error(expression.span, message).with_hint(error.hint)
}
