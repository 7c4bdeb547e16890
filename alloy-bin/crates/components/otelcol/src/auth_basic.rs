//! `otelcol.auth.basic`: a user name and a password, which exporters send and receivers require.

use super::authentication::Credentials;
use crate::otlp::{DebugMetrics, Handler};
use alloy_config::{Body, Decode, Secret};

/// The arguments of `otelcol.auth.basic`.
#[derive(PartialEq)]
pub struct Basic {
    username: String,
    password: Secret,
}

impl Decode for Basic {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let has_htpasswd = body.has("htpasswd") || body.has_block("htpasswd");
        body.unsupported(&["htpasswd"]);
        // As in Alloy, the block has priority over the older arguments beside it.
        let inner: Option<ClientAuth> = body.block("client_auth");
        let username = body.optional("username", String::new());
        let password = body.optional("password", Secret::default());
        if let Some(ClientAuth(inner)) = inner {
            return inner;
        }
        if has_htpasswd {
            return Basic { username, password };
        }
        if !body.has("username") || !body.has("password") {
            body.error("missing required block \"client_auth\" with \"username\" and \"password\"");
        }
        Basic { username, password }.checked(body)
    }
}

/// A `client_auth` block.
struct ClientAuth(Basic);

impl Decode for ClientAuth {
    fn decode(body: &mut Body<'_>) -> Self {
        body.unsupported(&["password_file", "username_file"]);
        let basic = Basic {
            username: body.required("username"),
            password: body.required("password"),
        };
        ClientAuth(basic.checked(body))
    }
}

impl Basic {
    fn checked(self, body: &mut Body<'_>) -> Self {
        if let Err(reason) = self.handler() {
            body.error_at("username", reason);
        }
        self
    }
}

impl Credentials for Basic {
    const NAME: &'static str = "otelcol.auth.basic";

    fn handler(&self) -> Result<Handler, String> {
        Handler::basic(&self.username, self.password.expose())
    }
}
