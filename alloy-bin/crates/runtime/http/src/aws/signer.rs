//! Signs the requests of a client, and keeps the keys until they expire.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use http::Request;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::super::options::ConnectionOptions;
use super::super::retry_after::with_next_try;
use super::access::{Access, Variables};
use super::options::AwsOptions;
use super::signature::{sign, signer_for};
use super::sources::{Session, find};
use alloy_system::{Fault, report};

const NOT_RENEWED: Fault = Fault::warning(
    "Credentials unusable",
    "cannot renew the keys for AWS, keeping the last ones",
    "Correct the role or the source of the keys before the last ones expire.",
);

/// The minimum age of keys that are renewed because a server has refused them: every lane of an endpoint asks.
const REFUSED_AFTER: Duration = Duration::from_secs(30);
/// The timeout for finding keys.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Signs requests with the keys that are valid now.
pub(in super::super) struct Signer {
    options: AwsOptions,
    access: Access,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    session: Option<(Instant, Arc<Session>)>,
    /// The last failure, with the time before which no keys are looked for.
    failed: Option<(Instant, String)>,
}

impl Signer {
    pub(in super::super) fn new(options: &AwsOptions, connection: &ConnectionOptions) -> Self {
        Signer::with(options, connection, Variables::of_process())
    }

    pub(in super::super) fn with(
        options: &AwsOptions,
        connection: &ConnectionOptions,
        variables: Variables,
    ) -> Self {
        Signer {
            options: options.clone(),
            access: Access::new(connection, variables),
            state: Mutex::default(),
        }
    }

    /// Adds the headers of the signature. The request must have all its other headers.
    pub(in super::super) async fn sign<B>(
        &self,
        request: &mut Request<B>,
        body: &[u8],
    ) -> anyhow::Result<()> {
        let session = self.session().await.context("cannot sign for AWS")?;
        let signer = signer_for(&self.options.service, &session.region);
        // The box keeps the futures of all other requests small.
        Box::pin(sign(request, body, &session.keys, &signer)).await
    }

    /// Returns the region that requests are signed for.
    pub(in super::super) async fn region(&self) -> anyhow::Result<String> {
        Ok(self
            .session()
            .await
            .context("cannot sign for AWS")?
            .region
            .clone())
    }

    /// Reports that a server has refused a signature. Keys that are not new are looked for again.
    pub(in super::super) async fn refused(&self) {
        let mut state = self.state.lock().await;
        state
            .session
            .take_if(|(found, _)| found.elapsed() >= REFUSED_AFTER);
    }

    /// Returns the keys. While they are looked for, all callers wait.
    async fn session(&self) -> anyhow::Result<Arc<Session>> {
        let mut state = self.state.lock().await;
        if let Some((found, session)) = &state.session
            && found.elapsed() < session.kept
        {
            return Ok(session.clone());
        }
        if let Some((next_try, error)) = &state.failed
            && Instant::now() < *next_try
        {
            match &state.session {
                Some((_, session)) => return Ok(session.clone()),
                None => bail!("{error}"),
            }
        }
        let search = Box::pin(find(&self.options, &self.access));
        let (found, next_try) = with_next_try(tokio::time::timeout(TIMEOUT, search)).await;
        match found.unwrap_or_else(|_| Err(anyhow!("no keys within {TIMEOUT:?}"))) {
            Ok(session) => {
                let session = Arc::new(session);
                *state = State {
                    session: Some((Instant::now(), session.clone())),
                    failed: None,
                };
                Ok(session)
            }
            Err(error) => {
                state.failed = Some((next_try, format!("{error:#}")));
                // Keys are renewed before they expire. If they have expired, the endpoint refuses them.
                match &state.session {
                    Some((_, session)) => {
                        report(&NOT_RENEWED, error);
                        Ok(session.clone())
                    }
                    None => Err(error),
                }
            }
        }
    }
}
