//! One agent scrapes targets and writes to another, which is killed meanwhile: every sample arrives, in both versions of
//! remote write.

use std::collections::BTreeSet;

use alloy_bin::testing::process::free_addresses;
use alloy_bin::testing::{Receiver, Recorded, Targets};

use super::{PATIENCE, start};

const TARGETS: usize = 20;
const KILLS: u64 = 4;
/// The scrapes of each target between two kills. A scrape that takes longer than the interval counts as lost, so the
/// interval is long enough for a busy machine.
const SCRAPES: u64 = 8;

fn sender(targets: &Targets, port: u16, message: &str) -> String {
    format!(
        r#"
prometheus.scrape "all" {{
  targets         = {}
  forward_to      = [prometheus.remote_write.gateway.receiver]
  scrape_interval = "400ms"
  scrape_timeout  = "400ms"
}}
prometheus.remote_write "gateway" {{
  endpoint {{
    url              = "http://127.0.0.1:{port}/api/v1/metrics/write"
    protobuf_message = "{message}"
    queue_config {{
      batch_send_deadline = "20ms"
      min_backoff         = "20ms"
      max_backoff         = "200ms"
    }}
  }}
}}
"#,
        targets.to_configuration()
    )
}

fn gateway(receiver: &Receiver, port: u16) -> String {
    format!(
        r#"
prometheus.receive_http "all" {{
  http {{
    listen_address = "127.0.0.1"
    listen_port    = {port}
  }}
  forward_to = [prometheus.remote_write.all.receiver]
}}
prometheus.remote_write "all" {{
  external_labels = {{gateway = "g"}}
  endpoint {{
    url = "{}"
    queue_config {{
      batch_send_deadline = "20ms"
    }}
  }}
}}
"#,
        receiver.write_url()
    )
}

/// Each scrape of a target gives the next number. Returns the numbers that have arrived for the target with the fewest, and
/// the number of those that are missing between them, of all targets.
fn arrived(recorded: &Recorded) -> (u64, u64) {
    let counters = recorded.series_with(&[("__name__", "test_scrapes_total"), ("gateway", "g")]);
    let numbers: Vec<BTreeSet<u64>> = counters
        .map(|(_, series)| series.arrivals.iter().map(|sample| sample.value()))
        .map(|values| {
            values
                .filter(|value| !value.is_nan())
                .map(|value| value as u64)
                .collect()
        })
        .collect();
    let last = |numbers: &BTreeSet<u64>| numbers.last().copied().unwrap_or_default();
    let missing = numbers
        .iter()
        .map(|numbers| last(numbers) - numbers.len() as u64)
        .sum();
    let fewest = if numbers.len() < TARGETS {
        0
    } else {
        numbers.iter().map(last).min().unwrap_or_default()
    };
    (fewest, missing)
}

async fn nothing_is_lost_in(message: &str, is_newer: bool) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let receiver = Receiver::start().await.expect("a free port");
    let targets = Targets::start(TARGETS, 5).await.expect("a free port");
    let addresses = free_addresses(3).expect("free ports");
    let port = addresses[2].port();
    let mut gateway = start(
        folder.path(),
        "gateway",
        gateway(&receiver, port),
        addresses[0],
    );
    let sender = start(
        folder.path(),
        "sender",
        sender(&targets, port, message),
        addresses[1],
    );
    let until = async |scrapes: u64| {
        let come = async {
            while receiver.inspect(arrived).0 < scrapes {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(PATIENCE, come).await.is_ok()
    };
    for kill in 1..=KILLS {
        assert!(
            until(kill * SCRAPES).await,
            "{}\n{}",
            sender.last_words(9),
            gateway.last_words(9)
        );
        gateway.kill().expect("it runs");
        gateway.start_again().expect("it has ended");
    }
    let last = targets
        .scrape_counts()
        .into_iter()
        .max()
        .unwrap_or_default() as u64;
    assert!(
        until(last).await,
        "{}\n{}",
        sender.last_words(9),
        gateway.last_words(9)
    );
    // The lanes of the sender are not equally fast, so a number may arrive before an earlier one of another target only.
    let (scrapes, missing) = receiver.inspect(arrived);
    println!(
        "{message}: {KILLS} kills, {TARGETS} targets, {scrapes} scrapes of each, {missing} lost; {:?}",
        receiver.counts()
    );
    assert_eq!(missing, 0);
    assert_eq!(receiver.counts().conflicting_samples, 0);
    let page = sender.get("/metrics").expect("it answers");
    let fallback = page
        .lines()
        .find(|line| line.starts_with("alloy_remote_write_protocol_fallback{"));
    assert_eq!(
        fallback.map(|line| line.ends_with(" 0")),
        is_newer.then_some(true),
        "2.0 was used to the end"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn samples_of_1_0_survive_kills_of_their_receiver() {
    nothing_is_lost_in("prometheus.WriteRequest", false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn samples_of_2_0_survive_kills_of_their_receiver() {
    nothing_is_lost_in("io.prometheus.write.v2.Request", true).await;
}
