//! Real agents that scrape within zones and balance their load, and the long pages that move with their targets.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until_async;
use alloy_bin::testing::{Counts, Receiver, Recorded};
use alloy_formats::telemetry::STALE_NAN;
use serde_json::Value;
use sha2::{Digest, Sha256};

const NAMES: [&str; 2] = ["anna", "bert"];

/// Serves `/NUMBER?member=NAME`: that many series that do not compress, and one that names the member.
fn serve_targets() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty());
            let head: Vec<String> = head.collect();
            let query = head
                .first()
                .and_then(|line| line.split(' ').nth(1)?.split_once("?member="));
            let Some((path, member)) = query else {
                continue;
            };
            let mut page = format!("asked_by{{member=\"{member}\"}} 1\n");
            for number in 0..path[1..].parse::<u32>().expect("a number") {
                let id = u128::from_le_bytes(
                    Sha256::digest(number.to_le_bytes())[..16]
                        .try_into()
                        .expect("16"),
                );
                page += &format!("item{{id=\"{id}\"}} 1\n");
            }
            let head = format!(
                "HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
                page.len()
            );
            let _agent_may_be_gone = stream.write_all((head + &page).as_bytes());
        }
    });
    address
}

/// Two agents in the zones `anna-zone` and `bert-zone`, with the same targets.
struct Setup<'a> {
    folder: &'a Path,
    addresses: Vec<SocketAddr>,
    /// The number of series and the zone of each target.
    targets: Vec<(usize, &'a str)>,
    server: SocketAddr,
    write_url: String,
}

impl Setup<'_> {
    fn start(&self, index: usize) -> Process {
        let (name, server, url) = (NAMES[index], self.server, &self.write_url);
        let targets = self.targets.iter().enumerate().map(|(number, (series, zone))| {
            format!(
                r#"{{ __address__ = "{server}", __metrics_path__ = "/{series}", instance = "{number}", __meta_zone = "{zone}" }},"#
            )
        });
        let config = self.folder.join(format!("{name}.alloy"));
        let text = format!(
            r#"prometheus.scrape "a" {{
                targets         = [{}]
                forward_to      = [prometheus.remote_write.a.receiver]
                params          = {{ member = ["{name}"] }}
                scrape_interval = "2s"
                scrape_timeout  = "2s"
                clustering {{ enabled = true }}
            }}
            prometheus.remote_write "a" {{
                endpoint {{ url = "{url}" }}
            }}"#,
            targets.collect::<String>()
        );
        std::fs::write(&config, text).expect("writable");
        let (folder, address) = (self.folder.to_owned(), self.addresses[index]);
        let flags = Flags {
            config,
            folder,
            name,
            address,
            join: &self.addresses,
        };
        let mut start = Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags);
        start
            .arguments
            .push(format!("--cluster.zone={name}-zone").into());
        start.arguments.extend([
            "--cluster.zone-labels=zone,__meta_zone".into(),
            "--cluster.timing=wan".into(),
        ]);
        Process::start(start).expect("it starts")
    }
}

fn json(agent: &Process, path: &str) -> Value {
    let answer = agent
        .get(&format!("/api/v0/cluster/{path}"))
        .unwrap_or_default();
    serde_json::from_str(&answer).unwrap_or_default()
}

/// Returns the reasons for the owners of all keys.
fn reasons(agent: &Process) -> String {
    let keys = json(agent, "ownership")["keys"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let explain = |key: &Value| {
        json(
            agent,
            &format!("ownership?key={}", key["key"].as_str().expect("text")),
        )
    };
    keys.iter()
        .map(|key| explain(key)["explained"][0]["because"].to_string())
        .collect()
}

/// Returns the numbers of samples and of staleness markers in the series that name the member.
fn asked_by(recorded: &Recorded, member: &str) -> (usize, usize) {
    let labels = [("__name__", "asked_by"), ("member", member)];
    let arrivals = recorded
        .series_with(&labels)
        .flat_map(|(_, series)| &series.arrivals);
    let (markers, samples): (Vec<_>, Vec<_>) = arrivals
        .map(|sample| sample.value_bits)
        .partition(|bits| *bits == STALE_NAN.to_bits());
    (samples.len(), markers.len())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_page_moves_to_its_zone_and_back_with_its_staleness_state() {
    let (folder, receiver) = (
        tempfile::tempdir().expect("a folder"),
        Receiver::start().await.expect("a port"),
    );
    let setup = Setup {
        folder: folder.path(),
        addresses: free_addresses(2).expect("free ports"),
        // The IDs alone have 96 kB of information.
        targets: vec![(6000, "bert-zone")],
        server: serve_targets(),
        write_url: receiver.write_url(),
    };
    let asked = |member| receiver.inspect(|recorded| asked_by(recorded, member));
    let anna = setup.start(0);
    until_async("anna scrapes it", [&anna], || asked("anna").0 > 0).await;
    assert!(
        reasons(&anna).contains("no active member is in its zone bert-zone"),
        "{}",
        reasons(&anna)
    );

    let mut bert = setup.start(1);
    until_async(
        "bert ends the series of anna's last page",
        [&anna, &bert],
        || asked("anna").1 == 1,
    )
    .await;
    assert!(
        reasons(&anna)
            .contains("bert is the first in rank of the 1 active members in its zone bert-zone")
    );
    until_async("anna knows the cost", [&anna, &bert], || {
        reasons(&anna).contains("it costs 3003.0 samples")
    })
    .await;
    let load = |answer: &Value, member: usize, field: &str| answer["loads"][member][field].as_f64();
    let simulated = json(&anna, "simulation?kill=bert");
    assert_eq!(
        (load(&simulated, 1, "before"), load(&simulated, 0, "after")),
        (Some(3003.0), Some(3003.0))
    );

    bert.ask_to_end().expect("it runs");
    until_async("anna ends the series of bert's last page", [&anna], || {
        asked("bert").1 == 1
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn the_other_targets_leave_the_member_that_has_a_heavy_one() {
    let (folder, receiver) = (
        tempfile::tempdir().expect("a folder"),
        Receiver::start().await.expect("a port"),
    );
    let setup = Setup {
        folder: folder.path(),
        addresses: free_addresses(2).expect("free ports"),
        targets: [(10, "")]
            .repeat(30)
            .into_iter()
            .chain([(450, "")])
            .collect(),
        server: serve_targets(),
        write_url: receiver.write_url(),
    };
    let agents = [0, 1].map(|index| setup.start(index));
    let is_even = |agent: &Process| {
        let members = json(agent, "members")["members"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let is_near = |member: &&Value| {
            member["load"]
                .as_f64()
                .is_some_and(|load| (220.0..250.0).contains(&load))
        };
        members.iter().filter(is_near).count() == 2
    };
    until_async("the load is even", &agents, || agents.iter().all(is_even)).await;
    assert!(
        reasons(&agents[0]).contains("has taken it to balance the load"),
        "{}",
        reasons(&agents[0])
    );
    let owners = |agent| {
        let keys = json(agent, "ownership")["keys"]
            .as_array()
            .cloned()
            .expect("a list");
        let mut owners: Vec<String> = keys
            .iter()
            .map(|key| format!("{} {}", key["key"], key["owner"]))
            .collect();
        owners.sort();
        owners
    };
    until_async("both know the owners", &agents, || {
        owners(&agents[0]) == owners(&agents[1])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn files_are_balanced_by_their_bytes_and_no_line_is_lost() {
    let folder = tempfile::tempdir().expect("a folder");
    let (addresses, receiver) = (
        free_addresses(2).expect("free ports"),
        Receiver::start().await.expect("a port"),
    );
    let config = folder.path().join("config.alloy");
    let text = format!(
        r#"local.file_match "a" {{ path_targets = [{{ __path__ = "{}/*.txt" }}] }}
        loki.source.file "a" {{
            targets    = local.file_match.a.targets
            forward_to = [loki.write.a.receiver]
            clustering {{ enabled = true }}
        }}
        loki.write "a" {{
            endpoint {{ url = "{}" }}
        }}"#,
        folder.path().display(),
        receiver.push_url()
    );
    std::fs::write(&config, text).expect("writable");
    let create = |number| {
        std::fs::File::create(folder.path().join(format!("{number}.txt"))).expect("writable")
    };
    let mut files: Vec<_> = (0..=30).map(create).collect();
    let agents = [0, 1].map(|index| {
        let (config, folder) = (config.clone(), folder.path().to_owned());
        let flags = Flags {
            config,
            folder,
            name: NAMES[index],
            address: addresses[index],
            join: &addresses,
        };
        let mut start = Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags);
        start.arguments.push("--cluster.timing=wan".into());
        Process::start(start).expect("it starts")
    });
    let mut written = 0;
    until_async("the load is even", &agents, || {
        // The first file grows as fast as all others together.
        for number in [0; 30].into_iter().chain(1..=30) {
            written += 1;
            files[number]
                .write_all(format!("{written:0100}\n").as_bytes())
                .expect("writable");
        }
        std::thread::sleep(std::time::Duration::from_millis(200));
        let keys = json(&agents[0], "ownership")["keys"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let owned = |name| keys.iter().filter(|key| key["owner"] == name).count();
        NAMES
            .map(owned)
            .into_iter()
            .min()
            .is_some_and(|fewest| (1..=4).contains(&fewest))
    })
    .await;
    assert!(
        reasons(&agents[0]).contains("has taken it to balance the load"),
        "{}",
        reasons(&agents[0])
    );
    let distinct = |counts: Counts| counts.lines - counts.doubled_lines;
    until_async("all lines have arrived", &agents, || {
        distinct(receiver.counts()) >= written
    })
    .await;
    // An owner that cannot deliver within 2 s leaves its last batches to the next one, which keeps their timestamps.
    let counts = receiver.counts();
    assert_eq!(
        counts.doubled_lines, counts.repeated_lines,
        "Loki would store lines twice"
    );
}
