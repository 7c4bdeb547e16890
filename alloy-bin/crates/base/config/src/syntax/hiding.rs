//! Hides secrets in source texts. Any literal, comment or unknown word may be one, so messages show only those
//! that are known to be harmless. Support bundles contain only the structure of the text.

use std::borrow::Cow;
use std::ops::Range;

use super::bare_words::{bare_words, is_long_number};
use super::diagnostics::Diagnostic;
use super::lexer::{Token, TokenKind, lex};
use super::parser::parse;
use super::source::{SourceId, Sources};
use crate::with_shown_urls;

/// The most words that are searched for in one message, which may be as long as all of them together.
const HIDDEN_WORDS_MAX: usize = 200;

/// A source text with stars instead of what may be secret. Lines and bytes have the same positions as in the source.
pub(super) struct Hidden<'s> {
    source: &'s str,
    shown: String,
    /// The literals that are hidden, with their quotes.
    literals: Vec<Range<usize>>,
    /// The words and signs that are hidden because they may be parts of a secret without quotes.
    bare: Vec<Range<usize>>,
    has_syntax_errors: bool,
}

impl<'s> Hidden<'s> {
    pub(super) fn new(sources: &'s Sources, id: SourceId) -> Self {
        let source = sources.text(id);
        let lexed = lex(sources, id);
        let mut shown = source.as_bytes().to_vec();
        let mut hide = |range: Range<usize>| {
            shown[range]
                .iter_mut()
                .filter(|byte| !matches!(byte, b'\n' | b'\r'))
                .for_each(|byte| *byte = b'*');
        };
        let (mut literals, mut value_start) = (Vec::new(), None);
        let mut statement_start = 0;
        for (index, token) in lexed.tokens.iter().enumerate() {
            let range = token.span.start..token.span.end;
            let text = &source[range.clone()];
            match token.kind {
                TokenKind::Assign => value_start = value_start.or(Some(range.end)),
                TokenKind::Terminator => (value_start, statement_start) = (None, range.end),
                TokenKind::OpenBrace => statement_start = range.end,
                TokenKind::Integer | TokenKind::Float if is_long_number(text) => {
                    hide(range.clone());
                    literals.push(range);
                }
                TokenKind::String | TokenKind::RawString
                    if is_harmless(source, &lexed.tokens, index) => {}
                TokenKind::String | TokenKind::RawString if is_closed(text) => {
                    hide(range.start + 1..range.end - 1);
                    literals.push(range);
                }
                // With a quote too many or too few, the other tokens of the value may be parts of the secret.
                TokenKind::String | TokenKind::RawString => {
                    let start = value_start.take().unwrap_or(statement_start);
                    let value = &source[start.min(range.start)..range.end];
                    let content = value.trim_start();
                    hide(
                        range.end
                            - content
                                .strip_prefix(['"', '`', '\''])
                                .unwrap_or(content)
                                .len()..range.end,
                    );
                }
                _ => {}
            }
        }
        let bare = match sources.is_harmless(id) {
            true => Vec::new(),
            false => bare_words(sources, source, &lexed.tokens),
        };
        bare.iter().cloned().for_each(&mut hide);
        for comment in &lexed.comments {
            hide((comment.span.start + 2).min(comment.span.end)..comment.span.end);
        }
        let shown = String::from_utf8(shown).expect("whole characters became stars");
        Hidden {
            source,
            shown,
            literals,
            bare,
            has_syntax_errors: parse(sources, id).1.has_errors(),
        }
    }

    /// Returns the text for one message. The literal at which it points is shown if the decoder of the argument has read it as
    /// plain text: then the message quotes it, or points into it, as into a template.
    pub(super) fn for_message(&self, diagnostic: &Diagnostic) -> Cow<'_, str> {
        let Diagnostic { span, message, .. } = diagnostic;
        let literal = self.literals.get(
            self.literals
                .partition_point(|literal| literal.end <= span.start),
        );
        let is_plain = |literal: &&Range<usize>| {
            let text = &self.source[(*literal).clone()];
            let is_read =
                literal.start < span.start || literal.start < span.end && message.contains(text);
            is_read && !self.has_syntax_errors && with_shown_urls(text) == text
        };
        let Some(literal) = literal.filter(is_plain) else {
            return Cow::Borrowed(&self.shown);
        };
        let mut shown = self.shown.clone();
        shown.replace_range(literal.clone(), &self.source[literal.clone()]);
        Cow::Owned(shown)
    }

    /// Returns a message without the hidden words at which it points, and without the credentials of URLs.
    pub(super) fn message(&self, diagnostic: &Diagnostic) -> Diagnostic {
        let (mut shown, span) = (diagnostic.clone(), diagnostic.span);
        let first = self.bare.partition_point(|word| word.end <= span.start);
        let words = &self.bare[first..];
        let words = &words[..words.partition_point(|word| word.start < span.end)];
        if words.len() > HIDDEN_WORDS_MAX {
            let message = "this long expression has an unknown word or character";
            (shown.message, shown.hint) = (message.to_owned(), None);
            return shown;
        }
        for word in words {
            let word = &self.source[word.clone()];
            for text in std::iter::once(&mut shown.message).chain(&mut shown.hint) {
                hide_last(text, word);
            }
        }
        shown.message = with_shown_urls(&shown.message).into_owned();
        shown
    }
}

/// Replaces the last occurrence of a whole word by stars. One in quotes comes first, because the message may have the word, too.
fn hide_last(text: &mut String, word: &str) {
    let is_in_word = |c: char| c.is_alphanumeric() || c == '_';
    let is_whole = |at: &usize| {
        !text[..*at].ends_with(is_in_word) && !text[at + word.len()..].starts_with(is_in_word)
    };
    let quoted = text.rfind(&format!("\"{word}\"")).map(|at| at + 1);
    let found = quoted.or_else(|| text.rmatch_indices(word).map(|(at, _)| at).find(is_whole));
    if let Some(at) = found.filter(|_| word.contains(is_in_word)) {
        text.replace_range(at..at + word.len(), &"*".repeat(word.len()));
    }
}

fn is_closed(literal: &str) -> bool {
    literal.len() > 1 && literal.as_bytes().first() == literal.as_bytes().last()
}

/// Returns true if the literal at this index is a name, a duration or a size.
fn is_harmless(source: &str, tokens: &[Token], index: usize) -> bool {
    let at = |offset: isize| tokens.get(index.checked_add_signed(offset)?);
    let kind = |offset| at(offset).map(|token| token.kind);
    let text = |offset| at(offset).map_or("", |token| &source[token.span.start..token.span.end]);
    if !is_closed(text(0)) {
        return false;
    }
    let content = &text(0)[1..text(0).len() - 1];
    let is_label = kind(-1) == Some(TokenKind::Ident) && kind(1) == Some(TokenKind::OpenBrace);
    // A key with one of these signs may be a whole header, with its value.
    let is_key = kind(1) == Some(TokenKind::Assign)
        && matches!(text(-1), "{" | ",")
        && !content.contains([':', '=', ' ']);
    let is_variable = text(-2) == "env" && text(-1) == "(";
    let is_index = kind(-2) == Some(TokenKind::Ident) && text(-3) == "." && text(-1) == "[";
    is_label || is_key || is_variable || is_index || is_amount(content)
}

/// Returns true for a duration or a size.
pub(super) fn is_amount(text: &str) -> bool {
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
    (1..=4).contains(&(text.len() - unit.len()))
        && [
            "ms", "s", "m", "h", "d", "KiB", "MiB", "GiB", "KB", "MB", "GB",
        ]
        .contains(&unit)
}

/// Returns the text without comments, and with `"..."` instead of string literals and long numbers, because
/// they may be anything. The labels of blocks stay.
fn outline(sources: &Sources, source: SourceId) -> String {
    let text = sources.text(source);
    let lexed = lex(sources, source);
    let is_label = |index: usize| {
        let kind = |index: Option<usize>| Some(lexed.tokens.get(index?)?.kind);
        kind(index.checked_sub(1)) == Some(TokenKind::Ident)
            && kind(Some(index + 1)) == Some(TokenKind::OpenBrace)
    };
    let tokens = lexed.tokens.iter().enumerate();
    // An illegal token may be the rest of a string.
    let hidden = [TokenKind::String, TokenKind::RawString, TokenKind::Illegal];
    let texts = tokens.filter(|(index, token)| match token.kind {
        TokenKind::Integer | TokenKind::Float => {
            is_long_number(&text[token.span.start..token.span.end])
        }
        kind => hidden.contains(&kind) && !is_label(*index),
    });
    let mut cuts: Vec<_> = texts.map(|(_, token)| (token.span, "\"...\"")).collect();
    cuts.extend(lexed.comments.iter().map(|comment| (comment.span, "")));
    cuts.sort_by_key(|(span, _)| span.start);
    let (mut shown, mut end) = (String::new(), 0);
    for (span, instead) in cuts {
        shown.push_str(&text[end..span.start]);
        shown.push_str(instead);
        end = span.end;
    }
    shown + &text[end..]
}

impl Sources {
    /// Returns all texts without comments and without the content of string literals, each with the
    /// name of its file.
    pub fn outlines(&self) -> Vec<(String, String)> {
        let outline = |(index, (name, id)): (usize, (&str, SourceId))| {
            // The address of an import may contain a password, and the folders are private, so only
            // the file name is kept.
            let name = name
                .split(['?', '#'])
                .next()
                .unwrap_or_default()
                .rsplit('/')
                .next()
                .unwrap_or_default();
            (format!("{index}-{name}"), outline(self, id))
        };
        self.all().enumerate().map(outline).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: &str) {
        let mut sources = Sources::default();
        let id = sources.add("test.alloy", text);
        assert_eq!(Hidden::new(&sources, id).shown, expected, "{text}");
    }

    #[test]
    fn an_outline_has_no_text_but_labels() {
        let mut sources = Sources::default();
        let text = "// never\na.b \"label\" {\n\tc = [\"never\", `ne\nver`, 1] /* never */\n\td = f({\"never\" = \"never\"}[\"never\"])\n}\ne = 'never'\nf = \"never\n";
        sources.add("https://me:never@host/a/b.alloy?never", text);
        let expected = "\na.b \"label\" {\n\tc = [\"...\", \"...\", 1] \n\td = f({\"...\" = \"...\"}[\"...\"])\n}\ne = \"...\"\nf = \"...\"\n";
        assert_eq!(
            sources.outlines(),
            [("0-b.alloy".to_owned(), expected.to_owned())]
        );
    }

    #[test]
    fn literals_are_stars_unless_they_are_known_to_be_harmless() {
        check("anything = \"hunter2\"", "anything = \"*******\"");
        check("a = 1\nb=\"x\" // c = \"y\"", "a = 1\nb=\"*\" //********");
        check(
            "a = {\"apikey\" = [\"Bearer x\", \"y\"], a = \"b\"}",
            "a = {\"apikey\" = [\"********\", \"*\"], a = \"*\"}",
        );
        check(
            "key_pem = `a\nb`\nurl = \"x\"",
            "key_pem = `*\n*`\nurl = \"*\"",
        );
        check(
            "a = \"p\u{e4}\" + coalesce(sys.env(\"NAME\"), \"z\")",
            "a = \"***\" + coalesce(sys.env(\"NAME\"), \"*\")",
        );
        check(
            "a \"b\" { c = [\"10s\", \"1MiB\", \"1234\", local.e[\"f\"]] }",
            "a \"b\" { c = [\"10s\", \"1MiB\", \"****\", local.e[\"f\"]] }",
        );
        check(
            "password = \"open\nb = \"c\"",
            "password = \"****\nb = \"*\"",
        );
        check("password = open\"\nb = 1", "password = *****\nb = 1");
        check("password = \"a\"b\"", "password = \"****");
        check("password = \"", "password = \"");
        check("password = \"\"", "password = \"\"");
        check(
            "url = format(\"http://me:b@h\")",
            "url = format(\"*************\")",
        );
        check("a = [100, 123456, 30s]", "a = [100, ******, 30s]");
        check("a = local.b.c\nd = e.f // g", "a = local.b.c\nd = *** //**");
        check(
            "b.c \"d\" { var = \"e\" }\nf = [b.c, e.g]",
            "b.c \"d\" { var = \"*\" }\nf = [b.c, e.g]",
        );
    }

    #[test]
    fn a_mistake_in_the_quotes_or_signs_around_a_secret_does_not_show_it() {
        for text in [
            "a \"hush-1\"\n",
            "a = \"b\"hush\"\n",
            "a = \u{201c}hush\u{201d}\n",
            "a: \"hush\"\n",
            "a: hush\n",
            "a hush\n",
            "a == hush\n",
            "a = 4711hush\n",
            "a = Bearer hush\n",
            "a = b!hush$hush\n",
            "a = \"b\" hush\n",
            "a = \"b\nhush hush\"\n",
            "a = \"b\nhush+hush\nhush=\nc\"\n",
            "a = http://me:hush@host\n",
            "a = {b: hush}\n",
            "a = { hush }\n",
            "a = [\nhush\nhush\n]\n",
            "a = hush.hush\nb = = 1\n",
            "a =\nhush\nb = = 1\n",
            "# hush\n",
        ] {
            let mut sources = Sources::default();
            let id = sources.add("test.alloy", text);
            let shown = parse(&sources, id).1.render(&sources);
            assert!(
                shown.starts_with("Error") && !shown.contains("hush"),
                "{shown}"
            );
        }
    }

    #[test]
    fn a_label_without_quotes_is_shown_and_the_words_of_a_message_stay() {
        check("local.file nodes {}", "local.file nodes {}");
        check("a = nodes {}", "a = ***** **");
        let mut message = "identifier \"exist\" does not exist".to_owned();
        hide_last(&mut message, "exist");
        assert_eq!(message, "identifier \"*****\" does not exist");
    }

    #[test]
    fn a_message_shows_a_literal_that_was_read_as_plain_text() {
        let shown = |text: &str, at: Range<usize>, message: &str| {
            let mut sources = Sources::default();
            let source = sources.add("test.alloy", text);
            let span = super::super::Span {
                source,
                start: at.start,
                end: at.end,
            };
            Hidden::new(&sources, source)
                .for_message(&Diagnostic::error(span, message))
                .into_owned()
        };
        assert_eq!(
            shown("a = \"bc\"\nd = \"e\"", 4..8, "\"bc\" is wrong"),
            "a = \"bc\"\nd = \"*\""
        );
        assert_eq!(shown("a = \"bc\"", 6..7, "wrong"), "a = \"bc\"");
        assert_eq!(shown("a = \"bc\"", 4..8, "wrong"), "a = \"**\"");
        assert_eq!(shown("a = \"b\\c\"", 6..8, "unknown escape"), "a = \"***\"");
        assert_eq!(shown("a = \"b://c@d\"", 6..7, "wrong"), "a = \"*******\"");
        assert_eq!(shown("a = 70000", 4..9, "70000 is too large"), "a = 70000");
        assert_eq!(shown("a = 70000", 4..9, "wrong"), "a = *****");
    }
}
