//! The shared files of AWS's tools, which have keys and regions by profile.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, ensure};

use super::signature::Keys;
use super::sources::Variables;
use alloy_config::{Secret, decode_text};

/// The maximum size of a file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The settings of one profile, from both files.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Profile {
    name: String,
    settings: BTreeMap<String, String>,
}

impl Profile {
    /// Reads the profile of this name, or the one that the environment chooses. A missing file is
    /// an empty one; a profile that is asked for by name must exist.
    pub(super) async fn read(name: Option<&str>, variables: &Variables) -> anyhow::Result<Self> {
        let chosen = name
            .map(str::to_owned)
            .or_else(|| variables.get("AWS_PROFILE"));
        let mut profile = Profile {
            name: chosen.clone().unwrap_or_else(|| "default".to_owned()),
            ..Profile::default()
        };
        let home = variables.get("HOME").map(PathBuf::from).unwrap_or_default();
        let mut paths = Vec::new();
        let mut is_found = false;
        // Keys in the file of credentials have priority.
        for (variable, file) in [
            ("AWS_CONFIG_FILE", "config"),
            ("AWS_SHARED_CREDENTIALS_FILE", "credentials"),
        ] {
            let path = variables
                .get(variable)
                .map_or_else(|| home.join(".aws").join(file), PathBuf::from);
            let of = || format!("cannot read {}", path.display());
            match tokio::fs::metadata(&path).await {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                found => {
                    ensure!(
                        found.with_context(of)?.len() <= FILE_BYTES_MAX,
                        "{} has more than {FILE_BYTES_MAX} bytes",
                        path.display()
                    );
                    let content = tokio::fs::read(&path).await.with_context(of)?;
                    let text = decode_text(&content)
                        .with_context(|| format!("{} is not UTF-8", path.display()))?;
                    is_found |= profile.add(&text);
                }
            }
            paths.push(path.display().to_string());
        }
        ensure!(
            is_found || chosen.is_none(),
            "there is no profile {:?} in {}",
            profile.name,
            paths.join(" and ")
        );
        Ok(profile)
    }

    /// Adds the settings of a file. Returns true if the file has the profile.
    fn add(&mut self, text: &str) -> bool {
        let (mut is_here, mut is_found) = (false, false);
        for line in text.lines() {
            if let Some(section) = line.trim().strip_prefix('[') {
                let section = section.split(']').next().unwrap_or_default().trim();
                let name = section.strip_prefix("profile ").map_or(section, str::trim);
                is_here = name == self.name;
                is_found |= is_here;
            } else if let Some((name, value)) = line.split_once('=')
                // Indented lines are the nested settings of one service, and comments begin a line.
                && is_here
                && !line.starts_with([' ', '\t', '#', ';'])
            {
                self.settings
                    .insert(name.trim().to_ascii_lowercase(), value.trim().to_owned());
            }
        }
        is_found
    }

    /// Returns the profile's region.
    pub(super) fn region(&self) -> Option<String> {
        self.setting("region").map(str::to_owned)
    }

    /// Returns the profile's keys, or `None` if it has none. Other ways to get keys are an error.
    pub(super) fn keys(&self) -> anyhow::Result<Option<Keys>> {
        if let (Some(id), Some(secret)) = (
            self.setting("aws_access_key_id"),
            self.setting("aws_secret_access_key"),
        ) {
            let token = self.setting("aws_session_token").map(Secret::new);
            return Ok(Some(Keys {
                id: id.to_owned(),
                secret: Secret::new(secret),
                token,
            }));
        }
        for unsupported in [
            "credential_process",
            "role_arn",
            "sso_session",
            "sso_start_url",
        ] {
            ensure!(
                self.setting(unsupported).is_none(),
                "the profile {:?} gets its keys by {unsupported}, which is not supported: write keys into the \
                 profile, and a role into role_arn of this component",
                self.name
            );
        }
        Ok(None)
    }

    fn setting(&self, name: &str) -> Option<&str> {
        self.settings
            .get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }
}
