//! The flag `--config.leave-out`: runs a configuration without the components that this agent does
//! not have.

use clap::Args;

use crate::components::registrations;
use alloy_config::known_elsewhere;
use alloy_graph::leave_out;

/// The components that are left out.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct LeftOut {
    /// Leave out these components of Alloy, such as pyroscope.ebpf, although the configuration has them: what they would
    /// collect is missing.
    #[arg(long = "config.leave-out", value_name = "NAME,...", value_delimiter = ',', value_parser = name)]
    pub(crate) names: Vec<String>,
}

impl LeftOut {
    /// Applies the flag to all configurations that are read from now on.
    pub(crate) fn apply(&self) {
        leave_out(&self.names);
    }
}

/// Accepts only components that Alloy has and this agent does not: any other name is a mistake.
fn name(text: &str) -> Result<String, String> {
    if registrations()
        .iter()
        .any(|registration| registration.name == text)
    {
        return Err("this agent has the component; remove its block instead".to_owned());
    }
    if !known_elsewhere(text) {
        return Err("Alloy has no component of this name".to_owned());
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::name;

    #[test]
    fn only_components_that_are_missing_here_can_be_left_out() {
        assert_eq!(name("pyroscope.ebpf").as_deref(), Ok("pyroscope.ebpf"));
        assert!(name("prometheus.scrape").is_err_and(|error| error.contains("this agent has")));
        assert!(name("pyroscope.ebfp").is_err_and(|error| error.contains("Alloy has no")));
    }
}
