//! `discovery.http`: targets from a URL, read as the HTTP-based discovery of Prometheus does it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use alloy_formats::telemetry::{Page, write_metrics};
use alloy_scraping::discovery::http::look;
use alloy_scraping::discovery::{Discover, DiscoveryMetrics, KeptClient, Looked};

pub use alloy_scraping::discovery::http::Arguments;

/// The requests of the component. `Refreshed` repeats them and exports the targets.
#[derive(Default)]
pub struct Http {
    clients: KeptClient,
}

#[async_trait]
impl Discover for Http {
    const NAME: &'static str = "discovery.http";
    type Arguments = Arguments;

    fn interval(arguments: &Arguments) -> Duration {
        arguments.refresh_interval()
    }

    async fn look(&self, arguments: &Arc<Arguments>) -> Looked {
        look(&self.clients, arguments).await
    }

    fn collect(&self, page: &mut Page, metrics: &DiscoveryMetrics) {
        write_metrics! { page,
            /// Times that the list of targets could not be fetched or was invalid.
            counter("prometheus_sd_http_failures_total") = metrics.failures,
        }
    }
}
