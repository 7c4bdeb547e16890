//! An HTTP client that is kept with its open connections until the options change.

use std::sync::{Mutex, PoisonError};

use alloy_http::{HttpClient, HttpClientOptions};

/// The last client, and the options that it was created with.
#[derive(Default)]
pub struct KeptClient(Mutex<Option<(HttpClientOptions, HttpClient)>>);

impl KeptClient {
    /// Returns the client with its open connections, or a new client if the options have changed.
    pub fn client(&self, options: &HttpClientOptions) -> HttpClient {
        let mut client = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &*client {
            Some((before, kept)) if before == options => kept.clone(),
            _ => client
                .insert((options.clone(), HttpClient::new(options)))
                .1
                .clone(),
        }
    }
}
