//! The names of Alloy's components. If a refused configuration uses one of them, the name is not a
//! typing error.

use super::suggest::did_you_mean;

/// The components, grouped by namespace and written without it. The table also contains supported
/// components; they are found before this table is used.
const COMPONENTS: &[(&str, &str)] = &[
    ("beyla", "ebpf"),
    ("database_observability", "mysql postgres sql_server"),
    (
        "discovery",
        "aws azure consul consulagent digitalocean dns docker dockerswarm ec2 eureka file gce hetzner http ionos \
         kubelet kubernetes kuma lightsail linode marathon nerve nomad openstack ovhcloud process puppetdb relabel \
         scaleway serverset triton uyuni",
    ),
    ("faro", "receiver"),
    ("local", "file file_match"),
    (
        "loki",
        "echo enrich process relabel rules.kubernetes secretfilter source.api source.awsfirehose \
         source.azure_event_hubs source.cloudflare source.docker source.file source.gcplog source.gelf source.heroku \
         source.journal source.kafka source.kubernetes source.kubernetes_events source.podlogs source.syslog \
         source.windowsevent write",
    ),
    ("mimir", "alerts.kubernetes rules.kubernetes"),
    (
        "otelcol",
        "auth.basic auth.bearer auth.google auth.headers auth.oauth2 auth.sigv4 connector.count connector.exceptions connector.host_info \
         connector.servicegraph connector.signaltometrics connector.spanlogs connector.spanmetrics \
         encoding.azure encoding.jsonlog encoding.text exporter.awss3 exporter.azureblob exporter.clickhouse \
         exporter.datadog exporter.debug exporter.faro exporter.file exporter.googlecloud exporter.googlecloudpubsub \
         exporter.kafka exporter.loadbalancing exporter.logging exporter.loki exporter.otlp exporter.otlphttp \
         exporter.prometheus exporter.splunkhec exporter.syslog extension.jaeger_remote_sampling processor.attributes \
         processor.batch processor.cumulativetodelta processor.deltatocumulative processor.discovery processor.filter \
         processor.groupbyattrs processor.interval processor.k8sattributes processor.memory_limiter \
         processor.metric_start_time processor.probabilistic_sampler processor.redaction processor.resourcedetection processor.span \
         processor.tail_sampling processor.transform receiver.awscloudwatch receiver.awsecscontainermetrics \
         receiver.awss3 receiver.cloudflare receiver.datadog receiver.faro receiver.file_stats receiver.filelog \
         receiver.fluentforward receiver.googlecloudpubsub receiver.influxdb receiver.jaeger receiver.kafka \
         receiver.loki receiver.nginx receiver.opencensus receiver.otlp receiver.prometheus receiver.solace receiver.splunkhec \
         receiver.syslog receiver.tcplog receiver.vcenter receiver.zipkin storage.file",
    ),
    (
        "prometheus",
        "echo enrich exporter.apache exporter.azure exporter.blackbox exporter.cadvisor exporter.catchpoint \
         exporter.cloudwatch exporter.consul exporter.databricks exporter.dnsmasq exporter.elasticsearch exporter.gcp \
         exporter.github exporter.kafka exporter.memcached exporter.mongodb exporter.mssql exporter.mysql \
         exporter.oracledb exporter.postgres exporter.process exporter.redis exporter.self exporter.snmp \
         exporter.snowflake exporter.squid exporter.static exporter.statsd exporter.unix exporter.windows \
         operator.podmonitors operator.probes operator.scrapeconfigs operator.servicemonitors receive_http relabel \
         remote_write scrape write.queue",
    ),
    (
        "pyroscope",
        "ebpf enrich java receive_http relabel scrape write",
    ),
    (
        "remote",
        "http kubernetes.configmap kubernetes.secret s3 vault",
    ),
];

/// Returns true if the names of some components begin with this word.
pub(crate) fn is_namespace(word: &str) -> bool {
    COMPONENTS.iter().any(|(namespace, _)| *namespace == word)
}

/// The programs that export the same metrics as the components `prometheus.exporter.NAME`.
const EXPORTERS: &[(&str, &str)] = &[
    ("apache", "apache_exporter"),
    ("azure", "azure-metrics-exporter"),
    ("blackbox", "blackbox_exporter"),
    ("cadvisor", "cAdvisor"),
    ("catchpoint", "catchpoint-prometheus-exporter"),
    ("cloudwatch", "yet-another-cloudwatch-exporter"),
    ("consul", "consul_exporter"),
    ("databricks", "databricks-prometheus-exporter"),
    ("dnsmasq", "dnsmasq_exporter"),
    ("elasticsearch", "elasticsearch_exporter"),
    ("gcp", "stackdriver_exporter"),
    ("github", "github-exporter"),
    ("kafka", "kafka_exporter"),
    ("memcached", "memcached_exporter"),
    ("mongodb", "mongodb_exporter"),
    ("mssql", "sql_exporter"),
    ("mysql", "mysqld_exporter"),
    ("oracledb", "oracledb_exporter"),
    ("postgres", "postgres_exporter"),
    ("process", "process-exporter"),
    ("redis", "redis_exporter"),
    ("snmp", "snmp_exporter"),
    ("snowflake", "snowflake-prometheus-exporter"),
    ("squid", "squid-exporter"),
    ("statsd", "statsd_exporter"),
    ("windows", "windows_exporter"),
];

/// The alternatives to other components. A name also stands for all components below it.
const INSTEAD: &[(&str, &str)] = &[
    (
        "beyla",
        "run Beyla by itself, and let it send OTLP to otelcol.receiver.otlp",
    ),
    (
        "database_observability",
        "run the database's exporter, such as postgres_exporter, and scrape it",
    ),
    (
        "discovery",
        "write the targets to a file for discovery.file, or serve them to discovery.http",
    ),
    (
        "loki",
        "run Alloy or Promtail for this source, and let it push to loki.source.api",
    ),
    (
        "mimir",
        "load the configuration of Alertmanager with mimirtool",
    ),
    (
        "otelcol.auth",
        "set the header with otelcol.auth.headers, or put a proxy that signs in front of the endpoint",
    ),
    (
        "otelcol.connector",
        "run an OpenTelemetry Collector with this connector, and send OTLP to it",
    ),
    (
        "otelcol.encoding",
        "run an OpenTelemetry Collector with the component that needs this encoding",
    ),
    (
        "otelcol.exporter",
        "run an OpenTelemetry Collector with this exporter, and send OTLP to it",
    ),
    (
        "otelcol.extension",
        "run an OpenTelemetry Collector with this extension",
    ),
    (
        "otelcol.processor",
        "run an OpenTelemetry Collector with this processor, and send OTLP to it",
    ),
    (
        "otelcol.receiver",
        "run an OpenTelemetry Collector with this receiver, and let it send OTLP to otelcol.receiver.otlp",
    ),
    (
        "prometheus.write",
        "prometheus.remote_write keeps samples in a WAL on disk, too",
    ),
    ("pyroscope", "run Alloy beside this agent for profiles"),
    (
        "pyroscope.ebpf",
        "run Alloy with this component on the node, and let it push to pyroscope.receive_http; the chart \
         k8s-monitoring leaves it out with profiling.ebpf.enabled = false",
    ),
    (
        "pyroscope.java",
        "start the JVM with Pyroscope's Java agent, and let it push to pyroscope.receive_http; the chart \
         k8s-monitoring leaves the component out with profiling.java.enabled = false",
    ),
    (
        "remote",
        "let the program that starts the agent fetch the value, and read it with sys.env",
    ),
    (
        "remote.vault",
        "let Vault's agent put the secret into the environment, and read it with sys.env",
    ),
];

/// Returns true if Alloy has a component of this name.
pub fn known_elsewhere(name: &str) -> bool {
    let (namespace, rest) = name.split_once('.').unwrap_or((name, ""));
    COMPONENTS
        .iter()
        .any(|(known, names)| *known == namespace && names.split(' ').any(|name| name == rest))
}

/// Returns the message and the hint for a component that is not among `ours`.
pub fn unknown_component(name: &str, ours: &[&str]) -> (String, String) {
    let listed = |names: &[&str]| names.join(", ");
    if !known_elsewhere(name) {
        let message = format!("cannot find the definition of component name \"{name}\"");
        let near = did_you_mean(name, ours.iter().copied());
        return (
            message,
            near.unwrap_or_else(|| format!("components here: {}", listed(ours))),
        );
    }
    let feature = match name {
        "discovery.azure"
        | "discovery.consul"
        | "discovery.consulagent"
        | "discovery.dockerswarm"
        | "discovery.gce"
        | "discovery.nomad" => "cloud",
        "discovery.dns" => "dns",
        "discovery.docker" | "loki.source.docker" => "docker",
        "faro.receiver" => "faro",
        "prometheus.exporter.blackbox" => "blackbox",
        "prometheus.exporter.cadvisor" => "cadvisor",
        "prometheus.exporter.mysql" => "mysql",
        "prometheus.exporter.postgres" => "postgres",
        "prometheus.exporter.process" => "processes",
        "prometheus.exporter.redis" => "redis",
        "prometheus.exporter.statsd" => "statsd",
        "discovery.kubelet"
        | "discovery.kubernetes"
        | "loki.rules.kubernetes"
        | "loki.source.kubernetes"
        | "loki.source.kubernetes_events"
        | "loki.source.podlogs"
        | "mimir.rules.kubernetes"
        | "prometheus.operator.podmonitors"
        | "prometheus.operator.probes"
        | "prometheus.operator.scrapeconfigs"
        | "prometheus.operator.servicemonitors"
        | "remote.kubernetes.configmap"
        | "remote.kubernetes.secret" => "kubernetes",
        "prometheus.exporter.unix" => "unix",
        "loki.process" | "loki.secretfilter" => "process",
        "loki.source.syslog" => "syslog",
        "pyroscope.enrich"
        | "pyroscope.receive_http"
        | "pyroscope.relabel"
        | "pyroscope.scrape"
        | "pyroscope.write" => "pyroscope",
        _ if name.starts_with("otelcol.")
            && !ours.iter().any(|our| our.starts_with("otelcol.")) =>
        {
            "otelcol"
        }
        "otelcol.processor.k8sattributes" => "kubernetes",
        _ => "",
    };
    if !feature.is_empty() {
        let message = format!(
            "component \"{name}\" is not in this build, which was made without the feature \"{feature}\""
        );
        let hint = format!(
            "build the agent with `--features {feature}`. Components here: {}",
            listed(ours)
        );
        return (message, hint);
    }
    let message = format!("component \"{name}\" is known to Alloy but not supported here");
    (message, instead_of(name))
}

/// Returns the way to reach the same without the component: the entry with the longest name that
/// `name` begins with.
fn instead_of(name: &str) -> String {
    if let Some((_, exporter)) = EXPORTERS
        .iter()
        .find(|(known, _)| name == format!("prometheus.exporter.{known}"))
    {
        return format!("run {exporter}, and scrape it with prometheus.scrape");
    }
    let fits = |known: &str| {
        name == known
            || name
                .strip_prefix(known)
                .is_some_and(|rest| rest.starts_with('.'))
    };
    let nearest = INSTEAD
        .iter()
        .filter(|(known, _)| fits(known))
        .max_by_key(|(known, _)| known.len());
    nearest
        .map_or("run Alloy beside this agent for it", |(_, instead)| instead)
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: [&str; 4] = [
        "discovery.file",
        "loki.source.file",
        "loki.write",
        "prometheus.scrape",
    ];

    #[test]
    fn what_alloy_has_is_no_slip_of_the_finger() {
        let check = |name: &str, message: &str, hint: &str| {
            assert_eq!(
                unknown_component(name, &OURS),
                (message.to_owned(), hint.to_owned()),
                "{name}"
            );
        };
        for (name, hint) in [
            (
                "prometheus.exporter.mongodb",
                "run mongodb_exporter, and scrape it with prometheus.scrape",
            ),
            (
                "loki.source.kafka",
                "run Alloy or Promtail for this source, and let it push to loki.source.api",
            ),
            (
                "pyroscope.java",
                "start the JVM with Pyroscope's Java agent, and let it push to pyroscope.receive_http; the chart \
                 k8s-monitoring leaves the component out with profiling.java.enabled = false",
            ),
        ] {
            check(
                name,
                &format!("component \"{name}\" is known to Alloy but not supported here"),
                hint,
            );
        }
        check(
            "prometheus.scrap",
            "cannot find the definition of component name \"prometheus.scrap\"",
            "did you mean \"prometheus.scrape\"?",
        );
        check(
            "nothing",
            "cannot find the definition of component name \"nothing\"",
            "components here: discovery.file, loki.source.file, loki.write, prometheus.scrape",
        );
    }

    #[test]
    fn every_component_has_an_alternative() {
        let names = COMPONENTS
            .iter()
            .flat_map(|(space, names)| names.split(' ').map(move |name| (space, name)));
        for name in names.map(|(space, name)| format!("{space}.{name}")) {
            let is_always_here = [
                "local.file_match",
                "prometheus.exporter.self",
                "prometheus.exporter.static",
            ];
            let is_ours = name.starts_with("prometheus.") && name.split('.').count() == 2;
            let is_in_full_builds = unknown_component(&name, &[])
                .0
                .contains("without the feature");
            let has_one = is_ours || is_in_full_builds || name == "local.file";
            if !has_one && !is_always_here.contains(&name.as_str()) {
                assert!(!instead_of(&name).contains("for it"), "{name}");
            }
        }
    }

    #[test]
    fn the_table_has_every_name_once() {
        let names = || {
            COMPONENTS
                .iter()
                .flat_map(|(space, names)| names.split(' ').map(move |name| (space, name)))
        };
        let distinct: std::collections::BTreeSet<_> = names().collect();
        assert_eq!(distinct.len(), names().count());
        assert!(names().all(|(space, name)| known_elsewhere(&format!("{space}.{name}"))));
        assert!(!known_elsewhere("loki") && !known_elsewhere("loki."));
    }
}
