//! The places where keys are found, in the order of AWS's own tools.
//!
//! The chain of reqsign is not used. After an error it goes on to the next place, which is another identity. For the role of a
//! profile it also ignores the URL of STS.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail, ensure};
use reqsign_aws_v4::{
    AssumeRoleCredentialProvider, AssumeRoleWithWebIdentityCredentialProvider, Credential,
    EnvCredentialProvider, IMDSv2CredentialProvider, Profile, SharedConfig,
    StaticCredentialProvider,
};
use reqsign_core::ProvideCredential;

use super::access::{Access, Route};
use super::options::{AwsOptions, Role};
use super::signature::{Hashes, StsSigner, signer_for};

/// The time after which keys without an end are looked for again, because the shared files may have changed.
const FILES_KEPT: Duration = Duration::from_secs(60);
/// Keys are renewed this long before they expire, or after half of a shorter lifetime.
const RENEW_BEFORE: Duration = Duration::from_secs(300);
/// The name of the session in AWS's audit logs.
const SESSION: &str = "alloy";
/// The most roles in a chain of profiles. Each costs a request, and profiles can name each other in a circle.
const ROLES_MAX: usize = 8;

/// The region, and keys that are valid for a time.
pub(super) struct Session {
    pub(super) region: String,
    pub(super) keys: Credential,
    /// The time for which they are used.
    pub(super) kept: Duration,
}

/// Finds the region and the keys.
pub(super) async fn find(options: &AwsOptions, access: &Access) -> anyhow::Result<Session> {
    let region = match &options.region {
        Some(region) => region.clone(),
        None => region_of(options, access).await?,
    };
    let search = Search {
        options,
        access,
        region: &region,
    };
    let mut keys = search.own().await?;
    if let Some(role) = &options.role {
        keys = search.assume(role, keys).await.context("role_arn")?;
    }
    // The endpoint decides whether keys have expired, because the local clock may be wrong.
    let kept = keys.expires_in.take().map_or(FILES_KEPT, |end| {
        let left = end.as_system_time().duration_since(SystemTime::now());
        let left = left.unwrap_or_default();
        left.saturating_sub(RENEW_BEFORE).max(left / 2)
    });
    Ok(Session { region, keys, kept })
}

async fn region_of(options: &AwsOptions, access: &Access) -> anyhow::Result<String> {
    let files = shared_files(options.profile.as_deref());
    let region = access.call(Route::Direct, |context| {
        Box::pin(async move { files.resolve_region(&context).await })
    });
    let region = region.await?.filter(|region| !region.is_empty());
    region.context("the region is not known: set region, or the variable AWS_REGION")
}

/// Returns the reader of the profile with this name, or of the one that the environment chooses.
fn shared_files(profile: Option<&str>) -> SharedConfig {
    match profile {
        Some(name) => SharedConfig::new().with_profile(name),
        None => SharedConfig::new(),
    }
}

/// One search for keys.
struct Search<'a> {
    options: &'a AwsOptions,
    access: &'a Access,
    region: &'a str,
}

impl Search<'_> {
    /// Finds the keys that the agent itself has.
    async fn own(&self) -> anyhow::Result<Credential> {
        if let Some((id, secret)) = &self.options.keys {
            return Ok(Credential {
                access_key_id: id.clone(),
                secret_access_key: secret.expose().to_owned(),
                ..Credential::default()
            });
        }
        let variables = &self.access.variables;
        if self.options.profile.is_none() {
            if let Some(keys) = self.of_variables().await? {
                return Ok(keys);
            }
            let file = variables.get("AWS_WEB_IDENTITY_TOKEN_FILE");
            if let Some((file, arn)) = file.zip(variables.get("AWS_ROLE_ARN")) {
                let found = self.exchange(file, arn, variables.get("AWS_ROLE_SESSION_NAME"));
                return found.await.context("AWS_WEB_IDENTITY_TOKEN_FILE");
            }
        }
        let name = self.options.profile.as_deref();
        if let Some(keys) = self
            .of_profile(name.or(variables.get("AWS_PROFILE")))
            .await?
        {
            return Ok(keys);
        }
        if let Some(keys) = self.of_container().await? {
            return Ok(keys);
        }
        self.of_instance().await?.context(
            "there are no keys: set access_key and secret_key, or the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
             or a profile; instance metadata is asked if AWS_EC2_METADATA_SERVICE_ENDPOINT has its URL",
        )
    }

    async fn of_variables(&self) -> anyhow::Result<Option<Credential>> {
        let keys = self.ask(Route::Direct, EnvCredentialProvider).await?;
        // Variables do not change, so these keys cannot be renewed.
        Ok(keys.map(|keys| Credential {
            expires_in: None,
            ..keys
        }))
    }

    /// Asks the credentials server of a container, if a variable names it.
    async fn of_container(&self) -> anyhow::Result<Option<Credential>> {
        let variables = &self.access.variables;
        let mut server = variables.container.clone();
        // The file has priority, as in AWS's own tools.
        if let Some(file) = variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            server = server.with_auth_token_file(file);
        }
        let found = self.ask(Route::Direct, server).await;
        found.context("the container's credentials")
    }

    /// Asks instance metadata, if a variable names it.
    async fn of_instance(&self) -> anyhow::Result<Option<Credential>> {
        const VARIABLE: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
        let Some(url) = self.access.variables.get(VARIABLE) else {
            return Ok(None);
        };
        let server = IMDSv2CredentialProvider::new().with_endpoint(url.trim_end_matches('/'));
        self.ask(Route::Direct, server).await.context(VARIABLE)
    }

    /// Returns the keys of a profile, after all roles on the way to it. `None` means that it has neither keys nor a role.
    async fn of_profile(&self, name: Option<&str>) -> anyhow::Result<Option<Credential>> {
        let mut profile = self.profile(name).await?;
        let of_first = format!("the profile {:?}", profile.name());
        let mut roles = Vec::new();
        let found = loop {
            // As in AWS's own tools, a source with keys is the end of the chain. So a profile can be its own source.
            let is_end = !roles.is_empty() && keys_of(&profile).is_some();
            let Some(role) = role_of(&profile).filter(|_| !is_end) else {
                break keys_of(&profile);
            };
            if let Some(file) = setting(&profile, "web_identity_token_file") {
                let found = self.exchange(file, &role.arn, role.session.as_deref());
                break Some(found.await.with_context(|| of_first.clone())?);
            }
            roles.push(role);
            ensure!(
                roles.len() <= ROLES_MAX,
                "{of_first} leads through more than {ROLES_MAX} roles: look for a circle in source_profile"
            );
            match setting(&profile, "credential_source") {
                Some("Environment") => break self.of_variables().await?,
                Some("EcsContainer") => break self.of_container().await?,
                Some("Ec2InstanceMetadata") => break self.of_instance().await?,
                _ => match setting(&profile, "source_profile") {
                    Some(source) => profile = self.profile(Some(source)).await?,
                    None => break None,
                },
            }
        };
        let Some(mut keys) = found else {
            ensure!(
                roles.is_empty(),
                "{of_first} has a role, but neither source_profile nor credential_source leads to keys"
            );
            return Ok(None);
        };
        for role in roles.iter().rev() {
            keys = self
                .assume(role, keys)
                .await
                .with_context(|| of_first.clone())?;
        }
        Ok(Some(keys))
    }

    /// Reads a profile. A misspelt name is an error, or the agent would go on as the machine.
    async fn profile(&self, name: Option<&str>) -> anyhow::Result<Profile> {
        let files = shared_files(name);
        let profile = self.access.call(Route::Direct, |context| {
            Box::pin(async move { files.load(&context).await })
        });
        let profile = profile.await?;
        if keys_of(&profile).is_some() {
            return Ok(profile);
        }
        let has = |name: &&str| setting(&profile, name).is_some();
        if let Some(way) = ["credential_process", "sso_session", "sso_start_url"]
            .into_iter()
            .find(has)
        {
            bail!(
                "the profile {:?} gets its keys by {way}, which is not supported: write keys or a role into the profile",
                profile.name()
            );
        }
        ensure!(
            name.is_none() || has(&"role_arn") || has(&"region"),
            "there is no profile {:?} with keys, a role or a region in AWS's shared files",
            profile.name()
        );
        Ok(profile)
    }

    /// Exchanges keys for those of a role.
    async fn assume(&self, role: &Role, keys: Credential) -> anyhow::Result<Credential> {
        let region = role.region.as_deref().unwrap_or(self.region);
        let mut own = StaticCredentialProvider::new(&keys.access_key_id, &keys.secret_access_key);
        if let Some(token) = &keys.session_token {
            own = own.with_session_token(token);
        }
        let context = reqsign_core::Context::new().with_crypto(Hashes);
        let signer = reqsign_core::Signer::new(context, own, StsSigner(signer_for("sts", region)));
        let mut sts = AssumeRoleCredentialProvider::new(role.arn.clone(), signer)
            .with_role_session_name(role.session.as_deref().unwrap_or(SESSION).to_owned())
            .with_tags(role.tags.clone().into_iter().collect())
            .with_region(region.to_owned())
            .with_sts_endpoint(self.sts_url(region));
        if let Some(id) = &role.external_id {
            sts = sts.with_external_id(id.clone());
        }
        let found = self.ask(Route::Proxied, sts).await?;
        found.context("STS has given no keys")
    }

    /// Exchanges the token in a file for the keys of a role, as pods with a service account do.
    async fn exchange(
        &self,
        file: &str,
        arn: &str,
        session: Option<&str>,
    ) -> anyhow::Result<Credential> {
        let sts = AssumeRoleWithWebIdentityCredentialProvider::with_config(arn.into(), file.into())
            .with_role_session_name(session.unwrap_or(SESSION).to_owned())
            .with_sts_endpoint(self.sts_url(self.region));
        let found = self.ask(Route::Proxied, sts).await;
        let found = found.with_context(|| format!("cannot exchange the token in {file}"))?;
        found.context("STS has given no keys")
    }

    /// Returns the URL of STS. The variables are those of AWS's own tools.
    fn sts_url(&self, region: &str) -> String {
        let variables = &self.access.variables;
        let given = variables.get("AWS_ENDPOINT_URL_STS");
        let service = if self.options.uses_fips {
            "sts-fips"
        } else {
            "sts"
        };
        given
            .or(variables.get("AWS_ENDPOINT_URL"))
            .map_or_else(|| AwsOptions::service_url(service, region), str::to_owned)
    }

    async fn ask(
        &self,
        route: Route,
        provider: impl ProvideCredential<Credential = Credential>,
    ) -> anyhow::Result<Option<Credential>> {
        let found = self.access.call(route, |context| {
            Box::pin(async move { provider.provide_credential(&context).await })
        });
        found.await
    }
}

/// Returns a setting of a profile. An empty one counts as not set.
fn setting<'p>(profile: &'p Profile, name: &str) -> Option<&'p str> {
    profile.get(name).filter(|value| !value.is_empty())
}

fn keys_of(profile: &Profile) -> Option<Credential> {
    let text = |name| setting(profile, name).map(str::to_owned);
    Some(Credential {
        access_key_id: text("aws_access_key_id")?,
        secret_access_key: text("aws_secret_access_key")?,
        session_token: text("aws_session_token"),
        expires_in: None,
    })
}

fn role_of(profile: &Profile) -> Option<Role> {
    let text = |name| setting(profile, name).map(str::to_owned);
    Some(Role {
        arn: text("role_arn")?,
        external_id: text("external_id"),
        session: text("role_session_name"),
        tags: Default::default(),
        region: None,
    })
}
