//! Arguments of Grafana Alloy that have no effect here, that support only one value, or that are
//! refused. Each component lists its own; the lists decide between a warning and an error.

use std::time::Duration;

use super::from_value::zero;
use super::{Body, FromValue, Value};

/// Accepts attributes and blocks of Alloy that have no effect here, such as the sizes of buffers
/// that do not exist. Each one that is set causes a warning with the reason. An argument that would
/// change what is collected or where it goes must be [`refused`].
pub fn ignore_with_warning(body: &mut Body<'_>, arguments: &[(&str, &str)]) {
    for (name, why) in arguments {
        body.ignored(name, why);
    }
}

/// Refuses attributes of Alloy that would change what is collected or where it goes. Reports an
/// error for each one that is set, with the alternative to use.
pub fn refused(body: &mut Body<'_>, attributes: &[(&str, &str)]) {
    for (name, instead) in attributes {
        let value: Value = body.optional(name, Value::Null);
        body.is_refused();
        if value != Value::Null {
            body.error_at(
                name,
                format!("{name} is known to Alloy but not supported here: {instead}"),
            );
        }
    }
}

/// Reads an attribute of Alloy that has the same effect whatever its value is: that of `value`. Any
/// other value causes a warning with the reason `why`.
pub fn always<T: FromValue + PartialEq + Clone>(
    body: &mut Body<'_>,
    name: &str,
    value: T,
    why: &str,
) {
    let said = body.optional(name, value.clone());
    body.is_refused();
    if said != value {
        body.warn_at(name, format!("{name} has no effect here: {why}"));
    }
}

/// Reads an attribute of Alloy that supports only one value here. Any other value is an error with
/// the reason `why`.
pub fn only<T: FromValue + PartialEq + Clone>(
    body: &mut Body<'_>,
    name: &str,
    value: T,
    why: &str,
) {
    let said = body.optional(name, value.clone());
    body.is_refused();
    if said != value {
        body.error_at(name, why);
    }
}

/// Reads a duration that must be above zero.
pub fn positive(body: &mut Body<'_>, name: &str, default: Duration) -> Duration {
    let duration = body.optional(name, default);
    if duration.is_zero() {
        body.error_at(name, format!("{name} must be above zero"));
    }
    duration
}

/// Reads an attribute for which Alloy accepts zero, although zero cannot work. Zero counts as the default, with
/// a warning.
pub fn default_for_zero<T: FromValue + PartialEq + Clone>(
    body: &mut Body<'_>,
    name: &str,
    default: T,
) -> T {
    let said = body.optional(name, default.clone());
    if zero::<T>().is_none_or(|zero| zero != said) {
        return said;
    }
    let shown = default.told().unwrap_or_default();
    body.warn_at(
        name,
        format!("{name} cannot be zero, so it has its default, {shown}"),
    );
    default
}

/// Returns an upper bound that is not below its lower bound, because Alloy accepts such pairs. Raising a bound
/// that the block sets causes a warning.
pub fn at_least<T: PartialOrd>(
    body: &mut Body<'_>,
    (min_name, min): (&str, T),
    (max_name, max): (&str, T),
) -> T {
    if max >= min {
        return max;
    }
    if body.has(max_name) {
        body.warn_at(
            max_name,
            format!("{max_name} is below {min_name}, and is raised to it"),
        );
    }
    min
}

/// Checks the shortest and the longest back-off between two attempts. Without a first wait, the
/// agent would send requests to a failing endpoint without a pause.
pub fn check_backoff(
    body: &mut Body<'_>,
    (min_name, min): (&str, Duration),
    (max_name, max): (&str, Duration),
) {
    if min.is_zero() {
        body.error_at(min_name, format!("{min_name} must be above zero"));
    }
    if max < min {
        body.error_at(
            max_name,
            format!("{max_name} must not be shorter than {min_name}"),
        );
    }
}
