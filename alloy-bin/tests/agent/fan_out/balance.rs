//! The balance of every sink: each item that it takes in is delivered, waits or is lost, as its endpoint has decided.

use tokio::task::{JoinSet, LocalSet};

use super::*;
use alloy_bin::testing::process::free_addresses;
use alloy_component::has_receiver;
use alloy_config::Value;
use alloy_system::{Account, Balance, Flow};

const ITEMS: u64 = 3;

impl World {
    fn account(&self, label: &str) -> Account {
        let is_it = |account: &Account| account.id().ends_with(&format!(".{label}"));
        self.graph
            .accounts()
            .into_iter()
            .find(is_it)
            .expect("a component with this label")
    }

    /// Returns the balance of the component with this label, which must be even.
    pub(super) fn balance(&self, label: &str) -> Balance {
        let balance = self.account(label).balance();
        let Balance {
            received,
            added,
            sent,
            delivered,
            waiting,
            filtered,
            lost,
            ..
        } = balance;
        assert_eq!(
            received as i64 + added,
            (sent + delivered + waiting + filtered + lost) as i64,
            "{balance:?}"
        );
        balance
    }
}

/// Sends to three sinks of one kind, whose endpoints take, reject and delay everything.
async fn check((name, kind, arguments, _): Sink) {
    let (takes, rejects) = (
        Receiver::start().await.expect("a port"),
        Receiver::start().await.expect("a port"),
    );
    takes.answer(Answer::Refuse(200));
    rejects.answer(Answer::RefuseSaying(400, "not this"));
    let (mut addresses, mut words, mut text) = (
        vec![takes.address(), rejects.address()],
        "not this",
        String::new(),
    );
    let mut argument = format!("{kind:?}").to_lowercase();
    if let Kind::Otlp(signal) = kind {
        // The endpoints are receivers of the agent. The second leads to an exporter for another signal.
        (addresses, words, argument) = (
            free_addresses(2).expect("free ports"),
            " alone",
            "otlp".to_owned(),
        );
        let protocol = if name.ends_with("http") {
            "http"
        } else {
            "grpc"
        };
        let wrong = if signal == Signal::Logs {
            "prometheus"
        } else {
            "loki"
        };
        text += &format!(
            "otelcol.exporter.debug \"end\" {{ }}; otelcol.exporter.{wrong} \"end\" {{; forward_to = []; }}; "
        );
        for (address, exporter) in addresses.iter().zip(["debug", wrong]) {
            text += &format!(
                "otelcol.receiver.otlp \"{exporter}\" {{; {protocol} {{; endpoint = \"{address}\"; }}; \
                 output {{; {} = [otelcol.exporter.{exporter}.end.input]; }}; }}; ",
                signal.name()
            );
        }
    }
    let arguments = arguments
        .replace("client { }", "client {; tls {; insecure = true; }; }")
        .replace("WAL", SMALL);
    let labels = ["takes", "rejects", "delays"];
    for (label, address) in labels.iter().zip(
        addresses
            .iter()
            .map(ToString::to_string)
            .chain(["ADDRESS".into()]),
    ) {
        text += &format!(
            "{name} \"{label}\" {{; {}; }}; ",
            arguments.replace("ADDRESS", &address)
        );
    }
    let inputs = labels.map(|label| input(name, label, kind)).join(", ");
    let world = World::run(&format!(
        "{text}test.source \"a\" {{; {argument} = [{inputs}]; }}; "
    ))
    .await;
    for number in 0..ITEMS {
        assert!(world.source.send(kind, number).await, "{name}");
    }
    let is_done = || {
        ["takes", "rejects"]
            .iter()
            .all(|label| world.account(label).balance().waiting == 0)
    };
    eventually(name, async || is_done().then_some(())).await;
    let fates = labels
        .map(|label| world.balance(label))
        .map(|one| [one.delivered, one.lost, one.waiting]);
    assert_eq!(
        fates,
        [[ITEMS, 0, 0], [0, ITEMS, 0], [0, 0, ITEMS]],
        "{name} {kind:?}"
    );
    let loss = world.account("rejects").problems().remove(0);
    assert!(
        loss.title == "Data lost" && loss.items == ITEMS && loss.detail.contains(words),
        "{loss:?}"
    );
    world.end().await;
}

#[tokio::test]
async fn every_sink_accounts_for_each_item() {
    let (mut checks, local) = (JoinSet::new(), LocalSet::new());
    for sink in SINKS {
        checks.spawn_local_on(check(sink), &local);
    }
    local.run_until(checks.join_all()).await;
}

#[test]
fn every_component_that_takes_batches_declares_its_flow() {
    for registration in registrations() {
        let exports = Value::object(
            registration
                .exports
                .iter()
                .map(|(name, value)| (*name, value())),
        );
        assert_eq!(
            has_receiver(&exports),
            registration.flow() != Flow::Source,
            "{}",
            registration.name()
        );
    }
}
