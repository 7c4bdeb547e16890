//! The W3C trace state of a span (<https://www.w3.org/TR/trace-context/#tracestate-header>), with the
//! values of OpenTelemetry in it: `ot=rv:RANDOMNESS;th:THRESHOLD`.

use super::threshold::{Randomness, Threshold};

/// The limits of the specification for the length of a trace state, of a key and of a value, and for the
/// number of entries.
const LENGTH_MAX: usize = 1024;
const KEY_MAX: usize = 256;
const TENANT_MAX: usize = 241;
const SYSTEM_MAX: usize = 14;
const VALUE_MAX: usize = 256;
const ENTRIES_MAX: usize = 32;

/// A trace state with the values that sampling uses.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TraceState<'s> {
    /// The value `rv`.
    pub randomness: Option<Randomness>,
    /// The value `th`.
    pub threshold: Option<Threshold>,
    /// Other values of OpenTelemetry.
    own: Vec<(&'s str, &'s str)>,
    /// The entries of others.
    others: Vec<(&'s str, &'s str)>,
}

impl<'s> TraceState<'s> {
    /// Reads a trace state. Returns `None` if it is not valid.
    pub fn parse(text: &'s str) -> Option<Self> {
        let mut state = TraceState::default();
        if text.len() > LENGTH_MAX {
            return None;
        }
        for (index, entry) in text.split(',').enumerate() {
            let entry = entry.trim_matches([' ', '\t']);
            if entry.is_empty() {
                continue;
            }
            let (key, value) = entry.split_once('=')?;
            if index + 1 >= ENTRIES_MAX || !is_key(key) || !is_value(value) {
                return None;
            }
            if key == "ot" {
                state.read_own(value)?
            } else {
                state.others.push((key, value))
            }
        }
        Some(state)
    }

    fn read_own(&mut self, text: &'s str) -> Option<()> {
        for entry in text.split(';') {
            let (key, value) = entry.split_once(':')?;
            let is_known = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
            let is_name = key.starts_with(|first: char| first.is_ascii_lowercase())
                && key
                    .bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
            if !is_name || !value.bytes().all(is_known) {
                return None;
            }
            match key {
                "rv" => self.randomness = Some(Randomness::parse(value)?),
                "th" => self.threshold = Some(Threshold::parse(value)?),
                _ => self.own.push((key, value)),
            }
        }
        Some(())
    }

    /// Returns the trace state as text.
    pub fn text(&self) -> String {
        let threshold = self
            .threshold
            .map(Threshold::text)
            .filter(|text| !text.is_empty());
        let sampling = [
            ("rv", self.randomness.map(Randomness::text)),
            ("th", threshold),
        ];
        let sampling = sampling
            .iter()
            .filter_map(|(key, value)| Some(format!("{key}:{}", value.as_ref()?)));
        let own = self.own.iter().map(|(key, value)| format!("{key}:{value}"));
        let own = sampling.chain(own).collect::<Vec<_>>().join(";");
        let own = (!own.is_empty()).then(|| format!("ot={own}"));
        let others = self
            .others
            .iter()
            .map(|(key, value)| format!("{key}={value}"));
        own.into_iter().chain(others).collect::<Vec<_>>().join(",")
    }
}

fn is_key(key: &str) -> bool {
    let is_rest = |text: &str| {
        text.bytes().all(|byte| {
            byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"_-*/".contains(&byte)
        })
    };
    let begins = |text: &str, may_be_digit: bool| {
        text.starts_with(|first: char| {
            first.is_ascii_lowercase() || may_be_digit && first.is_ascii_digit()
        })
    };
    key.len() <= KEY_MAX
        && match key.split_once('@') {
            None => begins(key, false) && is_rest(key),
            Some((tenant, system)) => {
                begins(tenant, true)
                    && begins(system, false)
                    && is_rest(tenant)
                    && is_rest(system)
                    && tenant.len() <= TENANT_MAX
                    && system.len() <= SYSTEM_MAX
            }
        }
}

fn is_value(value: &str) -> bool {
    let is_allowed = |byte: u8| (b' '..=b'~').contains(&byte) && byte != b'=';
    (1..=VALUE_MAX).contains(&value.len()) && !value.ends_with(' ') && value.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_others_stay() {
        let check = |before: &str, after: &str| {
            assert_eq!(TraceState::parse(before).unwrap().text(), after);
        };
        check("", "");
        check("a=1 , b@c=x y", "a=1,b@c=x y");
        check(
            "a=1,ot=th:8;x:9;rv:01020304050607",
            "ot=rv:01020304050607;th:8;x:9,a=1",
        );
        let mut state = TraceState::parse("a=1").unwrap();
        state.threshold = Some(Threshold::ALWAYS);
        assert_eq!(state.text(), "ot=th:0,a=1");
        state.threshold = Some(Threshold::NEVER);
        assert_eq!(state.text(), "a=1");
    }

    #[test]
    fn what_the_specification_forbids_is_refused() {
        let many = vec!["a=1"; 33].join(",");
        let wrong = [
            "A=1", "a", "a=", "a=b=c", "1a=1", "a@1=1", "ot=", "ot=th", "ot=th:g", "ot=rv:1",
            "ot=th:8;", &many,
        ];
        for wrong in wrong {
            assert_eq!(TraceState::parse(wrong), None, "{wrong}");
        }
    }
}
