//! Signed JSON Web Tokens, which a client exchanges for an access token (RFC 7523, section 2.1).

use std::collections::BTreeMap;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::SignatureScheme;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use serde_json::{Map, Value as Json, json};

use super::options::OAuth2Options;
use super::tls::private_key;
use alloy_config::{Body, ConversionError, FromValue, Value, json_of};
use alloy_formats::telemetry::random;

/// The `grant_type` of a request with an assertion.
pub(super) const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
/// An assertion is dated back by this time, because servers refuse one from their future.
pub(super) const CLOCK_SKEW_S: i64 = 10;
/// The lifetime of an assertion. It is used at once, and some servers refuse one that lasts longer.
const LIFETIME_S: i64 = 300;

/// The argument `signature_algorithm`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Algorithm(&'static str, SignatureScheme);

/// The arguments of the JWT grant, except for the key.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Assertion {
    key_id: String,
    algorithm: Algorithm,
    issuer: String,
    audience: String,
    claims: Map<String, Json>,
}

impl Algorithm {
    pub(super) const RS256: Algorithm = Algorithm("RS256", SignatureScheme::RSA_PKCS1_SHA256);

    /// Returns the token with these claims. `key` is a private key in PEM, and an empty `key_id` is left out.
    pub(super) fn sign(self, key: &str, key_id: &str, claims: Json) -> anyhow::Result<String> {
        // A key in a configuration is often indented.
        let key: String = key.lines().flat_map(|line| [line.trim(), "\n"]).collect();
        let signer = private_key(key.as_bytes())
            .ok()
            .and_then(|key| any_supported_type(&key).ok())
            .and_then(|key| key.choose_scheme(&[self.1]))
            .context("is no RSA key in PEM with at least 2048 bits")?;
        let mut header = json!({"alg": self.0, "typ": "JWT"});
        if !key_id.is_empty() {
            header["kid"] = key_id.into();
        }
        let text = [header, claims]
            .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        let signature = URL_SAFE_NO_PAD.encode(signer.sign(text.as_bytes())?);
        Ok(format!("{text}.{signature}"))
    }
}

impl FromValue for Algorithm {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let all = [
            Algorithm::RS256,
            Algorithm("RS384", SignatureScheme::RSA_PKCS1_SHA384),
            Algorithm("RS512", SignatureScheme::RSA_PKCS1_SHA512),
        ];
        ConversionError::one_of(value, &all.map(|algorithm| (algorithm.0, algorithm)))
    }

    fn told(&self) -> Option<String> {
        Some(format!("{:?}", self.0))
    }
}

impl Assertion {
    /// Reads the arguments. Returns `None` for the grant of client credentials.
    pub(super) fn read(body: &mut Body<'_>) -> Option<Self> {
        let grant: String = body.optional("grant_type", "client_credentials".to_owned());
        let mut claims = Map::new();
        for (name, value) in body.optional("claims", BTreeMap::<String, Value>::new()) {
            match json_of(&value) {
                Some(value) => _ = claims.insert(name, value),
                None if value.has_unknown() => {}
                None => body.error_at("claims", format!("the claim {name:?} has no JSON form")),
            }
        }
        let assertion = Assertion {
            key_id: body.optional("client_certificate_key_id", String::new()),
            algorithm: body.optional("signature_algorithm", Algorithm::RS256),
            issuer: body.optional("iss", String::new()),
            audience: body.optional("audience", String::new()),
            claims,
        };
        if !["", "client_credentials", JWT_BEARER].contains(&grant.as_str()) {
            body.error_at(
                "grant_type",
                format!("must be \"client_credentials\" or {JWT_BEARER:?}"),
            );
        }
        (grant == JWT_BEARER).then_some(assertion)
    }

    /// Returns a new assertion of this client. Configured claims replace the usual ones.
    pub(super) fn sign(
        &self,
        client: &OAuth2Options,
        key: &str,
        now_s: i64,
    ) -> anyhow::Result<String> {
        let or = |text: &str, default: String| {
            if text.is_empty() {
                default
            } else {
                text.to_owned()
            }
        };
        let issued_s = now_s - CLOCK_SKEW_S;
        let mut claims = json!({
            "iss": or(&self.issuer, client.client_id.clone()),
            "sub": client.client_id,
            "aud": or(&self.audience, client.token_url.to_string()),
            "iat": issued_s,
            "exp": issued_s + LIFETIME_S,
            "jti": format!("{:016x}{:016x}", random(), random()),
        });
        if !client.scopes.is_empty() {
            claims["scope"] = client.scopes.join(" ").into();
        }
        for (name, value) in &self.claims {
            claims[name] = value.clone();
        }
        self.algorithm.sign(key, &self.key_id, claims)
    }
}
