//! [`Fleet`] connects a [`Source`] of targets to the shell of discovery.

use std::marker::PhantomData;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;

use alloy_component::Target;
use alloy_config::{Body, Decode};
use alloy_scraping::discovery::{Discover, Looked, Outcome};

/// An API with its arguments. New arguments make a new source.
#[async_trait]
pub trait Source: Send + Sync {
    /// Returns the name of the API, for messages.
    fn name(&self) -> &'static str;

    /// Returns the longest time between two looks.
    fn interval(&self) -> Duration;

    /// Returns all targets. After an error, the last ones stay.
    ///
    /// A source that follows parts of its targets separately puts all its parts into `parts` instead. They count also
    /// after an error, unless there is none.
    async fn look(&self, parts: &mut Looked) -> anyhow::Result<Vec<Target>>;

    /// Waits until the next look is due.
    async fn pause(&self) {
        tokio::time::sleep(self.interval()).await;
    }
}

/// A component that has a [`Source`].
pub trait Kind: Default + Send + Sync + 'static {
    /// The name of the component.
    const NAME: &'static str;

    /// Reads the arguments. This opens no file and no connection.
    fn read(body: &mut Body<'_>) -> Box<dyn Source>;
}

/// The arguments of a component.
pub struct Arguments<K>(Box<dyn Source>, PhantomData<K>);

impl<K: Kind> Decode for Arguments<K> {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments(K::read(body), PhantomData)
    }
}

/// The discovery of a component.
#[derive(Default)]
pub struct Fleet<K> {
    /// The names of the last parts. They outlast a source, so that new arguments during an outage remove no target.
    parts: Mutex<Vec<String>>,
    kind: PhantomData<K>,
}

#[async_trait]
impl<K: Kind> Discover for Fleet<K> {
    const NAME: &str = K::NAME;
    type Arguments = Arguments<K>;

    fn interval(arguments: &Arguments<K>) -> Duration {
        arguments.0.interval()
    }

    async fn look(&self, arguments: &Arc<Arguments<K>>) -> Looked {
        look(&*arguments.0, &self.parts).await
    }

    async fn pause(&self, arguments: &Arguments<K>) {
        arguments.0.pause().await;
    }
}

async fn look(source: &dyn Source, last_parts: &Mutex<Vec<String>>) -> Looked {
    let mut looked = Looked::new();
    let found = source.look(&mut looked).await;
    let mut last_parts = last_parts.lock().unwrap_or_else(PoisonError::into_inner);
    if found.is_err() && looked.is_empty() {
        for part in last_parts.iter() {
            looked.insert(part.clone(), Outcome::Unchanged);
        }
    }
    *last_parts = looked.keys().cloned().collect();
    let outcome = match found {
        Ok(targets) => Outcome::Targets(targets),
        Err(error) => Outcome::Failed(format!("{error:#}")),
    };
    looked.insert(source.name().to_owned(), outcome);
    looked
}

/// Reads a text that must not be empty.
pub(crate) fn required_text(body: &mut Body<'_>, name: &str) -> String {
    let text: String = body.required(name);
    if text.is_empty() && body.has(name) {
        body.error_at(name, "must not be empty");
    }
    text
}

/// Reads a text that has a default.
pub(crate) fn optional_text(body: &mut Body<'_>, name: &str, default: &str) -> String {
    body.optional(name, default.to_owned())
}
