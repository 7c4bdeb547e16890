//! The parts that all exporters share: a page of metrics in memory, and the target that leads to it.

use std::collections::BTreeMap;

use alloy_component::Target;
use alloy_component::{Context, ExportType, export};
use alloy_config::Value;
use alloy_http::{IN_MEMORY_ADDRESS, InMemoryPage, PageSource, serve_in_memory};

/// The exports of every exporter.
pub(super) const EXPORTS: &[ExportType] = &[("targets", export::targets)];

/// Exports the target with the same labels as Alloy, and serves its page as long as the returned
/// value lives.
pub(super) fn serve(
    context: &Context,
    component: &str,
    job: &str,
    page: PageSource,
) -> InMemoryPage {
    announce(context, component, job);
    serve_in_memory(&path(&context.id), page)
}

/// Exports the target of an exporter that has one.
pub(super) fn announce(context: &Context, component: &str, job: &str) {
    let hostname = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let instance = std::env::var("HOSTNAME")
        .ok()
        .filter(|name| !name.is_empty())
        .unwrap_or(hostname);
    let target = target(&context.id, component, job, &instance);
    context
        .exports
        .set("targets", Value::array([Value::from(&target)]));
}

/// Returns the path of a component's page.
pub(super) fn path(id: &str) -> String {
    format!("/api/v0/component/{id}/metrics")
}

/// Returns the target that leads to the page of a component.
pub(super) fn target(id: &str, component: &str, job: &str, instance: &str) -> Target {
    let path = path(id);
    let labels = [
        ("__address__", IN_MEMORY_ADDRESS),
        ("__meta_component_id", id),
        ("__meta_component_name", component),
        ("__metrics_path__", &path),
        ("__scheme__", "http"),
        ("instance", instance),
        ("job", job),
    ];
    Target(BTreeMap::from(
        labels.map(|(name, value)| (name.to_owned(), value.to_owned())),
    ))
}

/// Reads a file of queries, mappings or passwords. Blocks.
#[cfg(any(feature = "postgres", feature = "redis", feature = "statsd"))]
pub(crate) fn read_file(path: &std::path::Path) -> anyhow::Result<Vec<u8>> {
    use std::io::Read as _;
    /// Such files have some kilobytes.
    const BYTES_MAX: u64 = 16 << 20;
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path)?;
    let length = file.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64;
    anyhow::ensure!(
        length <= BYTES_MAX,
        "the file has more than {BYTES_MAX} bytes"
    );
    Ok(bytes)
}

/// Decodes the body of a block.
#[cfg(all(test, any(feature = "mysql", feature = "processes")))]
pub(crate) fn decode<A: alloy_config::Decode>(body: &str) -> Result<A, String> {
    use alloy_config::syntax::{Sources, ast::Statement, parse};
    use alloy_config::{Scope, decode_block};
    let mut sources = Sources::default();
    let id = sources.add("test.alloy", format!("exporter \"x\" {{\n{body}\n}}\n"));
    let (file, _) = parse(&sources, id);
    let Statement::Block(block) = &file.statements[0] else {
        panic!("a block")
    };
    decode_block(block, &Scope::default()).map_err(|errors| errors.render(&sources))
}
