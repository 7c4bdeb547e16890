//! `discovery.dns`: targets from DNS records, looked up as Prometheus does it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use alloy_formats::telemetry::{Page, write_metrics};
use alloy_scraping::discovery::dns::look;
use alloy_scraping::discovery::{Discover, DiscoveryMetrics, Looked};

pub use alloy_scraping::discovery::dns::Arguments;

/// The lookups of the component. `Refreshed` repeats them and exports the targets.
#[derive(Default)]
pub struct Dns;

#[async_trait]
impl Discover for Dns {
    const NAME: &'static str = "discovery.dns";
    const HAS_SEPARATE_PLACES: bool = true;
    type Arguments = Arguments;

    fn interval(arguments: &Arguments) -> Duration {
        arguments.refresh_interval()
    }

    async fn look(&self, arguments: &Arc<Arguments>) -> Looked {
        look(arguments).await
    }

    fn collect(&self, page: &mut Page, metrics: &DiscoveryMetrics) {
        write_metrics! { page,
            /// Times that the component has looked up a name.
            counter("prometheus_sd_dns_lookups_total") = metrics.looks,
            /// Times that a name could not be looked up.
            counter("prometheus_sd_dns_lookup_failures_total") = metrics.failures,
        }
    }
}
