//! TLS and passwords, which are checked between the port and the routes, and may change while the
//! server runs.

use std::sync::{Arc, RwLock};

use anyhow::Context as _;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

use super::probes::log_aside;
use super::settings::{AuthBlock, HttpBlock};
use super::tls::Tls;
use alloy_system::{Account, Fault, report};

const WRONG_PASSWORD: Fault = Fault::notice(
    "Credentials refused",
    "a client of the agent's own port has sent wrong credentials",
    "Correct the client's user name and password, if it is one of yours.",
);

/// The current protection of the running server.
pub struct Front {
    now: RwLock<Protection>,
}

/// The settings of an `http` block whose files have been read and are valid.
#[derive(Clone, Default)]
pub struct Protection {
    tls: Option<Arc<Tls>>,
    auth: Option<Arc<AuthBlock>>,
    /// True if clients need a password or a certificate.
    asks_clients: bool,
}

impl Protection {
    /// Reads certificates and keys. A reload does this first, so that nothing has changed if it fails.
    pub fn new(block: HttpBlock) -> anyhow::Result<Protection> {
        let asks_clients = !block.is_open();
        let tls = block
            .tls
            .map(|tls| Tls::new(tls, &[b"http/1.1"]))
            .transpose();
        let tls = tls.context("http block")?.map(Arc::new);
        Ok(Protection {
            tls,
            auth: block.auth.map(Arc::new),
            asks_clients,
        })
    }
}

impl Front {
    /// Creates the server's protection at its start.
    pub fn new(protection: Protection) -> Front {
        Front {
            now: RwLock::new(protection),
        }
    }

    /// Replaces the protection for new connections and requests. Open connections remain as they
    /// are, plain or TLS.
    pub fn set(&self, protection: Protection) {
        *self.now.write().expect("no code panics while holding it") = protection;
    }

    fn now(&self) -> Protection {
        self.now
            .read()
            .expect("no code panics while holding it")
            .clone()
    }

    /// Returns true if clients need neither a password nor a certificate.
    pub(super) fn is_open(&self) -> bool {
        !self.now().asks_clients
    }

    /// Returns true if the port has TLS or a password.
    #[cfg(feature = "ui")]
    pub(super) fn is_protected(&self) -> bool {
        let now = self.now();
        now.tls.is_some() || now.auth.is_some()
    }

    pub(super) fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.now().tls.map(|tls| tls.config())
    }

    /// Checks if the certificate files have changed. This blocks, so it must not run on the threads
    /// that serve requests.
    pub(super) fn refresh(&self) {
        if let Some(tls) = self.now().tls {
            tls.refresh();
        }
    }
}

/// Passes a request on if its path needs no password, or if the request has the right one.
pub(super) async fn authenticate(
    State(front): State<Arc<Front>>,
    request: Request,
    next: Next,
) -> Response {
    let auth = front.now().auth;
    let allowed = auth.is_none_or(|auth| {
        !needs_password(&auth, request.uri().path())
            || has_password(&auth, request.headers().get(header::AUTHORIZATION))
    });
    if allowed {
        return next.run(request).await;
    }
    let (method, path) = (request.method(), request.uri().path());
    let has_credentials = request.headers().contains_key(header::AUTHORIZATION);
    if Account::current().id().is_empty() {
        // Browsers begin without credentials.
        if has_credentials {
            let detail = format!("{method} {path}");
            log_aside(move || report(&WRONG_PASSWORD, detail));
        }
    } else if !method.is_safe() {
        let fault = if has_credentials { "wrong" } else { "no" };
        super::count_refusal(
            StatusCode::UNAUTHORIZED,
            format_args!("{method} {path}: {fault} credentials"),
        );
    }
    let challenge = (
        header::WWW_AUTHENTICATE,
        HeaderValue::from_static("Basic realm=\"alloy\""),
    );
    (
        StatusCode::UNAUTHORIZED,
        [challenge],
        "This path needs a user name and a password.\n",
    )
        .into_response()
}

fn needs_password(auth: &AuthBlock, path: &str) -> bool {
    auth.filter.as_ref().is_none_or(|filter| {
        filter
            .paths
            .iter()
            .any(|prefix| path.starts_with(prefix.as_str()))
            == filter.matching
    })
}

/// Checks credentials by RFC 7617. The time of the comparison does not depend on the position of
/// the first difference.
fn has_password(auth: &AuthBlock, header: Option<&HeaderValue>) -> bool {
    let given = header
        .and_then(|header| header.to_str().ok())
        .and_then(|header| {
            let (scheme, credentials) = header.split_once(' ')?;
            scheme
                .eq_ignore_ascii_case("basic")
                .then(|| STANDARD.decode(credentials.trim()).ok())?
        });
    let wanted = format!("{}:{}", auth.username, auth.password.expose());
    given.is_some_and(|given| bool::from(given.ct_eq(wanted.as_bytes())))
}
