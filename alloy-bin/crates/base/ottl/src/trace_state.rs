//! The members of a W3C trace state: `a=1,b=2`.
//!
//! Source: <https://www.w3.org/TR/trace-context/#tracestate-header>.

/// Returns the value of a member, or an empty text.
pub(crate) fn get<'s>(state: &'s str, key: &str) -> &'s str {
    members(state)
        .find(|(name, _)| *name == key)
        .map(|(_, value)| value)
        .unwrap_or_default()
}

/// Returns the state with a member, which comes first as the specification requires.
pub(crate) fn with(state: &str, key: &str, value: &str) -> String {
    let others = members(state)
        .filter(|(name, _)| *name != key)
        .map(|(name, value)| format!(",{name}={value}"));
    format!("{key}={value}{}", others.collect::<String>())
}

fn members(state: &str) -> impl Iterator<Item = (&str, &str)> {
    state
        .split(',')
        .filter_map(|member| member.trim().split_once('='))
}
