//! A member whose work pauses keeps its keys while it is busy, and loses them when it is stuck.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Instant;

use alloy_system::OwnThread;
use tokio::time::sleep;

use super::*;

pub(super) const KEYS: usize = 60;

/// A member with a component that starts and stops its keys at once.
pub(super) struct Working {
    pub(super) ownership: Ownership,
    keeper: Keeper,
    /// The keys that run, and the number of all starts.
    keys: Arc<Mutex<(BTreeSet<u64>, usize)>>,
    thread: OwnThread,
}

impl Working {
    /// Starts a member that is not activated yet. Its timing tolerates a loaded machine.
    pub(super) async fn start(name: &str, flags: ClusterFlags) -> Self {
        Working::start_as_one_of(1, name, flags).await
    }

    /// Starts such a member of a new cluster that begins with `initial_size` members.
    pub(super) async fn start_as_one_of(
        initial_size: usize,
        name: &str,
        flags: ClusterFlags,
    ) -> Self {
        let flags = ClusterFlags {
            enabled: true,
            node_name: Some(name.to_owned()),
            gossip_listen: Some(LOOPBACK.into()),
            timing: Profile::Wan,
            ..flags
        };
        let options = StartOptions {
            initial_size,
            ..StartOptions::new(&flags, "host", LOOPBACK.into())
        };
        let joined = start(options).await.unwrap();
        let shard = joined.ownership.shard("component", Sharing::Clustered);
        shard.set_keys(keys(0..KEYS as u64));
        let working = Working {
            ownership: joined.ownership,
            keeper: shard.keeper(),
            keys: Arc::default(),
            thread: OwnThread::start(name).unwrap(),
        };
        let (thread, keys) = (working.thread.handle(), working.keys.clone());
        thread.spawn(joined.member.run(CancellationToken::new()));
        thread.spawn(async move {
            loop {
                let turn = shard.next().await;
                let (running, starts) = &mut *keys.lock().unwrap();
                if let Turn::Start { key, .. } = turn {
                    running.insert(key);
                    *starts += 1;
                } else if let Turn::Stop { key } = turn {
                    running.remove(&key);
                    shard.stopped(key, None);
                }
            }
        });
        working
    }

    pub(super) fn running(&self) -> BTreeSet<u64> {
        self.keys.lock().unwrap().0.clone()
    }

    pub(super) fn starts(&self) -> usize {
        self.keys.lock().unwrap().1
    }

    /// Returns the keys whose results the member may write.
    fn allowed(&self) -> BTreeSet<u64> {
        let all = 0..KEYS as u64;
        all.filter(|key| self.keeper.may_act(*key)).collect()
    }

    /// Blocks the member's work until the result is dropped.
    async fn pause(&self) -> mpsc::Sender<()> {
        let (pause, end) = mpsc::channel();
        let (begin, has_begun) = tokio::sync::oneshot::channel();
        self.thread.handle().spawn(async move {
            begin.send(()).unwrap();
            let _dropped = end.recv();
        });
        has_begun.await.unwrap();
        pause
    }
}

pub(super) async fn eventually(what: &str, is_so: impl Fn() -> bool) {
    let begin = Instant::now();
    while !is_so() {
        assert!(begin.elapsed() < 6 * PATIENCE, "not in time: {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until each member has a share, and each key runs once.
pub(super) async fn shared(members: &[&Working]) {
    eventually("they share the keys", || {
        let shares: Vec<_> = members.iter().map(|member| member.allowed()).collect();
        let mut all: Vec<u64> = shares.iter().flatten().copied().collect();
        all.sort_unstable();
        let runs = |(member, share): (&&Working, &BTreeSet<u64>)| {
            !share.is_empty() && member.running() == *share
        };
        all.into_iter().eq(0..KEYS as u64) && members.iter().zip(&shares).all(runs)
    })
    .await;
}

/// Returns two members whose last claims are long over.
async fn settled() -> (Working, Working) {
    let one = Working::start("one", flags()).await;
    let other = Working::start("other", joining(&one.ownership)).await;
    one.ownership.activate().await;
    other.ownership.activate().await;
    shared(&[&one, &other]).await;
    sleep(Duration::from_secs(7)).await;
    (one, other)
}

#[tokio::test]
async fn a_busy_member_keeps_its_keys_although_its_queue_is_full() {
    let (busy, other) = settled().await;
    let (share, starts) = (busy.running(), (busy.starts(), other.starts()));
    let pause = busy.pause().await;
    let begin = Instant::now();
    // A reload changes the view, but moves no keys.
    other.ownership.announce_configuration("new").await;
    let cluster = &other.ownership.member().network().unwrap().cluster;
    // A silent member would be declared dead after 9 s.
    while begin.elapsed() < Duration::from_secs(12) {
        (0..100).for_each(|_| cluster.send(&"one".into(), "#noise", Bytes::new()));
        sleep(Duration::from_millis(100)).await;
        assert_eq!(busy.allowed(), share);
    }
    assert!(busy.keeper.was_stalled(begin), "its timeouts prove nothing");
    assert!(!busy.ownership.is_stuck());
    drop(pause);
    eventually("the stall is over", || {
        !busy.keeper.was_stalled(Instant::now())
    })
    .await;
    assert!(busy.keeper.was_stalled(begin));
    assert_eq!((busy.starts(), other.starts()), starts);
}

#[tokio::test]
async fn a_busy_member_does_not_act_on_keys_whose_claims_have_timed_out() {
    let (busy, other) = settled().await;
    let share = busy.running();
    let pause = busy.pause().await;
    let new = Working::start("new", joining(&other.ownership)).await;
    new.ownership.activate().await;
    eventually("the new member starts without an answer", || {
        !new.running().is_disjoint(&share)
    })
    .await;
    assert!(busy.allowed().is_disjoint(&new.running()));
    assert!(other.running().is_disjoint(&share), "no other key moves");
    drop(pause);
    shared(&[&busy, &other, &new]).await;
}

#[tokio::test]
async fn a_stuck_member_loses_its_lease_and_its_keys_until_it_works_again() {
    let (stuck, other) = settled().await;
    let pause = stuck.pause().await;
    eventually("the other takes over", || other.running().len() == KEYS).await;
    assert_eq!(stuck.allowed(), BTreeSet::new());
    assert!(stuck.ownership.is_stuck());
    drop(pause);
    shared(&[&stuck, &other]).await;
}
