//! [`Identity`]: the account in Azure or Google Cloud whose tokens a client sends.

use serde_json::Value as Json;

use super::azure::Azure;
use super::google::Google;
use super::servers::Servers;
use crate::options::HttpClientOptions;
use alloy_config::Body;
use alloy_system::BoxFuture;

/// The way to get tokens, and their scope.
#[derive(Debug, Clone, PartialEq)]
pub struct Identity(Provider);

#[derive(Debug, Clone, PartialEq)]
enum Provider {
    Azure(Azure),
    Google(Google),
}

impl Identity {
    /// Reads the blocks `azuread` and `google_iam` of an endpoint.
    pub fn for_endpoint(body: &mut Body<'_>) -> Vec<Self> {
        let azure = body.block("azuread").map(Provider::Azure);
        let google = body.block("google_iam").map(Provider::Google);
        azure.into_iter().chain(google).map(Identity).collect()
    }

    /// Reads the arguments of `discovery.azure`. Also returns the URL of the cloud's resource manager.
    pub fn for_azure(body: &mut Body<'_>) -> (Self, &'static str) {
        let (azure, manager) = Azure::for_discovery(body);
        (Identity(Provider::Azure(azure)), manager)
    }

    /// Returns the identity of `discovery.gce`, which comes from the environment.
    pub fn for_gce() -> Self {
        Identity(Provider::Google(Google::for_discovery()))
    }

    /// Returns the configured tenant of Azure, or an empty text.
    pub fn tenant(&self) -> &str {
        match &self.0 {
            Provider::Azure(azure) => azure.tenant(),
            Provider::Google(_) => "",
        }
    }

    /// Asks for a token. The answer has the fields of RFC 6749, section 5.1.
    pub(crate) fn fetch<'a>(&'a self, servers: &'a Servers) -> BoxFuture<'a, anyhow::Result<Json>> {
        match &self.0 {
            Provider::Azure(azure) => Box::pin(azure.fetch(servers)),
            Provider::Google(google) => Box::pin(google.fetch(servers)),
        }
    }

    /// Returns the name of the cloud, for messages.
    pub(crate) fn cloud(&self) -> &'static str {
        match &self.0 {
            Provider::Azure(_) => "Azure",
            Provider::Google(_) => "Google Cloud",
        }
    }
}

impl HttpClientOptions {
    /// Sends the tokens of an identity instead of other credentials.
    pub fn with_identity(mut self, identity: Identity) -> Self {
        self.identity = Some(Box::new(identity));
        self
    }

    /// Uses the proxy of the environment unless one is configured, as the libraries of the clouds do.
    pub fn or_proxy_of_environment(mut self) -> Self {
        self.connection.proxy.from_environment = self.connection.proxy.url.is_none();
        self
    }
}
