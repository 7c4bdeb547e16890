//! `otelcol.processor.k8sattributes`: adds what a Kubernetes API says of the pod that has sent the
//! data.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::awaited::Awaited;
use crate::kubernetes_access::kubernetes_access;
use crate::pods::{Filter, Index, Objects, Plan, Rules, complete, describe_surroundings, identify};
use alloy_collector::{DebugMetrics, Output};
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, Health, OtelConsumer, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Collect, OtlpBatch, Page, metrics, write_metrics};
use alloy_kube_client::{Access, Api};
use alloy_otlp_core::{OtlpEditor, OtlpResource, edit_otlp};
use alloy_system::Flow;

/// The arguments of `otelcol.processor.k8sattributes`.
pub struct Arguments {
    settings: Settings,
    output: Output,
}

#[derive(Debug, Clone, PartialEq)]
struct Settings {
    access: Access,
    /// True if only the address of the pod is added, for another agent that knows the pods.
    passes_through: bool,
    filter: Filter,
    plan: Plan,
    /// True if data is refused until the pods are known.
    must_wait: bool,
    patience: Duration,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let resync =
            "changes are watched, and after a lost connection all objects are listed again";
        alloy_config::ignore_with_warning(body, &[("watch_sync_period", resync)]);
        let plan = Plan {
            rules: body.block_or_empty("extract", Rules::decode),
            excluded: body.block("exclude").unwrap_or_default(),
            associations: body.blocks("pod_association"),
            grace: body.optional("pod_delete_grace_period", Duration::from_secs(120)),
        };
        let settings = Settings {
            access: kubernetes_access(body),
            passes_through: body.optional("passthrough", false),
            filter: body.block("filter").unwrap_or_default(),
            plan,
            must_wait: body.optional("wait_for_metadata", false),
            patience: body.optional("wait_for_metadata_timeout", Duration::from_secs(10)),
        };
        Arguments {
            settings,
            output: body.required_block("output"),
        }
    }
}

/// The component `otelcol.processor.k8sattributes`.
pub struct ProcessorK8sattributes {
    settings: Settings,
    stage: Arc<Stage>,
    health: Health,
}

metrics! {
    struct Stage {
        id: Arc<str>,
        passes_through: bool,
        index: Index,
        output: Mutex<Output>,
        objects: Awaited<Objects>,
        /// Resources by whether their pod was found.
        found: AtomicU64 = counter("otelcol_k8s_pod_association_total", status = "success"),
        /// Resources by whether their pod was found.
        missed: AtomicU64 = counter("otelcol_k8s_pod_association_total", status = "error"),
    }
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
impl Component for ProcessorK8sattributes {
    const NAME: &'static str = "otelcol.processor.k8sattributes";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Passes;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Arguments { settings, output } = arguments;
        if !settings.passes_through {
            // No request is sent before `run`, but the server's address must be known.
            Api::shared(&settings.access)?;
        }
        let stage = Arc::new(Stage {
            id: context.id,
            passes_through: settings.passes_through,
            index: Index::new(settings.plan.clone()),
            output: Mutex::new(output),
            objects: Awaited::new(),
            found: AtomicU64::new(0),
            missed: AtomicU64::new(0),
        });
        context
            .exports
            .set("input", Value::from(stage.clone() as OtelConsumer));
        Ok(ProcessorK8sattributes {
            settings,
            stage,
            health: context.health,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        if !self.stage.passes_through {
            stop.run_until_cancelled(self.watch()).await;
        }
        stop.cancelled().await;
        self.stage.objects.stop_waiting();
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.settings == self.settings,
            "the pods have to be described anew"
        );
        *self
            .stage
            .output
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = arguments.output;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.stage.collect(page);
        write_metrics! { page,
            /// Identifiers by which pods are found.
            gauge("otelcol_otelsvc_k8s_pod_table_size") = self.stage.index.len(),
        }
    }
}

impl ProcessorK8sattributes {
    /// Watches the pods, and lets data pass when they are known.
    async fn watch(&self) {
        let settings = &self.settings;
        let objects = loop {
            match Objects::new(&settings.access, &settings.filter, &settings.plan.rules) {
                Ok(objects) => break Arc::new(objects),
                Err(error) => {
                    // The address was found when the component was built, but is no longer available.
                    self.health.unhealthy(format!("{error:#}"));
                    tokio::time::sleep(settings.patience.max(Duration::from_secs(1))).await;
                }
            }
        };
        let Ok(api) = Api::shared(&settings.access) else {
            return;
        };
        let mut changes = api.changes();
        let mut late = std::pin::pin!(tokio::time::sleep(settings.patience));
        let mut is_late = false;
        loop {
            let troubles = objects.troubles();
            if objects.are_complete() && self.stage.objects.known().is_none() {
                self.stage.objects.set(objects.clone());
            }
            match troubles.as_slice() {
                [] if objects.are_complete() => self.health.ok(),
                [] => {}
                troubles => {
                    self.health
                        .unhealthy(format!("pods may be out of date: {}", troubles.join("; ")));
                }
            }
            tokio::select! {
                // The channel is open as long as `api` exists.
                _ = changes.changed() => tokio::time::sleep(Duration::from_millis(20)).await,
                () = &mut late, if !is_late => {
                    is_late = true;
                    self.give_up_waiting(&objects, &troubles);
                }
            }
        }
    }

    /// Lets data pass without attributes, or refuses it, because the pods are not known in time.
    fn give_up_waiting(&self, objects: &Arc<Objects>, troubles: &[String]) {
        if !self.stage.objects.is_waited_for() {
            return;
        }
        let reason = if troubles.is_empty() {
            "no list of pods so far".to_owned()
        } else {
            troubles.join("; ")
        };
        tracing::warn!(
            component_id = &*self.stage.id,
            reason,
            refuses = self.settings.must_wait,
            "cannot get the pods from the Kubernetes API, so their attributes cannot be added"
        );
        if self.settings.must_wait {
            self.stage.objects.refuse(reason);
        } else {
            self.stage.objects.set(objects.clone());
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
        let objects = if self.passes_through {
            None
        } else {
            Some(self.objects.get(&self.id).await?)
        };
        let mut edit = Edit {
            index: &self.index,
            objects: objects.as_deref(),
            client: batch.client,
            found: &self.found,
            missed: &self.missed,
        };
        output.offer(&edit_otlp(batch, &mut edit)).await
    }

    async fn durable(&self) {
        self.output().durable().await;
    }

    async fn flush(&self) {
        self.output().flush().await;
    }
}

struct Edit<'s> {
    index: &'s Index,
    /// The pods, or `None` if the API is not asked.
    objects: Option<&'s Objects>,
    client: Option<IpAddr>,
    found: &'s AtomicU64,
    missed: &'s AtomicU64,
}

impl OtlpEditor for Edit<'_> {
    const READS_ITEMS: bool = false;

    fn resource(&mut self, resource: &mut OtlpResource<'_>) {
        let (index, attributes) = (self.index, &mut resource.attributes);
        let found = identify(&index.plan.associations, attributes, self.client);
        let connection = found.as_ref().and_then(|(_, connection)| *connection);
        if let Some(address) =
            connection.filter(|_| self.objects.is_none() || index.plan.rules.wants("k8s.pod.ip"))
        {
            complete(attributes, "k8s.pod.ip", &address.to_string());
        }
        let Some(objects) = self.objects else { return };
        let known = found.and_then(|(identifier, _)| index.find(objects, &identifier));
        let count = if known.is_some() {
            self.found
        } else {
            self.missed
        };
        count.fetch_add(1, Ordering::Relaxed);
        if let Some(known) = &known {
            known.describe(&index.plan.rules, attributes);
        }
        describe_surroundings(known.as_deref(), &index.plan.rules, objects, attributes);
    }
}

#[cfg(test)]
mod tests;
