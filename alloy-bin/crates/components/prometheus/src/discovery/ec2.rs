//! `discovery.ec2`: the instances of an AWS account, read through the EC2 Query API as Prometheus
//! does it.

mod instances;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ::http::{HeaderValue, Method, Request, header};
use anyhow::{Context as _, ensure};
use async_trait::async_trait;
use bytes::Bytes;

use alloy_component::Target;
use alloy_config::{Body, Decode, ShownUrl, with_shown_urls};
use alloy_http::{AwsOptions, HttpClient, HttpClientOptions, escape, parse_url, read};
use alloy_scraping::discovery::KeptClient;
use alloy_scraping::discovery::{Discover, Looked, Outcome};
use instances::{Answer, Zones, error_text};

/// The version of the EC2 API.
const VERSION: &str = "2016-11-15";
/// The most instances that EC2 puts into one answer.
const PAGE: &str = "1000";
/// Maximum size of an answer. An instance has 5 to 10 kB.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// Maximum number of answers for one list, which is a million instances.
const PAGES_MAX: usize = 1000;
/// The shortest timeout of one look: EC2 may need some seconds for each page.
const PATIENCE_MIN: Duration = Duration::from_secs(60);

/// The arguments of the block.
pub struct Arguments {
    endpoint: Option<String>,
    /// The region as it is configured, for messages.
    region: String,
    port: u16,
    refresh_interval: Duration,
    filters: Vec<Filter>,
    http: HttpClientOptions,
}

/// A `filter` block.
struct Filter {
    name: String,
    values: Vec<String>,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let endpoint = body
            .optional("endpoint", None)
            .filter(|url: &String| !url.is_empty());
        if let Some(Err(reason)) = endpoint.as_deref().map(parse_url) {
            body.error_at("endpoint", reason);
        }
        let refresh_interval = body.optional("refresh_interval", Duration::from_secs(60));
        if refresh_interval.is_zero() {
            body.error_at("refresh_interval", "must be above zero");
        }
        let aws = AwsOptions::read(body, "ec2");
        Arguments {
            endpoint,
            region: aws
                .region()
                .unwrap_or("the region of the environment")
                .to_owned(),
            port: body.optional("port", 80),
            refresh_interval,
            filters: body.blocks("filter"),
            http: HttpClientOptions::read(body, true).signed(aws),
        }
    }
}

impl Decode for Filter {
    fn decode(body: &mut Body<'_>) -> Self {
        let filter = Filter {
            name: body.required("name"),
            values: body.required("values"),
        };
        if filter.values.is_empty() && body.has("values") {
            body.error_at("values", "a filter needs at least one value");
        }
        filter
    }
}

/// The requests of the component. `Refreshed` repeats them and exports the targets.
#[derive(Default)]
pub struct Ec2 {
    clients: KeptClient,
    /// The IDs of the availability zones by region, which never change.
    zones: Mutex<BTreeMap<String, Arc<Zones>>>,
}

#[async_trait]
impl Discover for Ec2 {
    const NAME: &'static str = "discovery.ec2";
    type Arguments = Arguments;

    fn interval(arguments: &Arguments) -> Duration {
        arguments.refresh_interval
    }

    async fn look(&self, arguments: &Arc<Arguments>) -> Looked {
        let patience = arguments.refresh_interval.max(PATIENCE_MIN);
        let outcome = match tokio::time::timeout(patience, self.find(arguments)).await {
            Ok(Ok(targets)) => Outcome::Targets(targets),
            Ok(Err(error)) => Outcome::Failed(format!("{error:#}")),
            Err(_) => Outcome::Failed(format!("no complete answer within {patience:?}")),
        };
        Looked::from([(arguments.region.clone(), outcome)])
    }
}

impl Ec2 {
    async fn find(&self, arguments: &Arguments) -> anyhow::Result<Vec<Target>> {
        let client = self.clients.client(&arguments.http);
        let region = client.aws_region().await?;
        let url = arguments
            .endpoint
            .clone()
            .unwrap_or_else(|| AwsOptions::service_url("ec2", &region));
        let api = Api { client, url };
        let zones = self.zones(&api, &region).await;
        let mut form = vec![
            ("Action".to_owned(), "DescribeInstances".to_owned()),
            ("MaxResults".to_owned(), PAGE.to_owned()),
        ];
        for (number, filter) in (1..).zip(&arguments.filters) {
            form.push((format!("Filter.{number}.Name"), filter.name.clone()));
            let values = (1..).zip(&filter.values);
            form.extend(
                values.map(|(at, value)| (format!("Filter.{number}.Value.{at}"), value.clone())),
            );
        }
        let (first, mut targets) = (form.len(), Vec::new());
        for _ in 0..PAGES_MAX {
            let answer = api.ask(&form).await.context("cannot describe instances")?;
            let answer = Answer::read(&answer)?;
            targets.extend(answer.targets(&region, arguments.port, &zones)?);
            let Some(next) = answer.next_token() else {
                return Ok(targets);
            };
            form.truncate(first);
            form.push(("NextToken".to_owned(), next));
        }
        anyhow::bail!("the list of instances has more than {PAGES_MAX} pages")
    }

    /// Returns the IDs of the region's zones. Without the right to ask for them, targets lack this
    /// label, and the next look asks again.
    async fn zones(&self, api: &Api, region: &str) -> Arc<Zones> {
        let known = || self.zones.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(zones) = known().get(region) {
            return zones.clone();
        }
        let form = [("Action".to_owned(), "DescribeAvailabilityZones".to_owned())];
        let asked = api
            .ask(&form)
            .await
            .and_then(|answer| Answer::read(&answer)?.zones());
        match asked {
            Ok(zones) => known()
                .entry(region.to_owned())
                .or_insert(Arc::new(zones))
                .clone(),
            Err(error) => {
                tracing::debug!(
                    error = format!("{error:#}"),
                    "cannot describe availability zones"
                );
                Arc::default()
            }
        }
    }
}

/// The API of EC2 in one region.
struct Api {
    client: HttpClient,
    url: String,
}

impl Api {
    async fn ask(&self, form: &[(String, String)]) -> anyhow::Result<String> {
        let version = [("Version".to_owned(), VERSION.to_owned())];
        let fields = form.iter().chain(&version);
        let fields: Vec<String> = fields
            .map(|(name, value)| format!("{name}={}", escape(value)))
            .collect();
        let mut request = Request::new(Bytes::from(fields.join("&")));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = parse_url(&self.url).map_err(anyhow::Error::msg)?;
        let kind = HeaderValue::from_static("application/x-www-form-urlencoded; charset=utf-8");
        request.headers_mut().insert(header::CONTENT_TYPE, kind);
        let response = self.client.send(request).await?;
        let status = response.status();
        let answer = read(response, ANSWER_BYTES_MAX).await?;
        let answer = String::from_utf8_lossy(&answer).into_owned();
        ensure!(
            status.is_success(),
            "{} answered with status {status}: {}",
            ShownUrl(&self.url),
            with_shown_urls(&error_text(&answer))
        );
        Ok(answer)
    }
}

#[cfg(test)]
mod tests;
