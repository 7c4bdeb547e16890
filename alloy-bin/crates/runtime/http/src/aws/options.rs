//! The arguments with which components sign their requests.

use std::collections::BTreeMap;

use alloy_config::{Body, Decode, Secret};

/// The region, the service and the keys of signatures.
#[derive(Debug, Clone, PartialEq)]
pub struct AwsOptions {
    /// The service's name in signatures, such as `aps` or `ec2`.
    pub(super) service: String,
    /// The region; `None` means that of the environment or of the profile.
    pub(super) region: Option<String>,
    /// The ID of the access key, and its secret.
    pub(super) keys: Option<(String, Secret)>,
    /// The profile of the shared files that has the keys.
    pub(super) profile: Option<String>,
    /// The role that the keys are exchanged for.
    pub(super) role: Option<Role>,
    /// True to ask the FIPS endpoint of STS.
    pub(super) uses_fips: bool,
}

/// A role that STS gives keys for.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Role {
    pub(super) arn: String,
    pub(super) external_id: Option<String>,
    /// The name of the session in audit logs.
    pub(super) session: Option<String>,
    /// The tags of the session, which policies can ask for.
    pub(super) tags: BTreeMap<String, String>,
    /// The region of STS; `None` means that of the signatures.
    pub(super) region: Option<String>,
}

/// Decodes a `sigv4` block.
impl Decode for AwsOptions {
    fn decode(body: &mut Body<'_>) -> Self {
        let (external_id, session) = (text(body, "external_id"), text(body, "session_name"));
        let tags = body.optional("tags", BTreeMap::new());
        let mut options = AwsOptions::read(body, "aps");
        let service = body.optional("service_name", options.service.clone());
        options.service = if service.is_empty() {
            options.service
        } else {
            service
        };
        options.uses_fips = body.optional("use_fips_sts_endpoint", false);
        match &mut options.role {
            Some(role) => {
                (role.external_id, role.session, role.tags) = (external_id, session, tags)
            }
            None => {
                let given = [
                    ("external_id", external_id.is_some()),
                    ("session_name", session.is_some()),
                    ("tags", !tags.is_empty()),
                ];
                for (name, _) in given.iter().filter(|(_, is_set)| *is_set) {
                    body.error_at(name, format!("{name} belongs to a role: add role_arn"));
                }
            }
        }
        options
    }
}

impl AwsOptions {
    /// Reads the arguments that all components have for a service.
    pub fn read(body: &mut Body<'_>, service: &str) -> Self {
        let id = text(body, "access_key");
        let secret: Secret = body.optional("secret_key", Secret::default());
        if id.is_some() == secret.is_empty() {
            let name = if id.is_some() {
                "access_key"
            } else {
                "secret_key"
            };
            body.error_at(name, "access_key and secret_key must be set together");
        }
        AwsOptions {
            service: service.to_owned(),
            region: text(body, "region"),
            keys: id.map(|id| (id, secret)),
            profile: text(body, "profile"),
            role: text(body, "role_arn").map(|arn| Role {
                arn,
                external_id: None,
                session: None,
                tags: BTreeMap::new(),
                region: None,
            }),
            uses_fips: false,
        }
    }

    /// Reads the arguments of `otelcol.auth.sigv4`. [`AwsOptions::for_host`] completes them.
    pub fn otel(body: &mut Body<'_>) -> Self {
        let role = body.block_or_empty("assume_role", |body| {
            let (session, region) = (text(body, "session_name"), text(body, "sts_region"));
            Some(Role {
                arn: text(body, "arn")?,
                external_id: None,
                session,
                tags: BTreeMap::new(),
                region,
            })
        });
        AwsOptions {
            service: text(body, "service").unwrap_or_default(),
            region: text(body, "region"),
            keys: None,
            profile: None,
            role,
            uses_fips: false,
        }
    }

    /// Takes a missing service or region from the name of a host of AWS.
    pub fn for_host(mut self, host: &str) -> anyhow::Result<Self> {
        const SERVICES: [(&str, &str); 4] = [
            ("aps-workspaces", "aps"),
            ("search-", "es"),
            ("logs.", "logs"),
            ("xray.", "xray"),
        ];
        let known = SERVICES.iter().find(|(start, _)| host.starts_with(start));
        if let Some((_, service)) = known {
            if self.service.is_empty() {
                self.service = (*service).to_owned();
            }
            self.region = self
                .region
                .or_else(|| host.split('.').nth(1).map(str::to_owned));
        }
        anyhow::ensure!(
            !self.service.is_empty(),
            "the host {host:?} does not tell the service of AWS: set service in otelcol.auth.sigv4"
        );
        Ok(self)
    }

    /// Returns the configured region.
    pub fn region(&self) -> Option<&str> {
        self.region.as_deref()
    }

    /// Returns the URL of a service in a region.
    pub fn service_url(service: &str, region: &str) -> String {
        let domain = if region.starts_with("cn-") {
            "amazonaws.com.cn"
        } else {
            "amazonaws.com"
        };
        format!("https://{service}.{region}.{domain}/")
    }
}

/// Returns the text of an attribute. An empty one counts as not set, as in Alloy.
fn text(body: &mut Body<'_>, name: &str) -> Option<String> {
    body.optional(name, None)
        .filter(|text: &String| !text.is_empty())
}
