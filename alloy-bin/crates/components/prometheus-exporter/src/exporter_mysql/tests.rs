//! Tests of the arguments, and of scrapes of a small server that speaks MySQL's protocol.

use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::database::Reader;
use alloy_http::PageRequest;

fn decode(body: &str) -> Result<Arguments, String> {
    crate::exporter::decode(body)
}

#[test]
fn collectors_are_chosen_by_name() {
    let check = |body: &str, expected: &[&str]| {
        let arguments = decode(&format!("data_source_name = \"/\"\n{body}"));
        let arguments = arguments.unwrap_or_else(|error| panic!("{body}: {error}"));
        assert_eq!(
            arguments
                .collectors
                .iter()
                .map(|collector| collector.name)
                .collect::<Vec<_>>(),
            expected
        );
    };
    let defaults = [
        "global_status",
        "global_variables",
        "info_schema.innodb_cmp",
        "info_schema.innodb_cmpmem",
        "info_schema.query_response_time",
        "slave_status",
    ];
    check("", &defaults);
    check(r#"disable_collectors = ["binlog_size"]"#, &defaults);
    check(
        r#"set_collectors = ["mysql.user", "heartbeat"]"#,
        &["heartbeat", "mysql.user"],
    );
}

#[test]
fn errors_say_what_to_do() {
    let check = |body: &str, expected: &str| {
        let error = decode(body)
            .err()
            .unwrap_or_else(|| panic!("{body} is taken"));
        assert!(error.contains(expected), "{body}: {error}");
    };
    check("", "MYSQLD_EXPORTER_DATA_SOURCE_NAME must be set");
    check("data_source_name = \"root@db\"", "has no slash");
    check(
        "data_source_name = \"/\"\nenable_collectors = [\"binlog_size\"]",
        "--collect.binlog_size",
    );
}

/// The answers of the server: the beginning of a query, the columns, and the rows. A query without
/// columns gets no answer at all; other queries are refused.
type Answers = &'static [(
    &'static str,
    &'static [&'static str],
    &'static [&'static [&'static str]],
)];

fn packet(number: u8, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_le_bytes();
    [&length[..3], &[number], payload].concat()
}

/// A text with its length, which is less than 251.
fn text(text: &str) -> Vec<u8> {
    [&[text.len() as u8], text.as_bytes()].concat()
}

async fn read(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut header = [0; 4];
    stream.read_exact(&mut header).await.ok()?;
    let mut payload = vec![0; u32::from_le_bytes([header[0], header[1], header[2], 0]) as usize];
    stream.read_exact(&mut payload).await.ok()?;
    Some(payload)
}

async fn converse(mut stream: TcpStream, answers: Answers) -> Option<()> {
    const DONE: [u8; 7] = [0, 0, 0, 2, 0, 0, 0];
    const END_OF_ROWS: [u8; 5] = [0xfe, 0, 0, 2, 0];
    // Version 10 of the greeting: protocol 4.1, authentication by plugins.
    let greeting = [
        b"\x0a8.0.36\0\x01\0\0\0abcdefgh\0\x09\xa2\x2d\x02\0\x08\0\x15".as_slice(),
        &[0; 10],
        b"ijklmnopqrst\0mysql_native_password\0",
    ];
    stream
        .write_all(&packet(0, &greeting.concat()))
        .await
        .ok()?;
    read(&mut stream).await?;
    stream.write_all(&packet(2, &DONE)).await.ok()?;
    while let Some(query) = read(&mut stream).await {
        let query = String::from_utf8_lossy(query.get(1..)?).into_owned();
        if query.starts_with("SET ") {
            stream.write_all(&packet(1, &DONE)).await.ok()?;
            continue;
        }
        let Some((_, columns, rows)) = answers.iter().find(|(begin, ..)| query.starts_with(begin))
        else {
            stream
                .write_all(&packet(1, b"\xff\x28\x04#42000no such query"))
                .await
                .ok()?;
            continue;
        };
        if columns.is_empty() {
            continue;
        }
        let mut packets = vec![vec![columns.len() as u8]];
        packets.extend(columns.iter().map(|name| {
            let names = ["def", "", "", "", *name, ""].map(text).concat();
            [&names[..], b"\x0c\x2d\0\0\x01\0\0\xfd\0\0\0\0\0"].concat()
        }));
        packets.push(END_OF_ROWS.to_vec());
        packets.extend(
            rows.iter()
                .map(|row| row.iter().flat_map(|value| text(value)).collect()),
        );
        packets.push(END_OF_ROWS.to_vec());
        let packets = packets
            .iter()
            .zip(1..)
            .flat_map(|(payload, number)| packet(number, payload));
        stream.write_all(&packets.collect::<Vec<u8>>()).await.ok()?;
    }
    Some(())
}

/// Scrapes a server with these answers, with a limit of half a second.
async fn scrape(body: &str, answers: Option<Answers>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0")
        .await
        .expect("loopback has a free port");
    let address = listener.local_addr().expect("it is bound");
    let server = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            match answers {
                Some(answers) => drop(tokio::spawn(converse(stream, answers))),
                None => std::future::pending().await,
            }
        }
    });
    let page = page_of(body, &address.to_string()).await;
    server.abort();
    page
}

async fn page_of(body: &str, address: &str) -> String {
    let arguments = decode(&format!(
        "data_source_name = \"me:secret@tcp({address})/\"\n{body}"
    ));
    let scraper = Reader::<Mysql>::new(arguments.expect("the arguments are valid"))
        .expect("it connects later");
    let mut request = PageRequest::default();
    let seconds = "0.75".parse().expect("it is a header's value");
    request
        .headers
        .insert("x-prometheus-scrape-timeout-seconds", seconds);
    let begun = Instant::now();
    let page = scraper.page(&request).await;
    assert!(
        begun.elapsed() < Duration::from_secs(5),
        "{:?}",
        begun.elapsed()
    );
    page
}

/// Returns the samples of a page without those about durations.
fn samples(page: &str) -> Vec<&str> {
    page.lines()
        .filter(|line| !line.starts_with('#') && !line.contains("duration_seconds"))
        .collect()
}

const VERSION: (&str, &[&str], &[&[&str]]) =
    ("SELECT @@version", &["@@version"], &[&["8.0.36-28.1"]]);

#[tokio::test]
async fn a_server_that_is_down_or_silent_is_not_up() {
    assert_eq!(samples(&scrape("", None).await), ["mysql_up 0"]);
    // The socket keeps its port, and refuses connections because it does not listen.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let closed = socket.local_addr().unwrap().to_string();
    assert_eq!(samples(&page_of("", &closed).await), ["mysql_up 0"]);
}

#[tokio::test]
async fn a_collector_that_gets_no_answer_fails_alone() {
    const ANSWERS: Answers = &[
        VERSION,
        (
            "SHOW GLOBAL STATUS",
            &["Variable_name", "Value"],
            &[&["Com_select", "3"], &["Ssl_cipher", ""]],
        ),
        ("SHOW GLOBAL VARIABLES", &[], &[]),
    ];
    let collectors = r#"set_collectors = ["global_status", "global_variables", "slave_status"]"#;
    let page = scrape(collectors, Some(ANSWERS)).await;
    let expected = [
        "mysql_exporter_collector_success{collector=\"collect.global_status\"} 1",
        "mysql_exporter_collector_success{collector=\"collect.global_variables\"} 0",
        "mysql_exporter_collector_success{collector=\"collect.slave_status\"} 0",
        "mysql_global_status_commands_total{command=\"select\"} 3",
        "mysql_up 1",
    ];
    assert_eq!(samples(&page), expected);
}

/// MariaDB has neither quantiles of statements nor groups of replicas, so only this test shows them.
#[tokio::test]
async fn what_only_mysql_has_is_shown() {
    const ANSWERS: Answers = &[
        VERSION,
        (
            "SELECT SCHEMA_NAME, DIGEST, LEFT(DIGEST_TEXT, 120), COUNT_STAR, SUM_TIMER_WAIT, SUM_LOCK_TIME, SUM_CPU_TIME",
            &[
                "a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p",
                "q", "r", "s", "t",
            ],
            &[&[
                "shop",
                "d1",
                "SELECT ?",
                "4",
                "2000000000000",
                "1000000000",
                "0",
                "0",
                "0",
                "0",
                "4",
                "4",
                "0",
                "0",
                "0",
                "0",
                "0",
                "500000000000",
                "600000000000",
                "700000000000",
            ]],
        ),
        (
            "SELECT * FROM performance_schema.replication_group_members",
            &["CHANNEL_NAME", "MEMBER_HOST", "MEMBER_STATE"],
            &[&["group", "db-1", "ONLINE"]],
        ),
        (
            "SHOW REPLICA STATUS",
            &["Source_Host", "Replica_IO_Running", "Channel_Name"],
            &[&["db-2", "Yes", "c"]],
        ),
    ];
    let collectors = "set_collectors = [\"perf_schema.eventsstatements\", \"slave_status\", \
                      \"perf_schema.replication_group_members\"]";
    let page = scrape(collectors, Some(ANSWERS)).await;
    let labels = "schema=\"shop\",digest=\"d1\",digest_text=\"SELECT ?\"";
    let latency = "mysql_perf_schema_events_statements_latency";
    for expected in [
        format!("mysql_perf_schema_events_statements_lock_time_seconds_total{{{labels}}} 0.001"),
        format!("{latency}{{{labels},quantile=\"95\"}} 0.5"),
        format!("{latency}{{{labels},quantile=\"999\"}} 0.7"),
        format!("{latency}_sum{{{labels}}} 2"),
        format!("{latency}_count{{{labels}}} 4"),
        "mysql_perf_schema_replication_group_member_info{channel_name=\"group\",member_host=\"db-1\",\
         member_state=\"ONLINE\"} 1"
            .to_owned(),
        "mysql_slave_status_replica_io_running{master_host=\"db-2\",master_uuid=\"\",channel_name=\"c\",\
         connection_name=\"\"} 1"
            .to_owned(),
    ] {
        assert!(samples(&page).contains(&expected.as_str()), "{expected}\n{page}");
    }
}
