//! The configuration with which the agent starts: that in the files or, with staged rollouts, the last good one if it
//! ran in their place. The graph may choose the other one before any component starts.

use std::path::PathBuf;

use alloy_config::Scope;

use crate::cli::RunFlags;
use crate::components::registrations;
use alloy_graph::{Checked, Graph, Host, Settings};

/// A checked configuration, and the way to the files if it is a saved one.
pub(crate) struct FirstConfiguration {
    checked: Checked,
    /// The path of the files and the standard library, if `checked` is the saved configuration.
    fallback: Option<(PathBuf, Scope)>,
    /// The reason why the saved configuration is not used. The log does not exist yet when it is found.
    unusable: Option<String>,
}

impl FirstConfiguration {
    /// Reads and checks the configuration, without changing anything.
    pub(crate) fn load(flags: &RunFlags, hostname: &str) -> anyhow::Result<Self> {
        let mut stdlib = alloy_config::stdlib(hostname);
        if flags.handover.is_some() {
            stdlib.turn_off("clustering");
        }
        let saved = match flags.staged_rollout {
            true => Checked::load_saved(
                &flags.config,
                &registrations(),
                stdlib.clone(),
                &flags.storage,
            ),
            false => Ok(None),
        };
        let checked = Checked::load_in(&flags.config, &registrations(), stdlib.clone());
        // The volume of an installation may outlive it, so other files than the known ones may be those of a new one.
        let is_installed = flags
            .installation
            .as_ref()
            .is_some_and(|name| !name.is_empty());
        let is_wanted = |saved: &Checked| {
            saved.stands_for(checked.as_ref().ok()) || checked.is_err() && !is_installed
        };
        let saved = saved.map(|saved| saved.filter(is_wanted));
        if let Ok(Some(checked)) = saved {
            return Ok(FirstConfiguration {
                checked,
                fallback: Some((flags.config.clone(), stdlib)),
                unusable: None,
            });
        }
        Ok(FirstConfiguration {
            checked: checked.map_err(anyhow::Error::msg)?,
            fallback: None,
            unusable: saved.err(),
        })
    }

    pub(crate) fn settings(&self) -> anyhow::Result<Settings> {
        self.checked.settings().map_err(anyhow::Error::msg)
    }

    /// Creates the components. The saved configuration may need a file or a variable that is gone, so after its
    /// failure those of the files are created.
    pub(crate) async fn build(
        self,
        host: Host,
        apply: impl Fn(Settings) + Clone + Send + Sync + 'static,
    ) -> anyhow::Result<Graph> {
        if let Some(error) = &self.unusable {
            warn(error);
        }
        let built = self.checked.build(host.clone(), apply.clone()).await;
        let (Err(error), Some((path, stdlib))) = (&built, self.fallback) else {
            return built.map_err(anyhow::Error::msg);
        };
        warn(error);
        let checked =
            Checked::load_in(&path, &registrations(), stdlib).map_err(anyhow::Error::msg)?;
        apply(checked.settings().map_err(anyhow::Error::msg)?);
        checked.build(host, apply).await.map_err(anyhow::Error::msg)
    }
}

fn warn(error: &str) {
    tracing::warn!(
        error,
        "the last good configuration cannot be used; the agent starts with its files"
    );
}
