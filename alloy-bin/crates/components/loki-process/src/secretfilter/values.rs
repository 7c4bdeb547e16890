//! Tells secrets from the names, paths and words that look like them.

/// The lowest entropy of a key or token, in bits per character. Words and numbers have less.
const ENTROPY_MIN: f64 = 3.3;
/// The lowest entropy of a password. The limit is lower, because a person may have chosen the password.
const PASSWORD_ENTROPY_MIN: f64 = 2.5;
/// The ends of names whose values only refer to a secret or describe it.
const PUBLIC_ENDS: [&str; 18] = [
    "id",
    "file",
    "path",
    "dir",
    "name",
    "url",
    "uri",
    "endpoint",
    "type",
    "count",
    "length",
    "time",
    "_at",
    "expires",
    "expiry",
    "method",
    "version",
    "fingerprint",
];
/// The beginnings of names that only contain the word for a secret.
const PUBLIC_STARTS: [&str; 8] = [
    "public",
    "author",
    "keyboard",
    "keyspace",
    "keyword",
    "keycloak",
    "credit",
    "tokenizer",
];

/// Returns true if a word begins behind this text. Escapes such as `\n`, `%3D` and colour codes end with a letter or a digit,
/// but are no part of a word.
pub(super) fn is_word_start(before: &str) -> bool {
    let is_hexadecimal = |digits: &[&u8]| digits.iter().all(|digit| digit.is_ascii_hexdigit());
    match before.as_bytes() {
        [.., last] if !last.is_ascii_alphanumeric() => true,
        [] | [.., b'\\', _] => true,
        [.., b'%', a, b] | [.., b'\\', b'x', a, b] | [.., b'%', b'2', b'5', a, b]
            if is_hexadecimal(&[a, b]) =>
        {
            true
        }
        [.., b'\\', b'u', a, b, c, d] if is_hexadecimal(&[a, b, c, d]) => true,
        [code @ .., b'm' | b'K'] => {
            code.iter()
                .rev()
                .take(32)
                .find(|byte| !matches!(byte, b'0'..=b'9' | b';'))
                == Some(&b'[')
        }
        _ => false,
    }
}

/// Returns true if a value is a secret. Its name begins with a word such as `key` or `password`.
pub(super) fn is_secret_value(name: &str, value: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let has = |words: &[&str]| words.iter().any(|word| name.contains(word));
    let is_public = PUBLIC_ENDS.iter().any(|end| name.ends_with(end))
        || PUBLIC_STARTS.iter().any(|start| name.starts_with(start))
            && !has(&["authoriz", "secret", "passw"]);
    if is_public
        || value.starts_with(['$', '%', '*']) && !value.starts_with("$2")
        || value.contains("://")
    {
        return false;
    }
    let bytes = value.as_bytes();
    // Random letters often change from lower to upper case, and names seldom do.
    let changes = bytes
        .windows(2)
        .filter(|pair| !pair[0].is_ascii_uppercase() && pair[1].is_ascii_uppercase())
        .count();
    let has_random_case = changes * 6 >= bytes.len();
    let is_word =
        |part: &str| part.len() >= 4 && part.bytes().all(|byte| byte.is_ascii_lowercase());
    // Hexadecimal digits are no word.
    let has_word = value
        .split(['/', '.', '_', '-', ':'])
        .any(|part| is_word(part) && part.bytes().any(|byte| byte > b'f'));
    let is_path = value.contains('/') && (has_word || value.starts_with(['/', '.', '~']));
    // These names also have other meanings: the key of a map, and the working directory.
    let is_ambiguous = !has(&[
        "passw",
        "passphrase",
        "secret",
        "token",
        "cred",
        "api",
        "access",
        "private",
    ]);
    if is_ambiguous && (is_path || has_word) || is_path && !has_random_case {
        return false;
    }
    let has_digit = bytes.iter().any(u8::is_ascii_digit);
    if has(&["passw", "passphrase"]) {
        let has_sign = bytes.iter().any(|byte| b"!@#$%^*+?".contains(byte));
        return (has_digit || has_sign || has_random_case)
            && entropy(value) >= PASSWORD_ENTROPY_MIN;
    }
    (has_digit || has_random_case) && entropy(value) >= ENTROPY_MIN
}

/// Returns Shannon's entropy of a text, in bits per character.
pub(super) fn entropy(text: &str) -> f64 {
    let mut counts = [0_u32; 256];
    text.bytes().for_each(|byte| counts[usize::from(byte)] += 1);
    let length = text.len() as f64;
    let shares = counts
        .iter()
        .filter(|count| **count > 0)
        .map(|count| f64::from(*count) / length);
    shares.map(|share| -share * share.log2()).sum()
}
