//! [`Configuration`]: the file of the simulated agents. The seed chooses the pipelines beside the scraping.

use sha2::{Digest as _, Sha256};

use crate::files::{LOCAL_GLOB, SHARED_GLOB};
use crate::network::{ENDPOINTS, SOURCES};
use crate::promise::history::{Ms, SLOT_MS};
use crate::promise::schedule::{Kind, Schedule};

pub(crate) const OTLP_PORT: u16 = 4318;
pub(crate) const DECISION_WAIT_MS: Ms = 5000;
pub(crate) const REFRESH_MS: Ms = 2000;

/// The faults that give some members another file than the others.
pub(crate) const OWN_FILES: [Kind; 3] = [Kind::NoScraper, Kind::NoSharedFiles, Kind::OtherGroups];
/// The tenant of the first target, in a run with tenants.
pub(crate) const FAILING_TENANT: &str = "closed";

/// The additions for sums to `discovery.relabel`, to `clustering`, and to `prometheus.scrape`.
const SUMS: [&str; 3] = [
    r#"; rule { source_labels = ["target"]; target_label = "service"; action = "hashmod"; modulus = 6 }"#,
    r#"; group_by = ["service"]"#,
    r#"; aggregate { match = "answer"; by = ["service"]; type = "counter"; keep_raw = true }
    aggregate { match = "generation"; by = ["service"]; type = "gauge"; keep_raw = true }"#,
];

/// The work of the agents beside the scraping of shared targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Workload {
    OnlyScrapes,
    /// The samples also go to a second endpoint, which never fails.
    Mirror,
    /// The agents read shared files, and each reads a file of its own machine.
    Files,
    /// The lines also go to a second endpoint, which never fails.
    MirroredFiles,
    /// Clients push traces, which are sampled, and deltas.
    Pushes,
    FilesAndPushes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Configuration {
    workload: Workload,
    sample_limit: u64,
    release: u64,
    scrape_label: String,
    pub(crate) drops_all: bool,
    mirror_path: &'static str,
    pub(crate) has_copies: bool,
    queue_config: String,
    has_sums: bool,
    has_tenants: bool,
    /// True if each target is a group.
    has_groups: bool,
    /// True if the targets come from `discovery.file`.
    pub(crate) has_target_files: bool,
    /// False if the members load their files without a trial, because these differ on purpose.
    pub(crate) is_staged: bool,
    /// The kinds of `OWN_FILES` that apply to this file.
    pub(crate) differences: Vec<Kind>,
}

impl Workload {
    pub(crate) fn of(seed: u64) -> Workload {
        match seed % 8 {
            0 | 4 => Workload::OnlyScrapes,
            1 => Workload::Files,
            5 => Workload::MirroredFiles,
            2 | 6 => Workload::Pushes,
            3 => Workload::Mirror,
            _ => Workload::FilesAndPushes,
        }
    }
}

impl Configuration {
    pub(crate) fn new(schedule: &Schedule) -> Self {
        let choice = |kind| {
            let mut faults = schedule.faults.iter();
            Some(faults.find(|fault| fault.kind == kind)?.choice)
        };
        let small_requests = choice(Kind::SmallRequests)
            .map(|samples| format!("; queue_config {{ max_samples_per_send = {samples} }}"));
        Configuration {
            workload: Workload::of(schedule.seed),
            sample_limit: 1000 + choice(Kind::LargePage).unwrap_or(0),
            release: 0,
            scrape_label: "all".to_owned(),
            drops_all: false,
            mirror_path: "mirror",
            has_copies: true,
            queue_config: small_requests.unwrap_or_default(),
            has_sums: false,
            has_tenants: choice(Kind::FailingTenant).is_some(),
            has_groups: choice(Kind::OtherGroups).is_some(),
            has_target_files: choice(Kind::BadTargetFile).is_some(),
            is_staged: OWN_FILES.into_iter().all(|kind| choice(kind).is_none()),
            differences: Vec::new(),
        }
    }

    pub(crate) fn change(&mut self, rollout: Kind) {
        match rollout {
            Kind::NewLabel => self.release += 1,
            Kind::NewName => self.scrape_label.push('_'),
            Kind::BadRollout => self.drops_all = true,
            // No page reaches this limit.
            _ => self.sample_limit += 1,
        }
    }

    /// Gives the second endpoint for samples a path that it does not have.
    pub(crate) fn break_mirror(&mut self) {
        self.mirror_path = "mirror/nowhere";
    }

    pub(crate) fn lengthen_batch_wait(&mut self) {
        self.queue_config =
            r#"; queue_config { batch_send_deadline = "5s"; max_samples_per_send = 1 }"#.to_owned();
    }

    /// Divides the targets into services, and adds a counter and a gauge for each.
    pub(crate) fn add_sums(&mut self) {
        self.has_sums = true;
    }

    /// Returns the SHA-256 of the file.
    pub(crate) fn version(&self) -> String {
        let hash = Sha256::digest(self.text());
        hash.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Remote write has its defaults. The other endpoints retry sooner, or their data would be up to 30 s late after an outage.
    pub(crate) fn text(&self) -> String {
        let parts = [self.scraping(), self.remote_write(), self.other_pipelines()];
        let logging = match std::env::var_os("PROMISE_DEBUG") {
            Some(_) => "\nlogging { level = \"debug\" }\n",
            None => "",
        };
        parts.concat().replace("; ", "\n") + logging
    }

    fn scraping(&self) -> String {
        let Configuration {
            sample_limit,
            release,
            scrape_label,
            ..
        } = self;
        if self.differences.contains(&Kind::NoScraper) {
            return String::new();
        }
        let [services, mut group_by, sums] = if self.has_sums { SUMS } else { [""; 3] };
        if self.differences.contains(&Kind::OtherGroups) {
            group_by = r#"; group_by = ["release", "target"]"#;
        } else if self.has_groups {
            group_by = r#"; group_by = ["target"]"#;
        }
        let (discovery, place) = match self.has_target_files {
            true => ("discovery.file", r#"files = ["targets/*.json"]"#.to_owned()),
            false => (
                "discovery.http",
                format!(r#"url = "http://{SOURCES}/targets""#),
            ),
        };
        format!(
            r#"
{discovery} "all" {{ {place}; refresh_interval = "{REFRESH_MS}ms" }}
discovery.relabel "all" {{ targets = {discovery}.all.targets; rule {{ target_label = "release"; replacement = "{release}" }}{services} }}
prometheus.scrape "{scrape_label}" {{
  targets = discovery.relabel.all.output; forward_to = [prometheus.relabel.trim.receiver]; job_name = "pages"
  scrape_interval = "{SLOT_MS}ms"; scrape_timeout = "4s"; sample_limit = {sample_limit}; clustering {{ enabled = true{group_by} }}{sums}
}}"#
        )
    }

    fn remote_write(&self) -> String {
        let queue_config = &self.queue_config;
        let dropped = if self.drops_all { ".*" } else { "nothing" };
        let mirror = match self.workload {
            Workload::Mirror => ", prometheus.remote_write.mirror.receiver",
            _ => "",
        };
        let (tenant_rules, tenant_label) = match self.has_tenants {
            true => (
                format!(
                    r#"; rule {{ target_label = "tenant"; replacement = "open" }}
  rule {{ source_labels = ["target"]; regex = "0"; target_label = "tenant"; replacement = "{FAILING_TENANT}" }}"#
                ),
                r#"; tenant_label = "tenant""#,
            ),
            false => (String::new(), ""),
        };
        format!(
            r#"
prometheus.relabel "trim" {{
  forward_to = [prometheus.remote_write.store.receiver{mirror}]; rule {{ source_labels = ["__name__"]; regex = "{dropped}"; action = "drop" }}{tenant_rules}
}}
prometheus.remote_write "store" {{ endpoint {{ url = "http://{ENDPOINTS}/samples"{tenant_label}{queue_config} }}; wal {{ segment_bytes = "1MiB" }} }}
"#
        )
    }

    fn other_pipelines(&self) -> String {
        match self.workload {
            Workload::OnlyScrapes => String::new(),
            Workload::Mirror => format!(
                r#"prometheus.remote_write "mirror" {{ endpoint {{ url = "http://{ENDPOINTS}/{}" }}; wal {{ segment_bytes = "1MiB" }} }}"#,
                self.mirror_path
            ),
            Workload::Files | Workload::MirroredFiles => self.file_pipelines(),
            Workload::Pushes => push_pipelines(),
            Workload::FilesAndPushes => self.file_pipelines() + &push_pipelines(),
        }
    }

    fn file_pipelines(&self) -> String {
        let line_mirror = match self.workload {
            Workload::MirroredFiles => {
                format!(
                    r#"endpoint {{ url = "http://{ENDPOINTS}/mirror/lines"; max_backoff_period = "2s" }}"#
                )
            }
            _ => String::new(),
        };
        let mut shared = format!(
            r#"
local.file_match "shared" {{ path_targets = [{{ __path__ = "{SHARED_GLOB}" }}]; sync_period = "{REFRESH_MS}ms" }}
loki.source.file "shared" {{ targets = local.file_match.shared.targets; forward_to = [loki.write.store.receiver]; clustering {{ enabled = true }} }}"#
        );
        if self.differences.contains(&Kind::NoSharedFiles) {
            shared.clear();
        }
        format!(
            r#"{shared}
local.file_match "own" {{ path_targets = [{{ __path__ = "{LOCAL_GLOB}" }}]; sync_period = "{REFRESH_MS}ms" }}
loki.source.file "own" {{ targets = local.file_match.own.targets; forward_to = [loki.write.store.receiver] }}
loki.write "store" {{ endpoint {{ url = "http://{ENDPOINTS}/lines"; max_backoff_period = "2s" }}; {line_mirror}; wal {{ segment_bytes = "1MiB" }} }}
"#
        )
    }
}

fn push_pipelines() -> String {
    format!(
        r#"
otelcol.receiver.otlp "all" {{
  http {{ endpoint = "0.0.0.0:{OTLP_PORT}" }}
  output {{ traces = [otelcol.processor.tail_sampling.errors.input]; metrics = [otelcol.exporter.prometheus.store.input] }}
}}
otelcol.exporter.prometheus "store" {{ forward_to = [prometheus.remote_write.store.receiver] }}
otelcol.processor.tail_sampling "errors" {{
  decision_wait = "{DECISION_WAIT_MS}ms"; clustering {{ enabled = true }}
  policy {{ name = "errors"; type = "status_code"; status_code {{ status_codes = ["ERROR"] }} }}
  output {{ traces = [otelcol.exporter.otlphttp.store.input] }}
}}
otelcol.exporter.otlphttp "store" {{
  client {{ endpoint = "http://{ENDPOINTS}"; compression = "none" }}
  retry_on_failure {{ initial_interval = "500ms"; max_interval = "2s" }}; wal {{ segment_bytes = "1MiB" }}
}}
"#
    )
}
