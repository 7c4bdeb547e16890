//! `otelcol.processor.resourcedetection`: adds attributes that describe where the agent runs to the
//! resources of all data.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::awaited::Awaited;
#[cfg(feature = "kubernetes")]
use crate::detection::KubernetesNode;
use crate::detection::{Detected, Docker, RETRY, System, environment};
use alloy_collector::{DebugMetrics, Output};
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, Health, OtelConsumer, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{OtlpBatch, Page, write_metrics};
use alloy_otlp_core::{OtlpEditor, OtlpResource, edit_otlp};
use alloy_system::Flow;

/// The arguments of `otelcol.processor.resourcedetection`.
pub struct Arguments {
    settings: Settings,
    output: Output,
}

#[derive(Debug, Clone, PartialEq)]
struct Settings {
    detectors: Vec<Detector>,
    overrides: bool,
    timeout: Duration,
    /// True if data is refused until all detectors have succeeded.
    must_succeed: bool,
}

#[derive(Debug, Clone, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "a component has at most four")]
enum Detector {
    Environment,
    System(System),
    Docker(Docker),
    #[cfg(feature = "kubernetes")]
    KubernetesNode(KubernetesNode),
}

/// Detectors of Alloy that ask a service of a cloud provider or of another system, with the attributes
/// that identify it.
const REFUSED: [(&str, &str); 25] = [
    ("akamai", "cloud.provider=akamai_cloud"),
    ("aks", "cloud.provider=azure,cloud.platform=azure.aks"),
    (
        "alibaba_ecs",
        "cloud.provider=alibaba_cloud,cloud.platform=alibaba_cloud_ecs",
    ),
    ("azure", "cloud.provider=azure,cloud.platform=azure.vm"),
    (
        "azureappservice",
        "cloud.provider=azure,cloud.platform=azure.app_service",
    ),
    (
        "azurecontainerapps",
        "cloud.provider=azure,cloud.platform=azure.container_apps",
    ),
    ("consul", "cloud.region=DATACENTER,host.name=NODE"),
    ("digitalocean", "cloud.provider=digitalocean"),
    ("dynatrace", "dt.entity.host=HOST"),
    ("ec2", "cloud.provider=aws,cloud.platform=aws_ec2"),
    ("ecs", "cloud.provider=aws,cloud.platform=aws_ecs"),
    ("eks", "cloud.provider=aws,cloud.platform=aws_eks"),
    (
        "elasticbeanstalk",
        "cloud.provider=aws,cloud.platform=aws_elastic_beanstalk",
    ),
    (
        "gcp",
        "cloud.provider=gcp,cloud.platform=gcp_compute_engine",
    ),
    ("heroku", "cloud.provider=heroku"),
    ("hetzner", "cloud.provider=hetzner"),
    ("kubeadm", "k8s.cluster.name=CLUSTER"),
    ("lambda", "cloud.provider=aws,cloud.platform=aws_lambda"),
    ("nova", "cloud.provider=openstack"),
    ("openshift", "k8s.cluster.name=CLUSTER"),
    ("oraclecloud", "cloud.provider=oracle_cloud"),
    ("scaleway", "cloud.provider=scaleway"),
    (
        "tencent_cvm",
        "cloud.provider=tencent_cloud,cloud.platform=tencent_cloud_cvm",
    ),
    ("upcloud", "cloud.provider=upcloud"),
    ("vultr", "cloud.provider=vultr"),
];

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let names: Vec<String> = body.optional("detectors", vec!["env".to_owned()]);
        if names.is_empty() && body.has("detectors") {
            body.error_at("detectors", "at least one detector is necessary");
        }
        let system = body.block_or_empty("system", System::decode);
        let docker = body.block_or_empty("docker", Docker::decode);
        #[cfg(feature = "kubernetes")]
        let node = body.block_or_empty("kubernetes_node", KubernetesNode::decode);
        body.unsupported(
            &REFUSED.map(|(name, _)| name),
            "put the attributes into OTEL_RESOURCE_ATTRIBUTES, and use the detector \"env\"",
        );
        alloy_config::ignore_with_warning(
            body,
            &[(
                "retry",
                "a detector that fails is asked again until it answers",
            )],
        );
        let mut detectors = Vec::new();
        for name in &names {
            detectors.push(match name.as_str() {
                "env" => Detector::Environment,
                "system" => Detector::System(system.clone()),
                "docker" => Detector::Docker(docker.clone()),
                #[cfg(feature = "kubernetes")]
                "kubernetes_node" => Detector::KubernetesNode(node.clone()),
                _ => {
                    body.error_at("detectors", unknown(name));
                    continue;
                }
            });
        }
        let timeout: Duration = body.optional("timeout", Duration::from_secs(5));
        if timeout.is_zero() {
            body.error_at("timeout", "must be above zero");
        }
        let settings = Settings {
            detectors,
            overrides: body.optional("override", true),
            timeout,
            must_succeed: body.optional("fail_on_missing_metadata", false),
        };
        Arguments {
            settings,
            output: body.required_block("output"),
        }
    }
}

fn unknown(name: &str) -> String {
    match REFUSED.iter().find(|(refused, _)| *refused == name) {
        Some((_, attributes)) => format!(
            "the detector {name:?} would ask a service outside of this machine, which the agent never does; \
             use \"env\" and set OTEL_RESOURCE_ATTRIBUTES={attributes} and what else you need in the agent's environment"
        ),
        None => {
            format!(
                "there is no detector {name:?}; those here are env, system, docker and kubernetes_node"
            )
        }
    }
}

/// The component `otelcol.processor.resourcedetection`.
pub struct ProcessorResourcedetection {
    settings: Settings,
    stage: Arc<Stage>,
    health: Health,
}

struct Stage {
    id: Arc<str>,
    overrides: bool,
    output: Mutex<Output>,
    detected: Awaited<Detected>,
}

impl Stage {
    fn output(&self) -> Output {
        self.output
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[async_trait]
impl Component for ProcessorResourcedetection {
    const NAME: &'static str = "otelcol.processor.resourcedetection";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Passes;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Arguments { settings, output } = arguments;
        for detector in &settings.detectors {
            detector.check().map_err(anyhow::Error::msg)?;
        }
        let stage = Arc::new(Stage {
            id: context.id.clone(),
            overrides: settings.overrides,
            output: Mutex::new(output),
            detected: Awaited::new(),
        });
        context
            .exports
            .set("input", Value::from(stage.clone() as OtelConsumer));
        Ok(ProcessorResourcedetection {
            settings,
            stage,
            health: context.health,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        if stop
            .run_until_cancelled(Box::pin(self.detect()))
            .await
            .is_some()
        {
            stop.cancelled().await;
        }
        self.stage.detected.stop_waiting();
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.settings == self.settings,
            "other detectors have to be asked"
        );
        *self
            .stage
            .output
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = arguments.output;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        let detected = self
            .stage
            .detected
            .known()
            .map_or(0, |detected| detected.len());
        write_metrics! { page,
            /// Attributes that were detected.
            gauge("otelcol_resourcedetection_attributes_detected") = detected,
        }
    }
}

impl ProcessorResourcedetection {
    /// Asks all detectors, and those that fail again and again. Data waits for the first answers, but
    /// not longer than the timeout.
    async fn detect(&self) {
        let mut results: Vec<Option<Detected>> = vec![None; self.settings.detectors.len()];
        let deadline = Instant::now() + self.settings.timeout;
        let mut pause = RETRY.start;
        loop {
            let mut troubles = Vec::new();
            for (detector, result) in self.settings.detectors.iter().zip(&mut results) {
                if result.is_some() {
                    continue;
                }
                let patience = deadline.max(Instant::now() + RETRY.start);
                match tokio::time::timeout_at(patience, detector.detect()).await {
                    Ok(Ok(detected)) => *result = Some(detected),
                    Ok(Err(trouble)) => troubles.push(trouble),
                    Err(_) => troubles.push(format!("{}: no answer in time", detector.name())),
                }
            }
            let is_late = Instant::now() + pause >= deadline;
            if troubles.is_empty() || is_late {
                self.publish(&results, &troubles);
            }
            if troubles.is_empty() {
                return;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY.end);
        }
    }

    /// Lets data pass with the attributes that are known.
    fn publish(&self, results: &[Option<Detected>], troubles: &[String]) {
        let mut all = Detected::default();
        results
            .iter()
            .flatten()
            .for_each(|detected| all.join(detected.clone()));
        let id = &*self.stage.id;
        if troubles.is_empty() {
            self.health.ok();
            tracing::info!(
                component_id = id,
                attributes = all.len(),
                "resource detected"
            );
        } else {
            let trouble = troubles.join("; ");
            if self.health.trouble().as_ref() != Some(&trouble) {
                tracing::warn!(
                    component_id = id,
                    trouble,
                    "a detector has failed, trying again"
                );
            }
            self.health.unhealthy(trouble);
        }
        match troubles.first() {
            Some(trouble) if self.settings.must_succeed => {
                self.stage.detected.refuse(trouble.clone())
            }
            _ => self.stage.detected.set(Arc::new(all)),
        }
    }
}

impl Detector {
    fn name(&self) -> &'static str {
        match self {
            Detector::Environment => "env",
            Detector::System(_) => "system",
            Detector::Docker(_) => "docker",
            #[cfg(feature = "kubernetes")]
            Detector::KubernetesNode(_) => "kubernetes_node",
        }
    }

    /// Checks what can be checked without asking anybody.
    fn check(&self) -> Result<(), String> {
        match self {
            Detector::Environment => environment().map(drop),
            #[cfg(feature = "kubernetes")]
            Detector::KubernetesNode(node) => node.check(),
            Detector::System(_) | Detector::Docker(_) => Ok(()),
        }
    }

    async fn detect(&self) -> Result<Detected, String> {
        match self {
            Detector::Environment => environment(),
            Detector::System(system) => system.detect().await,
            Detector::Docker(docker) => docker.detect().await,
            #[cfg(feature = "kubernetes")]
            Detector::KubernetesNode(node) => node.detect().await,
        }
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Stage {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let output = self.output();
        if output.of(batch.signal).is_empty() {
            // The output counts data for which it has no consumer.
            return output.offer(batch).await;
        }
        let detected = self.detected.get(&self.id).await?;
        let mut describe = Describe {
            detected: &detected,
            overrides: self.overrides,
        };
        output.offer(&edit_otlp(batch, &mut describe)).await
    }

    async fn durable(&self) {
        self.output().durable().await;
    }

    async fn flush(&self) {
        self.output().flush().await;
    }
}

struct Describe<'d> {
    detected: &'d Detected,
    overrides: bool,
}

impl OtlpEditor for Describe<'_> {
    const READS_ITEMS: bool = false;

    fn resource(&mut self, resource: &mut OtlpResource<'_>) {
        self.detected.describe(resource, self.overrides);
    }
}

#[cfg(test)]
mod tests;
