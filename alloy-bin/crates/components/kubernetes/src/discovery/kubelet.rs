//! `discovery.kubelet`: the pods of one node, from its kubelet instead of the API server.

use std::time::Duration;

use async_trait::async_trait;

use alloy_component::Target;
use alloy_config::{Body, positive};
use alloy_fleets::{Client, Kind, Source};
use alloy_http::HttpClientOptions;
use alloy_kube_client::targets_of_pod_list;
use alloy_scraping::discovery::Looked;

/// The kind of the component.
#[derive(Default)]
pub struct Kubelet;

impl Kind for Kubelet {
    const NAME: &'static str = "discovery.kubelet";

    fn read(body: &mut Body<'_>) -> Box<dyn Source> {
        let url = body.optional("url", "https://localhost:10250".to_owned());
        let interval = positive(body, "refresh_interval", Duration::from_secs(5));
        let options = HttpClientOptions::read(body, true);
        Box::new(Pods {
            client: Client::checked(body, "url", &url, options, interval),
            interval,
            namespaces: body.optional("namespaces", Vec::new()),
        })
    }
}

struct Pods {
    client: Client,
    interval: Duration,
    namespaces: Vec<String>,
}

#[async_trait]
impl Source for Pods {
    fn name(&self) -> &'static str {
        "kubelet"
    }

    fn interval(&self) -> Duration {
        self.interval
    }

    async fn look(&self, _parts: &mut Looked) -> anyhow::Result<Vec<Target>> {
        let reply = self.client.get("/pods").await?;
        targets_of_pod_list(reply.body()?, &self.namespaces).map_err(|error| reply.invalid(&error))
    }
}
