//! `otelcol.auth.basic`: a user name and a password, which exporters send and receivers require.

use super::authentication::Credentials;
use crate::otlp::Handler;
use alloy_collector::DebugMetrics;
use alloy_config::{Body, Decode, Secret};

/// The arguments of `otelcol.auth.basic`.
#[derive(PartialEq)]
pub struct Basic {
    login: Option<Login>,
    users: Option<Users>,
}

/// A user with a password.
#[derive(PartialEq)]
struct Login {
    username: String,
    password: Secret,
}

/// An `htpasswd` block.
#[derive(PartialEq)]
struct Users {
    file: Option<String>,
    inline: Secret,
}

impl Decode for Basic {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let users = body.block("htpasswd");
        // As in Alloy, the block has priority over the older arguments beside it.
        let inner = body.block("client_auth");
        let outer = Login {
            username: body.optional("username", String::new()),
            password: body.optional("password", Secret::default()),
        };
        let has_outer = body.has("username") && body.has("password");
        let login = inner.or_else(|| has_outer.then(|| outer.checked(body)));
        if login.is_none() && users.is_none() {
            body.error("missing required block \"client_auth\" with \"username\" and \"password\", or \"htpasswd\"");
        }
        Basic { login, users }
    }
}

/// Decodes a `client_auth` block.
impl Decode for Login {
    fn decode(body: &mut Body<'_>) -> Self {
        body.unsupported(
            &["password_file", "username_file"],
            "read the file with local.file, and give its content",
        );
        let login = Login {
            username: body.required("username"),
            password: body.required("password"),
        };
        login.checked(body)
    }
}

impl Decode for Users {
    fn decode(body: &mut Body<'_>) -> Self {
        let users = Users {
            file: body
                .optional("file", None)
                .filter(|path: &String| !path.is_empty()),
            inline: body.optional("inline", Secret::default()),
        };
        if !body.has("file") && !body.has("inline") {
            body.error("needs file or inline");
        }
        users
    }
}

impl Login {
    fn handler(&self) -> Result<Handler, String> {
        Handler::basic(&self.username, self.password.expose())
    }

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
        let handler = self.login.as_ref().map(Login::handler).transpose()?;
        let handler = handler.unwrap_or_else(|| Handler::headers_of(Default::default()));
        let Some(Users { file, inline }) = &self.users else {
            return Ok(handler);
        };
        let read = |path: &String| {
            std::fs::read(path).map_err(|error| format!("htpasswd: cannot read {path}: {error}"))
        };
        let stored = file.as_ref().map(read).transpose()?.unwrap_or_default();
        let text = match alloy_config::decode_text_lossy(&stored) {
            stored if stored.is_empty() => inline.expose().to_owned(),
            stored => format!("{stored}\n{}", inline.expose()),
        };
        handler
            .with_users(&text)
            .map_err(|reason| format!("htpasswd: {reason}"))
    }
}
