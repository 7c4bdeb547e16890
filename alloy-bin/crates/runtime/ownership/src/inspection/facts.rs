//! Asks the members for the [facts](Fact) about the keys that they work on.
//!
//! Questions and answers are JSON on a separate channel between members. If a member does not answer in
//! time, its facts are missing. Facts are only shown to users; no decision depends on them.

use std::collections::HashMap;
use std::time::Duration;

use alloy_cluster::network::Incoming;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::insight::{Filter, Owned};
use crate::lock::lock;
use crate::member::notes::Fact;
use crate::member::sharing::Sharing;
use crate::service::Ownership;

/// The longest wait for the facts of a member. A page is shown without those that come later.
const PATIENCE: Duration = Duration::from_secs(1);
/// The suffix of a component's name that forms the channel for facts.
pub(crate) const FACTS: &str = "#facts";

/// A key with its facts.
#[derive(Debug, Clone, Serialize)]
pub struct KeyFacts {
    /// The key.
    #[serde(flatten)]
    pub owned: Owned,
    /// The facts of the member that works on the key; `None` if there are none yet, or if that
    /// member does not answer.
    pub fact: Option<Fact>,
}

#[derive(Serialize, Deserialize)]
enum Message {
    /// Asks for the facts about these keys.
    Question { id: u64, keys: Vec<String> },
    /// Returns the facts by key.
    Answer {
        id: u64,
        facts: HashMap<String, Fact>,
    },
}

impl Ownership {
    /// Adds the facts to these keys, asking the members that work on them.
    pub async fn know(&self, list: Vec<Owned>) -> Vec<KeyFacts> {
        let mut by_member: HashMap<(String, String), Vec<String>> = HashMap::new();
        for owned in &list {
            // The member that works on the key has the facts, and that is not always the owner.
            let who = if owned.here == "acting" {
                Some(self.me())
            } else {
                owned.owner.clone()
            };
            if let Some(who) = who {
                by_member
                    .entry((who, owned.component.clone()))
                    .or_default()
                    .push(owned.key.clone());
            }
        }
        let mut asking = JoinSet::new();
        for ((who, component), keys) in by_member {
            let ownership = self.clone();
            asking.spawn(alloy_system::inherit(async move {
                let facts = match who == ownership.me() {
                    true => ownership.facts(&component, &keys),
                    false => ownership.ask(&who, &component, keys).await,
                };
                (component, facts)
            }));
        }
        let mut facts: HashMap<(String, String), Fact> = HashMap::new();
        while let Some(found) = asking.join_next().await {
            let Ok((component, found)) = found else {
                continue;
            };
            facts.extend(
                found
                    .into_iter()
                    .map(|(key, fact)| ((component.clone(), key), fact)),
            );
        }
        let known = |owned: Owned| {
            let fact = facts.remove(&(owned.component.clone(), owned.key.clone()));
            KeyFacts { owned, fact }
        };
        list.into_iter().map(known).collect()
    }

    /// Returns the matching keys of the components that share nothing, with their facts. No other member knows them.
    pub fn unshared(&self, filter: &Filter) -> Vec<KeyFacts> {
        let mut all = Vec::new();
        for core in self.shards().all() {
            let component = &*core.component;
            let is_wanted = filter
                .component
                .as_deref()
                .is_none_or(|wanted| wanted == component);
            if core.sharing != Sharing::Alone || !is_wanted {
                continue;
            }
            let list = self.list(&Filter {
                component: Some(component.to_owned()),
                ..filter.clone()
            });
            let keys: Vec<String> = list.iter().map(|owned| owned.key.clone()).collect();
            let mut facts = self.facts(component, &keys);
            all.extend(list.into_iter().map(|owned| KeyFacts {
                fact: facts.remove(&owned.key),
                owned,
            }));
        }
        all
    }

    /// Returns the facts that this node has recorded.
    fn facts(&self, component: &str, keys: &[String]) -> HashMap<String, Fact> {
        let Some(core) = self.shards().find(component) else {
            return HashMap::new();
        };
        let inner = core.lock();
        let notes = lock(&core.notes);
        let fact = |key: &String| {
            let number = u64::from_str_radix(key, 16).ok()?;
            let seconds = inner.handover.status(number)?.since.elapsed().as_secs();
            Some((
                key.clone(),
                Fact {
                    seconds,
                    ..notes.get(&number)?.fact()
                },
            ))
        };
        keys.iter().filter_map(fact).collect()
    }

    /// Asks another member for its facts. Returns none if it does not answer.
    async fn ask(&self, who: &str, component: &str, keys: Vec<String>) -> HashMap<String, Fact> {
        let channel = format!("{component}{FACTS}");
        let question = |id| encode(&Message::Question { id, keys });
        let answers = self
            .member()
            .ask_members(&[&who.into()], &channel, PATIENCE, question)
            .await;
        match answers
            .values()
            .next()
            .map(|answer| serde_json::from_slice(answer))
        {
            Some(Ok(Message::Answer { facts, .. })) => facts,
            _ => HashMap::new(),
        }
    }

    /// Handles a question or an answer of another member. A message that cannot be decoded comes
    /// from another version and is ignored.
    pub(crate) fn deliver_facts(&self, component: &str, message: &Incoming) {
        match serde_json::from_slice(&message.payload) {
            Ok(Message::Question { id, keys }) => {
                let answer = encode(&Message::Answer {
                    id,
                    facts: self.facts(component, &keys),
                });
                self.member().send(&message.from, &message.channel, answer);
            }
            Ok(Message::Answer { id, .. }) => {
                self.member()
                    .handle_answer(id, &message.from, message.payload.clone());
            }
            Err(error) => {
                tracing::debug!(member = %message.from, %error, "a message about facts cannot be read")
            }
        }
    }
}

fn encode(message: &Message) -> Bytes {
    serde_json::to_vec(message)
        .expect("it has nothing but names and numbers")
        .into()
}
