//! [`Readers`]: the questions of a component that reads shared files to the same component on all other members. The
//! component makes the bytes of its questions and answers.
//!
//! ```text
//! | 0 (question) or 1 (answer) | number of the question (u64) | bytes ...
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use alloy_cluster::NodeName;
use alloy_cluster::network::Incoming;
use bytes::{Buf as _, BufMut as _, Bytes};

use crate::lock::lock;
use crate::member::local::LocalMember;
use crate::member::shards::Shards;

/// The suffix of a component's name that forms the channel for these questions.
pub(crate) const READERS: &str = "#readers";
/// The longest wait for a member that does not answer, as for a claim.
const PATIENCE: Duration = Duration::from_secs(5);
/// The time for which a member is not asked after it has let its first question pass. The previous release never answers.
const SILENCE: Duration = Duration::from_secs(10);

/// The other members that run a component.
pub struct Readers {
    member: Arc<LocalMember>,
    channel: String,
    /// The members that were asked. Those that have never answered have the time of the last attempt.
    asked: Mutex<BTreeMap<NodeName, Option<Instant>>>,
}

impl Readers {
    pub(crate) fn new(member: Arc<LocalMember>, component: &str) -> Self {
        Readers {
            member,
            channel: format!("{component}{READERS}"),
            asked: Mutex::default(),
        }
    }

    /// Returns the answers that arrive in time. A member without the component gives an empty one.
    pub async fn ask(&self, question: &[u8]) -> Vec<Bytes> {
        let view = self.member.view();
        let mut others: Vec<&NodeName> = view.members().iter().map(|one| &one.node.name).collect();
        {
            let mut asked = lock(&self.asked);
            asked.retain(|name, _| view.member(name).is_some());
            let is_silent =
                |name| matches!(asked.get(name), Some(Some(at)) if at.elapsed() < SILENCE);
            others.retain(|name| *name != self.member.name() && !is_silent(*name));
        }
        let encode = |id| message(0, id, question);
        let mut answers = self
            .member
            .ask_members(&others, &self.channel, PATIENCE, encode)
            .await;
        let mut asked = lock(&self.asked);
        for name in &others {
            let has_answered = answers.contains_key(*name) || asked.get(*name) == Some(&None);
            asked.insert((*name).clone(), (!has_answered).then(Instant::now));
        }
        let in_order = others.into_iter().filter_map(|name| answers.remove(name));
        in_order.collect()
    }
}

/// Handles a question or an answer of another member.
pub(crate) fn deliver_to_readers(
    member: &LocalMember,
    shards: &Shards,
    component: &str,
    incoming: &Incoming,
) {
    let mut bytes = incoming.payload.clone();
    match (bytes.try_get_u8(), bytes.try_get_u64_le()) {
        (Ok(0), Ok(id)) => {
            let core = shards.find(component);
            let answerer = core.as_ref().and_then(|core| core.answerer.get());
            let answer = answerer.map(|answer| answer(&bytes)).unwrap_or_default();
            member.send(&incoming.from, &incoming.channel, message(1, id, &answer));
        }
        (Ok(1), Ok(id)) => member.handle_answer(id, &incoming.from, bytes),
        _ => {}
    }
}

fn message(kind: u8, id: u64, content: &[u8]) -> Bytes {
    let mut message = vec![kind];
    message.put_u64_le(id);
    message.put_slice(content);
    message.into()
}
