//! Tokens of Google Cloud by its application default credentials: from a file, or from the metadata server.

use anyhow::Context;
use jiff::Timestamp;
use serde_json::{Value as Json, json};

use super::environment::{text_of, unusable, variable};
use super::servers::Servers;
use crate::assertion::{Algorithm, CLOCK_SKEW_S, JWT_BEARER};
use alloy_config::{Body, Decode};

/// The lifetime of an assertion and of an impersonated token, which is the longest that Google allows by default.
const LIFETIME_S: i64 = 3600;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Google {
    /// The configured file with credentials, or an empty text.
    file: String,
    scope: &'static str,
}

/// Decodes a `google_iam` block.
impl Decode for Google {
    fn decode(body: &mut Body<'_>) -> Self {
        Google {
            file: body.optional("credentials_file", String::new()),
            scope: "https://www.googleapis.com/auth/monitoring.write",
        }
    }
}

impl Google {
    pub(super) fn for_discovery() -> Self {
        Google {
            file: String::new(),
            scope: "https://www.googleapis.com/auth/compute.readonly",
        }
    }

    pub(super) async fn fetch(&self, servers: &Servers) -> anyhow::Result<Json> {
        if let Some(path) = self.path() {
            let file = json_of(&path).await?;
            return self.log_in(&file, servers).await.context(path);
        }
        let Some(host) = variable("GCE_METADATA_HOST") else {
            return Err(unusable(
                "there are no credentials: name their file in GOOGLE_APPLICATION_CREDENTIALS; the machine's metadata \
                 service is asked only if GCE_METADATA_HOST has its address",
            ));
        };
        let path = "/computeMetadata/v1/instance/service-accounts/default/token";
        let header = ("metadata-flavor", "Google");
        servers
            .metadata(&host, path, &[("scopes", self.scope)], header)
            .await
    }

    /// Returns the path of the file with credentials, if there is one.
    fn path(&self) -> Option<String> {
        if !self.file.is_empty() {
            return Some(self.file.clone());
        }
        variable("GOOGLE_APPLICATION_CREDENTIALS").or_else(|| {
            let path = variable("HOME")? + "/.config/gcloud/application_default_credentials.json";
            std::path::Path::new(&path).exists().then_some(path)
        })
    }

    async fn log_in(&self, file: &Json, servers: &Servers) -> anyhow::Result<Json> {
        let url = field(file, "token_uri").unwrap_or("https://oauth2.googleapis.com/token");
        let assertion;
        let form = match field(file, "type")? {
            "service_account" => {
                assertion = self.assertion(file, url)?;
                vec![("grant_type", JWT_BEARER), ("assertion", &assertion)]
            }
            "authorized_user" => {
                let mut form = vec![("grant_type", "refresh_token")];
                for name in ["client_id", "client_secret", "refresh_token"] {
                    form.push((name, field(file, name)?));
                }
                form
            }
            "external_account" => return self.exchange(file, servers).await,
            other => {
                return Err(unusable(&format!(
                    "the type {other:?} is not supported: use service_account, external_account or authorized_user"
                )));
            }
        };
        servers.post_form(url, &form).await
    }

    /// Returns a JWT that is signed with the key of a service account (RFC 7523).
    fn assertion(&self, file: &Json, audience: &str) -> anyhow::Result<String> {
        let issued = Timestamp::now().as_second() - CLOCK_SKEW_S;
        let claims = json!({
            "iss": field(file, "client_email")?,
            "scope": self.scope,
            "aud": audience,
            "iat": issued,
            "exp": issued + LIFETIME_S,
        });
        let (key, id) = (
            field(file, "private_key")?,
            field(file, "private_key_id").unwrap_or_default(),
        );
        Algorithm::RS256
            .sign(key, id, claims)
            .map_err(|error| unusable(&format!("private_key {error}")))
    }

    /// Exchanges the token of a workload (RFC 8693), and then perhaps for that of a service account.
    async fn exchange(&self, file: &Json, servers: &Servers) -> anyhow::Result<Json> {
        let subject = subject_token(&file["credential_source"]).await?;
        let account_url = field(file, "service_account_impersonation_url").ok();
        let scope = match account_url {
            Some(_) => "https://www.googleapis.com/auth/cloud-platform",
            None => self.scope,
        };
        let form = [
            (
                "grant_type",
                "urn:ietf:params:oauth:grant-type:token-exchange",
            ),
            (
                "requested_token_type",
                "urn:ietf:params:oauth:token-type:access_token",
            ),
            ("audience", field(file, "audience")?),
            ("scope", scope),
            ("subject_token_type", field(file, "subject_token_type")?),
            ("subject_token", &subject),
        ];
        let url = field(file, "token_url").unwrap_or("https://sts.googleapis.com/v1/token");
        let federated = servers.post_form(url, &form).await?;
        let Some(url) = account_url else {
            return Ok(federated);
        };
        let lifetime_s = file["service_account_impersonation"]["token_lifetime_seconds"]
            .as_i64()
            .unwrap_or(LIFETIME_S);
        let request = json!({"scope": [self.scope], "lifetime": format!("{lifetime_s}s")});
        let token = field(&federated, "access_token")?;
        let answer = servers.post_json(url, token, request.to_string()).await?;
        let end: Timestamp = field(&answer, "expireTime")?.parse()?;
        let left_s = (end.as_second() - Timestamp::now().as_second()).min(lifetime_s);
        Ok(json!({"access_token": field(&answer, "accessToken")?, "expires_in": left_s.max(1)}))
    }
}

async fn subject_token(source: &Json) -> anyhow::Result<String> {
    let Some(path) = source["file"].as_str() else {
        return Err(unusable(
            "credential_source must name a file: URLs, AWS and programs are not supported",
        ));
    };
    if source["format"]["type"] != "json" {
        return text_of(path).await;
    }
    let name = field(&source["format"], "subject_token_field_name")?;
    Ok(field(&json_of(path).await?, name)
        .context(path.to_owned())?
        .to_owned())
}

async fn json_of(path: &str) -> anyhow::Result<Json> {
    serde_json::from_slice(text_of(path).await?.as_bytes())
        .map_err(|error| unusable(&format!("{path} is not valid JSON: {error}")))
}

fn field<'a>(object: &'a Json, name: &str) -> anyhow::Result<&'a str> {
    let text = object[name].as_str().filter(|text| !text.is_empty());
    text.ok_or_else(|| unusable(&format!("the field {name:?} is missing")))
}
