//! Asks the other members for a part of a page, and answers them. This crate reads neither questions nor answers.
//!
//! ```text
//! question: | 0 | id (u64) | text
//! answer:   | 1 | id (u64) | text, which is empty if the member shows nothing
//! ```

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use alloy_cluster::Member;
use alloy_cluster::network::Incoming;
use bytes::{Buf, Bytes};
use tokio::sync::Semaphore;

use crate::service::Ownership;

/// The channel for views.
pub(crate) const VIEWS: &str = "#views";
/// The longest wait for the answers. A page is shown without those that come later.
const PATIENCE: Duration = Duration::from_secs(3);
/// The most answers that are written at a time. Further questions get none.
const ANSWERS_MAX: usize = 16;
/// The most bytes of a question. It has at most a search from a URL, which has at most 64 KiB.
const QUESTION_BYTES_MAX: usize = 128 << 10;

const QUESTION: u8 = 0;
const ANSWER: u8 = 1;

type Viewer = dyn Fn(&[u8]) -> Vec<u8> + Send + Sync;

pub(crate) struct Views {
    answering: Arc<Semaphore>,
    viewer: OnceLock<Arc<Viewer>>,
}

impl Views {
    pub(crate) fn new() -> Self {
        Views {
            answering: Arc::new(Semaphore::new(ANSWERS_MAX)),
            viewer: OnceLock::new(),
        }
    }
}

impl Ownership {
    /// Sets the function that answers the questions of other members. It may block. Only the first call counts.
    pub fn set_viewer(&self, view: impl Fn(&[u8]) -> Vec<u8> + Send + Sync + 'static) {
        self.views().viewer.get_or_init(|| Arc::new(view));
    }

    /// Returns true if a machine without the cluster's key can join it.
    pub fn admits_strangers(&self) -> bool {
        let peers = self.member().network();
        peers.is_some_and(|peers| !peers.is_closed.load(std::sync::atomic::Ordering::Relaxed))
    }

    /// Asks the other members whose names pass the test. An answer is empty if the member shows nothing, and `None` if
    /// it has not come in time.
    pub async fn ask_for_views(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        question: &[u8],
    ) -> Vec<(String, Option<Bytes>)> {
        let (view, me) = (self.member().view(), self.member().name());
        let others = view.members().iter();
        let others =
            others.filter(|member| member.node.name != *me && is_wanted(member.node.name.as_str()));
        let (older, newer): (Vec<&Member>, Vec<&Member>) =
            others.partition(|member| lacks_views(member));
        let names: Vec<_> = newer.iter().map(|member| &member.node.name).collect();
        let encode = |id| message(QUESTION, id, question);
        let mut answers = self
            .member()
            .ask_members(&names, VIEWS, PATIENCE, encode)
            .await;
        answers.extend(
            older
                .iter()
                .map(|member| (member.node.name.clone(), Bytes::new())),
        );
        let asked = older.iter().chain(&newer).map(|member| &member.node.name);
        asked
            .map(|name| (name.to_string(), answers.remove(name)))
            .collect()
    }

    /// Handles a question or an answer of another member.
    pub(crate) fn deliver_views(&self, incoming: &Incoming) {
        let mut text = incoming.payload.clone();
        let (Ok(kind), Ok(id)) = (text.try_get_u8(), text.try_get_u64_le()) else {
            return;
        };
        if kind == ANSWER {
            return self.member().handle_answer(id, &incoming.from, text);
        }
        let is_question = kind == QUESTION && text.len() <= QUESTION_BYTES_MAX;
        let (true, Ok(permit)) = (
            is_question,
            self.views().answering.clone().try_acquire_owned(),
        ) else {
            return;
        };
        let (ownership, to) = (self.clone(), incoming.from.clone());
        // The task that delivers messages also hands keys over, so it must not wait for the answer.
        alloy_system::spawn_blocking(move || {
            let _permit = permit;
            let viewer = ownership.views().viewer.get();
            let answer = viewer.map(|view| view(&text)).unwrap_or_default();
            ownership
                .member()
                .send(&to, VIEWS, message(ANSWER, id, &answer));
        });
    }
}

/// True for a member that would not answer, so that each page would wait for it.
fn lacks_views(member: &Member) -> bool {
    member.version.starts_with("0.6.")
}

fn message(kind: u8, id: u64, text: &[u8]) -> Bytes {
    [&[kind][..], &id.to_le_bytes(), text].concat().into()
}
