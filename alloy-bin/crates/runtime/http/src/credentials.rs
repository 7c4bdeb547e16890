//! The `Authorization` header, built from the configured credentials.

use anyhow::Context;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;

use super::failure::BadCredentials;
use super::oauth2::OAuth2;
use super::options::{Credentials, HttpClientOptions, Text};
use super::watched::Watched;
use alloy_config::decode_text;

/// The source of the header's value.
pub(super) enum Authorizer {
    None,
    /// A fixed text or a file. The scheme tells how the value is built from it.
    Text {
        scheme: Scheme,
        text: Text,
        value: Watched<HeaderValue>,
    },
    OAuth2(Box<OAuth2>),
}

/// The meaning of the text.
pub(super) enum Scheme {
    /// The text is the password of this user.
    Basic(String),
    /// The text follows this word, such as `Bearer`.
    Typed(String),
}

impl Authorizer {
    pub(super) fn new(options: &HttpClientOptions) -> Self {
        #[cfg(feature = "cloud")]
        if let Some(identity) = &options.identity {
            return Authorizer::OAuth2(Box::new(OAuth2::of_cloud(identity, options)));
        }
        let (scheme, text) = match &options.credentials {
            Credentials::None => return Authorizer::None,
            Credentials::OAuth2(options) => {
                return Authorizer::OAuth2(Box::new(OAuth2::new(options)));
            }
            Credentials::Basic { username, password } => {
                (Scheme::Basic(username.clone()), password.clone())
            }
            Credentials::Typed { kind, text } => (Scheme::Typed(kind.clone()), text.clone()),
        };
        Authorizer::Text {
            scheme,
            value: Watched::new(text.files()),
            text,
        }
    }

    /// Returns the value for a request that is sent now.
    pub(super) async fn value(&self) -> anyhow::Result<Option<HeaderValue>> {
        match self {
            Authorizer::None => Ok(None),
            Authorizer::Text {
                scheme,
                text,
                value,
            } => {
                let make = |files: &[Vec<u8>]| {
                    let made = scheme.value(&text.read(files)?);
                    match text {
                        Text::Given(_) => made,
                        Text::File(path) => made.with_context(|| path.display().to_string()),
                    }
                };
                let value = value
                    .current(make)
                    .await
                    .map_err(|error| BadCredentials(format!("{error:#}")))?;
                Ok(Some(HeaderValue::clone(&value)))
            }
            Authorizer::OAuth2(tokens) => tokens.value().await.context("oauth2").map(Some),
        }
    }

    /// Reads the file of the credentials at once, and returns true if it no longer has this value.
    pub(super) async fn has_replaced(&self, used: &HeaderValue) -> bool {
        let Authorizer::Text {
            text: Text::File(_),
            value,
            ..
        } = self
        else {
            return false;
        };
        value.expire().await;
        matches!(self.value().await, Ok(Some(new)) if new != used)
    }

    /// Reports that a server has refused this value.
    pub(super) async fn refused(&self, value: &HeaderValue) {
        if let Authorizer::OAuth2(tokens) = self {
            tokens.refused(value).await;
        }
    }
}

impl Text {
    /// Returns the file that contains the text, if there is one.
    pub(super) fn files(&self) -> Vec<std::path::PathBuf> {
        match self {
            Text::Given(_) => Vec::new(),
            Text::File(path) => vec![path.clone()],
        }
    }

    /// Returns the text. If it comes from a file, the byte-order mark and surrounding whitespace
    /// are removed. `files` is the content of [`Text::files`].
    pub(super) fn read(&self, files: &[Vec<u8>]) -> anyhow::Result<String> {
        match self {
            Text::Given(secret) => Ok(secret.expose().to_owned()),
            Text::File(path) => {
                let content = files.first().map(Vec::as_slice).unwrap_or_default();
                let text = decode_text(content)
                    .with_context(|| format!("{} is not UTF-8", path.display()))?;
                Ok(text.trim().to_owned())
            }
        }
    }
}

impl Scheme {
    fn value(&self, text: &str) -> anyhow::Result<HeaderValue> {
        match self {
            Scheme::Basic(user) => basic(user, text),
            Scheme::Typed(kind) => sensitive(&format!("{kind} {text}")),
        }
    }
}

/// Builds the value for basic authentication (RFC 7617).
pub(super) fn basic(user: &str, password: &str) -> anyhow::Result<HeaderValue> {
    sensitive(&format!(
        "Basic {}",
        STANDARD.encode(format!("{user}:{password}"))
    ))
}

pub(super) fn sensitive(text: &str) -> anyhow::Result<HeaderValue> {
    let mut value = HeaderValue::from_bytes(text.as_bytes())
        .context("credentials with characters that a header may not have")?;
    value.set_sensitive(true);
    Ok(value)
}
