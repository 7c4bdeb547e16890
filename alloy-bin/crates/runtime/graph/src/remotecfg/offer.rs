//! A configuration that the component `remotecfg` gives to the graph. The graph loads it in a
//! transaction, and answers whether it runs.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::watch;

use alloy_component::Exports;
use alloy_config::{CapsuleType, Shared, Value};

use crate::node::{Node, Role};

/// A text with the place for the graph's answer.
pub(crate) struct Offer {
    text: String,
    /// The text that runs until this one is loaded. It is taken out with the answer.
    before: Mutex<Option<Arc<Offer>>>,
    answer: watch::Sender<Option<Result<(), String>>>,
}

impl CapsuleType for Offer {
    const NAME: &'static str = "RemoteConfiguration";
}

impl Offer {
    /// The name of the export.
    pub(super) const EXPORT: &'static str = "configuration";

    /// Returns an empty configuration, which needs no answer.
    pub(super) fn nothing() -> Arc<Offer> {
        Arc::new(Offer {
            text: String::new(),
            before: Mutex::default(),
            answer: watch::Sender::new(Some(Ok(()))),
        })
    }

    /// Returns the current export.
    pub(super) fn of(exports: &Exports) -> Option<Arc<Offer>> {
        Offer::inside(&exports.value())
    }

    fn inside(exports: &Value) -> Option<Arc<Offer>> {
        let Value::Object(fields) = exports else {
            return None;
        };
        Offer::from_value(fields.get(Offer::EXPORT)?).ok()
    }

    /// Returns the text among the exports of the component. A configuration that is only checked has
    /// none.
    pub(crate) fn text(exports: &Value) -> String {
        Offer::inside(exports)
            .map(|offer| offer.text.clone())
            .unwrap_or_default()
    }

    /// Exports a text, and waits for the graph's answer.
    pub(super) async fn make(exports: &Exports, text: String) -> Result<(), String> {
        let before = Offer::of(exports).unwrap_or_else(Offer::nothing);
        let offer = if before.text == text {
            before
        } else {
            let (before, answer) = (Mutex::new(Some(before)), watch::Sender::new(None));
            let offer = Arc::new(Offer {
                text,
                before,
                answer,
            });
            exports.set(Offer::EXPORT, offer.clone().into());
            offer
        };
        let mut answered = offer.answer.subscribe();
        let answer = answered
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|answer| answer.clone());
        answer.unwrap_or_else(|| Err("the agent is stopping".to_owned()))
    }

    /// Answers that the text runs.
    fn accept(&self) {
        if self.take_before().is_some() {
            self.answer.send_replace(Some(Ok(())));
        }
    }

    /// Answers that the text is wrong, and exports the one before again. Returns false if the text was
    /// answered already.
    fn refuse(&self, exports: &Exports, error: &str) -> bool {
        let Some(before) = self.take_before() else {
            return false;
        };
        exports.set(Offer::EXPORT, before.into());
        self.answer.send_replace(Some(Err(error.to_owned())));
        true
    }

    fn take_before(&self) -> Option<Arc<Offer>> {
        self.before
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
    }
}

/// The text that the component `remotecfg` exports when a transaction begins, if there is one. The
/// component may export the next one during the transaction.
pub(crate) struct Offered(Option<(Exports, Arc<Offer>)>);

impl Offered {
    pub(crate) fn of(nodes: &[Node]) -> Self {
        let exports = nodes.iter().find_map(|node| match &node.role {
            Role::Component(live) if &*node.id == "remotecfg" => Some(live.context.exports.clone()),
            _ => None,
        });
        Offered(exports.and_then(|exports| Offer::of(&exports).map(|offer| (exports, offer))))
    }

    /// Tells the component that the transaction has failed. Returns true if the text was new: then the
    /// transaction can succeed with the text before.
    pub(crate) fn refuse(&self, error: &str) -> bool {
        self.0
            .as_ref()
            .is_some_and(|(exports, offer)| offer.refuse(exports, error))
    }
}

/// Tells the component `remotecfg` that the text in these nodes runs.
pub(crate) fn accept(nodes: &[Node]) {
    let node = nodes
        .iter()
        .find(|node| &*node.id == "remotecfg/configuration");
    if let Some(offer) = node.and_then(|node| Offer::inside(&node.value)) {
        offer.accept();
    }
}
