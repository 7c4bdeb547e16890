//! Three agents share the traces of one `otelcol.processor.tail_sampling`. The spans of each trace go to different agents, and the
//! last one decides whether the trace is sampled. One agent is restarted and one is killed: no acknowledged span is lost, and each
//! trace is decided as a whole.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_bin::formats::{check_otlp, for_each_otlp_item};
use alloy_bin::telemetry::Signal;
use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until;

const AGENTS: usize = 3;
const SPANS: usize = 4;
/// Traces in a request.
const TRACES: usize = 20;
/// The time between the first span of a trace and the decision.
const WAIT: Duration = Duration::from_secs(3);
/// The time that a restarted agent waits before it decides on the traces in its log, and a little more.
const RETURN_WAIT: Duration = Duration::from_secs(12);
/// The pause between two spans of a trace.
const PAUSE: Duration = Duration::from_millis(60);
const PATIENCE: Duration = Duration::from_secs(60);

/// The spans that have arrived behind the agents, with the number of times.
type Arrived = Arc<Mutex<BTreeMap<String, usize>>>;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn a_trace_is_decided_as_a_whole_although_agents_come_and_go() {
    let _alone = crate::alone().await;
    tokio::task::spawn_blocking(drill).await.expect("no panic");
}

fn drill() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let arrived = Arrived::default();
    let endpoint = endpoint(arrived.clone());
    let addresses = free_addresses(2 * AGENTS).expect("free ports");
    let (members, receivers) = addresses.split_at(AGENTS);
    let mut agents: Vec<Process> = (0..AGENTS)
        .map(|index| {
            let config = folder.path().join(format!("{index}.alloy"));
            std::fs::write(&config, configuration(receivers[index], endpoint)).expect("writable");
            start(&config, folder.path(), index, members)
        })
        .collect();
    agents
        .iter()
        .for_each(|agent| until("an agent is ready", &agents, || agent.is_ready()));
    until("the agents see each other", &agents, || {
        agents.iter().all(|agent| {
            agent
                .get("/api/v0/web/peers")
                .is_ok_and(|peers| peers.matches("participant").count() == AGENTS)
        })
    });

    let stop = Arc::new(AtomicBool::new(false));
    let senders: Vec<_> = (0..4)
        .map(|sender| {
            let (stop, receivers) = (stop.clone(), receivers.to_vec());
            std::thread::spawn(move || send(sender, &receivers, &stop))
        })
        .collect();
    std::thread::sleep(WAIT);
    agents[1].terminate(PATIENCE).expect("it ends");
    std::thread::sleep(Duration::from_secs(1));
    agents[1].start_again().expect("it starts");
    until("it is ready", &agents, || agents[1].is_ready());
    std::thread::sleep(2 * WAIT);
    agents[2].kill().expect("it ran");
    std::thread::sleep(2 * WAIT);
    agents[2].start_again().expect("it starts");
    until("it is ready", &agents, || agents[2].is_ready());
    // The traces that it had under decision are decided when the others had time to send what they have of them.
    std::thread::sleep(RETURN_WAIT);
    stop.store(true, Ordering::Relaxed);
    let sent: Vec<Sent> = senders
        .into_iter()
        .flat_map(|sender| sender.join().expect("no panic"))
        .collect();

    // Sampled traces are passed on soon after the decision.
    std::thread::sleep(WAIT + Duration::from_secs(2));
    let arrived = arrived.lock().expect("no panic").clone();
    let spans = |trace: &Sent| {
        (0..SPANS)
            .filter(|span| arrived.contains_key(&name(&trace.name, *span)))
            .count()
    };
    let (mut whole, mut partial, mut lost, mut unwanted) = (0, 0, 0, 0);
    for trace in &sent {
        match (trace.is_wanted, spans(trace)) {
            (true, SPANS) => whole += 1,
            (true, 0) => lost += 1,
            (true, _) => partial += 1,
            (false, 0) => {}
            (false, _) => unwanted += 1,
        }
    }
    let doubled = arrived.values().filter(|times| **times > 1).count();
    println!(
        "{} traces: {whole} sampled as a whole, {lost} lost, {partial} incomplete, {doubled} spans doubled",
        sent.len()
    );
    let last_words = || {
        agents
            .iter()
            .map(|agent| agent.last_words(10))
            .collect::<Vec<_>>()
            .join("\n--\n")
    };
    assert_eq!((lost, partial), (0, 0), "{}", last_words());
    assert_eq!(unwanted, 0, "traces that no policy wants");
    assert!(whole > 500, "the drill has shown nothing: {whole} whole");
    for agent in &mut agents {
        assert!(agent.terminate(PATIENCE).expect("it ends").success());
    }
}

fn start(config: &Path, folder: &Path, index: usize, members: &[SocketAddr]) -> Process {
    let name = format!("agent-{index}");
    let flags = Flags {
        config: config.to_owned(),
        folder: folder.to_owned(),
        name: &name,
        address: members[index],
        join: members,
    };
    Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags)).expect("it starts")
}

fn configuration(receiver: SocketAddr, endpoint: SocketAddr) -> String {
    format!(
        r#"
otelcol.receiver.otlp "in" {{
  http {{ endpoint = "{receiver}" }}
  output {{ traces = [otelcol.processor.tail_sampling.all.input] }}
}}
otelcol.processor.tail_sampling "all" {{
  decision_wait = "{}s"
  clustering {{ enabled = true }}
  policy {{
    name = "wanted"
    type = "string_attribute"
    string_attribute {{
      key    = "wanted"
      values = ["yes"]
    }}
  }}
  output {{ traces = [otelcol.exporter.otlphttp.out.input] }}
}}
otelcol.exporter.otlphttp "out" {{
  client {{
    endpoint    = "http://{endpoint}"
    compression = "none"
  }}
}}
"#,
        WAIT.as_secs()
    )
}

/// A trace whose spans were all acknowledged.
struct Sent {
    name: String,
    is_wanted: bool,
}

fn name(trace: &str, span: usize) -> String {
    format!("{trace}-{span}")
}

/// Sends traces until it is told to stop. Each span goes to the next agent, or to another one if that does not take it.
fn send(sender: usize, receivers: &[SocketAddr], stop: &AtomicBool) -> Vec<Sent> {
    let mut all = Vec::new();
    for round in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let traces: Vec<usize> = (0..TRACES)
            .map(|index| (round * TRACES + index) * 4 + sender)
            .collect();
        for span in 0..SPANS {
            let spans: Vec<String> = traces.iter().map(|trace| json(*trace, span)).collect();
            let body = format!(
                r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{}]}}]}}]}}"#,
                spans.join(",")
            );
            let mut turn = round + span;
            while !post(receivers[turn % receivers.len()], &body) {
                turn += 1;
                std::thread::sleep(Duration::from_millis(20));
            }
            std::thread::sleep(PAUSE);
        }
        let sent = |trace: usize| Sent {
            name: trace.to_string(),
            is_wanted: is_wanted(trace),
        };
        all.extend(traces.into_iter().map(sent));
    }
    all
}

fn is_wanted(trace: usize) -> bool {
    (trace / 4).is_multiple_of(2)
}

/// Only the last span says whether the trace is wanted.
fn json(trace: usize, span: usize) -> String {
    let id = (trace as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    let verdict = if is_wanted(trace) && span == SPANS - 1 {
        "yes"
    } else {
        "no"
    };
    format!(
        r#"{{"traceId":"{id:032x}","spanId":"{:016x}","name":"{}","attributes":[{{"key":"wanted","value":{{"stringValue":"{verdict}"}}}}]}}"#,
        span + 1,
        name(&trace.to_string(), span)
    )
}

/// Returns true if the agent has acknowledged the message.
fn post(address: SocketAddr, body: &str) -> bool {
    let Ok(mut stream) = TcpStream::connect(address) else {
        return false;
    };
    let request = format!(
        "POST /v1/traces HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let answer = stream
        .write_all(request.as_bytes())
        .ok()
        .and_then(|()| message(&mut stream));
    answer.is_some_and(|(head, _)| head.starts_with("http/1.1 200"))
}

/// Returns the head and the body of a request or an answer.
fn message(stream: &mut TcpStream) -> Option<(String, Vec<u8>)> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).ok()?;
        head.push(byte[0]);
    }
    let head = String::from_utf8(head).ok()?.to_ascii_lowercase();
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().expect("a number"))];
    stream.read_exact(&mut body).ok()?;
    Some((head, body))
}

/// Starts an endpoint that remembers the names of spans.
fn endpoint(arrived: Arrived) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let arrived = arrived.clone();
            std::thread::spawn(move || {
                while let Some((_, body)) = message(&mut stream) {
                    let batch = check_otlp(Signal::Traces, body.into()).expect("it is OTLP");
                    let mut arrived = arrived.lock().expect("no panic");
                    for_each_otlp_item(&batch, |span| {
                        *arrived.entry(span.name().to_owned()).or_default() += 1
                    });
                    drop(arrived);
                    if stream
                        .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
                        .is_err()
                    {
                        return;
                    }
                }
            });
        }
    });
    address
}
