//! Only a member that can do the work owns it: real agents whose discovery fails, that lack a component, or that cannot
//! deliver.

use std::net::SocketAddr;
use std::path::Path;

use alloy_bin::components::registrations;
use alloy_bin::testing::process::{Flags, Process, free_addresses};
use alloy_bin::testing::wait::until_async;
use alloy_bin::testing::{Receiver, Targets};

const CLUSTERING: &str = "forward_to = []\nclustering {\nenabled = true\n}";

fn start(
    folder: &Path,
    name: &str,
    text: &str,
    address: SocketAddr,
    join: &[SocketAddr],
) -> Process {
    let config = folder.join(format!("{name}.alloy"));
    std::fs::write(&config, text).expect("a writable folder");
    let flags = Flags {
        config,
        folder: folder.to_owned(),
        name,
        address,
        join,
    };
    Process::start(crate::no_clouds::start_without_clouds(&flags)).expect("it starts")
}

/// Returns the detail of the agent's problem with this title.
fn problem(agent: &Process, title: &str) -> Option<String> {
    let answer: serde_json::Value =
        serde_json::from_str(&agent.get("/api/v0/problems").ok()?).ok()?;
    let problem = answer["problems"]
        .as_array()?
        .iter()
        .find(|problem| problem["title"] == title)?;
    problem["detail"].as_str().map(str::to_owned)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_waits_for_every_kind_of_discovery() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    // This server has none of the paths that discovery asks for.
    let server = Targets::start(1, 1).await.expect("a port");
    let (url, file) = (
        format!("\"http://{}\"", server.address()),
        folder.path().join("targets.json"),
    );
    std::fs::write(&file, "broken").expect("a writable folder");
    // A 404 of the Kubernetes API counts as an answer, so nothing listens at its address.
    let api = format!("\"http://{}\"", free_addresses(1).expect("a free port")[0]);
    let (mut text, mut expected) = (String::new(), Vec::new());
    for name in registrations()
        .iter()
        .map(|registration| registration.name())
    {
        let arguments = match name {
            // The first would ask the machine's name server, and has its code in common with `discovery.http`. The
            // others cannot fail.
            "discovery.dns" | "discovery.process" | "discovery.relabel" => continue,
            "discovery.azure" => {
                format!("endpoint = {url}\nsubscription_id = \"s\"\nmanaged_identity {{ }}")
            }
            "discovery.consul" => format!("server = {url}\ndatacenter = \"d\"\nservices = [\"s\"]"),
            "discovery.consulagent" | "discovery.nomad" => format!("server = {url}"),
            "discovery.dockerswarm" => format!("host = {url}\nrole = \"nodes\""),
            "discovery.gce" => format!("endpoint = {url}\nproject = \"p\"\nzone = \"z\""),
            "discovery.docker" => format!("host = {url}"),
            "discovery.ec2" => {
                format!("endpoint = {url}\nregion = \"r\"\naccess_key = \"a\"\nsecret_key = \"s\"")
            }
            "discovery.file" => format!("files = [{file:?}]"),
            "discovery.http" | "discovery.kubelet" => format!("url = {url}"),
            "discovery.kubernetes" => format!("api_server = {api}\nrole = \"pod\""),
            _ if name.starts_with("discovery.") => panic!("{name} is missing in this test"),
            _ if name.starts_with("prometheus.operator.") || name == "loki.source.podlogs" => {
                format!("client {{\napi_server = {api}\n}}\n{CLUSTERING}")
            }
            _ => continue,
        };
        text += &format!("{name} \"a\" {{\n{arguments}\n}}\n");
        if let Some(kind) = name.strip_prefix("discovery.") {
            text += &format!(
                "prometheus.scrape \"{kind}\" {{\ntargets = {name}.a.targets\n{CLUSTERING}\n}}\n"
            );
        }
        expected.push(format!("{name}.a"));
    }
    expected.sort();
    let addresses = free_addresses(2).expect("free ports");
    let member = start(
        folder.path(),
        "member",
        &text,
        addresses[0],
        &addresses[..1],
    );
    let single = start(folder.path(), "single", &text, addresses[1], &[]);
    until_async("an agent without a cluster is ready", [&single], || {
        single.is_ready()
    })
    .await;
    until_async("the member waits", [&member], || {
        let detail = problem(&member, "Waiting for discovery").unwrap_or_default();
        let mut awaited: Vec<&str> = detail.split(", ").collect();
        awaited.sort_unstable();
        awaited == expected
    })
    .await;
    assert!(!member.is_ready());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_waits_for_the_discovery_of_every_kind_of_shared_target_and_of_no_other() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("targets.json");
    std::fs::write(&file, "broken").expect("a writable folder");
    let mut addresses = free_addresses(11).expect("free ports").into_iter();
    let api = addresses.next().expect("a port");
    let client = format!("client {{\napi_server = \"http://{api}\"\n}}");
    let targets = "targets = discovery.file.a.targets";
    let mut members = Vec::new();
    for (name, arguments) in [
        ("prometheus.scrape", targets.to_owned()),
        ("pyroscope.scrape", targets.to_owned()),
        ("loki.source.file", targets.to_owned()),
        ("loki.source.kubernetes", format!("{targets}\n{client}")),
        ("loki.source.podlogs", client),
    ] {
        for is_shared in [true, false] {
            let config = folder.path().join(format!("{name}-{is_shared}.alloy"));
            let text = format!(
                "discovery.file \"a\" {{\nfiles = [{file:?}]\n}}
                {name} \"a\" {{\n{arguments}\nforward_to = []\nclustering {{\nenabled = {is_shared}\n}}\n}}"
            );
            std::fs::write(&config, text).expect("a writable folder");
            let address = addresses.next().expect("a port for each");
            let mut start = crate::no_clouds::start_without_clouds(&Flags {
                config,
                folder: folder.path().to_owned(),
                name: &format!("{name}-{is_shared}"),
                address,
                join: &[address],
            });
            // With these two, the member first looks for its discoveries before the task of any component has run.
            start.arguments.insert(0, "TOKIO_WORKER_THREADS=1".into());
            start.arguments.push("--config.staged-rollout".into());
            members.push((name, is_shared, Process::start(start).expect("it starts")));
        }
    }
    for (name, is_shared, member) in &members {
        let waits = || problem(member, "Waiting for discovery").is_some();
        until_async("it decides", [member], || waits() || member.is_ready()).await;
        assert_eq!(waits(), *is_shared, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_ready_when_the_answer_has_reached_its_clustered_components() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let targets = Targets::start(1, 1).await.expect("a port");
    let (file, other) = (
        folder.path().join("targets.json"),
        folder.path().join("other.json"),
    );
    for file in [&file, &other] {
        std::fs::write(file, "broken").expect("a writable folder");
    }
    let text = format!(
        "discovery.file \"a\" {{\nfiles = [{file:?}]\nrefresh_interval = \"100ms\"\n}}
        discovery.relabel \"a\" {{\ntargets = discovery.file.a.targets\n}}
        prometheus.scrape \"a\" {{\ntargets = discovery.relabel.a.output\n{CLUSTERING}\n}}
        discovery.file \"not_shared\" {{\nfiles = [{other:?}]\n}}
        prometheus.scrape \"not_shared\" {{\ntargets = discovery.file.not_shared.targets\nforward_to = []\n}}"
    );
    let addresses = free_addresses(1).expect("a free port");
    let member = start(folder.path(), "member", &text, addresses[0], &addresses);
    let waits = || {
        problem(&member, "Waiting for discovery").is_some_and(|detail| detail == "discovery.file.a")
    };
    until_async("it waits", [&member], waits).await;
    assert!(!member.is_ready());
    std::fs::write(
        &file,
        format!(r#"[{{"targets": ["{}"]}}]"#, targets.address()),
    )
    .expect("writable");
    until_async("it is ready", [&member], || member.is_ready()).await;
    let keys = member.get("/api/v0/cluster/ownership").expect("it answers");
    assert!(keys.contains(&targets.address().to_string()), "{keys}");
    assert!(
        !member
            .last_words(100)
            .contains("continues without its targets")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn one_bad_file_of_two_does_not_keep_a_member_from_starting() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let targets = Targets::start(1, 1).await.expect("a port");
    let good = format!(r#"[{{"targets": ["{}"]}}]"#, targets.address());
    for (name, text) in [("good.json", &*good), ("bad.json", "broken")] {
        std::fs::write(folder.path().join(name), text).expect("a writable folder");
    }
    let files = folder.path().join("*.json");
    let text = format!(
        "discovery.file \"a\" {{\nfiles = [{files:?}]\n}}
        prometheus.scrape \"a\" {{\ntargets = discovery.file.a.targets\n{CLUSTERING}\n}}"
    );
    let addresses = free_addresses(1).expect("a free port");
    let member = start(folder.path(), "member", &text, addresses[0], &addresses);
    until_async("it is ready", [&member], || member.is_ready()).await;
    let words = member.last_words(100);
    assert!(words.contains("cannot read targets"), "{words}");
    assert!(!words.contains("continues without its targets"), "{words}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn the_share_of_a_member_without_the_component_is_scraped_and_reported() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let targets = Targets::start(30, 1).await.expect("a port");
    let text = format!(
        "prometheus.scrape \"a\" {{\ntargets = {}\nscrape_interval = \"1s\"\nscrape_timeout = \"1s\"\n{CLUSTERING}\n}}",
        targets.to_configuration()
    );
    let addresses = free_addresses(2).expect("free ports");
    let bert = start(folder.path(), "bert", "", addresses[1], &addresses);
    until_async("bert is ready", [&bert], || bert.is_ready()).await;
    let anna = start(folder.path(), "anna", &text, addresses[0], &addresses);
    until_async("all targets are scraped", [&anna], || {
        targets.scrape_counts().iter().all(|count| *count > 0)
    })
    .await;
    let is_named = |detail: String| detail.contains("of member bert: http://");
    until_async("it is reported", [&anna], || {
        problem(&anna, "Targets unknown to their owner").is_some_and(is_named)
    })
    .await;
    let page = anna.get("/metrics").expect("it answers");
    let mut taken = page
        .lines()
        .filter(|line| line.starts_with("alloy_ownership_keys_taken_over{"));
    assert!(
        taken.any(|line| line.contains("\"unknown\"") && !line.ends_with(" 0")),
        "{page}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn only_the_targets_that_feed_a_failing_endpoint_leave_a_member() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let targets = Targets::start(30, 1).await.expect("a port");
    let receiver = Receiver::start().await.expect("a port");
    let pipeline = |name: &str, url: &str| {
        format!(
            r#"prometheus.scrape "{name}" {{
                targets         = {}
                forward_to      = [prometheus.remote_write.{name}.receiver]
                scrape_interval = "1s"
                scrape_timeout  = "1s"
                clustering {{
                    enabled = true
                }}
            }}
            prometheus.remote_write "{name}" {{
                endpoint {{
                    url = "{url}"
                }}
            }}
            "#,
            targets.to_configuration()
        )
    };
    let addresses = free_addresses(3).expect("free ports");
    let (url, nowhere) = (receiver.write_url(), format!("http://{}/", addresses[2]));
    let agents = [(0, "anna", &url), (1, "bert", &nowhere)].map(|(index, name, second)| {
        let text = pipeline("working", &url) + &pipeline("failing", second);
        start(
            folder.path(),
            name,
            &text,
            addresses[index],
            &addresses[..2],
        )
    });
    let share = |agent: &Process, name: &str| {
        let page = agent.get("/metrics").unwrap_or_default();
        let mut lines = page.lines();
        let line = lines.find(|line| {
            line.starts_with("prometheus_scrape_targets_gauge") && line.contains(name)
        });
        line.and_then(|line| line.rsplit(' ').next()?.parse().ok())
            .unwrap_or(0)
    };
    let [anna, bert] = &agents;
    until_async("they share the targets", &agents, || {
        (1..30).contains(&share(anna, "failing"))
            && share(anna, "failing") + share(bert, "failing") == 30
    })
    .await;
    until_async(
        "anna has the targets that bert cannot deliver",
        &agents,
        || share(anna, "failing") == 30,
    )
    .await;
    assert!(problem(bert, "Only this member cannot deliver").is_some());
    assert!((1..30).contains(&share(bert, "working")));
}
