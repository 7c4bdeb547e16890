//! Two members in this process, whose receivers may refuse samples.

use std::net::SocketAddr;

use super::*;
use alloy_formats::telemetry::is_pushed_lane;
use alloy_ownership::{ClusterFlags, Ownership, StartOptions, start};

struct Member {
    ownership: Ownership,
    script: Arc<Script>,
    shared: Arc<Shared>,
}

impl Member {
    async fn start(name: &str, join: Option<&Member>, stop: &CancellationToken) -> Member {
        let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
        let flags = ClusterFlags {
            enabled: true,
            node_name: Some(name.to_owned()),
            gossip_listen: Some(loopback),
            join_addresses: join
                .map(|member| member.ownership.peers()[0].address.clone())
                .into_iter()
                .collect(),
            ..ClusterFlags::default()
        };
        let joined = start(StartOptions::new(&flags, "host", loopback))
            .await
            .expect("a port");
        tokio::spawn(joined.member.run(stop.clone()));
        let script = Arc::new(Script::default());
        let mut arguments: Arguments = crate::test_tools::decode("forward_to = []").expect("valid");
        arguments.now.next = Fanout::new(vec![script.clone() as MetricsReceiver]);
        let shared = Arc::new(Shared(OneWriter::new(
            &joined.ownership,
            "component".into(),
            Arc::new(Bridge::new(arguments)),
        )));
        let (following, stop) = (shared.clone(), stop.clone());
        tokio::spawn(async move { following.0.follow(&stop).await });
        joined.ownership.activate().await;
        Member {
            ownership: joined.ownership,
            script,
            shared,
        }
    }

    fn knows_the_other(&self) -> bool {
        let mut page = Page::default();
        self.shared.collect(&mut page);
        let active = self
            .ownership
            .peers()
            .iter()
            .filter(|peer| peer.phase == "active")
            .count();
        active == 2 && page.render().contains("kind=\"sharing\"} 2")
    }

    /// Returns the values of the resource "two" that this member has written since the last call.
    fn written(&self) -> Vec<f64> {
        let lanes = std::mem::take(&mut *self.script.lanes.lock().unwrap());
        assert!(lanes.into_iter().all(is_pushed_lane), "they are no scrapes");
        let taken = std::mem::take(&mut *self.script.taken.lock().unwrap());
        taken
            .into_iter()
            .filter(|(job, _)| job == "two")
            .map(|(_, value)| value)
            .collect()
    }
}

async fn two_members(stop: &CancellationToken) -> [Member; 2] {
    let one = Member::start("one", None, stop).await;
    let two = Member::start("two", Some(&one), stop).await;
    let meeting = async {
        while !(one.knows_the_other() && two.knows_the_other()) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), meeting)
        .await
        .expect("the members meet");
    [one, two]
}

#[tokio::test]
async fn another_member_writes_for_an_owner_without_room_and_the_sender_learns_if_none_can() {
    let stop = CancellationToken::new();
    let [one, two] = two_members(&stop).await;
    for member in [&one, &two] {
        let message = message(1);
        member.shared.consume(&message).await.expect("it is taken");
        assert_eq!(
            message.dropped.so_far(),
            (2, "a point has no time".to_owned())
        );
    }
    let written = [one.written(), two.written()];
    let (owner, other) = if written[1].is_empty() {
        (&one, &two)
    } else {
        (&two, &one)
    };
    assert_eq!(
        written.concat(),
        [0.0, 1.0, 1.0],
        "the repeated message counts once"
    );

    *owner.script.refuses.lock().unwrap() = true;
    owner
        .shared
        .consume(&message(2))
        .await
        .expect("the other member takes it");
    assert_eq!((owner.written(), other.written()), (vec![], vec![0.0, 1.0]));

    *other.script.refuses.lock().unwrap() = true;
    assert!(matches!(
        owner.shared.consume(&message(3)).await,
        Err(ConsumeError::Full { .. })
    ));
    stop.cancel();
}

#[tokio::test]
async fn a_resource_counts_as_moved_only_on_the_other_member_and_just_after_a_change() {
    let (stop, before) = (CancellationToken::new(), Instant::now());
    let members = two_members(&stop).await;
    let later = Instant::now() + Duration::from_secs(3600);
    let parts = alloy_otlp_core::group_otlp_metrics(&message(1), |resource| resource.lane);
    assert_eq!(parts.len(), 2);
    for (_, part) in &parts {
        let count = |now| {
            let has_moved = |member: &&Member| member.shared.0.has_moved(part, now);
            members.iter().filter(has_moved).count()
        };
        assert_eq!([before, later].map(count), [1, 0]);
    }
    stop.cancel();
}
