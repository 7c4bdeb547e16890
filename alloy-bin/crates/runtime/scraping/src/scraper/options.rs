//! The arguments of a `prometheus.scrape` block that control how targets are scraped.

use std::collections::BTreeMap;
use std::time::Duration;

use super::pace::{INTERVAL_MIN, Pace};
use crate::MetadataAudience;
use crate::policy::CustomBuckets;
use crate::{
    Common, Compression, LabelPolicy, Limits, NamePolicy, Policy, SeriesRules, Settings,
    TimestampPolicy,
};
use alloy_config::{Body, ConversionError, Decode, FromValue, Value};
use alloy_formats::telemetry::NativeHistogram;
use alloy_formats::{Escaping, Histograms, Protocol, accept_header};
use alloy_go_compat::size::ByteSize;
use alloy_http::HttpClientOptions;
use alloy_ownership::Sharing;

/// The decoded arguments.
#[derive(Clone, PartialEq)]
pub struct Options {
    /// The label `job` of targets that have no such label.
    pub job_name: Option<String>,
    /// The scheme, `http` or `https`, of targets without `__scheme__`.
    pub scheme: String,
    /// The path of targets without `__metrics_path__`.
    pub metrics_path: String,
    /// The query parameters of each request.
    pub params: BTreeMap<String, Vec<String>>,
    /// Maximum number of targets. Above it all targets are down; 0 means no limit.
    pub target_limit: usize,
    /// The settings that do not depend on the target.
    pub settings: Settings,
}

/// Default limit for the size of a page. Alloy has no limit, but one page of 1 GB should not end
/// the agent. The largest pages in practice have about 100 MB.
const BODY_SIZE_LIMIT: ByteSize = ByteSize(256 << 20);

const TIMEOUT: Duration = Duration::from_secs(10);

impl Decode for Options {
    fn decode(body: &mut Body<'_>) -> Self {
        for name in UNSUPPORTED_FLAGS {
            let why = "the agent adds no labels or samples to a page; leave it out";
            alloy_config::only(
                body,
                name,
                false,
                &format!("{name} is known to Alloy but not supported here: {why}"),
            );
        }
        alloy_config::ignore_with_warning(
            body,
            &[(
                "scrape_failure_log_file",
                "the agent's log and the targets' page have the errors",
            )],
        );
        let wants_protobuf = body.optional("enable_protobuf_negotiation", false);
        let policy = policy(body, wants_protobuf);
        // If all names are accepted, the target does not have to escape them.
        let default = if policy.names == NamePolicy::Utf8 {
            Escaping::AllowUtf8
        } else {
            Escaping::default()
        };
        let EscapingName(escaping) =
            body.optional("metric_name_escaping_scheme", EscapingName(Some(default)));
        let escaping = escaping.unwrap_or(default);
        let interval = body.optional("scrape_interval", Duration::from_secs(60));
        let timeout = body.optional("scrape_timeout", TIMEOUT);
        // As in Prometheus, zero stands for the default, as far as the interval allows.
        let timeout = if timeout.is_zero() {
            TIMEOUT.min(interval)
        } else {
            timeout
        };
        let body_size_limit = body.optional("body_size_limit", BODY_SIZE_LIMIT);
        let compression = body.optional("enable_compression", true);
        let options = Options {
            job_name: body
                .optional("job_name", None)
                .filter(|name: &String| !name.is_empty()),
            scheme: body.optional("scheme", "http".to_owned()),
            metrics_path: body.optional("metrics_path", "/metrics".to_owned()),
            params: body.optional("params", BTreeMap::new()),
            target_limit: body.optional("target_limit", 0),
            settings: Settings {
                interval,
                limits: Limits {
                    timeout,
                    body_bytes: if body_size_limit.0 == 0 {
                        usize::MAX
                    } else {
                        body_size_limit.0 as usize
                    },
                    compression: if compression {
                        Compression::Gzip
                    } else {
                        Compression::Identity
                    },
                },
                accept: accept_header(
                    &protocols(body, wants_protobuf, policy.histograms),
                    escaping,
                ),
                fallback: fallback(body),
                policy,
                rules: SeriesRules::default(),
                extra_metrics: body.optional("extra_metrics", false),
                refusal: None,
                http: HttpClientOptions::read(body, true),
            },
        };
        if interval < INTERVAL_MIN {
            body.error_at("scrape_interval", "must be at least 10ms");
        }
        if timeout > interval {
            let message = "must be above zero and not longer than scrape_interval";
            body.error_at("scrape_timeout", format!("scrape_timeout {message}"));
        }
        if escaping == Escaping::AllowUtf8 && policy.names == NamePolicy::Legacy {
            let message = "\"allow-utf-8\" needs metric_name_validation_scheme = \"utf8\"";
            body.error_at("metric_name_escaping_scheme", message);
        }
        if !matches!(options.scheme.as_str(), "http" | "https") {
            body.error_at("scheme", "must be \"http\" or \"https\"");
        }
        options
    }
}

impl Options {
    /// The values that all targets share. `job` is the label of targets without a job. The settings
    /// are not included.
    pub fn common(&self, job: &str, excluded_labels: &[String]) -> Common {
        let params = self.params.iter();
        let params = params.flat_map(|(name, values)| {
            values
                .iter()
                .map(move |value| (name.clone(), value.clone()))
        });
        Common {
            scheme: self.scheme.clone(),
            path: self.metrics_path.clone(),
            params: params.collect(),
            job: self.job_name.as_deref().unwrap_or(job).to_owned(),
            excluded_labels: excluded_labels.to_vec(),
        }
    }

    /// The pace of targets that have no pace of their own.
    pub fn pace(&self) -> Pace {
        Pace {
            interval: self.settings.interval,
            timeout: self.settings.limits.timeout,
        }
    }

    /// The settings for the targets with this pace. `targets` is the number of all targets: as in
    /// Prometheus, all of them are down if it is over the limit.
    pub fn settings_for(&self, targets: usize, pace: Pace) -> Settings {
        let limit = self.target_limit;
        let refusal = (limit > 0 && targets > limit)
            .then(|| format!("{targets} targets are more than {limit} (target_limit)"));
        let limits = Limits {
            timeout: pace.timeout,
            ..self.settings.limits.clone()
        };
        Settings {
            refusal,
            interval: pace.interval,
            limits,
            ..self.settings.clone()
        }
    }
}

/// Features of Alloy that this agent does not support; the configuration may only switch them off.
const UNSUPPORTED_FLAGS: [&str; 2] = [
    "enable_type_and_unit_labels",
    "start_timestamp_zero_ingestion",
];

/// The protocols to ask for, the best first. Native histograms exist in one format only.
fn protocols(body: &mut Body<'_>, wants_protobuf: bool, histograms: Histograms) -> Vec<Protocol> {
    let named: Option<Vec<String>> = body.optional("scrape_protocols", None);
    let Some(named) = named else {
        let with_protobuf = wants_protobuf || histograms != Histograms::Classic;
        return if with_protobuf {
            Protocol::ALL.into()
        } else {
            Protocol::DEFAULT.into()
        };
    };
    let protocols: Vec<Protocol> = named
        .iter()
        .filter_map(|name| protocol(body, "scrape_protocols", name))
        .collect();
    // Alloy does not know whether the default is written out.
    if protocols == Protocol::DEFAULT && (wants_protobuf || histograms != Histograms::Classic) {
        return Protocol::ALL.into();
    }
    if wants_protobuf {
        body.error_at(
            "enable_protobuf_negotiation",
            "scrape_protocols says what to ask for; only one of them can be set",
        );
    } else if histograms != Histograms::Classic && !protocols.contains(&Protocol::PrometheusProto) {
        body.error_at(
            "scrape_protocols",
            "scrape_native_histograms needs \"PrometheusProto\" among the protocols",
        );
    }
    protocols
}

fn fallback(body: &mut Body<'_>) -> Option<Protocol> {
    let name = body.optional("scrape_fallback_protocol", "PrometheusText0.0.4".to_owned());
    if name.is_empty() {
        None
    } else {
        protocol(body, "scrape_fallback_protocol", &name)
    }
}

fn protocol(body: &mut Body<'_>, attribute: &str, name: &str) -> Option<Protocol> {
    let protocol = Protocol::from_name(name);
    if protocol.is_none() {
        let known = Protocol::ALL.map(Protocol::name).join(", ");
        body.error_at(
            attribute,
            format!("{name:?} is not supported here; {known} are"),
        );
    }
    protocol
}

fn policy(body: &mut Body<'_>, wants_protobuf: bool) -> Policy {
    let honors_labels = body.optional("honor_labels", false);
    let honors_timestamps = body.optional("honor_timestamps", true);
    let schemes = [("legacy", NamePolicy::Legacy), ("utf8", NamePolicy::Utf8)];
    let scheme: Value = body.optional("metric_name_validation_scheme", "legacy".into());
    let names = ConversionError::one_of(&scheme, &schemes).unwrap_or_else(|_| {
        body.error_at(
            "metric_name_validation_scheme",
            "must be \"legacy\" or \"utf8\"",
        );
        NamePolicy::Legacy
    });
    // If only protobuf is configured, it is unknown whether the endpoints accept native histograms,
    // so the classic histograms are kept as well.
    let native: Option<bool> = body.optional("scrape_native_histograms", None);
    let classic = body.optional(
        "scrape_classic_histograms",
        wants_protobuf && native.is_none(),
    );
    let native = native.unwrap_or(wants_protobuf);
    Policy {
        histograms: match (native, classic) {
            (false, _) => Histograms::Classic,
            (true, false) => Histograms::Native,
            (true, true) => Histograms::Both,
        },
        custom_buckets: match (
            body.optional("convert_classic_histograms_to_nhcb", false),
            classic,
        ) {
            (false, _) => CustomBuckets::Never,
            (true, false) => CustomBuckets::Instead,
            (true, true) => CustomBuckets::Beside,
        },
        audience: match body.optional("honor_metadata", None) {
            None => MetadataAudience::Otlp,
            Some(true) => MetadataAudience::All,
            Some(false) => MetadataAudience::Nobody,
        },
        metadata: false,
        creations: false,
        bucket_limit: body.optional("native_histogram_bucket_limit", 0),
        schema_max: NativeHistogram::schema_of(
            body.optional("native_histogram_min_bucket_factor", 0.0),
        ),
        labels: if honors_labels {
            LabelPolicy::Page
        } else {
            LabelPolicy::Target
        },
        timestamps: if honors_timestamps {
            TimestampPolicy::Page
        } else {
            TimestampPolicy::Slot
        },
        names,
        tracks_timestamps: body.optional("track_timestamps_staleness", false),
        sample_limit: body.optional("sample_limit", 0),
        label_limit: body.optional("label_limit", 0),
        label_name_length_limit: body.optional("label_name_length_limit", 0),
        label_value_length_limit: body.optional("label_value_length_limit", 0),
    }
}

/// A `clustering` block.
#[derive(Default)]
pub struct Clustering {
    /// Tells whether the members of the cluster share the targets.
    pub sharing: Sharing,
    /// True if the block says `enabled = false`.
    pub is_declined: bool,
    /// Labels that do not influence the choice of the owner.
    pub excluded_labels: Vec<String>,
    /// True if this member tries to scrape targets that their owner cannot reach.
    pub falls_back: bool,
}

impl Decode for Clustering {
    fn decode(body: &mut Body<'_>) -> Self {
        let written = Sharing::as_written(body);
        let sharing = written.for_sources(body);
        let falls_back = body.optional("fallback", false) && !body.is_turned_off("clustering");
        if falls_back && sharing == Sharing::Alone {
            body.error_at(
                "fallback",
                "needs enabled = true, because another member has to scrape the target",
            );
        }
        Clustering {
            sharing,
            is_declined: written == Sharing::Alone,
            excluded_labels: body.optional("excluded_labels", Vec::new()),
            falls_back,
        }
    }
}

/// An escaping scheme, with the name that the configuration uses. An empty name stands for the default.
#[derive(Clone, Copy, PartialEq)]
struct EscapingName(Option<Escaping>);

impl FromValue for EscapingName {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        if *value == Value::from("") {
            return Ok(EscapingName(None));
        }
        ConversionError::one_of(
            value,
            &Escaping::ALL.map(|escaping| (escaping.name(), EscapingName(Some(escaping)))),
        )
    }
}
