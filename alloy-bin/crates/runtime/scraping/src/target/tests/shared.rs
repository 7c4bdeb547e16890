//! Tests of a target that members of a cluster share: its lane, and what a stalled or cut-off member writes.

use super::*;
use crate::shared_target::{Discard, SharedTarget};
use alloy_formats::telemetry::shared_lane;
use alloy_ownership::{ClusterFlags, Joined, Ownership, Shard, Sharing, StartOptions, Turn};
use alloy_testing::wait::until_async;

/// Starts a member in this process. It runs until the token is cancelled.
async fn member(name: &str, join_addresses: Vec<String>, stop: &CancellationToken) -> Ownership {
    let loopback = ([127, 0, 0, 1], 0).into();
    let (node_name, gossip_listen) = (Some(name.to_owned()), Some(loopback));
    let flags = ClusterFlags {
        enabled: true,
        node_name,
        gossip_listen,
        join_addresses,
        ..Default::default()
    };
    let Joined {
        ownership, member, ..
    } = alloy_ownership::start(StartOptions::new(&flags, "host", loopback))
        .await
        .unwrap();
    tokio::spawn(member.run(stop.clone()));
    ownership
}

/// Returns the shard of a member that acts on the target, beside another member that runs until `other` is cancelled.
async fn acting(world: &World, other: &CancellationToken) -> Shard {
    let me = member("me", Vec::new(), &CancellationToken::new()).await;
    let shard = me.shard("test", Sharing::Clustered);
    shard.set_keys(vec![(world.spec.key, "target")]);
    me.activate().await;
    assert!(matches!(shard.next().await, Turn::Start { .. }));
    member("other", vec![me.peers()[0].address.clone()], other).await;
    until_async("they see each other", [], || me.peers().len() == 2).await;
    shard
}

fn begin(world: &World, shard: &Shard, receiver: Arc<dyn Consumer<SampleBatch>>) -> Living {
    begin_after(Before::default(), world, shard, receiver)
}

fn begin_after(
    before: Before,
    world: &World,
    shard: &Shard,
    receiver: Arc<dyn Consumer<SampleBatch>>,
) -> Living {
    let stop = CancellationToken::new();
    let setup = Setup {
        spec: world.spec.clone(),
        settings: Arc::new(world.settings.clone()),
        fetcher: Fetcher::new(HttpClient::new(&world.settings.http)),
        receivers: Fanout::new(vec![receiver]),
        metrics: world.metrics.clone(),
        keeper: Some(shard.keeper()),
        reducer: None,
        stop: stop.child_token(),
    };
    let living = live_as(setup, before, |_, _| {});
    Living {
        task: tokio::spawn(living),
        stop,
    }
}

fn ups(world: &World) -> Vec<f64> {
    world
        .recorder
        .samples
        .borrow()
        .iter()
        .filter(|seen| seen.name == "up")
        .map(|seen| seen.value)
        .collect()
}

#[derive(Default)]
struct Lanes(std::sync::Mutex<Vec<u64>>);

#[async_trait]
impl Consumer<SampleBatch> for Lanes {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.0.lock().unwrap().push(batch.lane());
        Ok(())
    }
}

#[tokio::test]
async fn all_batches_have_the_shared_lane() {
    let (world, lanes) = (World::new().await, Arc::new(Lanes::default()));
    let solo = alloy_ownership::start(StartOptions::new(
        &ClusterFlags::default(),
        "host",
        ([127, 0, 0, 1], 1).into(),
    ))
    .await
    .unwrap();
    let living = begin(
        &world,
        &solo.ownership.shard("test", Sharing::Clustered),
        lanes.clone(),
    );
    until_async("known series", [], || lanes.0.lock().unwrap().len() >= 5).await;
    world.targets.behave(0, Behaviour::Status(503));
    until_async("a failure", [], || {
        world.metrics.failures.load(Ordering::Relaxed) > 0
    })
    .await;
    living.stop.cancel();
    let farewell = living.task.await.unwrap().farewell().lane();
    let lanes: BTreeSet<u64> = lanes
        .0
        .lock()
        .unwrap()
        .iter()
        .copied()
        .chain([farewell])
        .collect();
    assert_eq!(lanes, [shared_lane(world.spec.labels.lane())].into());
}

#[tokio::test]
async fn nothing_is_written_after_a_stall_until_the_target_is_claimed_again() {
    let mut world = World::new().await;
    world.settings.limits.timeout = Duration::from_millis(1500);
    world.targets.behave(0, Behaviour::Hang);
    let shard = acting(&world, &CancellationToken::new()).await;
    let living = begin(&world, &shard, world.recorder.clone());
    until_async("a scrape runs", [], || !world.targets.scrapes(0).is_empty()).await;
    world.targets.behave(0, Behaviour::Text);
    // The runtime has one thread, so this stalls all work. The member has just become active, so its lease ends after 4 s.
    std::thread::sleep(Duration::from_secs(6));
    assert!(
        !shard.keeper().may_act(world.spec.key),
        "the handover has not run yet"
    );
    assert!(matches!(shard.next().await, Turn::Stop { .. }));
    tokio::time::sleep(3 * INTERVAL).await;
    living.stop.cancel();
    assert!(!living.task.await.unwrap().may_end_series());
    assert_eq!((ups(&world), world.targets.scrapes(0).len()), (vec![], 1));
    shard.stopped(world.spec.key, None);
    assert!(matches!(shard.next().await, Turn::Start { .. }));
}

#[tokio::test]
async fn a_usual_success_is_accepted_only_while_the_member_may_act_on_the_target() {
    let world = World::new().await;
    let shard = acting(&world, &CancellationToken::new()).await;
    let is_accepted = |key| {
        SharedTarget::new(key, shard.keeper()).accept_usual_success(std::time::Instant::now())
    };
    until_async("it may act", [], || is_accepted(world.spec.key)).await;
    // The member hears the other one, but has not claimed this key.
    assert!(!is_accepted(world.spec.key + 1));
}

#[tokio::test]
async fn a_member_that_hears_nobody_writes_failures_only_for_a_target_that_it_has_reached() {
    let (world, other) = (World::new().await, CancellationToken::new());
    let shard = acting(&world, &other).await;
    other.cancel();
    world.targets.behave(0, Behaviour::Status(503));
    // The first scrapes fail before the member has noticed the silence.
    let _living = begin(&world, &shard, world.recorder.clone());
    until_async("some scrapes", [], || world.targets.scrapes(0).len() >= 4).await;
    assert_eq!(ups(&world), [0.0; 0]);
    world.targets.behave(0, Behaviour::Text);
    until_async("the target is up", [], || ups(&world).last() == Some(&1.0)).await;
    world.targets.behave(0, Behaviour::Status(503));
    until_async("the target is down", [], || {
        ups(&world).last() == Some(&0.0)
    })
    .await;
}

/// Returns the shard and the address of a member that acts on the target, after two others have fallen silent.
async fn cut_off_from_several(world: &World) -> (Shard, String) {
    let others = CancellationToken::new();
    let me = member("me", Vec::new(), &CancellationToken::new()).await;
    let shard = me.shard("test", Sharing::Clustered);
    shard.set_keys(vec![(world.spec.key, "target")]);
    me.activate().await;
    assert!(matches!(shard.next().await, Turn::Start { .. }));
    let address = me.peers()[0].address.clone();
    for name in ["one", "two"] {
        member(name, vec![address.clone()], &others).await;
    }
    until_async("they see each other", [], || me.peers().len() == 3).await;
    others.cancel();
    until_async("it is cut off", [], || {
        shard.keeper().is_cut_off_from_several()
    })
    .await;
    (shard, address)
}

#[tokio::test]
async fn the_end_of_a_silence_discards_only_a_page_that_has_waited_for_the_network() {
    let world = World::new().await;
    let (shard, address) = cut_off_from_several(&world).await;
    let [mut quick, mut slow] = [(); 2].map(|()| SharedTarget::new(world.spec.key, shard.keeper()));
    quick.begin();
    slow.begin();
    member("three", vec![address], &CancellationToken::new()).await;
    until_async("it hears a member", [], || !quick.is_cut_off()).await;
    let now = std::time::Instant::now();
    assert!(!matches!(quick.check_success(now), Err(Discard::Skip)));
    let result = slow.check_success(now - Duration::from_secs(1));
    assert!(matches!(result, Err(Discard::Skip)));
}

#[tokio::test]
async fn a_member_that_is_cut_off_hands_over_only_the_slots_that_it_has_taken() {
    let world = World::new().await;
    let (shard, _) = cut_off_from_several(&world).await;
    let last_slot_after_scrapes = async |done_ms: i64| {
        let before = Before {
            done_ms: Some(done_ms),
            ..Before::default()
        };
        let scrapes = world.targets.scrapes(0).len() + 2;
        let living = begin_after(before, &world, &shard, world.recorder.clone());
        until_async("scrapes", [], || world.targets.scrapes(0).len() >= scrapes).await;
        living.stop.cancel();
        living.task.await.unwrap().last_slot_ms.unwrap()
    };
    let old_ms = now_ms() - 1000;
    world.targets.behave(0, Behaviour::Status(503));
    assert_eq!(last_slot_after_scrapes(old_ms).await, old_ms);
    world.targets.behave(0, Behaviour::Text);
    assert!(last_slot_after_scrapes(old_ms).await > old_ms);

    // The previous owner's clock was ahead, so the next one has to know that slot.
    let ahead_ms = now_ms() + 30_000;
    assert!(last_slot_after_scrapes(ahead_ms).await >= ahead_ms);
}
