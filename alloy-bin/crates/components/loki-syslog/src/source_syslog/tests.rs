//! Tests of the component from the point of view of its senders.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::*;
use alloy_component::{Attempt, ConsumeError, Consumer, Health, LogsReceiver};
use alloy_config::syntax::{Sources, ast::Statement, parse};
use alloy_config::{Body, Decode, Scope, decode_block};
use alloy_formats::telemetry::LogBatch;
use alloy_relabel::Rules;
use alloy_server::ports_tried;

fn decode<T: Decode>(text: &str) -> Result<T, String> {
    let mut sources = Sources::default();
    let id = sources.add("main.alloy", text.to_owned());
    let (file, _) = parse(&sources, id);
    let Statement::Block(block) = &file.statements[0] else {
        panic!("it is a block")
    };
    decode_block(block, &Scope::default()).map_err(|diagnostics| diagnostics.render(&sources))
}

fn arguments(inside: &str) -> Result<Arguments, String> {
    decode(&format!(
        "loki.source.syslog \"a\" {{\nforward_to = []\n{inside}\n}}"
    ))
}

/// Rules that turn internal labels into labels.
struct Mapped(Rules);

impl Decode for Mapped {
    fn decode(body: &mut Body<'_>) -> Self {
        Mapped(Rules::read(body, "rule"))
    }
}

/// A receiver that accepts batches after a number of refusals, or into its reserve.
#[derive(Default)]
struct Taker {
    refusals: AtomicU32,
    taken: Mutex<Vec<(String, String)>>,
}

#[async_trait]
impl Consumer<LogBatch> for Taker {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        if self.refusals.load(Relaxed) > 0 && Attempt::current() != Attempt::Committed {
            self.refusals.fetch_sub(1, Relaxed);
            return Err(ConsumeError::Full {
                by: "taker".to_owned(),
                reason: "refusals".to_owned(),
            });
        }
        let mut taken = self.taken.lock().unwrap();
        for stream in &batch.streams {
            let line = |line: &[u8]| String::from_utf8(line.to_vec()).unwrap();
            let labels = stream.labels.as_ref().to_string();
            taken.extend(
                stream
                    .entries
                    .iter()
                    .map(|entry| (labels.clone(), line(&entry.line))),
            );
        }
        Ok(())
    }
}

struct Running {
    component: Arc<SourceSyslog>,
    taker: Arc<Taker>,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Running {
    /// Starts a component with these listeners, whose ports are free ones.
    async fn start(listeners: &str, rules: &str) -> Running {
        let taker = Arc::new(Taker::default());
        let mut arguments = arguments(listeners).unwrap_or_else(|error| panic!("{error}"));
        arguments.forward_to = vec![taker.clone() as LogsReceiver];
        arguments.rules = decode::<Mapped>(&format!("rules {{\n{rules}\n}}"))
            .unwrap()
            .0;
        let (sockets, now) = taken_apart(arguments);
        let with_tls = |socket: Socket| {
            let tls = socket
                .tls
                .clone()
                .map(|block| Arc::new(Tls::new(block, &[]).unwrap()));
            (socket, tls)
        };
        let sockets: Vec<_> = sockets.into_iter().map(with_tls).collect();
        let health = Health::default();
        let open = Arc::new(Mutex::new(vec![None; sockets.len()]));
        let intake = Arc::new(Intake::new(
            "loki.source.syslog.a".into(),
            health.clone(),
            now,
        ));
        let component = Arc::new(SourceSyslog {
            openings: sockets.iter().map(|_| Opening::begin().into()).collect(),
            intake,
            sockets,
            open,
            health,
        });
        let stop = CancellationToken::new();
        let task = tokio::spawn({
            let (component, stop) = (component.clone(), stop.clone());
            async move { component.run(stop).await }
        });
        let running = Running {
            component,
            taker,
            stop,
            task,
        };
        running
            .until(|running| {
                running
                    .component
                    .open
                    .lock()
                    .unwrap()
                    .iter()
                    .all(Option::is_some)
            })
            .await;
        let tried = timeout(Duration::from_secs(60), ports_tried()).await;
        tried.expect("open ports do not delay readiness");
        running
    }

    fn address(&self, index: usize) -> SocketAddr {
        self.component.open.lock().unwrap()[index].unwrap()
    }

    async fn until(&self, condition: impl Fn(&Running) -> bool) {
        let begun = Instant::now();
        while !condition(self) {
            assert!(
                begun.elapsed() < Duration::from_secs(20),
                "{:?}",
                self.taker.taken.lock().unwrap()
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Waits for this number of lines, and returns them.
    async fn lines(&self, count: usize) -> Vec<(String, String)> {
        self.until(|running| running.taker.taken.lock().unwrap().len() >= count)
            .await;
        self.taker.taken.lock().unwrap().clone()
    }

    fn page(&self) -> String {
        let mut page = Page::default();
        self.component.collect(&mut page);
        page.render()
    }
}

const ALL: &str = "rule {\naction = \"labelmap\"\nregex = \"__syslog_(.+)\"\n}";

#[tokio::test]
async fn messages_come_with_their_labels_over_tcp_and_udp() {
    let listeners =
        "listener {\naddress = \"127.0.0.1:0\"\nlabels = {job = \"s\"}\nlabel_structured_data = true\n}
        listener {\naddress = \"127.0.0.1:0\"\nprotocol = \"udp\"\nuse_rfc5424_message = true\n}";
    let running = Running::start(listeners, ALL).await;
    let mut tcp = TcpStream::connect(running.address(0)).await.unwrap();
    tcp.write_all(b"<34>1 - h app 7 ID [a@1 b=\"c\"] one\n")
        .await
        .unwrap();
    let expected = "{connection_hostname=\"localhost\", connection_ip_address=\"127.0.0.1\", job=\"s\", \
                    message_app_name=\"app\", message_facility=\"auth\", message_hostname=\"h\", \
                    message_msg_id=\"ID\", message_proc_id=\"7\", message_sd_a_1_b=\"c\", message_severity=\"critical\"}";
    let (labels, text) = running.lines(1).await.remove(0);
    // The machine may have other names for itself.
    let is_name = |part: &&str| part.starts_with("connection_hostname=");
    let rest = |labels: &str| {
        labels
            .split(", ")
            .filter(|part| !is_name(&part.trim_start_matches('{')))
            .collect::<Vec<_>>()
            .join(", ")
    };
    assert_eq!((rest(&labels), text.as_str()), (rest(expected), "one"));

    let udp = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    udp.send_to(b"<13>1 - h - - - - two", running.address(1))
        .await
        .unwrap();
    assert_eq!(running.lines(2).await[1].1, "<13>1 - h - - - - two");
    udp.send_to(b"hello", running.address(1)).await.unwrap();
    udp.send_to(b"<13>1 - h - - - -", running.address(1))
        .await
        .unwrap();
    running
        .until(|running| {
            running
                .page()
                .contains("loki_source_syslog_empty_messages_total 1")
        })
        .await;
    assert!(
        running
            .page()
            .contains("loki_source_syslog_parsing_errors_total 1\n"),
        "{}",
        running.page()
    );
    assert_eq!(running.lines(3).await[2].1, "hello");
}

#[tokio::test]
async fn without_rules_only_the_listeners_labels_are_left() {
    let running = Running::start(
        "listener {\naddress = \"127.0.0.1:0\"\nlabels = {job = \"s\"}\n}",
        "",
    )
    .await;
    let mut tcp = TcpStream::connect(running.address(0)).await.unwrap();
    tcp.write_all(b"17 <13>1 - - - - - -21 <13>1 - - - - - - xyz")
        .await
        .unwrap();
    tcp.shutdown().await.unwrap();
    assert_eq!(
        running.lines(1).await,
        [("{job=\"s\"}".to_owned(), "xyz".to_owned())]
    );
}

#[tokio::test]
async fn a_component_that_stops_takes_what_was_sent_before_the_sender_noticed() {
    let running = Running::start("listener {\naddress = \"127.0.0.1:0\"\n}", "").await;
    running.taker.refusals.store(2, Relaxed);
    let mut tcp = TcpStream::connect(running.address(0)).await.unwrap();
    tcp.write_all(b"<13>1 - - - - - - one\n").await.unwrap();
    running.lines(1).await;
    running.stop.cancel();
    // The end of the connection is what rsyslog looks for before it sends.
    assert_eq!(
        timeout(Duration::from_secs(5), tcp.read(&mut [0; 9]))
            .await
            .unwrap()
            .unwrap(),
        0
    );
    tcp.write_all(b"<13>1 - - - - - - two\n<13>1 - - - - - - three")
        .await
        .unwrap();
    drop(tcp);
    timeout(Duration::from_secs(5), running.task)
        .await
        .unwrap()
        .unwrap();
    let texts: Vec<String> = running
        .taker
        .taken
        .lock()
        .unwrap()
        .iter()
        .map(|(_, text)| text.clone())
        .collect();
    assert_eq!(texts, ["one", "two", "three"]);
}

#[tokio::test]
async fn a_component_that_stops_uses_the_reserve_of_a_full_log() {
    let running = Running::start("listener {\naddress = \"127.0.0.1:0\"\n}", "").await;
    running.taker.refusals.store(u32::MAX, Relaxed);
    let mut tcp = TcpStream::connect(running.address(0)).await.unwrap();
    tcp.write_all(b"<13>one\n").await.unwrap();
    running
        .until(|running| running.taker.refusals.load(Relaxed) < u32::MAX)
        .await;
    tcp.write_all(b"<13>two\n").await.unwrap();
    drop(tcp);
    running.stop.cancel();
    assert_eq!(running.lines(2).await.len(), 2);
    timeout(Duration::from_secs(20), running.task)
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn a_sender_that_connects_again_at_once_is_refused_while_the_component_stops() {
    let running = Running::start("listener {\naddress = \"127.0.0.1:0\"\n}", "").await;
    let mut tcp = TcpStream::connect(running.address(0)).await.unwrap();
    running.stop.cancel();
    assert_eq!(tcp.read(&mut [0; 9]).await.unwrap_or_default(), 0);
    // The messages in a new connection would be lost if nobody accepted it any more.
    let again = TcpStream::connect(running.address(0)).await;
    assert_eq!(
        again.unwrap_err().kind(),
        std::io::ErrorKind::ConnectionRefused
    );
    timeout(Duration::from_secs(5), running.task)
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn other_labels_need_no_other_port() {
    let text =
        |labels: &str| format!("listener {{\naddress = \"127.0.0.1:0\"\nlabels = {{{labels}}}\n}}");
    let running = Running::start(&text("a = \"1\""), "").await;
    running
        .component
        .update(arguments(&text("a = \"2\"")).unwrap_or_else(|error| panic!("{error}")))
        .unwrap();
    assert_eq!(running.component.intake.now().readings[0].labels["a"], "2");
    let other = arguments("listener {\naddress = \"127.0.0.1:0\"\nprotocol = \"udp\"\n}");
    assert!(
        running
            .component
            .update(other.unwrap_or_else(|error| panic!("{error}")))
            .is_err()
    );
}

#[test]
fn what_is_wrong_with_a_listener_is_said() {
    for (inside, expected) in [
        ("", "missing required attribute \"address\""),
        ("address = \"localhost\"", "must be an address with a port"),
        ("address = \":1514\"", ""),
        (
            "address = \":1\"\nprotocol = \"sctp\"",
            "expected one of \"tcp\", \"udp\"",
        ),
        (
            "address = \":1\"\nsyslog_format = \"cef\"",
            "expected one of \"rfc5424\"",
        ),
        (
            "address = \":1\"\nmax_message_length = 63",
            "must be between 64 and",
        ),
        (
            "address = \":1\"\nraw_format_options { }",
            "needs syslog_format = \"raw\"",
        ),
        (
            "address = \":1\"\nrfc3164_cisco_components {\nenable_all = true\n}",
            "needs syslog_format = \"rfc3164\"",
        ),
        (
            "address = \":1\"\nsyslog_format = \"rfc3164\"\nrfc3164_cisco_components { }",
            "at least one argument",
        ),
        (
            "address = \":1\"\nsyslog_format = \"raw\"\nuse_incoming_timestamp = true",
            "has no effect",
        ),
        (
            "address = \":1\"\nsyslog_format = \"raw\"\nuse_incoming_timestamp = false",
            "",
        ),
        (
            "address = \":1\"\nidle_timeout = \"0s\"\nudp_queue_size = 0\nudp_host_cache_size = 0",
            "",
        ),
        (
            "address = \":1\"\nrfc3164_timezone = \"Berlin\"",
            "must be a time zone",
        ),
        ("address = \":1\"\ntls_config { }", ""),
        (
            "address = \":1\"\ntls_config {\ncert_file = \"a\"\n}",
            "missing required attribute \"key_pem\"",
        ),
        (
            "address = \":1\"\nprotocol = \"udp\"\ntls_config {\ncert_file = \"a\"\nkey_file = \"b\"\n}",
            "tls_config needs",
        ),
    ] {
        let error = arguments(&format!("listener {{\n{inside}\n}}"))
            .err()
            .unwrap_or_default();
        assert!(
            error.contains(expected) && error.is_empty() == expected.is_empty(),
            "{inside}: {error}"
        );
    }
}
