//! `pyroscope.write`: writes each profile to a log for each endpoint, and sends it from there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::request::{encode, unpack};
use alloy_component::{ConsumeError, Context, ExportType, export};
use alloy_config::{Body, Decode};
use alloy_delivery::{
    Batching, EndpointBlock, Form, Group, Options, Piece, Retry, RetryLimit, Sink, SinkArguments,
    SinkComponent, WalSettings,
};
use alloy_formats::SpliceError;
use alloy_formats::telemetry::{
    Labels, Page, Profile, ProfileBatch, ProfileContent, write_metrics,
};

/// The arguments of the block.
#[derive(Debug, Clone, PartialEq)]
pub struct Arguments {
    external_labels: BTreeMap<String, String>,
    endpoints: Vec<EndpointArguments>,
    wal: WalSettings,
}

/// An `endpoint` block.
#[derive(Debug, Clone, PartialEq)]
struct EndpointArguments {
    common: EndpointBlock,
    retry: Retry,
    retry_limit: RetryLimit,
}

/// The maximum number of simultaneous requests to each endpoint. Each request has one profile.
const LANES: usize = 8;
/// The maximum number of bytes that are read from the log and not acknowledged.
const IN_FLIGHT_BYTES: usize = 32 << 20;

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::ignore_with_warning(
            body,
            &[(
                "tracing",
                "the requests have no trace context; the component tracing records them as spans",
            )],
        );
        Arguments {
            external_labels: body.optional("external_labels", BTreeMap::new()),
            endpoints: EndpointBlock::read_all(body),
            wal: body.block("wal").unwrap_or_default(),
        }
    }
}

impl AsRef<EndpointBlock> for EndpointArguments {
    fn as_ref(&self) -> &EndpointBlock {
        &self.common
    }
}

impl Decode for EndpointArguments {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::ignore_with_warning(
            body,
            &[(
                "debug_info_upload_timeout",
                "only pyroscope.ebpf, which is not here, uploads debug information",
            )],
        );
        EndpointArguments {
            common: EndpointBlock::read(body, Duration::from_secs(10), true),
            retry: Retry::read(body),
            retry_limit: RetryLimit::read(body),
        }
    }
}

/// The `pyroscope.write` component.
pub type Write = SinkComponent<Arguments>;

/// The endpoints of the component.
pub struct Endpoints {
    id: Arc<str>,
    external_labels: BTreeMap<String, String>,
    all: Group<()>,
}

impl EndpointArguments {
    fn options(&self, wal: &WalSettings, context: &Context) -> anyhow::Result<Options> {
        // Pyroscope may store the first profiles of a request and refuse the next. With one profile
        // in each request, none is stored twice.
        let batching = Batching {
            lanes: LANES,
            max_items: 1,
            max_bytes: usize::MAX,
            in_flight_bytes: IN_FLIGHT_BYTES,
            deadline: Duration::ZERO,
            form: Form {
                splice: only_one,
                split: |_| None,
                newer: None,
                with_points: None,
                weigh: Bytes::len,
            },
        };
        let fixed = [("connect-protocol-version", "1")];
        let mut options =
            self.common
                .options(&fixed, self.retry, batching, wal, &context.storage)?;
        options.policy.retry_limit = self.retry_limit;
        options.endpoint.unpack = Some(unpack);
        Ok(options)
    }
}

fn only_one(records: &[Bytes]) -> Result<Bytes, SpliceError> {
    if let [record] = records {
        Ok(record.clone())
    } else {
        Err(SpliceError::Mixed)
    }
}

impl SinkArguments for Arguments {
    const NAME: &'static str = "pyroscope.write";
    type Sink = Endpoints;

    fn open(&self, context: &Context) -> anyhow::Result<Endpoints> {
        let all = Group::open(&self.endpoints, context, |endpoint| {
            Ok((endpoint.options(&self.wal, context)?, ()))
        })?;
        let all = all.when_full(self.wal.when_full);
        Ok(Endpoints {
            id: context.id.clone(),
            external_labels: self.external_labels.clone(),
            all,
        })
    }
}

impl Sink for Endpoints {
    const EXPORT: ExportType = ("receiver", export::profiles_receiver);
    type Batch = ProfileBatch;
    type Endpoint = ();

    fn endpoints(&self) -> &Group<()> {
        &self.all
    }

    async fn store(&self, batch: &ProfileBatch) -> Result<(), ConsumeError> {
        let pieces: Vec<Piece> = batch
            .profiles
            .iter()
            .map(|profile| self.piece(profile))
            .collect();
        self.all.store(&self.id, |_| &pieces).await
    }

    fn collect(&self, page: &mut Page) {
        for (outbox, ()) in self.all.iter() {
            let labels = [("endpoint", outbox.url())];
            outbox.collect_as(page, &labels, "alloy_pyroscope_write_rejected_profiles_total", |page, metrics| {
                write_metrics! { page,
                    /// Profiles that the endpoint has acknowledged.
                    counter("pyroscope_write_sent_profiles_total") = metrics.sent_items,
                    /// Bytes of acknowledged requests.
                    counter("pyroscope_write_sent_bytes_total") = metrics.sent_bytes,
                    /// Profiles that the endpoint refused for good.
                    counter("pyroscope_write_dropped_profiles_total") = metrics.rejected_items,
                    /// Bytes of profiles that the endpoint refused for good.
                    counter("pyroscope_write_dropped_bytes_total") = metrics.rejected_bytes,
                    /// Profiles sent again after an error that may pass.
                    counter("pyroscope_write_retries_total") = metrics.retried_items,
                    /// Profiles written to the WAL.
                    counter("alloy_pyroscope_write_accepted_profiles_total") = metrics.accepted_items,
                    /// Time of one request.
                    histogram("pyroscope_write_latency", type = "push_downstream") = metrics.request_seconds,
                }
            });
        }
    }
}

impl Endpoints {
    fn piece(&self, profile: &Profile) -> Piece {
        let labels = self.outgoing(profile);
        Piece {
            lane: labels.as_ref().fingerprint(),
            items: 1,
            newest_ms: profile.taken_ms,
            tenant: None,
            origin: None,
            series: None,
            body: encode(profile, &labels),
        }
    }

    /// Returns the labels that are sent.
    fn outgoing(&self, profile: &Profile) -> Labels {
        let is_ingest = matches!(profile.content, ProfileContent::Ingest { .. });
        let is_sent = |name: &str| {
            is_ingest || !name.starts_with("__") || matches!(name, "__name__" | "__delta__")
        };
        let own = profile.labels.iter().filter(|(name, _)| is_sent(name));
        // An SDK names the service where other profiles have their type.
        let service = profile.labels.get("service_name").filter(|_| is_ingest);
        let service = service.map(|service| ("__name__", service));
        let external = self
            .external_labels
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        Labels::new(own.chain(service).chain(external))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_of_discovery_are_not_sent_and_external_labels_win() {
        let external_labels = BTreeMap::from([("cluster".to_owned(), "eu".to_owned())]);
        let endpoints = Endpoints {
            id: "a".into(),
            external_labels,
            all: Group::default(),
        };
        let pairs = [
            ("__address__", "a:1"),
            ("__delta__", "false"),
            ("__name__", "memory"),
            ("__session_id__", "1"),
            ("cluster", "old"),
            ("service_name", "shop"),
        ];
        let check = |content: ProfileContent, expected: &str| {
            let profile = Profile {
                labels: Labels::new(pairs),
                taken_ms: 0,
                content,
            };
            assert_eq!(endpoints.outgoing(&profile).as_ref().to_string(), expected);
        };
        check(
            ProfileContent::Pprof {
                id: "".into(),
                data: Bytes::new(),
            },
            "{__delta__=\"false\", __name__=\"memory\", cluster=\"eu\", service_name=\"shop\"}",
        );
        check(
            ProfileContent::Ingest {
                query: "".into(),
                content_type: "".into(),
                body: Bytes::new(),
            },
            "{__address__=\"a:1\", __delta__=\"false\", __name__=\"shop\", __session_id__=\"1\", cluster=\"eu\", \
             service_name=\"shop\"}",
        );
    }
}
