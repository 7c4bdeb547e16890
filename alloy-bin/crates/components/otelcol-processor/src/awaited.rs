//! A value that data waits for, such as the pods of a Kubernetes API.

use std::sync::Arc;

use tokio::sync::watch;

use alloy_component::ConsumeError;

/// A value that is not known yet when a processor starts.
pub(crate) struct Awaited<T>(watch::Sender<State<T>>);

enum State<T> {
    /// Batches wait.
    Unknown,
    /// Batches are refused, for this reason.
    Refused(String),
    Known(Arc<T>),
}

impl<T: Send + Sync + 'static> Awaited<T> {
    pub(crate) fn new() -> Self {
        Awaited(watch::Sender::new(State::Unknown))
    }

    /// Lets batches pass with this value.
    pub(crate) fn set(&self, value: Arc<T>) {
        self.0.send_replace(State::Known(value));
    }

    /// Refuses batches until there is a value.
    pub(crate) fn refuse(&self, reason: String) {
        self.0.send_replace(State::Refused(reason));
    }

    /// Refuses the batches that still wait, because the component stops. They are offered again to its
    /// successor.
    pub(crate) fn stop_waiting(&self) {
        self.0.send_if_modified(|state| {
            let waits = matches!(state, State::Unknown);
            if waits {
                *state = State::Refused("it is stopping".to_owned());
            }
            waits
        });
    }

    /// Returns true as long as batches wait.
    #[cfg(feature = "kubernetes")]
    pub(crate) fn is_waited_for(&self) -> bool {
        matches!(*self.0.borrow(), State::Unknown)
    }

    /// Returns the value if it is known.
    pub(crate) fn known(&self) -> Option<Arc<T>> {
        match &*self.0.borrow() {
            State::Known(value) => Some(value.clone()),
            _ => None,
        }
    }

    /// Waits for the value. `by` is the ID of the component that needs it.
    pub(crate) async fn get(&self, by: &str) -> Result<Arc<T>, ConsumeError> {
        let mut state = self.0.subscribe();
        let state = state
            .wait_for(|state| !matches!(state, State::Unknown))
            .await;
        match &*state.expect("the sender is a part of self") {
            State::Known(value) => Ok(value.clone()),
            State::Refused(reason) => Err(ConsumeError::Closed {
                by: by.to_owned(),
                reason: reason.clone(),
            }),
            State::Unknown => unreachable!("it was waited for"),
        }
    }
}
