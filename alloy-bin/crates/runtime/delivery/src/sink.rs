//! The shell of the components that deliver data to endpoints. The shell has the export, the start
//! and stop, the reload, and the sync and flush of the logs; a [`Sink`] turns batches into records.

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use super::Group;
use alloy_component::{Component, ConsumeError, Consumer, Context, ExportType, SeriesPath};
use alloy_config::{Decode, Value};
use alloy_formats::telemetry::Page;
use alloy_system::Flow;

/// The arguments of a component that is a sink.
pub trait SinkArguments: Decode + PartialEq + Send + Sync + 'static {
    /// The component's name in the configuration.
    const NAME: &'static str;
    /// The sink that the arguments describe.
    type Sink: Sink;

    /// Opens the logs of the endpoints.
    fn open(&self, context: &Context) -> anyhow::Result<Self::Sink>;

    /// Does further work while the endpoints run. The future is dropped when they have stopped.
    fn run_beside(&self, _sink: &Arc<Self::Sink>) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// The endpoints of a component, and the format in which they get data.
pub trait Sink: Send + Sync + 'static {
    /// The export to which other components send.
    const EXPORT: ExportType;
    /// See [`Component::FLOW`].
    const FLOW: Flow = Flow::Stores;
    /// See [`Consumer::takes_all_or_none`].
    const STORES_ALL_OR_NONE: bool = false;
    /// The data that the sink takes.
    type Batch: Sync + 'static;
    /// The sink's own data for each endpoint.
    type Endpoint: Send + Sync;

    /// Returns the endpoints.
    fn endpoints(&self) -> &Group<Self::Endpoint>;

    /// Writes a batch to the logs; see [`Consumer::consume`].
    fn store(&self, batch: &Self::Batch) -> impl Future<Output = Result<(), ConsumeError>> + Send;

    /// See [`Consumer::takes_several`].
    fn stores_several(&self) -> bool {
        false
    }

    /// Writes several batches to the logs; see [`Consumer::consume_several`].
    fn store_several(
        &self,
        batches: &[Self::Batch],
    ) -> impl Future<Output = Result<(), ConsumeError>> + Send {
        async move {
            let mut result = Ok(());
            for batch in batches {
                result = result.and(self.store(batch).await);
            }
            result
        }
    }

    /// See [`Consumer::destination`].
    fn destination(&self) -> Option<String> {
        Some(String::new())
    }

    /// Returns the ways of series to the endpoints.
    fn paths(&self) -> Vec<SeriesPath> {
        Vec::new()
    }

    /// Writes the metrics, with Alloy's names for this kind of sink.
    fn collect(&self, page: &mut Page);
}

/// The component of a [`Sink`]. Other arguments need a restart, after which it continues with its logs.
pub struct SinkComponent<A: SinkArguments> {
    arguments: A,
    sink: Arc<A::Sink>,
}

type Receiver<S> = Arc<dyn Consumer<<S as Sink>::Batch>>;

#[async_trait]
impl<A: SinkArguments> Component for SinkComponent<A>
where
    Receiver<A::Sink>: Into<Value>,
{
    const NAME: &'static str = A::NAME;
    const EXPORTS: &'static [ExportType] = &[A::Sink::EXPORT];
    const FLOW: Flow = A::Sink::FLOW;
    type Arguments = A;

    fn build(arguments: A, context: Context) -> anyhow::Result<Self> {
        let sink = Arc::new(arguments.open(&context)?);
        let input: Receiver<A::Sink> = Arc::new(Input(sink.clone()));
        context.exports.set(A::Sink::EXPORT.0, input.into());
        Ok(SinkComponent { arguments, sink })
    }

    async fn run(&self, stop: CancellationToken) {
        let beside = async {
            self.arguments.run_beside(&self.sink).await;
            std::future::pending().await
        };
        tokio::select! {
            () = self.sink.endpoints().run(stop) => {}
            () = beside => {}
        }
    }

    async fn hand_over(&self) {
        self.sink.endpoints().hand_over().await;
    }

    fn update(&self, arguments: A) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments == self.arguments,
            "these arguments take effect with a restart of the component"
        );
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.sink.collect(page);
    }
}

/// The receiver that a sink exports.
struct Input<S>(Arc<S>);

#[async_trait]
impl<S: Sink> Consumer<S::Batch> for Input<S> {
    async fn consume(&self, batch: &S::Batch) -> Result<(), ConsumeError> {
        self.0.store(batch).await
    }

    fn takes_several(&self) -> bool {
        self.0.stores_several()
    }

    fn takes_all_or_none(&self) -> bool {
        S::STORES_ALL_OR_NONE
    }

    async fn consume_several(&self, batches: &[S::Batch]) -> Result<(), ConsumeError> {
        self.0.store_several(batches).await
    }

    async fn durable(&self) {
        self.0.endpoints().durable().await;
    }

    async fn flush(&self) {
        self.0.endpoints().flush().await;
    }

    fn uncopied_age(&self) -> std::time::Duration {
        let endpoints = self.0.endpoints().iter();
        let ages = endpoints.map(|(outbox, _)| outbox.logs.uncopied_age());
        ages.max().unwrap_or_default()
    }

    fn destination(&self) -> Option<String> {
        self.0.destination()
    }

    fn paths(&self) -> Option<Vec<SeriesPath>> {
        Some(self.0.paths())
    }
}
