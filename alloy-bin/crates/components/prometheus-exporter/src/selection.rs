//! The selection of an exporter's collectors by the arguments `set_collectors`, `enable_collectors` and
//! `disable_collectors`.

use alloy_config::{Body, did_you_mean};

/// The names of an exporter's collectors.
pub(crate) struct Names {
    /// The collectors that are available, and whether each one runs by default.
    pub(crate) here: Vec<(&'static str, bool)>,
    /// The names of the original's other collectors, separated by spaces.
    pub(crate) elsewhere: &'static str,
    /// Returns the program that has a collector which is not here, with its flags.
    pub(crate) program: fn(&str) -> String,
}

impl Names {
    /// Selects the collectors: those of `set_collectors` (if it is empty, the default ones) and of
    /// `enable_collectors`, without those of `disable_collectors`. As in Alloy, a collector that is
    /// both enabled and disabled runs.
    pub(crate) fn select(&self, body: &mut Body<'_>) -> Vec<&'static str> {
        let set = self.listed(body, "set_collectors", Unknown::Refused);
        let enabled = self.listed(body, "enable_collectors", Unknown::Refused);
        let disabled = self.listed(body, "disable_collectors", Unknown::Fine);
        let runs = |name: &str, by_default: bool| {
            let is_in = |list: &[String]| list.iter().any(|other| other == name);
            is_in(&enabled) || (by_default && set.is_empty() || is_in(&set)) && !is_in(&disabled)
        };
        self.here
            .iter()
            .filter(|(name, by_default)| runs(name, *by_default))
            .map(|(name, _)| *name)
            .collect()
    }

    fn listed(&self, body: &mut Body<'_>, list: &str, unknown: Unknown) -> Vec<String> {
        let names: Vec<String> = body.optional(list, Vec::new());
        let elsewhere = || self.elsewhere.split_ascii_whitespace();
        for name in &names {
            let is_here = self.here.iter().any(|(here, _)| here == name);
            let is_elsewhere = elsewhere().any(|other| other == name);
            if !is_here && !is_elsewhere {
                let hint = did_you_mean(
                    name,
                    self.here.iter().map(|(here, _)| *here).chain(elsewhere()),
                );
                let hint = hint.map(|hint| format!("; {hint}")).unwrap_or_default();
                // Alloy ignores such a name, too.
                body.warn_at(list, format!("there is no collector {name:?} here{hint}"));
            } else if !is_here && unknown == Unknown::Refused {
                let program = (self.program)(name);
                let message = format!(
                    "the collector {name:?} is not here; leave it out, or scrape {program}"
                );
                body.error_at(list, message);
            }
        }
        names
    }
}

/// The treatment of a collector that only the original has.
#[derive(PartialEq)]
enum Unknown {
    /// An error is reported, so that users do not expect its metrics.
    Refused,
    /// The name is accepted: the collector is not available, as requested.
    Fine,
}
