//! The detector `env`: attributes in an environment variable, such as `a=1,b=2`
//! (<https://opentelemetry.io/docs/specs/otel/resource/sdk/>).

use percent_encoding::percent_decode_str;

use super::Detected;
use alloy_otlp_core::AnyValue;

/// The variables with the attributes. The second is an old name of the first.
const VARIABLES: [&str; 2] = ["OTEL_RESOURCE_ATTRIBUTES", "OTEL_RESOURCE"];

/// Reads the attributes. The error says what is wrong with the variable.
pub(crate) fn environment() -> Result<Detected, String> {
    for name in VARIABLES {
        let text = std::env::var(name).unwrap_or_default();
        if !text.trim().is_empty() {
            return parse(&text)
                .map_err(|error| format!("the environment variable {name}: {error}"));
        }
    }
    Ok(Detected::default())
}

fn parse(text: &str) -> Result<Detected, String> {
    let mut detected = Detected::default();
    // A comma at the end is not the start of another pair.
    let text = text.trim();
    for pair in text.strip_suffix(',').unwrap_or(text).split(',') {
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| format!("{:?} is not of the form name=value", pair.trim()))?;
        if name.trim().is_empty() {
            return Err(format!("{:?} has no name", pair.trim()));
        }
        let value = percent_decode_str(value.trim())
            .decode_utf8()
            .map_err(|_| format!("the value of {:?} is not UTF-8", name.trim()))?;
        let name = name.trim();
        detected.attributes.retain(|(known, _)| known != name);
        detected.add(name, AnyValue::text(&value));
    }
    Ok(detected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_are_read_as_the_specification_says() {
        let check = |text: &str, expected: &[(&str, &str)]| {
            let detected = parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
            let seen: Vec<_> = detected
                .attributes
                .iter()
                .map(|(name, value)| (name.as_str(), value.to_text()))
                .collect();
            let seen: Vec<_> = seen.iter().map(|(name, value)| (*name, &**value)).collect();
            assert_eq!(seen, expected, "{text}");
        };
        check("a=1", &[("a", "1")]);
        check(
            " a = 1 ,b=x%2Cy%20z, c=, ",
            [("a", "1"), ("b", "x,y z"), ("c", "")].as_slice(),
        );
        check("a=1,a=2", &[("a", "2")]);
        check("a=b=c", &[("a", "b=c")]);
        for wrong in ["a", "a=1,,b=2", "=1", "a=%ff"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
