//! `remote.http`: exports the text of a URL, and asks for it repeatedly.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;

use alloy_component::{ExportType, Source, export, text_value};
use alloy_config::{Body, Decode, Value};
use alloy_http::{HttpClient, PolledUrl};

/// The arguments of the block.
pub struct Arguments {
    request: PolledUrl,
    is_secret: bool,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            request: PolledUrl::decode(body),
            is_secret: body.optional("is_secret", false),
        }
    }
}

/// The requests of the component. `Polled` repeats them and exports the text.
#[derive(Default)]
pub struct Http {
    /// The client, with the request for which it was created.
    client: Mutex<Option<(PolledUrl, HttpClient)>>,
}

#[async_trait]
impl Source for Http {
    const NAME: &'static str = "remote.http";
    const EXPORT: ExportType = ("content", export::anything);
    type Arguments = Arguments;

    fn poll_frequency(arguments: &Arguments) -> Duration {
        arguments.request.poll_frequency
    }

    async fn read(&self, Arguments { request, is_secret }: &Arguments) -> anyhow::Result<Value> {
        let text = request.fetch(&self.client(request)).await?;
        // Alloy removes the whitespace around the text, too.
        Ok(text_value(text.trim(), *is_secret))
    }
}

impl Http {
    /// Returns the client with its open connections, or a new one if its options have changed.
    fn client(&self, request: &PolledUrl) -> HttpClient {
        let mut client = self.client.lock().unwrap_or_else(PoisonError::into_inner);
        match &*client {
            Some((before, kept)) if request.has_client_of(before) => kept.clone(),
            _ => client.insert((request.clone(), request.client())).1.clone(),
        }
    }
}

#[cfg(test)]
mod tests;
