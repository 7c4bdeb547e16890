//! `--cluster.handover-name`: an agent keeps the WALs and positions of one that stops, for its successor.

use std::net::SocketAddr;
use std::time::Duration;

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::{PATIENCE, until};
use alloy_bin::testing::{Answer, Receiver, Targets};

const LINES: u64 = 20;
const SHOP: &str = r#"tenant_id = "shop"; bearer_token = "shop""#;

/// An endpoint that begins with an outage, and the folder of all agents.
struct World {
    store: Receiver,
    targets: Targets,
    folder: tempfile::TempDir,
    /// The address at which the agents find the keeper.
    keeper: SocketAddr,
    runtime: tokio::runtime::Runtime,
}

impl World {
    fn new() -> World {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let store = runtime.block_on(Receiver::start()).expect("a free port");
        store.answer(Answer::Refuse(503));
        store.refuse_out_of_order();
        World {
            store,
            targets: runtime.block_on(Targets::start(1, 1)).expect("a free port"),
            folder: tempfile::tempdir().expect("a temporary folder"),
            keeper: free_addresses(1).expect("a free port")[0],
            runtime,
        }
    }

    /// Starts an agent with its own volume. It reads the file of its node, and on the node `a` it scrapes the target.
    /// `account` has the arguments by which the store tells who sends the lines.
    fn start(&self, name: &str, node: &str, account: &str, more: &[&str]) -> Process {
        let folder = self.folder.path();
        let targets = if node == "a" {
            self.targets.to_configuration()
        } else {
            "[]".to_owned()
        };
        let text = format!(
            "prometheus.scrape \"a\" {{; targets = {targets}; forward_to = [prometheus.remote_write.a.receiver]; \
             scrape_interval = \"500ms\"; scrape_timeout = \"500ms\"; }}; \
             prometheus.remote_write \"a\" {{; endpoint {{; url = {:?}; queue_config {{; batch_send_deadline = \"100ms\"; max_backoff = \"1s\"; }}; }}; }}; \
             loki.source.file \"a\" {{; targets = [{{\"__path__\" = {:?}}}]; forward_to = [loki.write.a.receiver]; }}; \
             loki.write \"a\" {{; endpoint {{; name = \"a\"; url = {:?}; {account}; max_backoff_period = \"1s\"; }}; }}; ",
            self.store.write_url(),
            folder.join(node),
            self.store.push_url(),
        );
        let addresses = free_addresses(2).expect("free ports");
        let flags = Flags {
            config: folder.join(format!("{name}.alloy")),
            folder: folder.to_owned(),
            name,
            address: addresses[0],
            join: &[],
        };
        std::fs::write(&flags.config, text.replace("; ", "\n")).expect("a writable folder");
        let listen = if name == "keeper" {
            self.keeper
        } else {
            SocketAddr::new(self.keeper.ip(), addresses[1].port())
        };
        let mut start = Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags);
        start.arguments.extend([
            "--storage.ephemeral".into(),
            format!("--cluster.handover-address={}", self.keeper).into(),
            format!("--cluster.handover-name={node}").into(),
            format!("--cluster.listen-addr={listen}").into(),
        ]);
        start.arguments.extend(more.iter().map(Into::into));
        let agent = Process::start(start).expect("it starts");
        until("it is ready", [&agent], || agent.is_ready());
        agent
    }

    /// Lets an agent of the node `a` collect in the outage, and stops it. Returns it with a number of scrapes that it has stored.
    fn collect_and_stop(&self, more: &[&str]) -> (Process, usize) {
        self.write_lines(LINES);
        let mut old = self.start("old", "a", SHOP, more);
        until("it has a backlog", [&old], || {
            self.targets.scrape_counts()[0] > 6
        });
        assert!(old.terminate(PATIENCE).expect("it ends").success());
        (old, 6)
    }

    fn write_lines(&self, count: u64) {
        let path = self.folder.path().join("a");
        let written = std::fs::read_to_string(&path)
            .unwrap_or_default()
            .lines()
            .count() as u64;
        let text: String = (written..count)
            .map(|number| format!("line {number}\n"))
            .collect();
        let mut file = std::fs::File::options()
            .create(true)
            .append(true)
            .open(path)
            .expect("a writable folder");
        std::io::Write::write_all(&mut file, text.as_bytes()).expect("a writable file");
    }

    /// Returns the number of scrapes in the store that are older than the given one.
    fn stored_before(&self, scrape: usize) -> usize {
        let end_ms = self.targets.scrapes(0)[scrape].arrived_unix_ms;
        self.store.inspect(|recorded| {
            let samples = recorded
                .series
                .values()
                .next()
                .map_or(&[][..], |series| &series.arrivals);
            samples
                .iter()
                .filter(|sample| sample.timestamp_ms < end_ms)
                .count()
        })
    }
}

fn has_said(agent: &Process, text: &str) -> bool {
    agent.last_words(200).contains(text)
}

#[test]
fn a_successor_continues_with_the_backlog_and_the_positions_of_its_predecessor() {
    // A container that is restarted has the same volume again.
    for volume in ["new", "old"] {
        let world = World::new();
        let keeper = world.start("keeper", "b", SHOP, &[]);
        // A stop that used this time would fail the test.
        let (_, scrapes) = world.collect_and_stop(&["--cluster.leave-timeout=1h"]);
        world.write_lines(2 * LINES);
        let stranger = world.start("of-another-node", "c", SHOP, &[]);
        assert!(!has_said(&stranger, "took back"));
        let new = world.start(volume, "a", SHOP, &[]);
        assert!(has_said(&new, "took back"), "{}", new.last_words(20));
        world.store.answer(Answer::Accept);
        until("all arrives", [&keeper, &new], || {
            world.stored_before(scrapes) >= scrapes && world.store.counts().lines >= 2 * LINES
        });
        let counts = world.store.counts();
        assert_eq!(
            (
                counts.lines,
                counts.doubled_lines,
                counts.out_of_order_samples
            ),
            (2 * LINES, 0, 0)
        );
        let kept = std::fs::read_dir(world.folder.path().join("keeper/.kept"));
        assert_eq!(kept.expect("a folder").count(), 0);
    }
}

#[test]
fn without_a_successor_the_keeper_delivers_the_backlog_but_not_to_another_account() {
    let refusal = "has another URL, tenant, header or credential";
    for (account, lines, said) in [
        (SHOP, LINES, "delivering the data of an agent"),
        (r#"tenant_id = "other"; bearer_token = "shop""#, 0, refusal),
        (r#"tenant_id = "shop"; bearer_token = "other""#, 0, refusal),
    ] {
        let world = World::new();
        let keeper = world.start("keeper", "b", account, &["--cluster.backlog-wait=1s"]);
        let (_, scrapes) = world.collect_and_stop(&[]);
        until("it adopts the data", [&keeper], || has_said(&keeper, said));
        world.store.answer(Answer::Accept);
        until("all arrives", [&keeper], || {
            world.stored_before(scrapes) >= scrapes && world.store.counts().lines >= lines
        });
        std::thread::sleep(Duration::from_secs(2));
        assert_eq!(world.store.counts().lines, lines);
    }
}

#[test]
fn an_agent_whose_store_takes_data_needs_a_keeper_only_if_time_is_short() {
    for (leave_timeout, is_kept) in [("1h", false), ("9s", true)] {
        let world = World::new();
        let _keeper = world.start("keeper", "b", SHOP, &[]);
        // These lines need over ten requests.
        world.write_lines(250_000);
        let pause = Duration::from_millis(800);
        world.store.answer(Answer::AcceptAfter(pause));
        let account = format!("{SHOP}; batch_size = \"256KiB\"");
        let flag = format!("--cluster.leave-timeout={leave_timeout}");
        let mut old = world.start("old", "a", &account, &[&flag]);
        until("it delivers", [&old], || world.store.counts().lines > 0);
        assert!(old.terminate(PATIENCE).expect("it ends").success());
        let has_left_data = has_said(&old, "another agent keeps the undelivered data for");
        assert_eq!(has_left_data, is_kept, "{}", old.last_words(20));
        assert!(!has_said(&old, "undelivered data is lost"));
    }
}

#[test]
fn an_agent_asks_from_the_address_at_which_it_listens() {
    let mut world = World::new();
    // The kernel would choose 127.0.0.1, which is not listed.
    world.keeper.set_ip([127, 0, 0, 3].into());
    let _keeper = world.start("keeper", "b", SHOP, &[]);
    world.collect_and_stop(&[]);
    let new = world.start("new", "a", SHOP, &[]);
    assert!(has_said(&new, "took back"), "{}", new.last_words(20));
}

#[test]
fn a_keeper_that_stops_as_the_last_one_sends_what_it_keeps() {
    let world = World::new();
    let mut keeper = world.start("keeper", "b", SHOP, &[]);
    let (_, scrapes) = world.collect_and_stop(&[]);
    world.store.answer(Answer::Accept);
    assert!(keeper.terminate(PATIENCE).expect("it ends").success());
    assert!(world.stored_before(scrapes) >= scrapes);
    assert_eq!(world.store.counts().lines, LINES);
}

#[test]
fn a_keeper_takes_nothing_from_an_address_that_is_not_listed_or_beyond_its_limit() {
    let unlisted = "--cluster.handover-address=127.0.0.2:1";
    for flag in [unlisted, "--storage.max-size=160MiB"] {
        let world = World::new();
        let _keeper = world.start("keeper", "b", SHOP, &[flag]);
        let filler = std::fs::File::create(world.folder.path().join("keeper/loki.write.a/filler"));
        let bytes = if flag == unlisted { 0 } else { 160 << 20 };
        filler
            .expect("a writable folder")
            .set_len(bytes)
            .expect("a sparse file");
        let (old, _) = world.collect_and_stop(&["--cluster.leave-timeout=5s"]);
        assert!(
            has_said(&old, "undelivered data is lost"),
            "{}",
            old.last_words(20)
        );
    }
}

#[test]
fn silent_connections_of_one_address_do_not_keep_an_agent_from_its_keeper() {
    let world = World::new();
    let keeper = world.start("keeper", "b", SHOP, &[]);
    let connect = || async {
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 2], 0).into())?;
        socket.connect(world.keeper).await
    };
    until("it listens", [&keeper], || {
        world.runtime.block_on(connect()).is_ok()
    });
    let mut silent: Vec<_> = (0..300)
        .map(|_| world.runtime.block_on(connect()).expect("a connection"))
        .collect();
    // The keeper closes the surplus at once. Without a limit for each address, the last one would wait for a free place.
    let closed = async {
        let last = silent.last_mut().expect("there are some");
        let mut byte = [0];
        let reading = tokio::io::AsyncReadExt::read(last, &mut byte);
        tokio::time::timeout(Duration::from_secs(2), reading).await
    };
    assert!(matches!(world.runtime.block_on(closed), Ok(Ok(0))));
    let (old, _) = world.collect_and_stop(&[]);
    assert!(has_said(
        &old,
        "another agent keeps the undelivered data for"
    ));
}
