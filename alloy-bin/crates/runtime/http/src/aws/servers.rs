//! Servers that give temporary keys: STS, the credentials server of a container, and instance metadata.

use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, header};
use http_body_util::Full;
use jiff::Timestamp;
use serde::Deserialize;

use super::super::client::{USER_AGENT, escape, parse_url, read};
use super::super::credentials::sensitive;
use super::super::options::ConnectionOptions;
use super::super::repeat::Repeat;
use super::super::transport::Transport;
use super::options::{AwsOptions, Role};
use super::signature::{Keys, sign};
use super::sources::Variables;
use alloy_config::{Secret, ShownUrl, decode_text};

/// The maximum size of an answer. Temporary keys have about 2 kB.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Keys are renewed this long before they expire, or after half of a shorter lifetime.
const RENEW_BEFORE: Duration = Duration::from_secs(300);
/// The name of the session in AWS's audit logs.
const SESSION: &str = "alloy";

/// Keys that expire.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Temporary {
    access_key_id: String,
    secret_access_key: String,
    #[serde(alias = "SessionToken")]
    token: Option<String>,
    /// The end of their validity, in RFC 3339.
    expiration: Option<String>,
}

impl Temporary {
    /// Returns the keys, and the time for which they are used.
    pub(super) fn split(self) -> (Keys, Option<Duration>) {
        let end: Option<Timestamp> = self.expiration.and_then(|end| end.parse().ok());
        let left = end.map(|end| {
            Duration::try_from(end.duration_since(Timestamp::now())).unwrap_or_default()
        });
        let keys = Keys {
            id: self.access_key_id,
            secret: Secret::new(self.secret_access_key),
            token: self.token.map(Secret::new),
        };
        (
            keys,
            left.map(|left| left.saturating_sub(RENEW_BEFORE).max(left / 2)),
        )
    }

    /// Reads the answer of STS.
    fn from_xml(answer: &[u8]) -> anyhow::Result<Self> {
        let text = decode_text(answer).context("the answer is not UTF-8")?;
        let document = roxmltree::Document::parse(&text).context("the answer is not valid XML")?;
        let field = |name: &str| {
            let found = document
                .descendants()
                .find(|node| node.tag_name().name() == name);
            found
                .and_then(|node| node.text())
                .map(|text| text.trim().to_owned())
        };
        Ok(Temporary {
            access_key_id: field("AccessKeyId").context("the answer has no AccessKeyId")?,
            secret_access_key: field("SecretAccessKey")
                .context("the answer has no SecretAccessKey")?,
            token: field("SessionToken"),
            expiration: field("Expiration"),
        })
    }
}

/// The clients for these servers.
pub(super) struct Servers {
    /// STS is reached through the endpoint's proxy.
    remote: Transport,
    /// A proxy would get the token of the pod, and would ask the server of its own machine.
    direct: Transport,
}

impl Servers {
    pub(super) fn new(connection: &ConnectionOptions) -> Self {
        // The certificates are those of the endpoint, not of these servers.
        let mut options = ConnectionOptions {
            http2: true,
            ..ConnectionOptions::default()
        };
        let direct = Transport::new(&options);
        options.proxy = connection.proxy.clone();
        Servers {
            remote: Transport::new(&options),
            direct,
        }
    }

    /// Returns the URL of STS. The variables are those of AWS's own tools.
    pub(super) fn sts_url(&self, variables: &Variables, region: &str, uses_fips: bool) -> String {
        let given = variables
            .get("AWS_ENDPOINT_URL_STS")
            .or_else(|| variables.get("AWS_ENDPOINT_URL"));
        let service = if uses_fips { "sts-fips" } else { "sts" };
        given.unwrap_or_else(|| AwsOptions::service_url(service, region))
    }

    /// Exchanges keys for those of a role.
    pub(super) async fn assume(
        &self,
        url: &str,
        role: &Role,
        region: &str,
        keys: &Keys,
    ) -> anyhow::Result<Temporary> {
        let mut form = vec![
            ("Action", "AssumeRole"),
            ("Version", "2011-06-15"),
            ("RoleArn", &role.arn),
            (
                "RoleSessionName",
                role.session.as_deref().unwrap_or(SESSION),
            ),
        ];
        form.extend(role.external_id.as_deref().map(|id| ("ExternalId", id)));
        let names: Vec<[String; 2]> = (1..=role.tags.len())
            .map(|number| ["Key", "Value"].map(|part| format!("Tags.member.{number}.{part}")))
            .collect();
        for ([key_name, value_name], (key, value)) in names.iter().zip(&role.tags) {
            form.extend([
                (key_name.as_str(), key.as_str()),
                (value_name.as_str(), value.as_str()),
            ]);
        }
        let mut request = post(url, &form)?;
        let body = request.body().clone();
        sign(&mut request, &body, keys, (region, "sts"), Timestamp::now())?;
        Temporary::from_xml(&ask(&self.remote, request).await?)
    }

    /// Exchanges the token in a file for the keys of a role, as pods with a service account do.
    pub(super) async fn exchange(
        &self,
        url: &str,
        file: &str,
        role: &str,
        session: Option<&str>,
    ) -> anyhow::Result<Temporary> {
        let token = text_of(file).await?;
        let form = [
            ("Action", "AssumeRoleWithWebIdentity"),
            ("Version", "2011-06-15"),
            ("RoleArn", role),
            ("RoleSessionName", session.unwrap_or(SESSION)),
            ("WebIdentityToken", &token),
        ];
        Temporary::from_xml(&ask(&self.remote, post(url, &form)?).await?)
    }

    /// Asks the credentials server of a container.
    pub(super) async fn container(
        &self,
        url: &str,
        variables: &Variables,
    ) -> anyhow::Result<Temporary> {
        let token = match variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(file) => Some(text_of(&file).await?),
            None => variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
        };
        let mut request = request(Method::GET, url, Bytes::new())?;
        if let Some(token) = token {
            request
                .headers_mut()
                .insert(header::AUTHORIZATION, sensitive(&token)?);
        }
        keys_in_json(&ask(&self.direct, request).await?)
    }

    /// Asks instance metadata, version 2, for the keys of the machine's role.
    pub(super) async fn instance(&self, url: &str) -> anyhow::Result<Temporary> {
        const LIFETIME: HeaderName =
            HeaderName::from_static("x-aws-ec2-metadata-token-ttl-seconds");
        const TOKEN: HeaderName = HeaderName::from_static("x-aws-ec2-metadata-token");
        let mut session = request(
            Method::PUT,
            &format!("{url}/latest/api/token"),
            Bytes::new(),
        )?;
        session
            .headers_mut()
            .insert(LIFETIME, HeaderValue::from_static("60"));
        let token = sensitive(String::from_utf8_lossy(&ask(&self.direct, session).await?).trim())?;
        let get = async |path: &str| {
            let mut request = request(Method::GET, &format!("{url}{path}"), Bytes::new())?;
            request.headers_mut().insert(TOKEN, token.clone());
            ask(&self.direct, request).await
        };
        const ROLES: &str = "/latest/meta-data/iam/security-credentials/";
        let roles = get(ROLES).await?;
        let roles = String::from_utf8_lossy(&roles);
        let role = roles
            .lines()
            .next()
            .map(str::trim)
            .filter(|role| !role.is_empty());
        let role = role.context("the machine has no role")?;
        keys_in_json(&get(&format!("{ROLES}{role}")).await?)
    }
}

/// Sends a request, and returns the body of an answer with success.
async fn ask(transport: &Transport, request: Request<Bytes>) -> anyhow::Result<Bytes> {
    let (parts, body) = request.into_parts();
    let url = ShownUrl(&parts.uri);
    let make = || Request::from_parts(parts.clone(), Full::new(body.clone()));
    // Further keys do no harm, so the request may be repeated.
    let response = transport.request(Repeat::Harmless, make).await;
    let response = response.with_context(|| format!("cannot ask {url} for keys"))?;
    crate::retry_after::note(&response);
    let status = response.status();
    let answer = read(response, ANSWER_BYTES_MAX).await?;
    ensure!(
        status.is_success(),
        "{url} answered with status {status} {}",
        error_code(&answer)
    );
    Ok(answer)
}

/// Returns the error's code of AWS, which contains no secret. Nothing else of the answer is shown.
fn error_code(answer: &[u8]) -> String {
    let text = String::from_utf8_lossy(answer);
    let code = text
        .split_once("<Code>")
        .and_then(|(_, rest)| rest.split_once("</Code>"));
    code.map_or("", |(code, _)| code).chars().take(80).collect()
}

fn keys_in_json(answer: &[u8]) -> anyhow::Result<Temporary> {
    // The original error is not shown, because it may quote a key.
    serde_json::from_slice(answer)
        .ok()
        .context("the answer has no AccessKeyId and SecretAccessKey in JSON")
}

fn post(url: &str, form: &[(&str, &str)]) -> anyhow::Result<Request<Bytes>> {
    let form: Vec<String> = form
        .iter()
        .map(|(name, value)| format!("{name}={}", escape(value)))
        .collect();
    let mut request = request(Method::POST, url, Bytes::from(form.join("&")))?;
    let kind = HeaderValue::from_static("application/x-www-form-urlencoded; charset=utf-8");
    request.headers_mut().insert(header::CONTENT_TYPE, kind);
    Ok(request)
}

fn request(method: Method, url: &str, body: Bytes) -> anyhow::Result<Request<Bytes>> {
    let mut request = Request::new(body);
    *request.method_mut() = method;
    *request.uri_mut() = parse_url(url).map_err(anyhow::Error::msg)?;
    *request.headers_mut() = HeaderMap::from_iter([(header::USER_AGENT, USER_AGENT.clone())]);
    Ok(request)
}

/// Returns the text of a file that the platform renews.
async fn text_of(path: &str) -> anyhow::Result<String> {
    let content = tokio::fs::read(path)
        .await
        .with_context(|| format!("cannot read {path}"))?;
    Ok(decode_text(&content)
        .with_context(|| format!("{path} is not UTF-8"))?
        .trim()
        .to_owned())
}
