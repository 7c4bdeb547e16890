//! Finds the words of a source text that may be secrets whose quotes were forgotten. A word is known to be harmless if it
//! stands where a name is declared, or if it refers to something that exists.

use std::collections::BTreeSet;
use std::ops::Range;

use super::hiding::is_amount;
use super::lexer::{Token, TokenKind, lex};
use super::source::Sources;
use crate::known_elsewhere::is_namespace;
use crate::stdlib::is_in_stdlib;

/// The most characters of a number that is too short for a password.
const SHORT_NUMBER_MAX: usize = 3;

/// Returns true if a number may be a password.
pub(super) fn is_long_number(number: &str) -> bool {
    number.len() > SHORT_NUMBER_MAX && !is_amount(number)
}

/// Returns the positions of the tokens to hide, in their order: each unknown word, and the rest of a line after such a word
/// or after an illegal character.
pub(super) fn bare_words(sources: &Sources, text: &str, tokens: &[Token]) -> Vec<Range<usize>> {
    let declared = declared_names(sources);
    let tokens = Tokens { text, tokens };
    let (mut hidden, mut hidden_until) = (Vec::new(), 0);
    for (index, token) in tokens.tokens.iter().enumerate() {
        let (range, word) = (token.span.start..token.span.end, tokens.text(index));
        let is_unknown = match token.kind {
            TokenKind::Ident => {
                let is_known = is_namespace(word)
                    || is_in_stdlib(word)
                    || matches!(word, "argument" | "module_path")
                    || declared.contains(word);
                !is_known && !tokens.is_field(index) && !tokens.is_declaration(index)
            }
            TokenKind::Integer | TokenKind::Float => {
                word.parse::<f64>().is_err() && !is_amount(word)
            }
            _ => false,
        };
        if (is_unknown || range.start < hidden_until) && !range.is_empty() {
            hidden.push(range.clone());
        }
        if (is_unknown || token.kind == TokenKind::Illegal) && range.start >= hidden_until {
            let rest = &text[range.end..];
            hidden_until = range.end + rest.find('\n').unwrap_or(rest.len());
        }
    }
    hidden
}

/// Returns the first words of all blocks with a label, and the variables of all `foreach` blocks.
fn declared_names(sources: &Sources) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for id in sources.ids() {
        let lexed = lex(sources, id);
        let tokens = Tokens {
            text: sources.text(id),
            tokens: &lexed.tokens,
        };
        for index in 0..tokens.tokens.len() {
            if tokens.kind(index) != TokenKind::Ident || tokens.is_field(index) {
                continue;
            }
            let next = tokens.after_name(index);
            match (tokens.kind(next), tokens.kind(next + 1)) {
                (TokenKind::String, TokenKind::OpenBrace) => names.insert(tokens.text(index)),
                (TokenKind::Assign, TokenKind::String) if tokens.text(index) == "var" => {
                    names.insert(tokens.text(next + 1).trim_matches('"'))
                }
                _ => continue,
            };
        }
    }
    names
}

/// The tokens of a text. An index beyond them stands for the end of the file.
struct Tokens<'t, 'l> {
    text: &'t str,
    tokens: &'l [Token],
}

impl<'t> Tokens<'t, '_> {
    fn token(&self, index: usize) -> Token {
        self.tokens[index.min(self.tokens.len() - 1)]
    }

    fn kind(&self, index: usize) -> TokenKind {
        self.token(index).kind
    }

    fn text(&self, index: usize) -> &'t str {
        let span = self.token(index).span;
        &self.text[span.start..span.end]
    }

    /// Returns the white space and the comments before a token.
    fn gap_before(&self, index: usize) -> &'t str {
        let start = self.token(index).span.start;
        &self.text[self.token(index - 1).span.end.min(start)..start]
    }

    /// Returns the index of the token that follows a name with dots.
    fn after_name(&self, mut index: usize) -> usize {
        while (self.kind(index + 1), self.kind(index + 2)) == (TokenKind::Dot, TokenKind::Ident) {
            index += 2;
        }
        index + 1
    }

    /// Returns true if a word continues a name, or names a field of a result.
    fn is_field(&self, index: usize) -> bool {
        use TokenKind::{CloseBracket, CloseParen, Dot, Ident};
        index >= 2
            && self.kind(index - 1) == Dot
            && matches!(self.kind(index - 2), Ident | CloseParen | CloseBracket)
    }

    /// Returns true if a word begins the name of a block, an attribute or a field, even if a mistake follows it.
    fn is_declaration(&self, index: usize) -> bool {
        use TokenKind::{Assign, Comma, EndOfFile, OpenBrace, Terminator};
        let next = self.after_name(index);
        let is_first = index == 0 || matches!(self.kind(index - 1), Terminator | OpenBrace | Comma);
        let is_spaced = !self.gap_before(next).is_empty();
        match self.kind(next) {
            Assign if is_spaced => true,
            // A line of base64 may end with this sign.
            Assign => is_first && !self.gap_before(next + 1).contains('\n'),
            Terminator | EndOfFile | Comma => false,
            // This is the label of a block, without its quotes.
            OpenBrace if is_spaced && index > 0 && self.kind(index - 1) == TokenKind::Ident => true,
            kind if kind.closes() => false,
            kind => {
                let is_statement = is_first && (index == 0 || self.kind(index - 1) != Comma);
                is_statement && (is_spaced || kind == OpenBrace || self.text(next) == ":")
            }
        }
    }
}
