//! Credentials, which the components `otelcol.auth.*` export, exporters send and receivers require.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use subtle::ConstantTimeEq;

use super::htpasswd::Htpasswd;
use alloy_config::{Capsule, CapsuleType, Value};
use alloy_http::{AwsOptions, Credentials};

/// Headers that contain secrets.
#[derive(Debug, PartialEq)]
pub struct Handler {
    headers: HeaderMap,
    /// True if the headers identify a client.
    identifies: bool,
    /// Credentials that are fetched, and added to each request.
    credentials: Option<Credentials>,
    /// The options if requests are signed for AWS.
    aws: Option<AwsOptions>,
    /// The users that a receiver lets in, instead of the one in `headers`.
    users: Option<Htpasswd>,
    tenant: Option<TenantHeader>,
}

/// A header of an exporter's requests whose value comes from the requests of clients.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TenantHeader {
    pub(crate) name: HeaderName,
    /// The name of the clients' header, in lower case.
    pub(crate) source: String,
}

impl CapsuleType for Handler {
    const NAME: &'static str = "otelcol.Handler";
}

impl Handler {
    /// Creates a handler for a user name and a password. The error says why they are not valid.
    pub(crate) fn basic(user: &str, password: &str) -> Result<Self, String> {
        if user.contains(':') {
            return Err("a user's name can't contain a colon".to_owned());
        }
        let value = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
        Handler::known_by(header::AUTHORIZATION, &value)
    }

    /// Creates a handler for a header that identifies a client.
    pub(crate) fn known_by(name: HeaderName, value: &str) -> Result<Self, String> {
        let headers = HeaderMap::from_iter([(name, sensitive(value)?)]);
        Ok(Handler {
            identifies: true,
            ..Handler::headers_of(headers)
        })
    }

    /// Makes receivers let in the users in this text of a file of Apache.
    pub(crate) fn with_users(mut self, htpasswd: &str) -> Result<Self, String> {
        (self.users, self.identifies) = (Some(Htpasswd::parse(htpasswd)?), true);
        Ok(self)
    }

    /// Makes exporters send each message with its tenant.
    pub(crate) fn with_tenant(mut self, tenant: Option<TenantHeader>) -> Self {
        self.tenant = tenant;
        self
    }

    pub(super) fn tenant(&self) -> Option<&TenantHeader> {
        self.tenant.as_ref()
    }

    /// Creates a handler for other headers, which do not identify a client.
    pub(crate) fn headers_of(headers: HeaderMap) -> Self {
        Handler {
            headers,
            identifies: false,
            credentials: None,
            aws: None,
            users: None,
            tenant: None,
        }
    }

    /// Creates a handler for credentials that the client fetches from another server.
    pub(crate) fn fetching(credentials: Credentials) -> Self {
        Handler {
            credentials: Some(credentials),
            ..Handler::headers_of(HeaderMap::new())
        }
    }

    /// Creates a handler that signs requests for AWS.
    pub(crate) fn signing(aws: AwsOptions) -> Self {
        Handler {
            aws: Some(aws),
            ..Handler::headers_of(HeaderMap::new())
        }
    }

    pub(super) fn aws(&self) -> Option<&AwsOptions> {
        self.aws.as_ref()
    }

    /// Returns the credentials that the client has to fetch.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// Returns the headers that are added to each request.
    pub fn headers(&self) -> &HeaderMap {
        &self.headers
    }

    /// Returns true if a receiver can require these headers.
    pub(crate) fn identifies(&self) -> bool {
        self.identifies
    }

    /// Returns true if a receiver lets in a request with these headers.
    pub(super) async fn allows(&self, headers: &HeaderMap) -> bool {
        let given = headers
            .get(header::AUTHORIZATION)
            .map(HeaderValue::as_bytes);
        match &self.users {
            Some(users) => users.allows(given.unwrap_or_default()).await,
            None => self.has_same(headers),
        }
    }

    /// Returns true if a request has these headers. The comparison of the secrets takes the same
    /// time wherever the first difference is.
    fn has_same(&self, headers: &HeaderMap) -> bool {
        self.headers.iter().all(|(name, wanted)| {
            let given = headers
                .get(name)
                .map(HeaderValue::as_bytes)
                .unwrap_or_default();
            // The name of the scheme is not case-sensitive (RFC 9110, section 11.1).
            let split = |value: &[u8]| -> (Vec<u8>, Vec<u8>) {
                let at = value.iter().position(|byte| *byte == b' ').unwrap_or(0);
                (
                    value[..at].to_ascii_lowercase(),
                    value[at..].trim_ascii().to_vec(),
                )
            };
            let (given, wanted) = (split(given), split(wanted.as_bytes()));
            given.0 == wanted.0 && bool::from(given.1.ct_eq(&wanted.1))
        })
    }

    /// Returns a placeholder for configurations that are only checked.
    pub(crate) fn placeholder() -> Value {
        let handler = Handler {
            identifies: true,
            ..Handler::headers_of(HeaderMap::new())
        };
        Capsule::new(std::sync::Arc::new(handler)).into()
    }
}

/// Creates a header value that debug output does not show.
pub(crate) fn sensitive(text: &str) -> Result<HeaderValue, String> {
    let mut value = HeaderValue::from_bytes(text.as_bytes())
        .map_err(|_| "has characters that a header may not have".to_owned())?;
    value.set_sensitive(true);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_brings_the_same_credentials_comes_in() {
        let basic = Handler::basic("u", "p:x").expect("valid");
        let check = |value: &str, expected: bool| {
            let headers =
                HeaderMap::from_iter([(header::AUTHORIZATION, value.parse().expect("a header"))]);
            assert_eq!(basic.has_same(&headers), expected, "{value}");
        };
        check("Basic dTpwOng=", true);
        check("bAsIC  dTpwOng= ", true);
        check("Basic dTpwOng", false);
        check("Bearer dTpwOng=", false);
        check("", false);
        assert!(!basic.has_same(&HeaderMap::new()));
        assert!(Handler::basic("u:v", "p").is_err());
        assert!(Handler::known_by(header::AUTHORIZATION, "a\nb").is_err());
        assert!(!format!("{basic:?}").contains("dTpw"), "{basic:?}");
    }
}
