//! Three members in this process share traces: each trace meets in one of them, also when a member leaves.

use std::sync::Mutex;

use tokio::net::TcpListener;

use super::*;
use crate::{Limits, Policy, Record, Rule, TailSampler, read_moved};
use alloy_otlp_core::{for_each_otlp_item, otlp_from_json};
use alloy_ownership::{ClusterFlags, StartOptions, start};

const PATIENCE: Duration = Duration::from_secs(30);
const TRACES: u64 = 60;
const SPANS: u64 = 4;

/// Keeps traces under decision until the test asks for them. It has no room while the test holds the second lock, and it
/// refuses all spans and traces while the flag is set.
struct TestOwner(Mutex<TailSampler>, tokio::sync::RwLock<()>, AtomicBool);

#[async_trait]
impl Consumer<OtlpBatch> for TestOwner {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let _room = self.1.read().await;
        if self.2.load(Ordering::Relaxed) {
            let (by, reason) = ("the test".to_owned(), "its disk fails".to_owned());
            return Err(ConsumeError::Full { by, reason });
        }
        self.0
            .lock()
            .unwrap()
            .add(Instant::now(), batch, &Record::default());
        Ok(())
    }
}

#[async_trait]
impl Owner for TestOwner {
    fn take_moving(&self, owner: &dyn Fn(TraceId) -> Option<usize>) -> Vec<Moving> {
        self.0.lock().unwrap().take_moving(Instant::now(), owner)
    }

    async fn adopt(&self, content: Bytes) -> Result<(), String> {
        let _room = self.1.read().await;
        if self.2.load(Ordering::Relaxed) {
            return Err("its disk fails".to_owned());
        }
        self.0
            .lock()
            .unwrap()
            .adopt(Instant::now(), read_moved(&content)?, &Record::default());
        Ok(())
    }

    fn moved(&self, moving: Moving, is_taken: bool) {
        if !is_taken {
            self.0.lock().unwrap().put_back(Instant::now(), moving);
        }
    }
}

struct Member {
    ownership: Ownership,
    test_owner: Arc<TestOwner>,
    shared: Shared,
}

impl Member {
    async fn start(name: &str, join: Option<&Member>, stop: &CancellationToken) -> Member {
        Member::start_with_disk(name, join, stop, || false, || true).await
    }

    async fn start_with_disk(
        name: &str,
        join: Option<&Member>,
        stop: &CancellationToken,
        is_disk_broken: fn() -> bool,
        has_storage_room: fn() -> bool,
    ) -> Member {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let join_addresses = join.map(|member| member.ownership.peers()[0].address.clone());
        let flags = ClusterFlags {
            enabled: true,
            node_name: Some(name.to_owned()),
            join_addresses: join_addresses.into_iter().collect(),
            ..ClusterFlags::default()
        };
        let options = StartOptions {
            has_storage_room,
            ..StartOptions::new(&flags, "host", address)
        };
        let joined = start(options).await.unwrap();
        let links = joined.links.expect("they share the port");
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                links.accept(stream).await;
            }
        });
        tokio::spawn(joined.member.run(stop.clone()));
        let ownership = joined.ownership;
        let limits = Limits {
            wait: Duration::from_secs(3600),
            wait_after_root: None,
            traces_max: 1000,
            bytes_max: 1 << 20,
            trace_bytes_max: None,
            takes_first: false,
            sampled_max: 0,
            not_sampled_max: 0,
        };
        let all = Policy {
            name: "all".to_owned(),
            rule: Rule::Always,
            drops: false,
        };
        let test_owner = Arc::new(TestOwner(
            Mutex::new(TailSampler::new(limits, vec![all])),
            Default::default(),
            AtomicBool::new(false),
        ));
        let placement = Placement::new(&ownership, "component").with_disk(is_disk_broken);
        let shared = Shared::new(
            &ownership,
            "component".into(),
            test_owner.clone(),
            placement,
        );
        ownership.activate().await;
        Member {
            ownership,
            test_owner,
            shared,
        }
    }

    /// Returns the number of traces that this member has.
    fn load(&self) -> u64 {
        self.test_owner.0.lock().unwrap().load().0 as u64
    }

    /// Returns the number of spans that this member has of each trace.
    fn traces(&self) -> Vec<(TraceId, u64)> {
        let mut sampler = self.test_owner.0.lock().unwrap();
        sampler.finish(Instant::now(), false, &mut |_, _, _| ());
        let mut traces: std::collections::BTreeMap<TraceId, u64> = Default::default();
        while let Some((spans, _)) = sampler.take_sampled() {
            for_each_otlp_item(&spans, |span| {
                *traces.entry(TraceId::of(span.trace_id())).or_default() += 1
            });
        }
        traces.into_iter().collect()
    }
}

/// Returns a message with one span of each trace.
fn spans(number: u64) -> OtlpBatch {
    let span = |trace: u64| {
        let id = u128::from(trace).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        format!(r#"{{"traceId":"{id:032x}","spanId":"{number:016x}","name":"{number}"}}"#)
    };
    let all: Vec<String> = (1..=TRACES).map(span).collect();
    let text = format!(
        r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{}]}}]}}]}}"#,
        all.join(",")
    );
    otlp_from_json(Signal::Traces, text.as_bytes(), 1 << 20).unwrap()
}

async fn see_each_other(members: &[&Member]) {
    let active = |member: &&Member| {
        member
            .ownership
            .peers()
            .iter()
            .filter(|peer| peer.phase == "active")
            .count()
            == members.len()
    };
    let wait = async {
        while !members.iter().all(&active) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, wait)
        .await
        .expect("the members see each other");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_is_whole_in_one_member_although_another_leaves() {
    let stop = CancellationToken::new();
    let one = Member::start("one", None, &stop).await;
    let two = Member::start("two", Some(&one), &stop).await;
    let three = Member::start("three", Some(&one), &stop).await;
    see_each_other(&[&one, &two, &three]).await;
    for (number, member) in [&one, &two, &three].into_iter().enumerate() {
        member
            .shared
            .consume(&spans(number as u64 + 1))
            .await
            .unwrap();
    }
    assert_eq!(
        one.load() + two.load() + three.load(),
        TRACES,
        "no trace is in two places"
    );
    assert!([&one, &two, &three].iter().all(|member| member.load() > 5));

    // A member that stops hands its traces over, as components do.
    assert!(three.ownership.hand_over(PATIENCE).await);
    three.shared.close();
    three.shared.hand_over().await;
    assert_eq!(three.load(), 0);
    // The others may still send to it, and have to find the new owner.
    one.shared.consume(&spans(SPANS)).await.unwrap();
    let following = [&one, &two].map(|member| member.shared.clone());
    see_each_other(&[&one, &two]).await;
    for shared in &following {
        shared.hand_over().await;
    }
    let traces: Vec<(TraceId, u64)> = [&one, &two, &three]
        .iter()
        .flat_map(|member| member.traces())
        .collect();
    assert_eq!(traces.len() as u64, TRACES);
    assert!(
        traces.iter().all(|(_, spans)| *spans == SPANS),
        "{traces:?}"
    );
    stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_sent_again_because_one_owner_had_no_room_doubles_no_span() {
    let stop = CancellationToken::new();
    let one = Member::start("one", None, &stop).await;
    let two = Member::start("two", Some(&one), &stop).await;
    let three = Member::start("three", Some(&one), &stop).await;
    let all = [&one, &two, &three];
    see_each_other(&all).await;
    let message = spans(1);
    let no_room = three.test_owner.1.write().await;
    // The client gives up on each member in turn.
    for member in all {
        let sending =
            tokio::time::timeout(Duration::from_millis(300), member.shared.consume(&message));
        assert!(!matches!(sending.await, Ok(Ok(()))), "a part is not taken");
    }
    drop(no_room);
    one.shared.consume(&message).await.unwrap();
    let traces: Vec<(TraceId, u64)> = all.iter().flat_map(|member| member.traces()).collect();
    assert_eq!(traces.len() as u64, TRACES);
    assert!(traces.iter().all(|(_, spans)| *spans == 1), "{traces:?}");
    stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn traces_leave_a_member_that_refuses_them_only_if_its_disk_is_the_reason() {
    let stop = CancellationToken::new();
    static HAS_ROOM: AtomicBool = AtomicBool::new(true);
    let has_room = || HAS_ROOM.load(Ordering::Relaxed);
    let (one, _two, _following) = pair_whose_second_refuses(&stop, || false, has_room).await;
    // Work moves after refusals of 3 s.
    assert!(!are_spans_taken_within(&one, Duration::from_secs(6)).await);

    HAS_ROOM.store(false, Ordering::Relaxed);
    assert!(are_spans_taken_within(&one, PATIENCE).await);
    assert_eq!(one.traces().len() as u64, TRACES);
    stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_counts_as_unable_gets_traces_only_from_the_last_other_one_that_leaves() {
    static HANGS: AtomicBool = AtomicBool::new(false);
    let stop = CancellationToken::new();
    let hangs = || HANGS.load(Ordering::Relaxed);
    let (one, two, following) = pair_whose_second_refuses(&stop, hangs, || false).await;
    assert!(are_spans_taken_within(&one, PATIENCE).await);

    // A reload ends the component, too.
    one.shared.hand_over().await;
    assert_eq!((one.load(), two.load()), (TRACES, 0));

    begin_to_leave(&one, following).await;
    // The traces stay if the disk is still full, or if it hangs.
    one.shared.hand_over().await;
    assert_eq!((one.load(), two.load()), (TRACES, 0));
    let hanging = two.test_owner.1.write().await;
    HANGS.store(true, Ordering::Relaxed);
    let handing_over = tokio::time::timeout(PATIENCE, one.shared.hand_over());
    handing_over.await.expect("the stop goes on");
    assert_eq!((one.load(), two.load()), (TRACES, 0));

    // A disk that is only slow gets its time, and only one member has the traces afterwards.
    HANGS.store(false, Ordering::Relaxed);
    two.test_owner.2.store(false, Ordering::Relaxed);
    tokio::join!(one.shared.hand_over(), async {
        tokio::time::sleep(Duration::from_secs(3)).await;
        drop(hanging);
    });
    assert_eq!((one.load(), two.load()), (0, TRACES));
    stop.cancel();
}

/// Does all that a member does before it hands over its traces. The members stop following their cluster, because one that
/// has not heard of the change yet would offer the traces back, and they would be in neither member during that offer.
async fn begin_to_leave(member: &Member, mut following: JoinSet<()>) {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    member.ownership.begin_leaving(deadline);
    assert!(member.ownership.hand_over(PATIENCE).await);
    following.shutdown().await;
    member.shared.close();
}

/// Starts two members that follow the changes of their cluster. The second one refuses all spans.
async fn pair_whose_second_refuses(
    stop: &CancellationToken,
    is_disk_broken: fn() -> bool,
    has_storage_room: fn() -> bool,
) -> (Member, Member, JoinSet<()>) {
    let one = Member::start("one", None, stop).await;
    let two =
        Member::start_with_disk("two", Some(&one), stop, is_disk_broken, has_storage_room).await;
    see_each_other(&[&one, &two]).await;
    let mut following = JoinSet::new();
    for member in [&one, &two] {
        let (shared, stop) = (member.shared.clone(), stop.clone());
        following.spawn(async move { shared.follow(&stop).await });
    }
    two.test_owner.2.store(true, Ordering::Relaxed);
    (one, two, following)
}

/// Offers spans to a member again and again. Returns true if it takes them in this time.
async fn are_spans_taken_within(member: &Member, time: Duration) -> bool {
    let sending = async {
        while member.shared.consume(&spans(1)).await.is_err() {
            tokio::time::sleep(TICK).await;
        }
    };
    tokio::time::timeout(time, sending).await.is_ok()
}
