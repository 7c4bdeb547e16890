//! Upper and lower case as in Go's `strings`: each character becomes exactly one character.

/// Returns the text in lower case. A final sigma gets no special form.
pub fn to_lower(text: &str) -> String {
    let lower = |c: char| match c {
        'İ' => 'i',
        c => single(c, c.to_lowercase()),
    };
    text.chars().map(lower).collect()
}

/// Returns the text in upper case. A letter such as `ß`, whose upper case has several characters, stays.
pub fn to_upper(text: &str) -> String {
    let upper = |c: char| single(c, c.to_uppercase());
    text.chars().map(upper).collect()
}

fn single(c: char, mut mapped: impl Iterator<Item = char>) -> char {
    match (mapped.next(), mapped.next()) {
        (Some(only), None) => only,
        _ => c,
    }
}
