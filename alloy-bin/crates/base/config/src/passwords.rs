//! Hides the passwords of URLs and addresses, wherever they are in a text.

use std::borrow::Cow;
use std::ops::Range;

/// The signs of a URL: as they are, or inside the query of another URL.
struct Signs {
    at: &'static str,
    colon: &'static str,
    slash: &'static str,
    /// The signs between the scheme and the user.
    start: &'static str,
    /// The characters beside white space that cannot be a part of the URL.
    ends: &'static str,
}

const PLAIN: Signs = Signs {
    at: "@",
    colon: ":",
    slash: "/",
    start: "://",
    ends: "\"<>`{}",
};
const ENCODED: Signs = Signs {
    at: "%40",
    colon: "%3A",
    slash: "%2F",
    start: "%3A%2F%2F",
    ends: "\"<>`{}&=",
};

/// Returns the text with `(secret)` instead of the password of each URL, as in `https://me:(secret)@host/`.
pub fn without_password(text: &str) -> String {
    hide_passwords(text).into_owned()
}

/// Does the same, and copies only a text that has a password.
///
/// The function also finds a token in the place of the user, an address without a scheme, and a URL in the query of another one.
pub fn hide_passwords(text: &str) -> Cow<'_, str> {
    let mut text = Cow::Borrowed(text);
    for signs in [PLAIN, ENCODED] {
        if !text.contains(signs.at) {
            continue;
        }
        let (mut hidden, mut copied, mut offset) = (String::new(), 0, 0);
        for word in text.split_inclusive(|c: char| c.is_whitespace() || signs.ends.contains(c)) {
            for password in passwords(word, &signs) {
                hidden += &text[copied..offset + password.start];
                hidden += "(secret)";
                copied = offset + password.end;
            }
            offset += word.len();
        }
        if copied > 0 {
            text = Cow::Owned(hidden + &text[copied..]);
        }
    }
    text
}

/// Returns the places of the passwords in a word, in their order.
fn passwords(word: &str, signs: &Signs) -> Vec<Range<usize>> {
    if !word.contains(signs.at) {
        return Vec::new();
    }
    if !word.contains(signs.start) {
        return password_in_address(word, signs).into_iter().collect();
    }
    let in_url = |(scheme_end, _)| {
        let start = scheme_end + signs.start.len();
        let authority = word[start..]
            .split(signs.slash)
            .next()?
            .split(['?', '#'])
            .next()?;
        let user = &authority[..authority.rfind(signs.at)?];
        let is_http = word[..scheme_end].ends_with("http") || word[..scheme_end].ends_with("https");
        // In HTTP, a user without a password is a token. In SSH, it is only a name.
        let name = user
            .find(signs.colon)
            .map(|colon| colon + signs.colon.len())
            .or(is_http.then_some(0))?;
        Some(start + name..start + user.len())
    };
    word.match_indices(signs.start).filter_map(in_url).collect()
}

/// Returns the place of the password in a word such as `me:password@host:80` or `me:password@tcp(host)/`.
fn password_in_address(word: &str, signs: &Signs) -> Option<Range<usize>> {
    let end = word.rfind(signs.at)?;
    let (user, password) = word[..end].split_once(signs.colon)?;
    let behind_port = password.trim_start_matches(|c: char| c.is_ascii_digit());
    let is_path = user.contains(signs.slash)
        || behind_port.len() < password.len() && behind_port.starts_with(signs.slash);
    let is_image = word[end + signs.at.len()..].starts_with("sha256");
    (!user.is_empty() && !is_path && !is_image).then(|| end - password.len()..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_in_urls_are_hidden_and_nothing_else() {
        let check = |text: &str, expected: &str| {
            assert_eq!(without_password(text), expected);
            assert_eq!(without_password(expected), expected);
        };
        check("http://a:b@c:1/d", "http://a:(secret)@c:1/d");
        check("http://a:b:c@d", "http://a:(secret)@d");
        check("http://a@c", "http://(secret)@c");
        check("a:b@c", "a:(secret)@c");
        check("a:b/c@d@tcp(e:1)/f", "a:(secret)@tcp(e:1)/f");
        check(
            "{\"a\":\"ftp://b:c@d,ftp://e:f@g\"} ä",
            "{\"a\":\"ftp://b:(secret)@d,ftp://e:(secret)@g\"} ä",
        );
        check(
            "http://h/?t=http%3A%2F%2Fa%3Ab%40c%2F&m=d",
            "http://h/?t=http%3A%2F%2Fa%3A(secret)%40c%2F&m=d",
        );
        check("http://h/?t=a%3Ab%40c", "http://h/?t=a%3A(secret)%40c");
        for text in [
            "http://c:80/a:b@d",
            "c:80/a@b",
            "ssh://git@c/d",
            "git@c:d/e",
            "to: a@b",
            "nginx:1@sha256:00",
            "@",
        ] {
            check(text, text);
        }
    }
}
