//! Passes the accepted configuration to members whose files have another one.
//!
//! A question is a version, and its answer has the texts as `snapshot.rs` saves them. An empty question asks for the names
//! of the earlier versions, which the answer separates by spaces.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use alloy_ownership::internal::Status;
use alloy_ownership::{Ownership, REQUEST_BYTES_MAX, Recipient, Relay};

use super::live::blocking;
use super::snapshot::Snapshot;

/// The name of the relay. No component has such an id.
const NAME: &str = "#configuration";
/// The most members that are asked in one attempt, and the time that each gets. The graph waits meanwhile.
const ASKED_MAX: usize = 3;
const PATIENCE: Duration = Duration::from_secs(3);

/// This member's side of the exchange.
pub(super) struct Exchange {
    me: String,
    relay: Relay,
    offered: Arc<Offered>,
}

#[derive(Default)]
struct Offered(Mutex<Offer>);

#[derive(Default)]
struct Offer {
    accepted: Option<(String, Arc<Snapshot>)>,
    earlier: String,
}

impl Exchange {
    pub(super) fn new(ownership: &Ownership) -> Self {
        let offered = Arc::<Offered>::default();
        let relay = ownership.relay(NAME, Arc::<Offered>::downgrade(&offered));
        Exchange {
            me: ownership.me(),
            relay,
            offered,
        }
    }

    /// Sets the answers for other members.
    pub(super) fn offer(&self, version: &str, snapshot: &Arc<Snapshot>, earlier: &[String]) {
        *self.offered.lock() = Offer {
            accepted: Some((version.to_owned(), snapshot.clone())),
            earlier: earlier.join(" "),
        };
    }

    /// Asks for the versions that the cluster has run before. Without an answer, a revert to them gets a trial.
    pub(super) async fn earlier(&self, members: &[(String, Status)]) -> Vec<String> {
        let answer = self.ask(members, "").await.unwrap_or_default();
        let names = String::from_utf8_lossy(&answer);
        names.split_whitespace().map(str::to_owned).collect()
    }

    /// Asks for the texts of a version. They stand for the configuration at `path`.
    pub(super) async fn fetch(
        &self,
        members: &[(String, Status)],
        version: &str,
        path: &Path,
    ) -> Result<Snapshot, String> {
        let (answer, path) = (self.ask(members, version).await?, path.to_owned());
        let snapshot =
            blocking(move || Snapshot::decode(&serde_json::from_slice(&answer).ok()?, &path)).await;
        snapshot.ok_or_else(|| "the answer is damaged".to_owned())
    }

    /// Asks the members with the highest decision, and first those whose own files have its version.
    async fn ask(&self, members: &[(String, Status)], question: &str) -> Result<Bytes, String> {
        let mut members: Vec<_> = members.iter().collect();
        members.retain(|(name, status)| status.decision.is_some() && *name != self.me);
        members.sort_by_key(|(_, status)| (&status.decision, status.version == question));
        let mut error = "no other member is there".to_owned();
        for (name, _) in members.into_iter().rev().take(ASKED_MAX) {
            let asking = self.relay.ask(name, question.as_bytes());
            error = match tokio::time::timeout(PATIENCE, asking).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => format!("{name}: {error}"),
                Err(_) => format!("{name} does not answer"),
            };
        }
        Err(error)
    }
}

impl Offered {
    fn lock(&self) -> MutexGuard<'_, Offer> {
        self.0.lock().expect("no code panics while holding it")
    }
}

#[async_trait]
impl Recipient for Offered {
    async fn receive(&self, _question: Bytes) -> Result<(), String> {
        Ok(())
    }

    async fn receive_and_reply(&self, question: Bytes) -> Result<Bytes, String> {
        if question.is_empty() {
            return Ok(self.lock().earlier.clone().into());
        }
        let accepted = self.lock().accepted.clone();
        let accepted = accepted.filter(|(version, _)| *version == question);
        let (_, snapshot) = accepted.ok_or("it has another version")?;
        let answer = blocking(move || snapshot.encode().to_string()).await;
        if answer.len() > REQUEST_BYTES_MAX {
            return Err(format!(
                "the files have more than {REQUEST_BYTES_MAX} bytes"
            ));
        }
        Ok(answer.into())
    }
}
