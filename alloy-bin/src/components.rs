//! The list of components. To add a component, write its file in the crate of its namespace, its
//! line in [`registrations`] and its page in `docs/components`.

use alloy_component::{Polled, Registration};
#[cfg(any(feature = "cloud", feature = "kubernetes"))]
use alloy_fleets::Fleet;
#[cfg(feature = "otelcol")]
use alloy_otelcol::Authentication;
#[cfg(feature = "otelcol")]
use alloy_processors::Processor;
use alloy_scraping::discovery::Refreshed;

/// Returns all components that a configuration may use.
pub fn registrations() -> Vec<Registration> {
    // Live debugging needs the printer for the receivers of `otelcol` in this list.
    #[cfg(feature = "otelcol")]
    alloy_component::set_otlp_printer(alloy_otlp_core::print_start_of_otlp);
    vec![
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<alloy_prometheus::discovery::azure::Azure>>>(),
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<alloy_prometheus::discovery::consul::Consul>>>(),
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<alloy_prometheus::discovery::consulagent::ConsulAgent>>>(
        ),
        #[cfg(feature = "dns")]
        Registration::of::<Refreshed<alloy_prometheus::discovery::dns::Dns>>(),
        #[cfg(feature = "docker")]
        Registration::of::<Refreshed<alloy_docker::discovery::docker::Docker>>(),
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<alloy_prometheus::discovery::dockerswarm::DockerSwarm>>>(
        ),
        Registration::of::<Refreshed<alloy_prometheus::discovery::ec2::Ec2>>(),
        Registration::of::<Refreshed<alloy_prometheus::discovery::file::File>>(),
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<alloy_prometheus::discovery::gce::Gce>>>(),
        Registration::of::<Refreshed<alloy_prometheus::discovery::http::Http>>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<Refreshed<Fleet<alloy_kubernetes::discovery::kubelet::Kubelet>>>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::discovery::kubernetes::Kubernetes>(),
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<alloy_prometheus::discovery::nomad::Nomad>>>(),
        Registration::of::<Refreshed<alloy_prometheus::discovery::process::Process>>(),
        Registration::of::<alloy_prometheus::discovery::relabel::Relabel>(),
        #[cfg(feature = "faro")]
        Registration::of::<alloy_faro::receiver::Receiver>(),
        Registration::of::<Polled<alloy_loki::local::file::File>>(),
        Registration::of::<alloy_loki::local::file_match::FileMatch>(),
        Registration::of::<alloy_loki::echo::Echo>(),
        Registration::of::<alloy_loki::enrich::Enrich>(),
        #[cfg(feature = "process")]
        Registration::of::<alloy_process::process::Process>(),
        Registration::of::<alloy_loki::relabel::Relabel>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::loki::rules_kubernetes::RulesKubernetes>(),
        #[cfg(feature = "process")]
        Registration::of::<alloy_process::secretfilter::SecretFilter>(),
        Registration::of::<alloy_loki::source_api::SourceApi>(),
        #[cfg(feature = "docker")]
        Registration::of::<alloy_docker::loki::source_docker::SourceDocker>(),
        Registration::of::<alloy_loki::source_file::SourceFile>(),
        Registration::of::<alloy_loki::source_journal::SourceJournal>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::loki::source_kubernetes::SourceKubernetes>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::loki::source_kubernetes_events::SourceKubernetesEvents>(
        ),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::loki::source_podlogs::SourcePodlogs>(),
        #[cfg(feature = "syslog")]
        Registration::of::<alloy_syslog::source_syslog::SourceSyslog>(),
        Registration::of::<alloy_loki::write::Write>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::mimir::rules_kubernetes::RulesKubernetes>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Authentication<alloy_otelcol::auth_basic::Basic>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Authentication<alloy_otelcol::auth_bearer::Bearer>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Authentication<alloy_otelcol::auth_headers::Headers>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Authentication<alloy_otelcol::auth_oauth2::OAuth2>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Authentication<alloy_otelcol::auth_sigv4::Sigv4>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::connector_host_info::ConnectorHostInfo>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::connector_servicegraph::ConnectorServicegraph>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::connector_spanlogs::ConnectorSpanlogs>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::connector_spanmetrics::ConnectorSpanmetrics>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::exporter_debug::ExporterDebug>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::exporter_file::ExporterFile>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::exporter_loadbalancing::ExporterLoadbalancing>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::exporter_loki::ExporterLoki>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::exporter_otlp::ExporterOtlp>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::exporter_otlphttp::ExporterOtlphttp>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::exporter_prometheus::ExporterPrometheus>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Processor<alloy_processors::processor_attributes::ProcessorAttributes>>(
        ),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_processors::processor_batch::ProcessorBatch>(),
        #[cfg(all(feature = "kubernetes", feature = "otelcol"))]
        Registration::of::<alloy_processors::processor_k8sattributes::ProcessorK8sattributes>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::processor_deltatocumulative::ProcessorDeltatocumulative>(
        ),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_processors::processor_filter::ProcessorFilter>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_processors::processor_groupbyattrs::ProcessorGroupbyattrs>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_processors::processor_memory_limiter::ProcessorMemoryLimiter>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<
            Processor<
                alloy_processors::processor_probabilistic_sampler::ProcessorProbabilisticSampler,
            >,
        >(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_processors::processor_resourcedetection::ProcessorResourcedetection>(
        ),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::processor_tail_sampling::ProcessorTailSampling>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::receiver_filelog::ReceiverFilelog>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::receiver_jaeger::ReceiverJaeger>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::receiver_loki::ReceiverLoki>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::receiver_tcplog::ReceiverTcplog>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_processors::processor_transform::ProcessorTransform>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::receiver_otlp::ReceiverOtlp>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::receiver_prometheus::ReceiverPrometheus>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::receiver_zipkin::ReceiverZipkin>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::storage_file::StorageFile>(),
        Registration::of::<alloy_prometheus::echo::Echo>(),
        Registration::of::<alloy_prometheus::enrich::Enrich>(),
        #[cfg(feature = "blackbox")]
        Registration::of::<alloy_exporters::exporter_blackbox::ExporterBlackbox>(),
        #[cfg(feature = "cadvisor")]
        Registration::of::<alloy_exporters::exporter_cadvisor::ExporterCadvisor>(),
        #[cfg(feature = "mysql")]
        Registration::of::<alloy_exporters::exporter_mysql::ExporterMysql>(),
        #[cfg(feature = "postgres")]
        Registration::of::<alloy_exporters::exporter_postgres::ExporterPostgres>(),
        #[cfg(feature = "processes")]
        Registration::of::<alloy_exporters::exporter_process::ExporterProcess>(),
        #[cfg(feature = "redis")]
        Registration::of::<alloy_exporters::exporter_redis::ExporterRedis>(),
        #[cfg(feature = "statsd")]
        Registration::of::<alloy_exporters::exporter_statsd::ExporterStatsd>(),
        Registration::of::<alloy_exporters::exporter_self::ExporterSelf>(),
        Registration::of::<alloy_exporters::exporter_static::ExporterStatic>(),
        #[cfg(feature = "unix")]
        Registration::of::<alloy_exporters::exporter_unix::ExporterUnix>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::prometheus::operator_podmonitors::OperatorPodmonitors>(
        ),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::prometheus::operator_probes::OperatorProbes>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<
            alloy_kubernetes::prometheus::operator_scrapeconfigs::OperatorScrapeconfigs,
        >(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<
            alloy_kubernetes::prometheus::operator_servicemonitors::OperatorServicemonitors,
        >(),
        Registration::of::<alloy_prometheus::receive_http::ReceiveHttp>(),
        Registration::of::<alloy_prometheus::relabel::Relabel>(),
        Registration::of::<alloy_prometheus::remote_write::RemoteWrite>(),
        Registration::of::<alloy_prometheus::scrape::Scrape>(),
        #[cfg(feature = "pyroscope")]
        Registration::of::<alloy_pyroscope::enrich::Enrich>(),
        #[cfg(feature = "pyroscope")]
        Registration::of::<alloy_pyroscope::receive_http::ReceiveHttp>(),
        #[cfg(feature = "pyroscope")]
        Registration::of::<alloy_pyroscope::relabel::Relabel>(),
        #[cfg(feature = "pyroscope")]
        Registration::of::<alloy_pyroscope::scrape::Scrape>(),
        #[cfg(feature = "pyroscope")]
        Registration::of::<alloy_pyroscope::write::Write>(),
        Registration::of::<Polled<alloy_prometheus::remote::http::Http>>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::remote::kubernetes_configmap::KubernetesConfigMap>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::remote::kubernetes_secret::KubernetesSecret>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<alloy_otelcol::tracing::Tracing>(),
    ]
}
