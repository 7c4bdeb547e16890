//! The types of scraped metrics reach OTLP through rules that rename them, and reach remote write only if the scrape asks.

use std::collections::BTreeMap;
use std::path::Path;

use alloy_bin::testing::Receiver;
use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until_async;
use serde_json::Value;

/// The agent scrapes a counter and a histogram of its own. One rule in the scrape and one behind it rename them.
const CONFIG: &str = r#"
prometheus.exporter.self "a" { }
prometheus.scrape "a" {
    targets = prometheus.exporter.self.a.targets; scrape_interval = "200ms"; scrape_timeout = "200ms"; HONORS
    forward_to = [prometheus.relabel.a.receiver]
    metric_relabel_config { source_labels = ["__name__"]; regex = "prometheus_remote_(.*)"; target_label = "__name__" }
}
prometheus.relabel "a" {
    forward_to = [otelcol.receiver.prometheus.a.receiver, prometheus.remote_write.a.receiver]
    rule { source_labels = ["__name__"]; regex = "storage_(samples_total|sent_batch.*)"; action = "keep" }
    rule { source_labels = ["__name__"]; regex = "storage_(.*)"; target_label = "__name__" }
}
otelcol.receiver.prometheus "a" { output { metrics = [otelcol.exporter.file.a.input] } }
otelcol.exporter.file "a" { path = "PATH" }
prometheus.remote_write "a" {
    endpoint { url = "URL"; metadata_config { send_interval = "50ms" }; queue_config { batch_send_deadline = "50ms" } }
    endpoint {
        url = "SECOND"; protobuf_message = "io.prometheus.write.v2.Request"; queue_config { batch_send_deadline = "50ms" }
    }
}
"#;

/// Returns the kind of each metric in a file of OTLP.
fn kinds(path: &Path) -> BTreeMap<String, &'static str> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let mut found = BTreeMap::new();
    for message in text.lines().flat_map(serde_json::from_str::<Value>) {
        let metrics = &message["resourceMetrics"][0]["scopeMetrics"][0]["metrics"];
        for metric in metrics.as_array().expect("a list") {
            let mut all = ["gauge", "sum", "histogram"].into_iter();
            let kind = all.find(|kind| metric.get(kind).is_some());
            let name = metric["name"].as_str().expect("a name");
            found.insert(name.to_owned(), kind.expect("a known kind"));
        }
    }
    found
}

async fn check(honors: &str, expected: [(&str, Option<&str>); 2], is_sent: bool) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let stores = [Receiver::start().await, Receiver::start().await];
    let stores = stores.map(|store| store.expect("a free port"));
    let (config, path) = (folder.path().join("a.alloy"), folder.path().join("out"));
    let text = CONFIG
        .replace("HONORS", honors)
        .replace("PATH", &path.display().to_string())
        .replace("URL", &stores[0].write_url())
        .replace("SECOND", &stores[1].write_url());
    std::fs::write(&config, text.replace("; ", "\n")).expect("a writable folder");
    let flags = Flags {
        config,
        folder: folder.path().to_owned(),
        name: "a",
        address: free_addresses(1).expect("a free port")[0],
        join: &[],
    };
    let program = env!("CARGO_BIN_EXE_alloy").into();
    let agent = Process::start(Start::new(program, &flags)).expect("it starts");
    let has_all = |store: &Receiver| {
        let counts = store.counts();
        counts.samples > 200 && (!is_sent || counts.metadata > 0)
    };
    until_async("several scrapes have arrived", [&agent], || {
        stores.iter().all(has_all) && !kinds(&path).is_empty()
    })
    .await;
    let kinds = kinds(&path);
    for (name, kind) in expected {
        assert_eq!(kinds.get(name).copied(), kind, "{honors}: {kinds:?}");
    }
    for store in &stores {
        assert_eq!(store.counts().metadata > 0, is_sent, "{honors}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn types_reach_otlp_unless_refused_and_remote_write_only_if_asked_for() {
    let (counter, histogram) = ("samples_total", "sent_batch_duration_seconds");
    let typed = [(counter, Some("sum")), (histogram, Some("histogram"))];
    check("", typed, false).await;
    check("honor_metadata = true", typed, true).await;
    let untyped = [(counter, Some("gauge")), (histogram, None)];
    check("honor_metadata = false", untyped, false).await;
}
