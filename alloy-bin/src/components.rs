//! The list of components. To add a component, write its file in the crate of its namespace, its
//! line in [`registrations`] and its page in `docs/components`.

use alloy_component::{Polled, Registration};
#[cfg(any(feature = "cloud", feature = "kubernetes"))]
use alloy_fleets::Fleet;

use self::discovery::Refreshed;
#[cfg(feature = "otelcol")]
use self::otelcol::{Authentication, Processor};

pub use alloy_loki::local;
#[cfg(feature = "otelcol")]
pub use alloy_otelcol::tracing;

/// Components of the namespace `discovery`.
pub mod discovery {
    #[cfg(feature = "docker")]
    pub use alloy_docker::discovery::docker;
    #[cfg(feature = "kubernetes")]
    pub use alloy_kubernetes::discovery::kubernetes;
    pub use alloy_prometheus::discovery::*;
}

/// Components of the namespace `faro`.
#[cfg(feature = "faro")]
pub mod faro {
    pub use alloy_faro::*;
}

/// Components of the namespace `loki`.
pub mod loki {
    #[cfg(feature = "docker")]
    pub use alloy_docker::loki::source_docker;
    #[cfg(feature = "kubernetes")]
    pub use alloy_kubernetes::loki::{source_kubernetes, source_kubernetes_events, source_podlogs};
    pub use alloy_loki::{echo, enrich, relabel, source_api, source_file, source_journal, write};
    #[cfg(feature = "process")]
    pub use alloy_process::{process, secretfilter};
    #[cfg(feature = "syslog")]
    pub use alloy_syslog::source_syslog;
}

/// Components of the namespace `otelcol`.
#[cfg(feature = "otelcol")]
pub mod otelcol {
    pub use alloy_otelcol::*;
}

/// Components of the namespace `prometheus`.
pub mod prometheus {
    #[cfg(feature = "blackbox")]
    pub use alloy_exporters::exporter_blackbox;
    #[cfg(feature = "cadvisor")]
    pub use alloy_exporters::exporter_cadvisor;
    #[cfg(feature = "mysql")]
    pub use alloy_exporters::exporter_mysql;
    pub use alloy_exporters::exporter_self;
    pub use alloy_exporters::exporter_static;
    #[cfg(feature = "unix")]
    pub use alloy_exporters::exporter_unix;
    #[cfg(feature = "kubernetes")]
    pub use alloy_kubernetes::prometheus::{
        operator_podmonitors, operator_probes, operator_scrapeconfigs, operator_servicemonitors,
    };
    pub use alloy_prometheus::{echo, enrich, receive_http, relabel, remote_write, scrape};
}

/// Components of the namespace `pyroscope`.
#[cfg(feature = "pyroscope")]
pub mod pyroscope {
    pub use alloy_pyroscope::*;
}

/// Components of the namespace `remote`.
pub mod remote {
    #[cfg(feature = "kubernetes")]
    pub use alloy_kubernetes::remote::{kubernetes_configmap, kubernetes_secret};
    pub use alloy_prometheus::remote::http;
}

/// Returns all components that a configuration may use.
pub fn registrations() -> Vec<Registration> {
    // Live debugging needs the printer for the receivers of `otelcol` in this list.
    #[cfg(feature = "otelcol")]
    alloy_component::set_otlp_printer(alloy_otlp::print_start_of_otlp);
    vec![
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<discovery::azure::Azure>>>(),
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<discovery::consul::Consul>>>(),
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<discovery::consulagent::ConsulAgent>>>(),
        #[cfg(feature = "dns")]
        Registration::of::<Refreshed<discovery::dns::Dns>>(),
        #[cfg(feature = "docker")]
        Registration::of::<Refreshed<discovery::docker::Docker>>(),
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<discovery::dockerswarm::DockerSwarm>>>(),
        Registration::of::<Refreshed<discovery::ec2::Ec2>>(),
        Registration::of::<Refreshed<discovery::file::File>>(),
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<discovery::gce::Gce>>>(),
        Registration::of::<Refreshed<discovery::http::Http>>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<Refreshed<Fleet<alloy_kubernetes::discovery::kubelet::Kubelet>>>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<discovery::kubernetes::Kubernetes>(),
        #[cfg(feature = "cloud")]
        Registration::of::<Refreshed<Fleet<discovery::nomad::Nomad>>>(),
        Registration::of::<Refreshed<discovery::process::Process>>(),
        Registration::of::<discovery::relabel::Relabel>(),
        #[cfg(feature = "faro")]
        Registration::of::<faro::receiver::Receiver>(),
        Registration::of::<Polled<local::file::File>>(),
        Registration::of::<local::file_match::FileMatch>(),
        Registration::of::<loki::echo::Echo>(),
        Registration::of::<loki::enrich::Enrich>(),
        #[cfg(feature = "process")]
        Registration::of::<loki::process::Process>(),
        Registration::of::<loki::relabel::Relabel>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::loki::rules_kubernetes::RulesKubernetes>(),
        #[cfg(feature = "process")]
        Registration::of::<loki::secretfilter::SecretFilter>(),
        Registration::of::<loki::source_api::SourceApi>(),
        #[cfg(feature = "docker")]
        Registration::of::<loki::source_docker::SourceDocker>(),
        Registration::of::<loki::source_file::SourceFile>(),
        Registration::of::<loki::source_journal::SourceJournal>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<loki::source_kubernetes::SourceKubernetes>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<loki::source_kubernetes_events::SourceKubernetesEvents>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<loki::source_podlogs::SourcePodlogs>(),
        #[cfg(feature = "syslog")]
        Registration::of::<loki::source_syslog::SourceSyslog>(),
        Registration::of::<loki::write::Write>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<alloy_kubernetes::mimir::rules_kubernetes::RulesKubernetes>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Authentication<otelcol::auth_basic::Basic>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Authentication<otelcol::auth_bearer::Bearer>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Authentication<otelcol::auth_headers::Headers>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Authentication<otelcol::auth_oauth2::OAuth2>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Authentication<otelcol::auth_sigv4::Sigv4>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::connector_host_info::ConnectorHostInfo>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::connector_servicegraph::ConnectorServicegraph>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::connector_spanlogs::ConnectorSpanlogs>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::connector_spanmetrics::ConnectorSpanmetrics>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::exporter_debug::ExporterDebug>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::exporter_file::ExporterFile>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::exporter_loadbalancing::ExporterLoadbalancing>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::exporter_loki::ExporterLoki>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::exporter_otlp::ExporterOtlp>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::exporter_otlphttp::ExporterOtlphttp>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::exporter_prometheus::ExporterPrometheus>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<Processor<otelcol::processor_attributes::ProcessorAttributes>>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::processor_batch::ProcessorBatch>(),
        #[cfg(all(feature = "kubernetes", feature = "otelcol"))]
        Registration::of::<otelcol::processor_k8sattributes::ProcessorK8sattributes>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::processor_deltatocumulative::ProcessorDeltatocumulative>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::processor_filter::ProcessorFilter>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::processor_groupbyattrs::ProcessorGroupbyattrs>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::processor_memory_limiter::ProcessorMemoryLimiter>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<
            Processor<otelcol::processor_probabilistic_sampler::ProcessorProbabilisticSampler>,
        >(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::processor_resourcedetection::ProcessorResourcedetection>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::processor_tail_sampling::ProcessorTailSampling>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::receiver_filelog::ReceiverFilelog>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::receiver_jaeger::ReceiverJaeger>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::receiver_loki::ReceiverLoki>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::receiver_tcplog::ReceiverTcplog>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::processor_transform::ProcessorTransform>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::receiver_otlp::ReceiverOtlp>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::receiver_prometheus::ReceiverPrometheus>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::receiver_zipkin::ReceiverZipkin>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<otelcol::storage_file::StorageFile>(),
        Registration::of::<prometheus::echo::Echo>(),
        Registration::of::<prometheus::enrich::Enrich>(),
        #[cfg(feature = "blackbox")]
        Registration::of::<prometheus::exporter_blackbox::ExporterBlackbox>(),
        #[cfg(feature = "cadvisor")]
        Registration::of::<prometheus::exporter_cadvisor::ExporterCadvisor>(),
        #[cfg(feature = "mysql")]
        Registration::of::<prometheus::exporter_mysql::ExporterMysql>(),
        Registration::of::<prometheus::exporter_self::ExporterSelf>(),
        Registration::of::<prometheus::exporter_static::ExporterStatic>(),
        #[cfg(feature = "unix")]
        Registration::of::<prometheus::exporter_unix::ExporterUnix>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<prometheus::operator_podmonitors::OperatorPodmonitors>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<prometheus::operator_probes::OperatorProbes>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<prometheus::operator_scrapeconfigs::OperatorScrapeconfigs>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<prometheus::operator_servicemonitors::OperatorServicemonitors>(),
        Registration::of::<prometheus::receive_http::ReceiveHttp>(),
        Registration::of::<prometheus::relabel::Relabel>(),
        Registration::of::<prometheus::remote_write::RemoteWrite>(),
        Registration::of::<prometheus::scrape::Scrape>(),
        #[cfg(feature = "pyroscope")]
        Registration::of::<pyroscope::enrich::Enrich>(),
        #[cfg(feature = "pyroscope")]
        Registration::of::<pyroscope::receive_http::ReceiveHttp>(),
        #[cfg(feature = "pyroscope")]
        Registration::of::<pyroscope::relabel::Relabel>(),
        #[cfg(feature = "pyroscope")]
        Registration::of::<pyroscope::scrape::Scrape>(),
        #[cfg(feature = "pyroscope")]
        Registration::of::<pyroscope::write::Write>(),
        Registration::of::<Polled<remote::http::Http>>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<remote::kubernetes_configmap::KubernetesConfigMap>(),
        #[cfg(feature = "kubernetes")]
        Registration::of::<remote::kubernetes_secret::KubernetesSecret>(),
        #[cfg(feature = "otelcol")]
        Registration::of::<tracing::Tracing>(),
    ]
}
