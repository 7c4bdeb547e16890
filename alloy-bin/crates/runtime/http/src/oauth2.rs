//! OAuth 2 tokens by client credentials (RFC 6749, section 4.4), by an assertion (RFC 7523) or from a cloud,
//! kept until shortly before they expire.

use std::time::Duration;

use anyhow::{Context, anyhow};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use percent_encoding::percent_decode_str;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::assertion::JWT_BEARER;
use super::client::{USER_AGENT, escape, read};
#[cfg(feature = "cloud")]
use super::cloud::{Identity, Servers};
use super::credentials::{basic, sensitive};
use super::failure::{BadCredentials, Failure};
use super::options::OAuth2Options;
use super::redirect::{REDIRECTS_MAX, is_same_origin, location, resolve};
use super::repeat::Repeat;
use super::retry_after::{self, with_next_try};
use super::transport::Transport;
use super::watched::Watched;
use alloy_config::ShownUrl;
use alloy_system::{note_asked_pause, with_asked_pause};

/// The time before its expiry at which a token is renewed, so that it does not expire in transit.
const RENEW_BEFORE: Duration = Duration::from_secs(10);
/// The minimum age of a token that is renewed because a server has refused it. So the token server does not get a
/// request for every target.
const REFUSED_AFTER: Duration = Duration::from_secs(30);
/// The timeout of a request for a token.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a token server's response.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Requests tokens and keeps the last one.
pub(super) struct OAuth2 {
    grant: Grant,
    state: Mutex<State>,
}

/// The way to get a token.
enum Grant {
    Client(Box<ClientCredentials>),
    #[cfg(feature = "cloud")]
    Cloud(Box<Identity>, Servers),
}

struct ClientCredentials {
    options: OAuth2Options,
    transport: Transport,
    secret: Watched<String>,
}

#[derive(Default)]
struct State {
    token: Option<Token>,
    /// The last failure, with the time until which all requests fail with it.
    failed: Option<(Instant, Failure, String)>,
    /// The way in which the server accepts the client's credentials, once one has worked.
    style: Option<Style>,
}

struct Token {
    value: HeaderValue,
    fetched: Instant,
    expires: Option<Instant>,
}

/// The two ways to send the client's secret (RFC 6749, section 2.3.1), and the way without one.
#[derive(Clone, Copy, PartialEq)]
enum Style {
    Header,
    Body,
    Assertion,
}

impl OAuth2 {
    pub(super) fn new(options: &OAuth2Options) -> Self {
        let client = ClientCredentials {
            transport: Transport::new(&options.connection),
            secret: Watched::new(options.client_secret.files()),
            options: options.clone(),
        };
        OAuth2 {
            grant: Grant::Client(Box::new(client)),
            state: Mutex::default(),
        }
    }

    #[cfg(feature = "cloud")]
    pub(super) fn of_cloud(identity: &Identity, options: &crate::HttpClientOptions) -> Self {
        OAuth2 {
            grant: Grant::Cloud(Box::new(identity.clone()), Servers::new(options)),
            state: Mutex::default(),
        }
    }

    /// Returns the value of the `Authorization` header. While a token is being requested, all
    /// callers wait for it.
    pub(super) async fn value(&self) -> anyhow::Result<HeaderValue> {
        let mut state = self.state.lock().await;
        let now = Instant::now();
        if let Some(token) = state
            .token
            .as_ref()
            .filter(|token| token.expires.is_none_or(|expires| now < expires))
        {
            return Ok(token.value.clone());
        }
        if let Some((next_try, failure, error)) = &state.failed
            && now < *next_try
        {
            return Err(match failure {
                Failure::Credentials => BadCredentials(error.clone()).into(),
                _ => anyhow!("{error}"),
            });
        }
        let (fetched, next_try) =
            with_next_try(tokio::time::timeout(TIMEOUT, self.fetch(state.style))).await;
        match fetched.unwrap_or_else(|_| Err(anyhow!("no token within {TIMEOUT:?}"))) {
            Ok((token, style)) => {
                let value = token.value.clone();
                *state = State {
                    token: Some(token),
                    failed: None,
                    style: Some(style),
                };
                Ok(value)
            }
            Err(error) => {
                state.failed = Some((next_try, Failure::of(&error), format!("{error:#}")));
                Err(error)
            }
        }
    }

    /// Discards the token, unless it is new.
    pub(super) async fn refused(&self, value: &HeaderValue) {
        let mut state = self.state.lock().await;
        let is_old =
            |token: &Token| token.value == value && token.fetched.elapsed() >= REFUSED_AFTER;
        state.token.take_if(|token| is_old(token));
    }

    async fn fetch(&self, style: Option<Style>) -> anyhow::Result<(Token, Style)> {
        match &self.grant {
            Grant::Client(client) => client.fetch(style).await,
            #[cfg(feature = "cloud")]
            Grant::Cloud(identity, servers) => {
                let asked = Instant::now();
                let answer = identity.fetch(servers).await.context(identity.cloud())?;
                Ok((Token::of(&answer, asked, &identity.cloud())?, Style::Body))
            }
        }
    }
}

impl ClientCredentials {
    /// Requests a token. Tries both ways to send the credentials if none has worked yet.
    async fn fetch(&self, style: Option<Style>) -> anyhow::Result<(Token, Style)> {
        let secret = self
            .secret
            .current(|files| self.options.client_secret.read(files))
            .await;
        let secret = secret.map_err(|error| BadCredentials(format!("{error:#}")))?;
        if let Some(assertion) = &self.options.assertion {
            let signed = assertion
                .sign(&self.options, &secret, jiff::Timestamp::now().as_second())
                .map_err(|error| BadCredentials(format!("client_certificate_key {error}")))?;
            return Ok((self.ask(&signed, Style::Assertion).await?, Style::Assertion));
        }
        let first = style.unwrap_or(Style::Header);
        let (answer, pause) = with_asked_pause(std::pin::pin!(self.ask(&secret, first))).await;
        note_asked_pause(pause);
        match answer {
            Ok(token) => Ok((token, first)),
            Err(error) if style.is_some() || !pause.is_zero() => Err(error),
            Err(error) => match self.ask(&secret, Style::Body).await {
                Ok(token) => Ok((token, Style::Body)),
                Err(_) => Err(error),
            },
        }
    }

    /// Sends the form. It may contain the secret, so redirects are followed only within the origin.
    async fn post(&self, headers: &HeaderMap, form: &Bytes) -> anyhow::Result<Response<Incoming>> {
        let mut url = self.options.token_url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let make = || {
                let mut request = Request::new(Full::new(form.clone()));
                *request.method_mut() = Method::POST;
                *request.uri_mut() = url.clone();
                *request.headers_mut() = headers.clone();
                request
            };
            // An additional token does no harm, so the request may be repeated.
            let response = self.transport.request(Repeat::Harmless, make).await?;
            retry_after::note(&response);
            let next = location(&response, &Method::POST).and_then(|next| resolve(&url, next).ok());
            match next.filter(|next| is_same_origin(&self.options.token_url, next)) {
                Some(next) => url = next,
                None => return Ok(response),
            }
        }
        Err(anyhow!("stopped after {REDIRECTS_MAX} redirects"))
    }

    async fn ask(&self, secret: &str, style: Style) -> anyhow::Result<Token> {
        let OAuth2Options {
            client_id,
            scopes,
            token_url,
            endpoint_params,
            ..
        } = &self.options;
        let scope = scopes.join(" ");
        let mut form = match style {
            Style::Assertion => vec![("grant_type", JWT_BEARER), ("assertion", secret)],
            Style::Header | Style::Body => vec![("grant_type", "client_credentials")],
        };
        form.extend((!scope.is_empty()).then_some(("scope", scope.as_str())));
        if style == Style::Body {
            form.extend([("client_id", client_id.as_str()), ("client_secret", secret)]);
        }
        // A parameter may occur only once in the form (RFC 6749, section 3.2). Parameters of the
        // configuration have priority.
        form.retain(|(name, _)| !endpoint_params.contains_key(*name));
        form.extend(
            endpoint_params
                .iter()
                .map(|(name, value)| (name.as_str(), value.expose())),
        );
        let form: Vec<String> = form
            .iter()
            .map(|(name, value)| format!("{}={}", escape(name), escape(value)))
            .collect();
        let form = Bytes::from(form.join("&"));
        let mut headers = HeaderMap::new();
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/x-www-form-urlencoded"),
        );
        headers.insert(header::ACCEPT, HeaderValue::from_static("application/json"));
        headers.insert(header::USER_AGENT, USER_AGENT.clone());
        if style == Style::Header {
            headers.insert(
                header::AUTHORIZATION,
                basic(&escape(client_id), &escape(secret))?,
            );
        }
        let (asked, shown) = (Instant::now(), ShownUrl(token_url));
        let response = self
            .post(&headers, &form)
            .await
            .with_context(|| format!("cannot ask {shown} for a token"))?;
        Token::of(&read_answer(token_url, response).await?, asked, &shown)
    }
}

impl Token {
    /// Reads the answer that `server` has given to a request at the time `asked`.
    fn of(
        answer: &serde_json::Value,
        asked: Instant,
        server: &dyn std::fmt::Display,
    ) -> anyhow::Result<Self> {
        let token = answer["access_token"]
            .as_str()
            .with_context(|| format!("{server} sent no access_token"))?;
        let kind = answer["token_type"]
            .as_str()
            .filter(|kind| !kind.is_empty() && !kind.eq_ignore_ascii_case("bearer"));
        let value = sensitive(&format!("{} {token}", kind.unwrap_or("Bearer")))?;
        // The RFC requires a number, but some servers send text.
        let seconds = &answer["expires_in"];
        let seconds = seconds
            .as_f64()
            .or_else(|| seconds.as_str()?.parse().ok())
            .filter(|seconds| *seconds > 0.0);
        let life = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        // A token with a short lifetime is renewed after half of it.
        let kept = life.map(|life| life.saturating_sub(RENEW_BEFORE).max(life / 2));
        Ok(Token {
            value,
            fetched: asked,
            expires: kept.and_then(|kept| asked.checked_add(kept)),
        })
    }
}

/// Returns the fields of a token server's answer, or its error.
pub(super) async fn read_answer(
    token_url: &Uri,
    response: Response<Incoming>,
) -> anyhow::Result<serde_json::Value> {
    let status = response.status();
    let answer = read(response, ANSWER_BYTES_MAX)
        .await
        .context("the token")?;
    let answer: serde_json::Value =
        serde_json::from_slice(&answer).unwrap_or_else(|_| from_form(&answer));
    if !status.is_success() {
        let error = error_code(&answer);
        let text = format!(
            "{} answered with status {status} {error}",
            ShownUrl(token_url)
        );
        let is_lasting = status.is_client_error() && !matches!(status.as_u16(), 408 | 429);
        return Err(if is_lasting {
            BadCredentials(text).into()
        } else {
            anyhow!(text)
        });
    }
    Ok(answer)
}

/// Returns the error code by RFC 6749, section 5.2, or that of Google's APIs. Descriptions are left out, because they
/// may repeat a secret.
fn error_code(answer: &serde_json::Value) -> String {
    let error = &answer["error"];
    let code = error.as_str().or(error["status"].as_str());
    let code: String = code.unwrap_or_default().chars().take(80).collect();
    // Microsoft Entra ID has one code for many causes, and tells them apart by a number.
    match answer["error_codes"][0].as_u64() {
        Some(number) => format!("{code} (AADSTS{number})"),
        None => code,
    }
}

/// Parses the fields of a form. Some servers send one instead of JSON, as in drafts of the RFC.
fn from_form(form: &[u8]) -> serde_json::Value {
    let decoded = |text: &str| {
        percent_decode_str(&text.replace('+', " "))
            .decode_utf8_lossy()
            .into_owned()
    };
    let form = String::from_utf8_lossy(form);
    let fields = form
        .trim()
        .split('&')
        .filter_map(|field| field.split_once('='));
    fields
        .map(|(name, value)| (decoded(name), serde_json::Value::from(decoded(value))))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::error_code;

    #[test]
    fn a_refusal_shows_its_codes_but_no_description() {
        let check = |answer, expected: &str| assert_eq!(error_code(&answer), expected);
        check(
            json!({"error": "invalid_scope", "error_description": "hunter2"}),
            "invalid_scope",
        );
        check(
            json!({"error": "invalid_client", "error_description": "hunter2", "error_codes": [7000222]}),
            "invalid_client (AADSTS7000222)",
        );
        check(
            json!({"error": {"message": "hunter2", "status": "PERMISSION_DENIED"}}),
            "PERMISSION_DENIED",
        );
        check(json!({"error_codes": ["hunter2"]}), "");
        check(json!(["hunter2"]), "");
    }
}
