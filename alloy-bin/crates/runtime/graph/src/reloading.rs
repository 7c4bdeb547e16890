//! The way of a configuration from its files to the transaction that loads it: at once, or in a staged rollout.

use std::path::Path;
use std::sync::Arc;

use alloy_formats::telemetry::Work;
use alloy_ownership::{Stage, Status};

use super::check::{Original, Parsed, Settings};
use super::imports::Contents;
use super::live::blocking;
use super::normal::Purpose;
use super::running::Inner;
use super::snapshot::{Snapshot, VERSION_DIGITS};
use super::staging::Staging;

/// The answer to a request that has loaded the configuration, as in Alloy.
const RELOADED: &str = "config reloaded";

/// The reason why the files are read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Trigger {
    /// The agent has seen them change. A writer that has failed may have left one empty.
    Noticed,
    /// Somebody has asked for it.
    Asked,
    /// Somebody has asked for this version, whatever its effects are.
    Forced(String),
}

/// A configuration that was checked successfully.
struct Valid {
    parsed: Arc<Parsed>,
    contents: Contents,
    settings: Settings,
}

impl Valid {
    fn snapshot(&self) -> Snapshot {
        Snapshot::of(&self.parsed.original, &self.contents)
    }
}

impl Inner {
    /// Reads the files, and loads them or begins their rollout. Returns the result in a sentence.
    pub(super) async fn reload(
        self: &Arc<Self>,
        trigger: Trigger,
        mut staging: Option<&mut Staging>,
    ) -> Result<String, String> {
        let read = self.read_files(trigger == Trigger::Noticed).await;
        if let Some(staging) = &mut staging {
            let files = read.as_ref().ok().map(Valid::snapshot);
            staging.handle_files(self, files).await;
            if trigger == Trigger::Asked {
                staging.retry();
            }
        }
        let valid = match read {
            Ok(valid) => valid,
            Err(error) => {
                if let Some(staging) = staging {
                    // This ends a trial. Its own error is reported where it happens.
                    let _ = staging.step(self).await;
                }
                return Err(self.refuse(&mut Work::begin("reload"), error));
            }
        };
        let version = valid.snapshot().version();
        let purpose = match &trigger {
            Trigger::Forced(wanted) if wanted.get(..VERSION_DIGITS) != Some(version.as_str()) => {
                return Err(format!(
                    "the files of this member have the version {version}, and not {wanted}"
                ));
            }
            Trigger::Forced(_) => Purpose::Intended,
            Trigger::Noticed | Trigger::Asked => Purpose::Change,
        };
        if let Some(staging) = staging {
            self.status().checked();
            if purpose == Purpose::Intended {
                staging.force(&version);
            }
            staging.step(self).await?;
            let Status { stage, reason, .. } = staging.status();
            if *stage == Stage::Refused {
                return Err(format!("version {version} was refused on {reason}"));
            } else if stage.is_open() {
                return Ok(format!(
                    "version {version} is valid, and is rolled out in stages"
                ));
            }
        }
        self.load(Ok(valid), purpose).await?;
        Ok(RELOADED.to_owned())
    }

    /// Reads the files without loading them, and reports them if they are invalid.
    pub(super) async fn read_or_refuse(self: &Arc<Self>) -> Option<Snapshot> {
        let read = self.read_files(true).await;
        let read = read.map_err(|error| self.refuse(&mut Work::begin("reload"), error));
        read.ok().as_ref().map(Valid::snapshot)
    }

    /// Loads files that were read earlier.
    pub(super) async fn load_snapshot(
        self: &Arc<Self>,
        snapshot: &Snapshot,
        purpose: Purpose,
    ) -> Result<(), String> {
        let known = self.contents().with_files(snapshot.imported.clone());
        let (inner, original) = (self.clone(), snapshot.original.clone());
        let valid = blocking(move || inner.check(Parsed::new(original), &known, |_| Ok(())));
        self.load(valid.await, purpose).await
    }

    /// Removes all components. The settings of the agent stay, and with them the protection of its port.
    pub(super) async fn unload(self: &Arc<Self>) -> Result<(), String> {
        for live in self.live_components() {
            live.context.removal.announce_suspension();
        }
        let nothing = Parsed::new(Arc::new(Original {
            path: self.path().to_owned(),
            texts: Vec::new(),
        }));
        self.turn_to(Arc::new(nothing), Contents::default(), Purpose::Intended)
            .await
    }

    async fn read_files(self: &Arc<Self>, refuses_emptied: bool) -> Result<Valid, String> {
        let (inner, known) = (self.clone(), self.contents().with_files(Arc::default()));
        let running = self.snapshot().filter(|_| refuses_emptied);
        blocking(move || {
            let parsed = Parsed::read(inner.path()).map_err(|error| format!("{error:#}"))?;
            let original = parsed.original.clone();
            inner.check(parsed, &known, |contents| {
                inner.status().attempted(&original, contents);
                let read = Snapshot::of(&original, contents);
                match running.and_then(|running| read.emptied_since(&running)) {
                    Some(name) => Err(emptied(Path::new(name))),
                    None => Ok(()),
                }
            })
        })
        .await
    }

    /// Checks a configuration. `look` sees the imported texts first, also those of an invalid one. Blocks.
    fn check(
        &self,
        parsed: Parsed,
        known: &Contents,
        look: impl FnOnce(&Contents) -> Result<(), String>,
    ) -> Result<Valid, String> {
        let (checkup, contents) = parsed.check(self.registrations(), self.stdlib(), known);
        look(&contents)?;
        checkup.result()?;
        checkup.tell_warnings();
        Ok(Valid {
            settings: parsed.agent_settings(self.stdlib())?,
            parsed: Arc::new(parsed),
            contents,
        })
    }

    /// Runs the transaction, and reports its result.
    async fn load(
        self: &Arc<Self>,
        valid: Result<Valid, String>,
        purpose: Purpose,
    ) -> Result<(), String> {
        let _evaluating = self.status().evaluating();
        let mut work = Work::begin("reload");
        let valid = valid.map_err(|error| self.refuse(&mut work, error))?;
        let turned = self.turn_to(valid.parsed, valid.contents, purpose).await;
        turned.map_err(|error| self.refuse(&mut work, error))?;
        self.apply_settings(valid.settings);
        work.set("alloy.config.sha256", self.status().hash());
        tracing::info!(sha256 = self.status().hash(), "the configuration is loaded");
        Ok(())
    }

    /// Reports a configuration that cannot be loaded, and returns the error.
    fn refuse(&self, work: &mut Work, error: String) -> String {
        work.set("alloy.config.sha256", self.status().hash());
        work.failed(&error);
        self.status().failed(&error);
        tracing::error!(
            problem = false,
            error,
            "the configuration cannot be loaded; the previous one stays in use"
        );
        let headline = error.lines().next().unwrap_or_default().to_owned();
        self.ownership()
            .note_change("error", "a configuration cannot be loaded", headline);
        error
    }
}

fn emptied(file: &Path) -> String {
    format!(
        "{} is empty now, perhaps because the program that writes it has failed. If this is intended, run `alloy reload`.",
        file.display()
    )
}
