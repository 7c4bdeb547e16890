//! `prometheus.enrich`: adds labels of discovered targets to the series that belong to them.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::{
    Component, ConsumeError, Consumer, Context, Enrichment, ExportType, Fanout, MetricsReceiver,
    SeriesPath, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Page, SampleBatch, write_metrics};
use alloy_system::Flow;

/// The arguments of the block.
pub struct Arguments {
    forward_to: Vec<MetricsReceiver>,
    enrichment: Enrichment,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            forward_to: body.required("forward_to"),
            enrichment: Enrichment::read(body, "metric"),
        }
    }
}

/// The `prometheus.enrich` component.
pub struct Enrich(Arc<Receiver>);

/// The receiver that the component exports. It stays the same when the arguments change.
struct Receiver(Mutex<Arc<ActiveSettings>>);

struct ActiveSettings {
    enrichment: Enrichment,
    next: Fanout<SampleBatch>,
}

impl ActiveSettings {
    fn new(
        Arguments {
            forward_to,
            enrichment,
        }: Arguments,
    ) -> Arc<Self> {
        Arc::new(ActiveSettings {
            enrichment,
            next: Fanout::new(forward_to),
        })
    }

    fn enrich(&self, batch: &SampleBatch) -> SampleBatch {
        let mut enriched = SampleBatch::with_room_of(batch);
        for sample in batch.iter() {
            let labels = sample.labels;
            match self
                .enrichment
                .apply(|name| labels.get(name), || labels.iter())
            {
                Some(labels) => enriched.push_as(labels.as_ref(), &sample),
                None => enriched.push_as(labels, &sample),
            }
        }
        for (series, exemplars) in batch.late_exemplars() {
            let labels = self
                .enrichment
                .apply(|name| series.get(name), || series.iter());
            enriched
                .add_late_exemplars(labels.unwrap_or_else(|| series.clone()), exemplars.clone());
        }
        enriched
    }
}

impl Receiver {
    fn now(&self) -> Arc<ActiveSettings> {
        // The value is only ever replaced as a whole, so a poisoned lock does no harm.
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[async_trait]
impl Component for Enrich {
    const NAME: &'static str = "prometheus.enrich";
    const EXPORTS: &'static [ExportType] = &[("receiver", export::metrics_receiver)];
    const FLOW: Flow = Flow::Passes;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let receiver = Arc::new(Receiver(Mutex::new(ActiveSettings::new(arguments))));
        context
            .exports
            .set("receiver", Value::from(receiver.clone() as MetricsReceiver));
        Ok(Enrich(receiver))
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        *self.0.0.lock().unwrap_or_else(PoisonError::into_inner) = ActiveSettings::new(arguments);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        write_metrics! { page,
            /// Targets from which samples can get labels.
            gauge("prometheus_target_cache_size") = self.0.now().enrichment.targets(),
        }
    }
}

#[async_trait]
impl Consumer<SampleBatch> for Receiver {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        let now = self.now();
        now.next.hand_on(&now.enrich(batch)).await
    }

    async fn durable(&self) {
        self.now().next.durable().await;
    }

    async fn flush(&self) {
        self.now().next.flush().await;
    }

    fn destination(&self) -> Option<String> {
        self.now().next.destination()
    }

    fn uncopied_age(&self) -> std::time::Duration {
        self.now().next.uncopied_age()
    }

    fn needs_types(&self) -> bool {
        self.now().next.needs_types()
    }

    fn paths(&self) -> Option<Vec<SeriesPath>> {
        self.now().next.paths()
    }
}
