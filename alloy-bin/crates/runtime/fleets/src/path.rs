//! The path and the query of a request.

use alloy_http::escape;

/// Adds the parameters that have a value to a path, which may have some already.
pub fn with_query(path: &str, parameters: &[(&str, &str)]) -> String {
    let mut path = path.to_owned();
    for (name, value) in parameters {
        if !value.is_empty() {
            path.push(if path.contains('?') { '&' } else { '?' });
            path.push_str(&format!("{name}={}", escape(value)));
        }
    }
    path
}

/// Returns the path with these segments, which are separated by slashes and may have any other character.
pub fn of_segments(segments: &str) -> String {
    let mut path = String::new();
    for segment in segments.split('/').filter(|segment| !segment.is_empty()) {
        path.push('/');
        path.push_str(&escape(segment));
    }
    path
}
