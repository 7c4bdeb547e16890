//! The component `prometheus.exporter.static`: exports metrics whose text is in the configuration.

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use super::exporter;
use alloy_component::{Component, Context, Current, ExportType};
use alloy_config::{Body, Decode, Value};
use alloy_formats::{TextFormat, parse_text};
use alloy_http::{InMemoryPage, serve_in_memory};

/// The page of the component.
pub struct Arguments(String);

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let text: String = body.required("text");
        // A raw string is often indented like its block, and its last line has no end.
        let page: String = text.lines().flat_map(|line| [line.trim(), "\n"]).collect();
        if let Err(error) = parse_text(page.as_bytes(), TextFormat::Prometheus, &mut |_| {}) {
            body.error_at(
                "text",
                format!("text is not in Prometheus' format: {error}"),
            );
        }
        Arguments(page)
    }
}

/// The running component.
pub struct ExporterStatic {
    text: Arc<Current<String>>,
    _page: InMemoryPage,
}

#[async_trait]
impl Component for ExporterStatic {
    const NAME: &'static str = "prometheus.exporter.static";
    const EXPORTS: &'static [ExportType] = exporter::EXPORTS;
    type Arguments = Arguments;

    fn build(Arguments(text): Arguments, context: Context) -> anyhow::Result<Self> {
        let text = Arc::new(Current::new(text));
        let served = text.clone();
        let page = serve_in_memory(
            &exporter::path(&context.id),
            Arc::new(move || String::clone(&served.get())),
        );
        // As in Alloy, the label `instance` is the ID of the component.
        let target = exporter::target(&context.id, Self::NAME, "integrations/static", &context.id);
        context
            .exports
            .set("targets", Value::array([Value::from(&target)]));
        Ok(ExporterStatic { text, _page: page })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, Arguments(text): Arguments) -> anyhow::Result<()> {
        self.text.set(text);
        Ok(())
    }
}
