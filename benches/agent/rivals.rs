//! Adapters: how each agent is configured and started for the same work.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use alloy_bin::testing::process::{Process, Start, free_addresses};
use anyhow::Context as _;

use super::logs;

/// An agent, as it is given on the command line.
#[derive(Debug, Clone)]
pub(crate) struct Rival {
    name: &'static str,
    pub(crate) kind: Kind,
    program: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Ours,
    /// Ours, with remote write 2.0.
    Ours2,
    GrafanaAlloy,
    Prometheus,
    Vmagent,
    Promtail,
}

impl Kind {
    /// `before` is another build of our agent.
    const ALL: [(&'static str, Kind); 7] = [
        ("ours", Kind::Ours),
        ("before", Kind::Ours),
        ("ours2", Kind::Ours2),
        ("grafana-alloy", Kind::GrafanaAlloy),
        ("prometheus", Kind::Prometheus),
        ("vmagent", Kind::Vmagent),
        ("promtail", Kind::Promtail),
    ];

    /// Whether it does that sort of work at all.
    pub(crate) fn can(self, scenario: &str) -> bool {
        let has_logs = scenario.starts_with("logs-");
        let has_cluster =
            scenario.starts_with("failover-") || matches!(scenario, "soak" | "member");
        match self {
            Kind::Ours => true,
            Kind::GrafanaAlloy => scenario != "soak",
            Kind::Promtail => has_logs,
            Kind::Ours2 | Kind::Prometheus | Kind::Vmagent => !has_logs && !has_cluster,
        }
    }
}

impl FromStr for Rival {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, program) = text.split_once('=').ok_or("expected KIND=PROGRAM")?;
        let kind = Kind::ALL.iter().find(|(known, _)| *known == name);
        let (name, kind) = kind.ok_or_else(|| format!("no agent is known as {name}"))?;
        Ok(Rival {
            name,
            kind: *kind,
            program: PathBuf::from(program),
        })
    }
}

/// What to scrape, and where it goes.
pub(crate) struct Scrapes<'a> {
    pub(crate) targets: &'a dyn Fn(usize) -> SocketAddr,
    pub(crate) count: usize,
    pub(crate) interval_s: u64,
    pub(crate) write_url: &'a str,
}

/// The settings of scrapes that differ from the defaults.
#[derive(Clone, Copy, Default)]
pub(crate) struct Pipeline {
    /// True if targets and endpoint use TLS. Their certificate is not verified.
    pub(crate) has_tls: bool,
    /// True if series are relabeled before they are written: one metric in eight is dropped, and one label.
    pub(crate) relabels: bool,
    /// True if the endpoint has a rule that matches nothing.
    pub(crate) has_write_rule: bool,
    /// True if the members of a cluster share the targets.
    pub(crate) is_clustered: bool,
    /// True if a request has up to 10,000 samples, as with the defaults of vmagent.
    pub(crate) has_large_requests: bool,
}

/// What to follow, and where it goes.
pub(crate) struct Follows<'a> {
    pub(crate) logs: &'a Path,
    pub(crate) kind: logs::Kind,
    pub(crate) push_url: &'a str,
}

impl Rival {
    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    /// Scrapes, with its storage in that folder.
    pub(crate) fn scrape(&self, folder: &Path, work: &Scrapes<'_>) -> anyhow::Result<Process> {
        self.scrape_with(folder, work, Pipeline::default())
    }

    /// Does the same with other settings.
    pub(crate) fn scrape_with(
        &self,
        folder: &Path,
        work: &Scrapes<'_>,
        pipeline: Pipeline,
    ) -> anyhow::Result<Process> {
        let address = free_addresses(1)?[0];
        let write_rules = if pipeline.has_write_rule {
            WRITE_RULES
        } else {
            "[]"
        };
        let storage = folder.join("storage");
        let arguments = match self.kind {
            Kind::Ours | Kind::GrafanaAlloy => alloy_run(
                folder,
                address,
                &alloy_scrapes(work, pipeline, "prometheus.WriteRequest"),
            )?,
            Kind::Ours2 => alloy_run(
                folder,
                address,
                &alloy_scrapes(work, pipeline, "io.prometheus.write.v2.Request"),
            )?,
            Kind::Prometheus => {
                let write = format!(
                    "remote_write:\n- url: {}\n  tls_config: {{insecure_skip_verify: true}}\n  write_relabel_configs: {write_rules}\n",
                    work.write_url
                );
                let config = write_file(
                    folder,
                    "scrape.yml",
                    &(yaml_scrapes(work, pipeline) + &write),
                )?;
                vec![
                    format!("--config.file={config}"),
                    "--enable-feature=agent".to_owned(),
                    format!("--storage.agent.path={}", storage.display()),
                    format!("--web.listen-address={address}"),
                    "--log.level=warn".to_owned(),
                ]
            }
            Kind::Vmagent => vec![
                format!(
                    "-promscrape.config={}",
                    write_file(folder, "scrape.yml", &yaml_scrapes(work, pipeline))?
                ),
                format!("-remoteWrite.url={}", work.write_url),
                format!("-remoteWrite.tmpDataPath={}", storage.display()),
                "-remoteWrite.forcePromProto".to_owned(),
                "-remoteWrite.tlsInsecureSkipVerify".to_owned(),
                format!(
                    "-remoteWrite.urlRelabelConfig={}",
                    write_file(folder, "write.yml", write_rules)?
                ),
                "-promscrape.maxScrapeSize=64MB".to_owned(),
                format!("-httpListenAddr={address}"),
            ],
            Kind::Promtail => anyhow::bail!("promtail scrapes nothing"),
        };
        self.start(folder, address, arguments)
    }

    /// Follows log files.
    pub(crate) fn follow(&self, folder: &Path, work: &Follows<'_>) -> anyhow::Result<Process> {
        let address = free_addresses(1)?[0];
        let arguments = match self.kind {
            Kind::Ours | Kind::GrafanaAlloy => alloy_run(folder, address, &alloy_follows(work))?,
            Kind::Promtail => {
                let config = write_file(folder, "promtail.yml", &promtail(folder, address, work))?;
                vec![format!("-config.file={config}")]
            }
            Kind::Ours2 | Kind::Prometheus | Kind::Vmagent => {
                anyhow::bail!("{} follows no files", self.name())
            }
        };
        self.start(folder, address, arguments)
    }

    /// Starts a cluster whose members share the targets.
    pub(crate) fn scrape_in_cluster(
        &self,
        folder: &Path,
        work: &Scrapes<'_>,
        size: usize,
    ) -> anyhow::Result<Vec<Process>> {
        let pipeline = Pipeline {
            is_clustered: true,
            ..Pipeline::default()
        };
        let config = alloy_scrapes(work, pipeline, "prometheus.WriteRequest");
        self.cluster(folder, &config, size)
    }

    /// Starts a cluster with that configuration in Alloy's language.
    pub(crate) fn cluster(
        &self,
        folder: &Path,
        config: &str,
        size: usize,
    ) -> anyhow::Result<Vec<Process>> {
        let addresses = free_addresses(size)?;
        let join: Vec<String> = addresses.iter().map(SocketAddr::to_string).collect();
        let mut members = Vec::new();
        for (index, address) in addresses.into_iter().enumerate() {
            let folder = member_folder(folder, index);
            let mut arguments = alloy_run(&folder, address, config)?;
            arguments.extend([
                "--cluster.enabled".to_owned(),
                "--cluster.name=bench".to_owned(),
                format!("--cluster.node-name=agent-{index}"),
                format!("--cluster.join-addresses={}", join.join(",")),
                format!("--cluster.advertise-address={address}"),
            ]);
            members.push(self.start(&folder, address, arguments)?);
        }
        Ok(members)
    }

    fn start(
        &self,
        folder: &Path,
        address: SocketAddr,
        arguments: Vec<String>,
    ) -> anyhow::Result<Process> {
        Process::start(Start {
            program: self.program.clone(),
            arguments: arguments.into_iter().map(Into::into).collect(),
            address,
            log: folder.join("agent.log"),
        })
    }
}

/// The storage of a member of the cluster in that folder.
pub(crate) fn member_storage(folder: &Path, index: usize) -> PathBuf {
    member_folder(folder, index).join("storage")
}

fn member_folder(folder: &Path, index: usize) -> PathBuf {
    folder.join(format!("agent-{index}"))
}

/// The arguments of our agent, and of Grafana Alloy.
fn alloy_run(folder: &Path, address: SocketAddr, config: &str) -> anyhow::Result<Vec<String>> {
    Ok(vec![
        "run".to_owned(),
        write_file(folder, "config.alloy", config)?,
        format!("--storage.path={}", folder.join("storage").display()),
        format!("--server.http.listen-addr={address}"),
        // Otherwise Grafana Alloy sends usage statistics to its makers.
        "--disable-reporting".to_owned(),
    ])
}

fn write_file(folder: &Path, name: &str, text: &str) -> anyhow::Result<String> {
    std::fs::create_dir_all(folder)?;
    let path = folder.join(name);
    std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path.display().to_string())
}

/// The rules of [`Pipeline`], in YAML and in Alloy's language.
const WRITE_RULES: &str = "[{action: drop, source_labels: [__name__], regex: nothing_.*}]";
const RULES: &str = "[{action: drop, source_labels: [__name__], regex: '[a-z]+_queue_.*'}, {action: labeldrop, regex: name}]";
const ALLOY_WRITE_RULES: &str = r#"write_relabel_config {
			action        = "drop"
			source_labels = ["__name__"]
			regex         = "nothing_.*"
		}"#;
const ALLOY_RULES: &str = r#"prometheus.relabel "bench" {
	forward_to = [prometheus.remote_write.bench.receiver]
	rule {
		action        = "drop"
		source_labels = ["__name__"]
		regex         = "[a-z]+_queue_.*"
	}
	rule {
		action = "labeldrop"
		regex  = "name"
	}
}"#;

fn alloy_scrapes(work: &Scrapes<'_>, pipeline: Pipeline, message: &str) -> String {
    let (scheme, tls) = if pipeline.has_tls {
        ("https", "tls_config { insecure_skip_verify = true }")
    } else {
        ("http", "")
    };
    let (next, rules) = if pipeline.relabels {
        ("relabel", ALLOY_RULES)
    } else {
        ("remote_write", "")
    };
    let write_rules = if pipeline.has_write_rule {
        ALLOY_WRITE_RULES
    } else {
        ""
    };
    let clustering = if pipeline.is_clustered {
        "clustering { enabled = true }"
    } else {
        ""
    };
    let queue = if pipeline.has_large_requests {
        "queue_config { max_samples_per_send = 10000 }"
    } else {
        ""
    };
    let mut targets = String::new();
    for index in 0..work.count {
        writeln!(
            targets,
            "{{\"__address__\" = \"{}\", \"__metrics_path__\" = \"/t/{index}/metrics\", \"instance\" = \"host-{index:05}\", \"job\" = \"bench\"}},",
            (work.targets)(index)
        )
        .expect("a String takes every write");
    }
    format!(
        r#"prometheus.scrape "bench" {{
	targets         = [
{targets}]
	forward_to      = [prometheus.{next}.bench.receiver]
	scrape_interval = "{0}s"
	scrape_timeout  = "{1}s"
	scheme          = "{scheme}"
	{tls}
	{clustering}
}}
{rules}
prometheus.remote_write "bench" {{
	endpoint {{
		url              = "{2}"
		protobuf_message = "{message}"
		{tls}
		{write_rules}
		{queue}
	}}
}}
"#,
        work.interval_s,
        work.interval_s.min(10),
        work.write_url
    )
}

fn yaml_scrapes(work: &Scrapes<'_>, pipeline: Pipeline) -> String {
    let scheme = if pipeline.has_tls { "https" } else { "http" };
    let rules = if pipeline.relabels { RULES } else { "[]" };
    let timeout = work.interval_s.min(10);
    let mut text = format!(
        "global: {{scrape_interval: {}s, scrape_timeout: {timeout}s}}\nscrape_configs:\n- job_name: bench\n  scheme: {scheme}\n  \
         tls_config: {{insecure_skip_verify: true}}\n  metric_relabel_configs: {rules}\n  static_configs:\n",
        work.interval_s
    );
    for index in 0..work.count {
        writeln!(
            text,
            "  - targets: ['{}']\n    labels: {{__metrics_path__: /t/{index}/metrics, instance: host-{index:05}}}",
            (work.targets)(index)
        )
        .expect("a String takes every write");
    }
    text
}

fn alloy_follows(work: &Follows<'_>) -> String {
    let (receiver, process) = match work.kind {
        logs::Kind::Plain => ("loki.write", ""),
        logs::Kind::Cri => (
            "loki.process",
            "loki.process \"bench\" {\n\tforward_to = [loki.write.bench.receiver]\n\tstage.cri { }\n}\n",
        ),
    };
    format!(
        r#"local.file_match "bench" {{
	path_targets = [{{"__path__" = "{}/*.log", "job" = "bench"}}]
}}
loki.source.file "bench" {{
	targets    = local.file_match.bench.targets
	forward_to = [{receiver}.bench.receiver]
}}
{process}loki.write "bench" {{
	endpoint {{
		url = "{}"
	}}
}}
"#,
        work.logs.display(),
        work.push_url
    )
}

fn promtail(folder: &Path, address: SocketAddr, work: &Follows<'_>) -> String {
    let stages = if work.kind == logs::Kind::Cri {
        "  pipeline_stages: [{cri: {}}]\n"
    } else {
        ""
    };
    format!(
        "server: {{http_listen_address: {}, http_listen_port: {}, grpc_listen_port: 0, log_level: warn}}\n\
         positions: {{filename: {}/positions.yaml}}\nclients: [{{url: \"{}\"}}]\nscrape_configs:\n- job_name: bench\n{stages}  \
         static_configs: [{{targets: [localhost], labels: {{job: bench, __path__: \"{}/*.log\"}}}}]\n",
        address.ip(),
        address.port(),
        folder.display(),
        work.push_url,
        work.logs.display()
    )
}
